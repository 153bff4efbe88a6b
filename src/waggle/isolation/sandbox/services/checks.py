"""What can be known about a project's services before anything starts."""

from __future__ import annotations

import os

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.service_spec import Service
from waggle.isolation.sandbox.services import host, presets

_SOCKET_DIRS = ("/run/postgresql", "/tmp")  # noqa: S108


def require_usable_services(sandbox: Sandbox) -> None:
    """Raise `environment`, `not_allowed`, `usage` or `invalid` if the services cannot work."""
    services = sandbox.policy.services
    if services is None:
        return
    for name, service in services.declared.items():
        if service.usual_port in sandbox.policy.ports:
            raise WaggleError(
                "usage",
                f"nothing was started: port {service.usual_port} belongs to service {name}, so it "
                "cannot also lead to your own server",
                f"Remove --port {service.usual_port}, or that entry of `ports` in .waggle.toml. "
                "Each agent and test run gets its own instance of the service on that port.",
            )
        if service.kind:
            presets.find_program(name, service, sandbox.environ)
        if not sandbox.has_service_network:
            _require_movable_port(name, service)
    host.require_allowed_services(sandbox.repository, services)


def _require_movable_port(name: str, service: Service) -> None:
    variable = f"{name.upper().replace('-', '_')}_PORT"
    if service.run and "{port}" not in service.run:
        remedy = "write {port} in `run` in place of the number"
    elif not service.has_variable_with("{port}") and not service.run:
        remedy = (
            f'set a variable that the project reads, such as env = {{ {variable} = "{{port}}" }}'
        )
    else:
        return
    raise WaggleError(
        "environment",
        f"nothing was started: runs share this machine's network, so service {name} gets a free "
        f"port instead of {service.usual_port}, and nothing passes that port on",
        "Agents and tests would not find the service unless they are told its port. "
        f"In [services.{name}] of .waggle.toml, {remedy}, and commit the file.",
    )


def list_service_warnings(sandbox: Sandbox) -> list[str]:
    """Return a sentence for each way in which runs can still reach the developer's servers."""
    declared = sandbox.policy.services.declared if sandbox.policy.services else {}
    warnings = []
    if declared and not sandbox.has_service_network:
        ports = ", ".join(str(service.usual_port) for service in declared.values())
        programs = "Tests" if sandbox.is_proxied else "Agents and tests"
        warnings.append(
            f"{programs} can reach the servers on this machine, because they share its "
            f"network. Only the ports of the declared services are blocked ({ports})."
            if sandbox.can_deny_ports
            else (
                "Agents and tests can reach your own servers, because they share this machine's "
                "network. A program that ignores `env` in [services] of .waggle.toml connects to "
                f"port {ports}, and can change your data there. To be safe, stop any server of "
                "yours on those ports."
            )
        )
    is_socket_hidden = sandbox.capabilities.hides_files or sandbox.capabilities.blocks_sockets
    for name, service in declared.items():
        if service.kind != "postgres":
            continue
        if not sandbox.has_service_network and not service.has_variable_with("{password}"):
            warnings.append(
                f"The project may be unable to log in to service {name}. Because agents and tests "
                "share this machine's network, the service gets a random password, which is in "
                f"PGPASSWORD. If the project uses another password, pass {{password}} to it in "
                f"`env` of [services.{name}] in .waggle.toml."
            )
        sockets = (f"{directory}/.s.PGSQL.{service.usual_port}" for directory in _SOCKET_DIRS)
        if not is_socket_hidden and (path := next(filter(os.path.exists, sockets), None)):
            warnings.append(
                "Agents and tests can reach your own PostgreSQL server through its socket "
                f"{path}, and may change its data. To prevent that, stop that server while they "
                "run."
            )
    return warnings
