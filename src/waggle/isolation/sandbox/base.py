"""The interface of sandbox backends, and the capabilities in which they differ."""

from __future__ import annotations

import abc
import copy
import os
import shutil
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import ClassVar, Literal, Self

from msgspec import Struct, structs

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.user_dirs import get_home_dir
from waggle.isolation.sandbox import host_tools, mounts
from waggle.isolation.sandbox.host_settings import HostSettings
from waggle.isolation.sandbox.policy import SandboxPolicy, deny_all_keys
from waggle.isolation.sandbox.secret_masks import SecretMasks
from waggle.isolation.worktree.run_dirs import Worktree, remove_run_dir

BackendName = Literal["bubblewrap", "seatbelt", "container", "none"]
BROKER_VARIABLE = "WAGGLE_DOOR"
"""The variable with the path of the socket through which agents reach waggle."""
SCRIPT_PYTHON = (os.path.realpath(sys.executable), "-I", "-S")
"""Runs waggle's standalone scripts outside any virtual environment, which an agent may remove."""
SCRIPTS_DIR = os.path.dirname(__file__)
SUPERVISOR_SCRIPTS = ("services/supervisor.py", "services/unprivileged.py")
"""The services' supervisor and what it starts, relative to SCRIPTS_DIR."""


class Capabilities(Struct, frozen=True, kw_only=True):
    """What a backend does on this machine. Callers ask for these, never for the backend's name."""

    withholds_secrets: bool = False
    """Programs do not get the variables that look like secrets."""
    has_own_home: bool = False
    """Each run has its own home and temporary directory."""
    confines_writes: bool = False
    """Programs can write only to their run's directories, caches and granted paths."""
    hides_waggle_files: bool = False
    """Programs cannot read waggle's keys and store, other runs or the original working tree."""
    hides_files: bool = False
    """Programs cannot read the user's other files, except tools and granted paths."""
    blocks_sockets: bool = False
    """Programs cannot connect to this machine's Unix sockets, except granted ones."""
    keeps_repository_path: bool = False
    """Programs see their run's tree at the path of the user's repository."""
    has_private_network: bool = False
    """A program can get a network of its own, with its own loopback ports."""
    restricts_network: bool = False
    """It can keep a program from reaching hosts other than through the allow-list's proxy."""
    ends_processes: bool = False
    """Every process ends with its run, even one that has detached itself."""
    runs_unattended: bool = False
    """There is a boundary around the run, so clients may do anything without asking."""


class SandboxUnavailableError(Exception):
    """A backend cannot be used on this machine."""

    def __init__(self, reason: str, next_step: str = "") -> None:
        super().__init__(reason)
        self.reason = reason
        """A clause that can follow "because"."""
        self.next_step = next_step


class ProgramStart(Struct, frozen=True, kw_only=True):
    """The arguments, working directory and environment with which to start a program."""

    argv: tuple[str, ...]
    cwd: str
    env: dict[str, str]
    fds: tuple[int, ...] = ()
    """The descriptors that it inherits."""
    allow_output_files: Callable[[Sequence[str], Sequence[str]], Sequence[str]] | None = None
    """Given `argv` and the files for its output, returns an `argv` that may inspect those files."""


