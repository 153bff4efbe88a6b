"""Read the containers of compose files and CI jobs. A malformed part counts as empty."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

from msgspec import Struct

from waggle.sandbox.service_spec import USUAL_PORTS
from waggle.testrunner.discovery.ci_workflows import (
    ITEMS_MAX,
    CiJob,
    as_list,
    find_files,
    get_text,
    resolve_inheritance,
)
from waggle.testrunner.ecosystems import servers
from waggle.testrunner.ecosystems.project_files import AUXILIARY_DIR, Project, is_skipped_path
from waggle.utils.parsing import get_table, parse_yaml

CONTAINERS_MAX = 30
"""Maximum number of containers in the compose files, and in one job."""
_COMPOSE_GLOBS = [
    f"{directory}{name}"
    for directory in ("", "*/", ".devcontainer/", ".docker/")
    for name in ("compose*.y*ml", "docker-compose*.y*ml")
]
_NOT_FOR_DEVELOPMENT = re.compile(r"\b(?:prod|production|deploy|staging|waggle)\b")


class Container(Struct, frozen=True, kw_only=True):
    """A service of a compose file or a CI job."""

    file: str
    name: str
    image: str = ""
    kind: str = ""
    """The preset that replaces it, or ""."""
    extension: str = ""
    port: int = 0
    """The port on the host, or else the image's usual one, or 0."""
    variables: dict[str, str] = {}
    is_built: bool = False
    """Whether the project builds its image."""

    def is_replaced(self, provided: Collection[str | int]) -> bool:
        """Return whether `provided`, the services' kinds, names and ports, includes this one."""
        is_other_server = not self.kind and self.port in USUAL_PORTS.values()
        return (self.kind or self.name) in provided or (
            self.port in provided and not is_other_server
        )


def read_compose_containers(project: Project, variables: Mapping[str, str]) -> Iterator[Container]:
    """Yield the services of the compose files for development, expanded with `variables`."""
    files = [
        file
        for file in find_files(project, _COMPOSE_GLOBS)
        if not (_NOT_FOR_DEVELOPMENT.search(file) or AUXILIARY_DIR.search(file))
        and (file.startswith(".") or not is_skipped_path(file))
    ]
    files.sort(
        key=lambda file: ("example" in file, file.count("/"), "override" not in file, len(file))
    )
    definitions: dict[str, list[tuple[str, dict[str, Any]]]] = {}
    for file in files[:CONTAINERS_MAX]:
        with suppress(ValueError):  # Compose will report it
            services = get_table(parse_yaml(project.read_text(file)), "services")
            for name, table in islice(services.items(), CONTAINERS_MAX):
                definitions.setdefault(name, []).append((file, resolve_inheritance({}, table)))
    for name, found in islice(definitions.items(), CONTAINERS_MAX):
        file = next((file for file, table in found if "image" in table), found[0][0])
        tables = [
            table for other, table in found if os.path.dirname(other) == os.path.dirname(file)
        ]
        yield _parse_container(file, name, tables, variables)


def list_job_containers(job: CiJob) -> list[Container]:
    """Return the services that CI starts for `job`."""
    tables = islice(job.services.items(), CONTAINERS_MAX)
    return [_parse_container(job.file, name, [table], {}) for name, table in tables]


def _parse_container(
    file: str, name: str, tables: Sequence[dict[str, Any]], variables: Mapping[str, str]
) -> Container:
    """Return the container that `tables` define together. An earlier one overrides a later one."""

    def expand(value: object) -> str:
        text = value[: servers.VALUE_CHARS_MAX] if isinstance(value, str) else ""
        return servers.expand_variables(text, variables)

    merged = {key: value for table in reversed(tables) for key, value in table.items()}
    image = expand(merged.get("image"))
    kind, extension, usual_port = servers.identify_image(image)
    ports = merged.get("ports")
    mappings = (
        expand(item) or f"{expand(get_text(item, 'published'))}:{get_text(item, 'target')}"
        for item in (ports[:ITEMS_MAX] if isinstance(ports, list) else ())
    )
    published = re.search(rf"(?<![0-9])([0-9]{{1,5}}):{usual_port or '[0-9]'}", " ".join(mappings))
    return Container(
        file=file,
        name=name,
        image=name if "://" in image else image,  # a variable may hold a URL with a password
        kind=kind,
        extension=extension,
        port=int(published[1]) if published and 0 < int(published[1]) < 1 << 16 else usual_port,
        variables={
            key: expand(value)
            for table in reversed(tables)
            for key, value in islice(_list_variables(table.get("environment")), ITEMS_MAX)
        },
        is_built="build" in merged,
    )


def _list_variables(environment: object) -> Iterator[tuple[str, object]]:
    with suppress(ValueError):  # it is too large
        yield from resolve_inheritance({}, environment).items()
        for item in as_list(environment):
            name, _, value = get_text(item).partition("=")
            yield name, value
