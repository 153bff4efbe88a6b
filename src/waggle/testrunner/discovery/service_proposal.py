"""Propose `[services]` and `[try]` from compose files, CI's services and the project's settings.

Nothing is run. The files are untrusted and may hold secrets, so a value reaches a table only if it
has the form of a port, a name or a plain command.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import TypeAlias

from waggle.sandbox.service_spec import USUAL_PORTS
from waggle.secretscan.local_values import parse_env_file
from waggle.testrunner.discovery import ci_workflows
from waggle.testrunner.discovery.containers import (
    Container,
    list_job_containers,
    read_compose_containers,
)
from waggle.testrunner.ecosystems import applications, servers
from waggle.testrunner.ecosystems.project_files import AUXILIARY_DIR, Project
from waggle.testrunner.ecosystems.servers import Address

PORT_MIN = 1024
"""A service cannot listen on a lower port."""
FILES_MAX = 100
JOBS_MAX = 50
SERVERS_MAX = 2
"""Maximum number of proposed services of one kind."""
NAMES_MAX = 10
"""Maximum number of databases, and of variables, of one service."""
_ENV_FILES = (".env.local", ".env", ".env.development", ".env.test", ".env.example", ".env.sample")
"""An earlier file overrides a later one."""

Table: TypeAlias = dict[str, str | int | list[str]]


class ServiceFinder:
    """What a project's files say about its servers and its application."""

    def __init__(self, project: Project) -> None:
        self.project = project
        files = [name for name in project.files if not AUXILIARY_DIR.search(name)]
        env_files = [
            file for name in _ENV_FILES for file in files if f"/{file}".endswith(f"/{name}")
        ]
        texts = [
            project.read_text(file)[: servers.TEXT_CHARS_MAX] for file in env_files[:FILES_MAX]
        ]
        raw = {name: value for text in reversed(texts) for name, value in parse_env_file(text)}
        self._dotenv = {
            name: servers.expand_variables(value[: servers.VALUE_CHARS_MAX], raw)
            for name, value in raw.items()
        }
        jobs = [job for job in islice(ci_workflows.read_jobs(project), JOBS_MAX) if job.services]
        self._composed = list(read_compose_containers(project, self._dotenv))
        self.containers = [*self._composed, *chain.from_iterable(map(list_job_containers, jobs))]
        sources = map(project.read_text, islice(filter(_is_source, files), FILES_MAX))
        tables = (
            self._dotenv,
            *(item.variables for item in self._composed if item.directories and not item.kind),
            *(job.variables for job in jobs),
        )
        self._variables = {
            name: value for table in reversed(tables) for name, value in table.items()
        }
        """The variables that the application is given."""
        self._defaults = dict(chain.from_iterable(map(servers.find_read_variables, sources)))
        """The variables that its settings read, with their defaults."""
        self._database = servers.identify_database(
            " ".join(
                value for name, value in self._dotenv.items() if name.startswith(("DB", "DATABASE"))
            ),
            " ".join(item.kind or item.image for item in self.containers),
        )
        """The server that a variable such as DB_PORT means."""

    def list_presets(self, kind: str) -> Iterator[Table]:
        """Yield the table that replaces each server of `kind`. CI's count if Compose has none."""
        found = [item for item in self._composed if item.kind == kind]
        found = found or [item for item in self.containers if item.kind == kind][:1]
        peers = list({item.port: item for item in reversed(found)}.values())
        peers = sorted(peers, key=found.index)[:SERVERS_MAX]
        return (self.build_table(container, peers) for container in peers)

    def build_table(
        self, container: Container, peers: Sequence[Container], known: Sequence[Address] = ()
    ) -> Table:
        """Return the preset for `container`, one of `peers`, as the `known` addresses expect it."""
        expected, others = (
            [item for item in self._find_addresses(table) if _find_owner(item, peers) is container]
            for table in (self._dotenv, self._defaults | self._variables)
        )
        port = next((item.port for item in (*known, *expected) if item.port), container.port)
        addresses = [*known, *expected, *self._find_addresses(container.variables), *others]
        user = next((item.user for item in addresses if item.user), servers.DEFAULT_USER)
        databases = list(dict.fromkeys(item.database for item in addresses if item.database))
        table: Table = {"kind": container.kind}
        if port >= PORT_MIN and port != USUAL_PORTS[container.kind]:
            table["port"] = port
        if container.kind == servers.DATABASE_KIND:
            databases = databases[:NAMES_MAX] or [user]
            table.update(user=user, databases=databases)
        env = self._list_env(container, peers, user if databases else "", databases or [""])
        return table | dict(islice(env, NAMES_MAX))

    def _find_addresses(self, variables: Mapping[str, str]) -> list[Address]:
        """Return the servers in `variables`, except those on the internet."""
        text = "\n".join(f"{name}={value}" for name, value in variables.items())
        found = servers.find_addresses(text, self._database)
        return [item for item in found if item.port or "." not in item.host]

    def _list_env(
        self, container: Container, peers: Sequence[Container], user: str, databases: list[str]
    ) -> Iterator[tuple[str, str]]:
        """Yield the `env` settings that point the application at the preset for `container`."""
        is_main = self._database == container.kind
        for name, default in sorted((self._defaults | self._variables).items()):
            # Only a URL's default matters: a default name may depend on the environment.
            value = self._variables.get(name, default if "://" in default else "")
            if servers.is_address_variable(name, value):
                found = self._find_addresses({name: value})
                owner = next(filter(None, (_find_owner(item, peers) for item in found)), peers[0])
                named = (item.database for item in found if item.database in databases)
                login = (container.kind, user, next(named, databases[0]))
                target = servers.redirect_variable(name, value, *login, is_main_database=is_main)
                yield from [(f"env.{name}", target)] if target and owner is container else ()

    def list_commands(self) -> Iterator[applications.ApplicationCommand]:
        """Yield the commands that prepare the database or start the application, best first."""
        yield from applications.list_framework_commands(self.project)
        for item in self._composed:
            yield from applications.list_container_servers(
                self.project, item.directories, item.command, item.port
            )
        yield from applications.list_dev_servers(self.project)


def _is_source(file: str) -> bool:
    is_data = "compose" in file or "lock" in file or ".env" in file
    return not is_data and (bool(servers.SETTINGS_FILE.fullmatch(file)) or file.endswith(".prisma"))


def _find_owner(address: Address, peers: Sequence[Container]) -> Container | None:
    """Return the container among `peers`, which are of one kind, that `address` means."""
    named = (item for item in peers if address.port == item.port or address.host == item.name != "")
    return next(named, peers[0]) if address.kind == peers[0].kind else None


def format_tables(tables: Mapping[str, Table]) -> str:
    """Return `tables` as TOML, whose strings, numbers, booleans and lists are also JSON's."""
    return "\n".join(
        f"[{name}]\n"
        + "".join(
            f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in table.items()
        )
        for name, table in tables.items()
    )
