"""Container mode: the user states that the container or CI runner around waggle is the boundary.

Such environments usually deny the namespaces that bubblewrap needs. Runs work in copies, and
clients may do anything without asking. Landlock, which needs no privileges, still keeps runs away
from each other and from waggle's own files where the kernel has it.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import structs

from waggle.base.git.locate import Repository
from waggle.isolation.sandbox import host_tools, landlock, object_snapshot, ports
from waggle.isolation.sandbox.base import BROKER_VARIABLE, Capabilities, ProgramStart, Sandbox
from waggle.isolation.sandbox.copies import CopyingSandbox
from waggle.isolation.sandbox.network import confinement, launcher
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.worktree.run_dirs import Worktree

_PYTHON = (sys.executable, "-I", "-S")


def create_sandboxes(
    repository: Repository, runs_dir: str, policy: SandboxPolicy, environ: Mapping[str, str]
) -> list[Sandbox]:
    """Return the sandbox for container mode, which is available everywhere."""
    sandbox = ContainerSandbox(repository, runs_dir, policy, environ)
    if not sandbox.capabilities.hides_waggle_files:  # otherwise Landlock does it
        landlock.hide_own_process()
    return [sandbox]


class ContainerSandbox(CopyingSandbox):
    """Runs one race's programs in copies, inside a boundary that the user provides."""

    name = "container"

    def detect_capabilities(self) -> Capabilities:
        has_landlock = landlock.get_abi_version() > 0
        return Capabilities(
            withholds_secrets=True,
            has_own_home=True,
            confines_writes=has_landlock,
            hides_waggle_files=has_landlock,
            blocks_sockets=landlock.get_abi_version() >= landlock.SOCKETS_MIN_ABI,
            restricts_network=landlock.get_abi_version() >= launcher.LANDLOCK_TCP_MIN_ABI
            or confinement.find_working_method() is not None,
            runs_unattended=True,
        )

    @property
    def has_network_namespace(self) -> bool:
        return confinement.find_working_method() == "unshare"

    def describe_network_gaps(self) -> str:
        if self.has_network_namespace:
            return ""
        if not self.capabilities.restricts_network:
            return (
                "The network allow-list is not enforced, so agents, the setup command and tests "
                "can reach every host that this container can. waggle needs network namespaces or "
                "Landlock's rules for TCP (Linux 6.7), and has neither here. Limit the hosts with "
                "the container's firewall."
            )
        return (
            "The network allow-list is only partly enforced: this container allows no network "
            "namespaces, so waggle can limit only the TCP ports that agents and the setup command "
            "connect to. They can still use UDP, including DNS, and reach any host on the port "
            "numbers of waggle's proxy and of their own servers. Tests are not restricted. Close "
            "these gaps with the container's firewall."
        )

    def confine_program(
        self,
        tree: Worktree,
        start: ProgramStart,
        *,
        network: bool,
        exposed_paths: Sequence[str],  # noqa: ARG002  # everything outside the project is visible
    ) -> ProgramStart:
        """Return `start` without root's dangerous capabilities, and under Landlock if possible."""
        if sys.platform != "linux":
            return start
        rules: list[str] = []
        if self.capabilities.hides_waggle_files:
            objects = object_snapshot.share_objects(self.repository, tree, include_new=not network)
            own = (tree.run_dir, self.temp_dirs.provide_dir(tree))
            grants = [path for path in self.socket_grants if not self._is_private(path)]
            sockets = (*own, *grants, *filter(None, [start.env.get(BROKER_VARIABLE)]))
            hidden = (*self.private_paths, *filter(None, [self.repository.work_tree]))
            rules += [f"--hide={path}" for path in hidden]
            rules += [f"--read={path}" for path in (*own, *objects, *self._iter_readable_paths())]
            rules += [f"--connect={path}" for path in sockets]
            rules += [
                path
                for path in self.list_writable_paths(tree)
                if host_tools.is_within(path, own) or not self._is_private(path)
            ]
        argv = (*_PYTHON, landlock.__file__, *rules, "--", *start.argv)
        return structs.replace(start, argv=(*self._build_network_argv(network=network), *argv))

    def _build_network_argv(self, *, network: bool) -> tuple[str, ...]:
        """Return the command that restricts the network. Tests run an agent's code too."""
        method = confinement.find_working_method() if self.is_proxied else None
        if method is None or (method == "landlock" and not network):  # tests need their own servers
            return self.build_port_denial_argv()
        arguments = confinement.build_launcher_args(method, self.policy.proxy if network else None)
        forwarder = (*_PYTHON, ports.__file__)
        forwarded = self.policy.map_forwarded_ports(network=network)
        return (
            *ports.build_forwarder_argv(forwarder, forwarded, "outside"),
            *(*_PYTHON, launcher.__file__, *arguments),
            *ports.build_forwarder_argv(forwarder, forwarded, "inside"),
        )

    def _iter_readable_paths(self) -> Iterator[str]:
        """Yield what a run may read even if it is in the user's working tree."""
        repository = self.repository
        yield os.path.join(repository.git_dir, "modules")
        yield os.path.join(repository.common_dir, "lfs", "objects")
        # waggle may be installed in the project's .venv, and the project may be the home directory.
        tools: Iterable[str] = host_tools.get_waggle_install_paths()
        if repository.work_tree and host_tools.is_within(self.home, [repository.work_tree]):
            tools = host_tools.find_tool_paths(self.home, self.environ, ())
        yield from (path for path in (*tools, *self.policy.readable) if not self._is_private(path))

    def _is_private(self, path: str) -> bool:
        private = map(os.path.realpath, self.private_paths)
        return host_tools.is_within(os.path.realpath(path), private)
