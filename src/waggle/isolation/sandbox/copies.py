"""Runs in copies: a run stays in its own directory, with copies of what it needs.

Seatbelt, container mode and a disabled sandbox cannot show a directory at another path. Some copies
contain the repository's original path, such as the scripts of virtual environments and editable
installs. That path is rewritten so that they refer to the candidate.
"""

from __future__ import annotations

import abc
import os
import re
import shutil
import sysconfig
from collections.abc import Callable, Mapping, Sequence

from msgspec import structs

from waggle.base.git.locate import Repository
from waggle.base.utils.files import remove_if_present, write_file
from waggle.isolation.clients import CLIENTS
from waggle.isolation.sandbox import (
    host_tools,
    landlock,
    mounts,
    outside_installs,
    python_redirect,
    search_paths,
)
from waggle.isolation.sandbox.base import (
    BROKER_VARIABLE,
    SCRIPT_PYTHON,
    Capabilities,
    ProgramStart,
    Sandbox,
    require_on_path,
)
from waggle.isolation.sandbox.host_settings import write_redacted_copy
from waggle.isolation.sandbox.network import launcher
from waggle.isolation.sandbox.policy import SandboxPolicy, deny_all_keys
from waggle.isolation.sandbox.relocation import replace_paths
from waggle.isolation.sandbox.run_copies import RunCopier
from waggle.isolation.sandbox.temp_dirs import ShortTempDirs
from waggle.isolation.worktree import agent_home, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

_PYTHONPATH_ASSIGNMENT = re.compile(r"\bPYTHONPATH=(?=[^\s;&|])")
_KEEP_REDIRECT = "PYTHONPATH=${WAGGLE_REDIRECT:+$WAGGLE_REDIRECT:}"


