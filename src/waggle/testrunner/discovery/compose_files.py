"""Read a project's compose files with their `include`, `extends` and `env_file`.

The files are untrusted. Only files inside the project are opened, and whatever is left out is
named, because it may define a server that the tests need.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any

from msgspec import Struct, structs

from waggle.base.secretscan.local_values import parse_env_file
from waggle.base.utils.parsing import get_nested, get_table, parse_yaml
from waggle.isolation.sandbox.host_tools import is_within
from waggle.testrunner.discovery.ci_workflows import (
    ITEMS_MAX,
    as_list,
    find_files,
    get_text,
    resolve_inheritance,
)
from waggle.testrunner.ecosystems import servers
from waggle.testrunner.ecosystems.project_files import AUXILIARY_DIR, Project, is_skipped_path

SERVICES_MAX = 100
"""Maximum number of services in all compose files."""
PARSED_FILES_MAX = 50
"""Maximum number of compose files, and of files with variables, that are parsed."""
REFERENCES_MAX = 2000
"""Maximum number of references to files that are followed. An alias can repeat one cheaply."""
PARENTS_MAX = 10
"""Maximum length of a chain of `extends`."""
_COMPOSE_GLOBS = [
    f"{directory}{name}"
    for directory in ("", "*/", ".devcontainer/", ".docker/")
    for name in ("compose*.y*ml", "docker-compose*.y*ml")
]
_NOT_FOR_DEVELOPMENT = re.compile(r"\b(?:prod|production|deploy|staging|waggle)\b")
_URL_PRIVATE_PART = re.compile(r"(?<=://).*@|\?.*", re.DOTALL)


class ServiceDefinition(Struct, frozen=True, kw_only=True):
    """What one compose file says about a service."""

    file: str
    table: dict[str, Any]
    variables: Mapping[str, str]
    """The variables that Compose substitutes in `table`."""
    file_variables: dict[str, str] = {}
    """The variables of its `env_file`."""


class _Scope(Struct, frozen=True, kw_only=True):
    """How Compose reads one file."""

    stack: str
    """The directory of the outermost file. Only services of the same stack override each other."""
    directory: str
    """The directory that relative paths start from."""
    variables: Mapping[str, str]


def parse_variables(text: str) -> dict[str, str]:
    """Return the variables in the text of a `.env` file, expanded with each other."""
    raw = dict(parse_env_file(text[: servers.TEXT_CHARS_MAX]))
    return {
        name: servers.expand_variables(value[: servers.VALUE_CHARS_MAX], raw)
        for name, value in raw.items()
    }


class ComposeFiles:
    """The services of a project's compose files for development, given its `.env` `variables`."""

    def __init__(self, project: Project, variables: Mapping[str, str]) -> None:
        self.services: dict[str, dict[str, list[ServiceDefinition]]] = {}
        """The definitions by service and stack. An earlier one overrides a later one."""
        self.unread: list[str] = []
        """Each part that was left out, with the reason."""
        self._project = project
        self._documents: dict[str, dict[str, Any]] = {}
        self._variable_files: dict[str, dict[str, str]] = {}
        self._added: set[str] = set()
        self._references = 0
        for file in _find_development_files(project):
            directory = os.path.dirname(file)
            scope = _Scope(stack=directory, directory=directory, variables=variables)
            try:
                self._add_file(self._resolve_path(file, "", {}), scope)
            except ValueError as error:
                self._leave_out(file, error)

    def _leave_out(self, part: str, error: ValueError) -> None:
        # The parser's details quote the file, which may hold a password.
        reason = str(error).partition(": ")[0]
        self.unread.append(f"{part} ({reason})")

    def _add_file(self, file: str, scope: _Scope) -> None:
        """Add the services of `file` and of the files that it includes, or raise ValueError."""
        if file in self._added:
            return
        self._added.add(file)
        document = self._read_document(file)
        services = resolve_inheritance({}, document.get("services"))
        for name, table in services.items():
            if name not in self.services and len(self.services) >= SERVICES_MAX:
                raise ValueError(f"waggle reads at most {SERVICES_MAX} services")
            definitions = self.services.setdefault(name, {}).setdefault(scope.stack, [])
            definitions.extend(self._follow_extends(file, name, table, scope))
        for include in as_list(document.get("include")):
            try:
                self._add_include(include, scope)
            except ValueError as error:
                self._leave_out(f"`include` {_name_reference(include)} in {file}", error)

    def _add_include(self, include: object, scope: _Scope) -> None:
        """Add the files of one entry of `include`, or raise ValueError."""

        def resolve(path: object) -> str:
            return self._resolve_path(path, scope.directory, scope.variables)

        files = list(map(resolve, as_list(get_nested(include, "path") or include)))
        if not files:
            raise ValueError("it names no file")
        directory = os.path.dirname(files[0])
        if stated := get_text(include, "project_directory"):
            directory = resolve(stated)
        env_files = list(map(resolve, as_list(get_nested(include, "env_file"))))
        default = os.path.join(directory, ".env")
        if not env_files and self._project.find_existing(default):
            env_files.append(self._resolve_path(default, "", {}))
        defaults: dict[str, str] = {}
        for file in env_files:
            defaults |= self._read_variables(file)
        inner = structs.replace(
            scope, directory=directory, variables={**defaults, **scope.variables}
        )
        for file in reversed(files):  # a later one overrides an earlier one
            self._add_file(file, inner)

    def _follow_extends(
        self, file: str, name: str, table: object, scope: _Scope
    ) -> Iterator[ServiceDefinition]:
        """Yield the definition `table` of the service `name`, and then those that it extends."""
        part = f"service {name} in {file}"
        try:
            for _ in range(PARENTS_MAX):
                own = resolve_inheritance({}, table)
                yield ServiceDefinition(
                    file=file,
                    table=own,
                    variables=scope.variables,
                    file_variables=self._read_env_files(file, own.get("env_file"), scope),
                )
                extends = own.get("extends")
                if not extends:
                    return
                part = f"`extends` {_name_reference(extends)} in {file}"
                if path := get_nested(extends, "file"):
                    file = self._resolve_path(path, scope.directory, scope.variables)
                    scope = structs.replace(scope, directory=os.path.dirname(file))
                table = self._find_parent(file, extends, scope)
            raise ValueError(f"waggle follows at most {PARENTS_MAX} in a row")
        except ValueError as error:
            self._leave_out(part, error)

    def _find_parent(self, file: str, extends: object, scope: _Scope) -> object:
        """Return the service of `file` that `extends` names, or raise ValueError."""
        stated = get_text(extends) or get_text(extends, "service")
        name = servers.expand_variables(stated[: servers.VALUE_CHARS_MAX], scope.variables)
        services = resolve_inheritance({}, self._read_document(file).get("services"))
        if name not in services:
            raise ValueError("waggle did not find that service")
        return services[name]

    def _read_env_files(self, file: str, entries: object, scope: _Scope) -> dict[str, str]:
        """Return the variables of the `env_file` `entries` of a service in `file`."""
        variables: dict[str, str] = {}
        for entry in as_list(entries):
            stated = get_nested(entry, "path") or entry
            try:
                path = self._resolve_path(stated, scope.directory, scope.variables)
                is_optional = get_text(entry, "required") == "false"
                if not is_optional or self._project.find_existing(path):
                    variables |= self._read_variables(path)
            except ValueError as error:
                self._leave_out(f"`env_file` {_name_reference(entry)} in {file}", error)
                _require_within_limit(self._references, REFERENCES_MAX, "references")
        return variables

    def _resolve_path(self, path: object, directory: str, variables: Mapping[str, str]) -> str:
        """Return `path` relative to the project's root. Raise ValueError if it is not inside."""
        self._references += 1
        _require_within_limit(self._references, REFERENCES_MAX, "references")
        text = servers.expand_variables(get_text(path)[: servers.VALUE_CHARS_MAX], variables)
        if not text or not text.isprintable():
            raise ValueError("waggle cannot tell its path")
        name = os.path.normpath(os.path.join(directory, text))
        real = os.path.realpath(self._project.resolve_path(name))
        is_elsewhere = ":" in text or text.startswith("~")  # a URL, or the home directory
        if is_elsewhere or not is_within(real, [os.path.realpath(self._project.root)]):
            raise ValueError("it is outside the project")
        return name

    def _read_document(self, file: str) -> dict[str, Any]:
        if file not in self._documents:
            _require_within_limit(len(self._documents) + 1, PARSED_FILES_MAX, "files")
            self._documents[file] = {}  # a file that fails to parse counts too
            self._documents[file] = resolve_inheritance({}, parse_yaml(self._read_text(file)))
        return self._documents[file]

    def _read_variables(self, file: str) -> dict[str, str]:
        if file not in self._variable_files:
            _require_within_limit(len(self._variable_files) + 1, PARSED_FILES_MAX, "files")
            variables = parse_variables(self._read_text(file))
            self._variable_files[file] = dict(islice(variables.items(), ITEMS_MAX))
        return self._variable_files[file]

    def _read_text(self, file: str) -> str:
        path = self._project.resolve_path(file)
        if not os.path.isfile(path):
            raise ValueError("there is no such file")
        if not os.access(path, os.R_OK):
            raise ValueError("it is not readable")
        return self._project.read_text(file)


def _find_development_files(project: Project) -> list[str]:
    """Return the compose files for development. An earlier one overrides a later one."""
    files = [
        file
        for file in find_files(project, _COMPOSE_GLOBS)
        if not (_NOT_FOR_DEVELOPMENT.search(file) or AUXILIARY_DIR.search(file))
        and (file.startswith(".") or not is_skipped_path(file))
    ]
    files.sort(
        key=lambda file: ("example" in file, file.count("/"), "override" not in file, len(file))
    )
    return files


def _require_within_limit(count: int, limit: int, unit: str) -> None:
    if count > limit:
        raise ValueError(f"waggle reads at most {limit} {unit}")


def _name_reference(reference: object) -> str:
    """Return the file or service that `reference` names, without the secrets of a URL."""
    table = get_table(reference)
    value = table.get("path") or table.get("file") or table.get("service") or reference
    if isinstance(value, list):
        value = ", ".join(get_text(item)[: servers.VALUE_CHARS_MAX] for item in value[:3])
    return _URL_PRIVATE_PART.sub("", get_text(value)[: servers.VALUE_CHARS_MAX])
