"""Propose the presets that replace the servers in compose files and CI jobs.

Only what those files and `.env` state literally is used. They are untrusted and may hold secrets,
so a value reaches a table only if it has the form of a port or a name.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import TypeAlias

from waggle.isolation.sandbox.service_spec import USUAL_PORTS
from waggle.testrunner.discovery import ci_workflows
from waggle.testrunner.discovery.compose_files import ComposeFiles, parse_variables
from waggle.testrunner.discovery.containers import (
    Container,
    list_compose_containers,
    list_job_containers,
)
from waggle.testrunner.ecosystems import servers
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.servers import Address

PORT_MIN = 1024
"""A service cannot listen on a lower port."""
NAMES_MAX = 10
"""Maximum number of databases, and of variables, of one service."""

Table: TypeAlias = dict[str, str | int | list[str]]


class ServiceFinder:
    """What a project's files say about its servers."""

    def __init__(self, project: Project) -> None:
        text = project.read_text(".env") or project.read_text(".env.example")
        dotenv = parse_variables(text)
        compose_files = ComposeFiles(project, dotenv)
        self.containers = list(list_compose_containers(compose_files))
        self.unread = list(dict.fromkeys(compose_files.unread))
        """The parts of the compose files that were left out, each with the reason."""
        self._variables = list(dotenv.items())
        for job in ci_workflows.read_jobs(project):
            self.containers += list_job_containers(job)
            for step in job.steps if job.services else ():
                self._variables += step.variables.items()

    def build_table(self, container: Container, known: Sequence[Address] = ()) -> Table:
        """Return the preset for `container`, as the `known` addresses expect it."""
        stated = "\n".join(map("=".join, container.variables.items()))
        addresses = [*known, *servers.find_addresses(stated)]
        variables: dict[str, str] = {}
        for name, value in self._variables:
            if not (name.isascii() and name.isidentifier()):
                continue
            address = servers.parse_url(value)
            if address and _is_address_of(container, address):
                addresses.append(address)
                variables.setdefault(name, value)
            elif name.endswith("_PORT") and value == str(container.port):
                variables.setdefault(name, value)
        table: Table = {"kind": container.kind}
        if container.port >= PORT_MIN and container.port != USUAL_PORTS[container.kind]:
            table["port"] = container.port
        user = ""
        if container.kind == servers.DATABASE_KIND:
            user = next((item.user for item in addresses if item.user), servers.DEFAULT_USER)
            databases = list(dict.fromkeys(item.database for item in addresses if item.database))
            table.update(user=user, databases=databases[:NAMES_MAX] or [user])
        for name, value in islice(variables.items(), NAMES_MAX):
            table[f"env.{name}"] = servers.redirect_url(value, user) or "{port}"
        return table


def _is_address_of(container: Container, address: Address) -> bool:
    is_named = address.host in (container.name, container.kind)
    return address.kind == container.kind and (is_named or address.port == container.port)


def format_tables(tables: Mapping[str, Table]) -> str:
    """Return `tables` as TOML, whose strings, numbers, booleans and lists are also JSON's."""
    return "\n".join(
        f"[{name}]\n"
        + "".join(
            f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in table.items()
        )
        for name, table in tables.items()
    )