class CopyingSandbox(Sandbox):
    """Runs one race's programs in copies. A subclass adds a boundary in `confine_program`."""

    def __init__(
        self,
        repository: Repository,
        runs_dir: str,
        policy: SandboxPolicy,
        environ: Mapping[str, str],
    ) -> None:
        super().__init__(repository, runs_dir, policy, environ)
        self.capabilities = self.detect_capabilities()
        self._copier = RunCopier(repository, runs_dir, environ)
        self._search_paths = search_paths.SearchPathRedirector()
        self.temp_dirs = ShortTempDirs(environ, policy.writable)

    @abc.abstractmethod
    def detect_capabilities(self) -> Capabilities:
        """Return what this backend does on this machine."""

    @property
    def private_paths(self) -> tuple[str, ...]:
        return (*super().private_paths, *self.temp_dirs.roots)

    @property
    def can_deny_ports(self) -> bool:
        has_tcp_rules = landlock.get_abi_version() >= launcher.LANDLOCK_TCP_MIN_ABI
        return self.capabilities.confines_writes and has_tcp_rules

    def hides_path(self, path: str) -> bool:  # noqa: ARG002  # every path is readable
        return False

    def provision_worktree(
        self, tree: Worktree, prepared: Worktree | None = None, withheld: Sequence[str] = ()
    ) -> None:
        """Copy into a run what git does not track: environments, submodules and setup output."""
        if self._is_provisioned(tree, sandboxed=False):
            return
        run_dirs.write_alternates(tree, run_dirs.list_object_dirs(self.repository))
        provisions = self._mask_secrets(
            tree, self._copier.provision_files(tree, prepared, withheld)
        )
        self._copier.relocate_files(tree, provisions.secrets)
        _symlink_if_missing(
            os.path.join(sysconfig.get_path("scripts"), "waggle"), f"{tree.run_dir}/bin/waggle"
        )
        if self.capabilities.has_own_home:
            for path in self._list_needed_home_paths():
                _symlink_if_missing(path, os.path.join(tree.home, os.path.relpath(path, self.home)))
            self._provide_settings(tree)
            if prepared is not None:
                mounts.copy_caches(prepared, tree)
        mounts.write_provisions(tree, structs.replace(provisions, sandboxed=False))

    def prepare_test_command(self, tree: Worktree, command: str) -> str:
        """Close the remaining routes from a test run to the original, or refuse to run it."""
        if self.capabilities.has_own_home:  # now, or the links would look like the command's output
            self._link_granted_paths(tree)
        roots = self._copier.roots
        if not roots:
            return command
        command = _PYTHONPATH_ASSIGNMENT.sub(_KEEP_REDIRECT, command)
        scripts = outside_installs.read_command_scripts(command, tree.tree)
        outside_installs.require_python_redirect(scripts, roots, self.home, self.environ)
        outside_installs.require_no_build_overrides(tree.tree, roots, self.home, self.environ)
        self._copier.copy_environments(tree, outside_installs.list_named_prefixes(scripts.values()))
        self._copier.relocate_tracked_files(tree)
        return search_paths.redirect_aliases(command, self._copier.build_path_map(tree))

    def finish_test_run(self, tree: Worktree) -> None:
        self._copier.spares.reclaim_copies(tree.run_dir)
        self.temp_dirs.remove_dir(tree)

    def remove_run(self, tree: Worktree) -> None:
        self.temp_dirs.remove_dir(tree)
        self._copier.remove_run(tree)

    def get_home_dir(self, tree: Worktree) -> str:
        return tree.home

    def to_sandbox_path(self, tree: Worktree, path: str) -> str:  # noqa: ARG002  # paths are not remapped
        return path

    def wrap_command(
        self,
        tree: Worktree,
        argv: Sequence[str],
        environ: Mapping[str, str],
        *,
        network: bool,
        broker_socket: str | None = None,
        exposed_paths: Sequence[str] = (),
        is_key_allowed: Callable[[str], bool] = deny_all_keys,
        directory: str = "",
    ) -> ProgramStart:
        key_filter = is_key_allowed if self.capabilities.withholds_secrets else lambda _name: True
        path_map = self._copier.build_path_map(tree)
        passed = self.settings.build_env(environ, key_filter, network=network)
        env = self._search_paths.redirect_variables(
            {name: replace_paths(value, path_map) for name, value in passed.items()},
            path_map,
            os.path.join(tree.run_dir, "links"),
        )
        # mise trusts a project by its path, and the copy is at another one.
        trusted = filter(None, (env.get("MISE_TRUSTED_CONFIG_PATHS"), tree.tree))
        env["MISE_TRUSTED_CONFIG_PATHS"] = os.pathsep.join(trusted)
        path = env.get("PATH") or os.defpath
        cwd = os.path.join(tree.tree, directory) if directory else tree.tree
        env.update(PWD=cwd, PATH=f"{tree.run_dir}/bin{os.pathsep}{path}")
        if self.repository.work_tree is not None:
            hook_dir = _install_python_redirect(tree, self.repository.work_tree)
            env["WAGGLE_REDIRECT"] = hook_dir
            env["PYTHONPATH"] = os.pathsep.join(filter(None, (hook_dir, env.get("PYTHONPATH"))))
        if broker_socket is not None:
            env[BROKER_VARIABLE] = broker_socket
        command = [replace_paths(arg, path_map) for arg in argv]
        require_on_path(command[0], env)
        if self.capabilities.has_own_home:
            self._link_granted_paths(tree)
            env["HOME"] = tree.home
            env |= _build_temp_variables(self.temp_dirs.provide_dir(tree), env)
            env |= host_tools.build_home_variables(tree.home, env)
            if network:
                env |= host_tools.build_store_variables(self.home, self.environ, tree.home)
        start = ProgramStart(argv=(*self.build_supervisor_argv(), *command), cwd=cwd, env=env)
        return self.confine_program(tree, start, network=network, exposed_paths=exposed_paths)

    @abc.abstractmethod
    def confine_program(
        self, tree: Worktree, start: ProgramStart, *, network: bool, exposed_paths: Sequence[str]
    ) -> ProgramStart:
        """Return `start` with the launcher that enforces this backend's capabilities."""

    def build_port_denial_argv(self) -> tuple[str, ...]:
        """Return the command that keeps a program from the denied ports, if Landlock can."""
        if not (self.policy.denied_ports and self.can_deny_ports):
            return ()
        port_list = ",".join(map(str, self.policy.denied_ports))
        return (*SCRIPT_PYTHON, launcher.__file__, "deny", "", port_list)

    def _provide_settings(self, tree: Worktree) -> None:
        """Put the user's settings into a new run's home directory, without their credentials."""
        for file in self.settings.read_files():
            name = os.path.relpath(file.location.default or file.location.path, self.home)
            if file.text is None or name.startswith(f"{os.pardir}/"):
                continue
            path = os.path.join(tree.home, name)
            if not host_tools.is_within(
                os.path.realpath(os.path.dirname(path)), [os.path.realpath(tree.home)]
            ):
                continue  # a linked directory of the user's already provides it
            remove_if_present(path)
            if file.is_redacted:
                write_redacted_copy(file, path)
            else:
                _symlink_if_missing(file.location.path, path)

    def list_writable_paths(self, tree: Worktree) -> list[str]:
        """Return the paths below which the programs of a run may write."""
        caches = host_tools.list_cache_dirs(self.home, self.environ).values()
        return [*self.list_own_dirs(tree), *caches, *self.policy.writable]

    def list_own_dirs(self, tree: Worktree) -> list[str]:
        """Return the directories that belong to a run, and that its programs may change."""
        return [tree.tree, tree.home, tree.tmp, self.temp_dirs.provide_dir(tree), tree.overlay_dir]

    def _link_granted_paths(self, tree: Worktree) -> None:
        """Show what the user has granted in their home at the same place in the run's home.

        A program looks for its login below $HOME, so the grant alone would not help it. This comes
        after a client's own files are installed, and never replaces anything.
        """
        caches = [os.path.join(self.home, name) for name in host_tools.CACHE_DIRS]
        for path in map(os.path.normpath, (*self.policy.readable, *self.policy.writable)):
            # A read-only link to ~/.config or ~/.cache would keep programs from writing there.
            holds_cache = any(host_tools.is_within(cache, [path]) for cache in caches)
            is_broad = holds_cache or host_tools.is_too_broad_to_expose(path, self.home)
            if host_tools.is_within(path, [self.home]) and not is_broad:
                agent_home.link_if_missing(tree.home, os.path.relpath(path, self.home), path)

    def _list_needed_home_paths(self) -> list[str]:
        """Return the tools and caches in the user's home that a run may need."""
        caches = [os.path.join(self.home, name) for name in host_tools.CACHE_DIRS]
        paths = [
            *host_tools.find_tool_paths(self.home, self.environ, ()),
            *(() if self.policy.withholds_caches else caches),
        ]
        return [path for path in paths if path.startswith(f"{self.home}/") and os.path.exists(path)]


