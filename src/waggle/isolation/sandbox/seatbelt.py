"""The macOS sandbox: copies that `sandbox-exec` confines with a Seatbelt profile.

Seatbelt can deny an operation, but it cannot show a directory at another path, layer one over
another or create a network. A run therefore works in a copy, and the original is unreadable, so
that whatever still refers to it fails instead of testing the wrong files.
"""

from __future__ import annotations

import functools
import os
import shutil
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePath

from msgspec import structs

from waggle.base.git.locate import Repository
from waggle.isolation.catalog.tools import TOOLS
from waggle.isolation.sandbox import apple_tools, host_tools, mounts, object_snapshot
from waggle.isolation.sandbox.base import (
    BROKER_VARIABLE,
    Capabilities,
    ProgramStart,
    Sandbox,
    SandboxUnavailableError,
)
from waggle.isolation.sandbox.copies import CopyingSandbox
from waggle.isolation.sandbox.host_settings import SettingsFile
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.seatbelt_profile import (
    ProfileSpec,
    allow_output_files,
    build_profile,
    is_readable,
)
from waggle.isolation.worktree.run_dirs import Worktree

SYSTEM_PROGRAM = "/usr/bin/sandbox-exec"
_LOG_COMMAND = "/usr/bin/log show --last 5m --predicate 'sender == \"Sandbox\"'"
_SYSTEM_PATHS = (*host_tools.SYSTEM_DIRS, "/var", "/System", "/Library", "/Applications")
"""The system and its tools. Homebrew is in /opt or /usr, and Xcode in /Library or /Applications."""
_USER_DATA_PATHS = ("/var/folders", "/var/tmp", "/var/root", "/Library/Logs")  # noqa: S108
"""The parts of the system's directories that hold users' files."""
_HOME_TOOL_PATHS = (
    "Library/Python", "Library/pnpm", "Library/Java", "Library/Caches/ms-playwright",
    "Library/Application Support/fnm",
)  # fmt: skip
"""Where tools install themselves in a home directory only on macOS."""


def create_sandboxes(
    repository: Repository, runs_dir: str, policy: SandboxPolicy, environ: Mapping[str, str]
) -> list[Sandbox]:
    """Return the Seatbelt sandbox to try. Raise SandboxUnavailableError without `sandbox-exec`."""
    # PATH may lead into the project, so it never replaces the system's own program.
    program = shutil.which(SYSTEM_PROGRAM) or shutil.which("sandbox-exec", path=environ.get("PATH"))
    if program is None:
        is_mac = sys.platform == "darwin"
        raise SandboxUnavailableError(
            f"{SYSTEM_PROGRAM} is missing" if is_mac else "Seatbelt requires macOS"
        )
    return [SeatbeltSandbox(repository, runs_dir, policy, environ, program=program)]


def explain_failure(error_output: str) -> tuple[str, str]:
    """Return why Seatbelt failed, including its own message, and what the user can do."""
    lines = error_output.strip().splitlines() or ["no output"]
    message = next((line for line in lines if line.startswith("sandbox-exec:")), lines[-1])
    if "sandbox_apply" in message:
        return (
            f"waggle is already in a Seatbelt sandbox, and they do not nest ({message})",
            "Start waggle from a terminal, outside any agent's sandbox.",
        )
    return (
        f"Seatbelt failed to start ({message})",
        f"To see why, run: {_LOG_COMMAND}",
    )


