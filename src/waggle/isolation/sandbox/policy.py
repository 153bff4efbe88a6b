"""What the programs in a sandbox may access. One such value feeds every backend."""

from __future__ import annotations

from msgspec import Struct

from waggle.isolation.sandbox.service_spec import Services


class ProxyEndpoint(Struct, frozen=True, kw_only=True):
    """Where one program finds the allow-list's proxy."""

    port: int
    """The proxy's port on the program's loopback interface."""
    local_ports: tuple[int, ...] = ()
    """The allowed ports of this machine, such as a database's or a local model's."""
    own_ports: tuple[int, ...] = ()
    """The ports that are reserved for the program's own servers."""
    handover_socket: str | None = None
    """The Unix socket to which a private network sends its listening sockets."""

    @property
    def reachable_ports(self) -> tuple[int, ...]:
        """The loopback ports that a program needs if it shares this machine's network."""
        return (self.port, *self.local_ports, *self.own_ports)


class SupervisorEndpoint(Struct, frozen=True, kw_only=True):
    """How one program reaches its own services.

    The backend runs services/supervisor.py around the program, inside all confinement. That script
    finds unprivileged.py beside itself, and landlock.py in the directory above.
    """

    args: tuple[str, ...]
    """The supervisor's arguments before the program's command."""
    forwarded_ports: dict[int, int] = {}
    """In a private network: the port of this machine behind each port of an outside service."""
    own_ports: tuple[int, ...] = ()
    """On a shared network: the ports of the program's services."""
    denied_ports: tuple[int, ...] = ()
    """On a shared network: the services' usual ports, where the developer's servers listen."""
    socket_dir: str | None = None
    """A directory of the run to mount where PostgreSQL's clients look for its socket."""


class SandboxPolicy(Struct, frozen=True, kw_only=True):
    """What a race's programs can access on the host, besides their own run directory."""

    writable: tuple[str, ...] = ()
    readable: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    """The names of environment variables that are passed even if they look like secrets."""
    env: dict[str, str] = {}
    """The project's `[env]` table. No backend reads it; see project_variables.py."""
    ports: tuple[int, ...] = ()
    """Local ports that test runs can also reach."""
    hidden: tuple[str, ...] = ()
    """Paths that stay hidden even if a parent is exposed, such as keys and other runs."""
    registry_credentials: bool = False
    """Whether package managers keep their credentials. Only the setup command gets them."""
    withholds_caches: bool = False
    """Whether programs start with empty package caches instead of the user's."""
    withholds_forge_tokens: bool = False
    """Whether tokens for a forge stay outside, even if a client or the user would pass them."""
    allowed_hosts: tuple[str, ...] | None = None
    """The hosts that agents and setup can reach besides the defaults. None lifts the list."""
    proxy: ProxyEndpoint | None = None
    """The running proxy of a sandbox that needs one. Without it, a program reaches no host."""
    services: Services | None = None
    """The services of which each program gets its own instances."""
    supervisor: SupervisorEndpoint | None = None
    """The prepared services of one program."""
    preference_domains: tuple[str, ...] = ()
    """On macOS: the applications whose preferences one agent can read."""

    @property
    def project_variables(self) -> dict[str, str]:
        """The variables of `env` that no service replaces."""
        declared = self.services.declared.values() if self.services else ()
        return {
            name: value
            for name, value in self.env.items()
            if not any(service.owns_variable(name) for service in declared)
        }

    @property
    def env_key(self) -> tuple[str, ...]:
        """What `env` adds to the key of a reusable environment or result; nothing if empty."""
        return tuple(f"[env] {name}={value}" for name, value in sorted(self.env.items()))

    @property
    def service_ports(self) -> tuple[int, ...]:
        """The services' usual ports. They never lead to this machine, whatever else is granted."""
        declared = self.services.declared.values() if self.services else ()
        return tuple(service.usual_port for service in declared)

    @property
    def denied_ports(self) -> tuple[int, ...]:
        """The ports to which one program on this machine's network must not connect."""
        return self.supervisor.denied_ports if self.supervisor else ()

    def map_forwarded_ports(self, *, network: bool) -> dict[int, int]:
        """Return the port of this machine behind each port to forward into a private network.

        A program with `network` gets the granted ports from its proxy instead.
        """
        granted = () if network else (port for port in self.ports if port not in self.service_ports)
        outside_services = self.supervisor.forwarded_ports if self.supervisor else {}
        return {port: port for port in granted} | outside_services


def deny_all_keys(_name: str) -> bool:
    """Return False, so that no variable that looks like a secret enters a sandbox."""
    return False