class UnconfinedSandbox(CopyingSandbox):
    """Runs programs in copies with all of the user's permissions, at the user's request."""

    name = "none"
    is_disabled = True

    def detect_capabilities(self) -> Capabilities:
        return Capabilities()

    def confine_program(self, tree: Worktree, start: ProgramStart, **_: object) -> ProgramStart:  # noqa: ARG002
        return start


def _build_temp_variables(temp_dir: str, env: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that lead programs to `temp_dir`, because /tmp is not writable."""
    names = ["TMPDIR", *(name for name in ("TMP", "TEMP") if name in env)]
    names += filter(None, (client.files.tmp_variable for client in CLIENTS))
    return dict.fromkeys(names, temp_dir)


def _install_python_redirect(tree: Worktree, original: str) -> str:
    """Return a directory for PYTHONPATH that redirects imports from `original` to `tree`."""
    directory = os.path.join(tree.run_dir, "redirect")
    hook = os.path.join(directory, "sitecustomize.py")
    if not os.path.exists(hook):
        os.makedirs(directory, exist_ok=True)
        paths = "\0".join(map(os.path.realpath, (original, tree.tree)))
        write_file(os.path.join(directory, python_redirect.PATHS_FILE), os.fsencode(paths))
        shutil.copyfile(python_redirect.__file__, f"{hook}.new")
        os.replace(f"{hook}.new", hook)
    return directory


def _symlink_if_missing(path: str, link_path: str) -> None:
    """Create a symlink to `path`, unless a linked parent directory already provides it."""
    os.makedirs(os.path.dirname(link_path), exist_ok=True)
    if not os.path.lexists(link_path):
        os.symlink(path, link_path)