class SeatbeltSandbox(CopyingSandbox):
    """Runs one race's programs in copies, each under a profile of its own."""

    name = "seatbelt"
    supports_nesting = False
    denial_hint = f"To see what macOS denied, run `{_LOG_COMMAND}`."

    def __init__(
        self,
        repository: Repository,
        runs_dir: str,
        policy: SandboxPolicy,
        environ: Mapping[str, str],
        *,
        program: str = SYSTEM_PROGRAM,
    ) -> None:
        super().__init__(repository, runs_dir, policy, environ)
        self.program = program

    def detect_capabilities(self) -> Capabilities:
        return Capabilities(
            withholds_secrets=True,
            has_own_home=True,
            confines_writes=True,
            hides_waggle_files=True,
            hides_files=True,
            blocks_sockets=True,
            restricts_network=True,
            runs_unattended=True,
        )

    @property
    def can_deny_ports(self) -> bool:
        return True

    def hides_path(self, path: str) -> bool:
        real = os.path.realpath(path)
        never_granted = _resolve_paths((*self.private_paths, *self._original_trees))
        if not os.path.exists(real) or host_tools.is_within(real, [*never_granted, "/dev"]):
            return False
        spec = self._build_host_spec(self.settings.read_files(), ())
        is_parent = any(host_tools.is_within(item, [real]) for item in spec.readable)
        return not (is_parent or real == os.path.realpath(self.home) or is_readable(spec, real))

    def provision_worktree(
        self, tree: Worktree, prepared: Worktree | None = None, withheld: Sequence[str] = ()
    ) -> None:
        """Provide a run with its copies, and with caches of its own where tools must write."""
        if self._is_provisioned(tree, sandboxed=False):
            return
        super().provision_worktree(tree, prepared, withheld)
        for name in host_tools.CACHE_DIRS:
            link = os.path.join(tree.home, name)
            is_own = host_tools.is_within(
                os.path.realpath(os.path.dirname(link)), [os.path.realpath(tree.home)]
            )
            if is_own and os.path.islink(link) and not self._is_cache_usable(name):
                os.remove(link)
        if prepared is not None:
            mounts.copy_caches(prepared, tree)

    def _is_cache_usable(self, name: str) -> bool:
        """Return whether runs use the user's cache `name` instead of an empty one."""
        real = os.path.realpath(os.path.join(self.home, name))
        return any(name in tool.package_dirs for tool in TOOLS.values()) or host_tools.is_within(
            real, _resolve_paths(self.policy.writable)
        )

    def confine_program(
        self, tree: Worktree, start: ProgramStart, *, network: bool, exposed_paths: Sequence[str]
    ) -> ProgramStart:
        """Return `start` under `sandbox-exec`."""
        files, run_dir = self.settings.read_files(), os.path.realpath(tree.run_dir)
        named_paths = self.settings.find_named_paths(
            files, self.settings.build_env(self.environ, network=network)
        )
        programs = self._find_programs(tree, start)
        host = self._build_host_spec(files, [*exposed_paths, *named_paths, *programs])
        os.makedirs(tree.overlay_dir, exist_ok=True)  # or a program could create it as a symlink
        own_dirs = _resolve_paths(self.list_own_dirs(tree))
        object_dirs = _resolve_paths(
            object_snapshot.share_objects(self.repository, tree, include_new=not network)
        )
        broker_sockets = _resolve_paths(filter(None, [start.env.get(BROKER_VARIABLE)]))
        spec = structs.replace(
            host,
            readable=(*host.readable, run_dir, *object_dirs, *broker_sockets),
            writable=(*host.writable, *own_dirs),
            # Bun, which Claude Code is built with, lists every directory above its own.
            listable=tuple(str(parent) for parent in PurePath(run_dir).parents),
            sockets=(*host.sockets, *own_dirs, *broker_sockets),
            network="loopback" if not network else "ports" if self.is_proxied else "open",
            ports=self.policy.proxy.reachable_ports if self.policy.proxy else (),
            denied_ports=self.policy.denied_ports,
            allows_sysv_ipc=self.policy.services is not None,
            preference_domains=self.policy.preference_domains,
        )
        apple_tools.install_wrappers(tree, self.environ, self._real_git)
        argv = (self.program, *build_profile(spec).build_args(), *start.argv)
        env = self._adjust_env(start.env, spec, files)
        env |= apple_tools.redirect_caches(tree, self.environ, env["TMPDIR"])
        return structs.replace(start, argv=argv, env=env, allow_output_files=allow_output_files)

    @property
    def _original_trees(self) -> tuple[str, ...]:
        return (self.repository.work_tree,) if self.repository.work_tree else ()

    @functools.cached_property
    def _tool_paths(self) -> list[str]:
        root = self.repository.work_tree or self.repository.common_dir
        provided = mounts.list_provisionable_paths(self.repository)
        return [
            *host_tools.find_tool_paths(
                self.home, self.environ, [os.path.join(root, path) for path in provided]
            ),
            *(os.path.join(self.home, name) for name in _HOME_TOOL_PATHS),
            *(
                location.path
                for tool in TOOLS.values()
                for name in tool.package_dirs
                for location in host_tools.list_locations(name, self.home, self.environ)
            ),
            str(PurePath(__file__).parents[3]),  # Python lists this directory to import waggle
            *filter(None, [self.environ.get("HOMEBREW_PREFIX")]),
            *host_tools.find_command_installations([self._real_git or "git"], root, self.home),
        ]

    def _build_host_spec(self, files: Sequence[SettingsFile], needed: Sequence[str]) -> ProfileSpec:
        """Return what a program may reach outside its run: the tools, `needed` and the grants."""
        home, private = os.path.realpath(self.home), _resolve_paths(self.private_paths)
        originals = _resolve_paths(self._original_trees)
        # A repository at the home directory contains the user's tools, which runs still need.
        closed = [*private, *(path for path in originals if not host_tools.is_within(home, [path]))]
        tools = [
            path
            for path in _resolve_paths((*self._tool_paths, *needed), outside=(*closed, "/dev"))
            if not host_tools.is_too_broad_to_expose(path, home)
        ]
        settings = (file.location.path for file in files if not file.is_redacted)
        readable = _resolve_paths(self.policy.readable, outside=private)
        writable = _resolve_paths(self.policy.writable, outside=private)
        user_data = _resolve_paths((home, *_USER_DATA_PATHS), outside=(*readable, *writable))
        return ProfileSpec(
            readable=(
                *_resolve_paths(_SYSTEM_PATHS),
                *tools,
                *_resolve_paths(settings, outside=private),
                *_resolve_paths([sys.prefix]),  # waggle may be installed in the project's .venv
                *readable,
            ),
            writable=writable,
            denied=(
                *private,
                *originals,
                *(path for path in user_data if path != os.sep),
                *_resolve_paths(file.location.path for file in files if file.is_redacted),
            ),
            sockets=_resolve_paths(self.socket_grants, outside=private),
        )

    def _find_programs(self, tree: Worktree, start: ProgramStart) -> list[str]:
        """Return the installations of the programs that `start` names by path.

        Paths are followed in the user's files, because a symlink in the run could lead anywhere.
        """
        root = self.repository.work_tree or os.devnull
        cwd, *argv = (
            text.replace(tree.tree, root).replace(tree.run_dir, os.devnull)
            for text in (start.cwd, *start.argv)
        )
        return host_tools.find_command_installations(argv, cwd, self.home)

    @functools.cached_property
    def _real_git(self) -> str | None:
        return apple_tools.find_real_git(self.environ)

    def _adjust_env(
        self, env: Mapping[str, str], spec: ProfileSpec, files: Sequence[SettingsFile]
    ) -> dict[str, str]:
        """Return `env` without the variables that lead to files which the profile denies."""
        usable = (*spec.writable, *_resolve_paths(self._tool_paths))
        dropped = {file.location.variable for file in files if file.is_redacted} | {
            name
            for name, path in host_tools.list_moved_dirs(env).items()
            if not host_tools.is_within(os.path.realpath(path), usable)
        }
        return {name: value for name, value in env.items() if name not in dropped}


def _resolve_paths(paths: Iterable[str], outside: Sequence[str] = ()) -> tuple[str, ...]:
    """Return the real paths that Seatbelt compares, except those within any of `outside`."""
    resolved = dict.fromkeys(os.path.realpath(path) for path in paths)
    return tuple(path for path in resolved if not host_tools.is_within(path, outside))
