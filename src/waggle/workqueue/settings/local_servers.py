"""Warn about the user's own servers that ignored files, such as `.env`, lead runs to."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from itertools import islice

from waggle.base.secretscan.local_values import parse_env_file
from waggle.base.utils.text import sanitize_line
from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.ignored_files import is_generated_dir
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.connector import filter_listening
from waggle.testrunner.discovery.containers import Container
from waggle.testrunner.discovery.service_proposal import (
    PORT_MIN,
    ServiceFinder,
    Table,
    format_tables,
)
from waggle.testrunner.ecosystems import servers
from waggle.testrunner.ecosystems.project_files import Project, is_skipped_path

FILES_MAX = 50
DIRECTORY_FILES_MAX = 30
"""Maximum number of files that are considered in one ignored directory, shallowest first."""
PORTS_MAX = 100
WARNINGS_MAX = 5


def warn_about_local_servers(sandbox: Sandbox, warn: Callable[[str], None]) -> None:
    """Warn about each listening port that an ignored file names, unless a service replaces it.

    Either agents can change that server's data, or tests that need it will fail or hang.
    """
    named: dict[int, list[tuple[str, servers.Address]]] = {}
    project = Project(sandbox.repository.work_tree or os.devnull, {})
    for file in islice(_list_settings_files(project, sandbox), FILES_MAX):
        text = project.read_text(file)[: servers.TEXT_CHARS_MAX]
        text = servers.expand_variables(text, dict(parse_env_file(text)))
        for address in servers.find_addresses(text):
            named.setdefault(address.port, []).append((file, address))
    ports = [port for port in islice(named, PORTS_MAX) if port and _needs_warning(sandbox, port)]
    listening = filter_listening(ports)[:WARNINGS_MAX] if ports else []
    found = [
        Container(
            file=named[port][0][0],
            name="",
            kind=max(item.kind for _, item in named[port]),
            port=port,
        )
        for port in listening
    ]
    finder = ServiceFinder(project) if any(server.kind for server in found) else None
    for server in found:
        port, kind = server.port, server.kind
        if not _can_reach(sandbox, port):
            warn(_describe_closed_server(server))
            continue
        peers = [item for item in found if item.kind == kind]
        table: Table = {"run": "COMMAND", "port": max(port, PORT_MIN)}
        if finder and kind:
            table = finder.build_table(server, [item for _, item in named[port]])
        is_only = kind and len(peers) == 1 and not sandbox.policy.services
        header = f"services.{kind}" if is_only else f"services.{kind or 'server'}-{port}"
        problem = (
            "Agents can change the data of a server that is running on this machine. "
            f"{_describe_port(server)}, and agents can reach it."
        )
        remedy = (
            "To give every run its own server instead, add the table below at the end of "
            ".waggle.toml and commit it."
        )
        if port in sandbox.policy.ports:
            remedy += f" Also remove {port} from --port and from the setting `ports`."
        if not kind:
            remedy += (
                " Replace COMMAND with one that starts the server on the port {port}, which "
                "waggle fills in."
            )
        # An event is shown on one line.
        for line in (problem, remedy, *format_tables({header: table}).splitlines()):
            warn(line)


def _describe_port(server: Container) -> str:
    return f"{sanitize_line(server.file)} names port {server.port}, where that server is listening"


def _describe_closed_server(server: Container) -> str:
    return (
        f"Tests that need a server on this machine may fail or hang: {_describe_port(server)}, but "
        "the sandbox keeps agents from it. If your tests need it, give every run its own server "
        "as docs/how-to/test-an-application.md shows, or let agents change this one's data with "
        f"`ports = [{server.port}]` in .waggle.toml."
    )


def _list_settings_files(project: Project, sandbox: Sandbox) -> Iterator[str]:
    """Yield the ignored files that may configure the application, shallowest first."""
    paths = mounts.list_provisionable_paths(sandbox.repository)
    for path in sorted(paths, key=lambda path: path.count("/")):
        files = [path]
        if os.path.isdir(directory := project.resolve_path(path)):
            is_skipped = is_skipped_path(path) or is_generated_dir(directory)
            inner = () if is_skipped else project.enter(path).walk_files()
            files = [f"{path}/{name}" for name in islice(inner, DIRECTORY_FILES_MAX)]
        if not is_skipped_path(os.path.dirname(path).replace(".env", "env")):
            yield from filter(servers.SETTINGS_FILE.fullmatch, files)


def _needs_warning(sandbox: Sandbox, port: int) -> bool:
    """Return whether `port` is open to agents, or closed in a project that has no services yet."""
    return _can_reach(sandbox, port) or not sandbox.policy.services


def _can_reach(sandbox: Sandbox, port: int) -> bool:
    """Return whether agents reach this machine's `port`, rather than a service or nothing."""
    policy = sandbox.policy
    allowed = hosts.AllowList(hosts.parse_rules(policy.allowed_hosts or ())).list_local_ports()
    declared = policy.services.declared.values() if policy.services else ()
    if any(service.usual_port == port for service in declared):
        return False
    return port in (*policy.ports, *allowed) or not sandbox.is_proxied