class Sandbox(abc.ABC):
    """A way to run the agents and tests of one race."""

    name: ClassVar[BackendName]
    capabilities: Capabilities
    supports_overlays = False
    """Whether a run can modify mounted files, and one checkout can be layered over another."""
    supports_nesting = True
    """Whether a client can start its own sandbox inside this one."""
    denial_hint = ""
    """A sentence that tells the user how to list what it has denied, if the system records that."""
    is_disabled = False
    """Whether the user has chosen to run programs with all of their own permissions."""
    canary_observations: tuple[str, ...] = ()
    """What the canary could and could not do in it. Empty if there was nothing to prove."""
    socket_gaps: tuple[str, ...] = ()
    """The directories whose sockets it could not block for the canary, if it blocks the others."""

    def __init__(
        self,
        repository: Repository,
        runs_dir: str,
        policy: SandboxPolicy,
        environ: Mapping[str, str],
    ) -> None:
        self.repository = repository
        self.runs_dir = runs_dir
        """The parent of all run directories."""
        self.policy = policy
        self.environ = environ
        self.home = get_home_dir(environ)
        self.masks = None if self.is_disabled else SecretMasks(repository)

    @property
    def settings(self) -> HostSettings:
        """The user's settings files and variables, as this sandbox's programs get them."""
        return HostSettings(self.repository, self.home, self.environ, self.policy)

    @property
    def private_paths(self) -> tuple[str, ...]:
        """What no grant exposes: waggle's store and keys, all runs, and the project's secrets."""
        own = (self.repository.common_dir, self.repository.git_dir, self.runs_dir)
        originals = self.masks.list_originals(self.policy) if self.masks else ()
        return (*own, *self.policy.hidden, *originals)

    @property
    def env_key(self) -> tuple[str, ...]:
        """What its variables and masks add to the key of a reusable environment or result."""
        masks_key = self.masks.compute_key(self.policy) if self.masks else ()
        return (*self.policy.env_key, *masks_key)

    def list_withheld_secrets(self) -> list[str]:
        """Return the project's variables that are masked, and its key files that are hidden."""
        variables, keys = self.masks.list_withheld(self.policy) if self.masks else ([], [])
        return sorted([*variables, *keys])

    def describe_masks(self, *, has_options: bool = True) -> str:
        """Return which secrets of the project a failed command lacked, and how to grant them.

        `has_options` says whether the waggle command takes the sandbox's options.
        """
        return self.masks.describe(self.policy, has_options=has_options) if self.masks else ""

    @property
    def socket_grants(self) -> tuple[str, ...]:
        """The granted paths at or below which programs may connect to sockets.

        To read a directory is not to use the sockets in it, unless it exists only for those.
        """
        readable = (
            path
            for path in self.policy.readable
            if host_tools.is_special_file(path) or host_tools.is_runtime_path(path, self.environ)
        )
        return (*readable, *self.policy.writable)

    @property
    def has_network_namespace(self) -> bool:
        """Whether a program under the network allow-list gets a network of its own."""
        return self.capabilities.has_private_network

    @property
    def has_service_network(self) -> bool:
        """Whether services are declared, and every program has a network of its own for them."""
        return self.policy.services is not None and self.has_network_namespace

    @property
    def has_own_ports(self) -> bool:
        """Whether a test run has a loopback interface of its own."""
        has_namespace = self.is_proxied and self.has_network_namespace
        return self.capabilities.has_private_network or has_namespace

    @property
    def is_proxied(self) -> bool:
        """Whether agents and the setup command reach other hosts only through the proxy."""
        has_list = self.policy.allowed_hosts is not None and self.capabilities.restricts_network
        return has_list or self.has_service_network

    @property
    def can_deny_ports(self) -> bool:
        """Whether a program on this machine's network can be kept from connecting to a port."""
        return False

    def describe_network_gaps(self) -> str:
        """Return sentences on what programs can reach despite the allow-list, or "" if nothing."""
        return ""

    def list_socket_gaps(self, tree: Worktree) -> list[str]:  # noqa: ARG002  # for subclasses
        """Return the directories in which the last program of a run could reach sockets."""
        return []

    def build_supervisor_argv(self, scripts_dir: str = SCRIPTS_DIR) -> tuple[str, ...]:
        """Return the command that runs a program with its services, if it has any.

        It goes directly before the program. `scripts_dir` is SCRIPTS_DIR as the program sees it.
        """
        if self.policy.supervisor is None:
            return ()
        script = os.path.join(scripts_dir, SUPERVISOR_SCRIPTS[0])
        return (*SCRIPT_PYTHON, script, *self.policy.supervisor.args)

    def with_policy(self, policy: SandboxPolicy) -> Self:
        """Return the same sandbox with another `policy`."""
        sandbox = copy.copy(self)
        sandbox.policy = policy
        return sandbox

    def with_registry_credentials(self) -> Self:
        """Return the same sandbox for the setup command, which may log in to registries."""
        return self.with_policy(structs.replace(self.policy, registry_credentials=True))

    @abc.abstractmethod
    def hides_path(self, path: str) -> bool:
        """Return whether `path` exists, and programs see it only if it is made readable."""

    def _is_provisioned(self, tree: Worktree, *, sandboxed: bool) -> bool:
        """Return whether `tree` is provisioned. Raise SandboxChangedError if it cannot be used."""
        is_provisioned = mounts.is_provisioned(tree, sandboxed=sandboxed)
        if is_provisioned and self.masks:
            self.masks.require_same_masks(tree, self.policy)
        return is_provisioned

    def _mask_secrets(self, tree: Worktree, provisions: mounts.Provisions) -> mounts.Provisions:
        return self.masks.mask_files(tree, provisions, self.policy) if self.masks else provisions

    @abc.abstractmethod
    def provision_worktree(
        self, tree: Worktree, prepared: Worktree | None = None, withheld: Sequence[str] = ()
    ) -> None:
        """Provide a run with what git does not track: environments, submodules and setup output.

        The user's `withheld` paths reach neither this run nor the runs that it prepares.
        """

    def provision_layered(self, tree: Worktree, lower: Worktree) -> None:
        """Provision a run that is layered over the checkout `lower`. Needs `supports_overlays`."""
        raise NotImplementedError

    def prepare_test_command(self, tree: Worktree, command: str) -> str:  # noqa: ARG002  # for subclasses
        """Return the shell `command` such that it tests `tree` and not the user's working tree.

        This may change the files of `tree`. Raises `environment` if it cannot be ensured.
        """
        return command

    def finish_test_run(self, tree: Worktree) -> None:  # noqa: B027  # optional
        """Take from `tree` what later test runs can reuse, before it is removed."""

    def remove_run(self, tree: Worktree) -> None:
        """Remove the directory of an agent's run, whose work has been captured."""
        remove_run_dir(tree.run_dir)

    @abc.abstractmethod
    def get_home_dir(self, tree: Worktree) -> str:
        """Return the path of a run's home directory as its programs see it."""

    @abc.abstractmethod
    def to_sandbox_path(self, tree: Worktree, path: str) -> str:
        """Return how a run's programs see `path`, which is in its tree or temporary directory."""

    @abc.abstractmethod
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
        """Return how to start `argv` in a run's sandbox, in the subdirectory `directory`."""


def require_on_path(program: str, env: Mapping[str, str]) -> None:
    """Raise `environment` if `program` is not on PATH. The sandbox's own error is less clear."""
    if os.sep not in program and shutil.which(program, path=env["PATH"]) is None:
        raise WaggleError(
            "environment",
            f"cannot start {program!r}: it is not on PATH",
            "Check that the program is installed and on PATH, or give its full path.",
        )
