"""The `[services.NAME]` and `[try]` tables of `.waggle.toml`, as pure values."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from typing import Annotated, Literal, TypeAlias

from msgspec import Meta, Struct

from waggle.base import errors

POSTGRES_SOCKET_DIR = "/run/postgresql"
SERVICES_MAX = 16
USUAL_PORTS = {"postgres": 5432, "redis": 6379}
Port = Annotated[int, Meta(ge=1024, le=65535)]
CommandText = Annotated[str, Meta(min_length=1, pattern=r"^[^\0]*\Z")]
SqlName = Annotated[str, Meta(pattern=r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}\Z")]
Timeout = Annotated[float, Meta(gt=0, le=3600)]
Stage: TypeAlias = Literal["start", "init", "run"]
"""When a service failed: before it was ready, in its `init` command, or while the program ran."""
_POSTGRES_VARIABLES = ("PGHOST", "PGHOSTADDR", "PGPORT", "PGPASSWORD", "PGSERVICE")
_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,31}")
VARIABLE_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


class Service(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One service: a preset (`kind`), a command in the sandbox (`run`) or one outside (`start`)."""

    kind: Literal["postgres", "redis"] | None = None
    run: CommandText | None = None
    start: CommandText | None = None
    stop: CommandText | None = None
    files: tuple[CommandText, ...] = ()
    """The only files in the working directory of `start` and `stop`."""
    port: Port | None = None
    ready: CommandText | None = None
    timeout: Timeout = 60
    init: CommandText | None = None
    init_for_tests: bool = True
    env: dict[str, str] = {}
    user: SqlName | None = None
    databases: tuple[SqlName, ...] = ()

    @property
    def usual_port(self) -> int:
        """The port on which the project expects the service."""
        return self.port or USUAL_PORTS[self.kind or ""]

    def owns_variable(self, name: str) -> bool:
        """Return whether the variable `name` leads programs to this service."""
        return name in self.env or (self.kind == "postgres" and name in _POSTGRES_VARIABLES)

    def has_variable_with(self, placeholder: str) -> bool:
        """Return whether `env` passes `placeholder`, such as {port}, on to the project."""
        return any(placeholder in value for value in self.env.values())


class TrySettings(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How `waggle try` starts the application."""

    run: CommandText
    port: Port
    timeout: Timeout = 120
    env: dict[str, str | int | bool] = {}
    """The variables that the application gets on top of `[env]`."""


class Services(Struct, frozen=True, kw_only=True):
    """The services of a project, as a commit that no candidate controls declares them."""

    declared: dict[str, Service]
    commit: str
    files: dict[str, bytes] = {}
    """The content in `commit` of every path in a service's `files`."""


class ServiceError(errors.EnvironmentError):
    """A service failed. `log` is the path of the output of the program that it served."""

    def __init__(
        self, service: str, stage: Stage, summary: str, log: str = "", *, output: str = ""
    ) -> None:
        super().__init__(
            "environment",
            f"{summary}:\n{output}" if output else summary,
            f"Fix the cause on this machine or in [services.{service}] of .waggle.toml, then run "
            "the command again.",
        )
        self.summary = summary
        """The message without the service's output."""
        self.service = service
        self.stage = stage
        self.log = log


def find_invalid_service(declared: Mapping[str, Service]) -> tuple[str, str] | None:
    """Return the name of the first service whose settings do not fit together, and the reason."""
    owners: dict[int, str] = {}
    for name, service in declared.items():
        if problem := _find_problem(name, service):
            return name, problem
        if (owner := owners.setdefault(service.usual_port, name)) != name:
            return name, f"port {service.usual_port} is already that of service {owner}"
    return None


def _find_problem(name: str, service: Service) -> str:
    rules = (
        (_NAME.fullmatch(name), "a name has a letter and up to 31 letters, digits, - or _"),
        (
            len(list(filter(None, (service.kind, service.run, service.start)))) == 1,
            "set exactly one of kind, run and start",
        ),
        (bool(service.start) == bool(service.stop), "start and stop must be set together"),
        (service.kind or service.port, "set the port on which the project expects it"),
        (service.start or not service.files, "files applies only to a service with start"),
        (
            service.kind == "postgres" or not (service.user or service.databases),
            'user and databases apply only to kind = "postgres"',
        ),
        (all(map(_is_plain_path, service.files)), "write files like compose.yaml or ci/db.sh"),
        (
            all(
                VARIABLE_NAME.fullmatch(key) and "\0" not in text
                for key, text in service.env.items()
            ),
            "env has a name or value that no environment variable can have",
        ),
    )
    return next((problem for holds, problem in rules if not holds), "")


def _is_plain_path(path: str) -> bool:
    parts = path.lower().split("/")
    return path == posixpath.normpath(path) and not {"", ".", "..", ".git"}.intersection(parts)
