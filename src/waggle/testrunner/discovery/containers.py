"""Read the containers of compose files and CI jobs. A malformed part counts as empty."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import islice

from msgspec import Struct

from waggle.isolation.sandbox.service_spec import USUAL_PORTS
from waggle.testrunner.discovery.ci_workflows import (
    ITEMS_MAX,
    CiJob,
    as_list,
    get_text,
    resolve_inheritance,
)
from waggle.testrunner.discovery.compose_files import ComposeFiles, ServiceDefinition
from waggle.testrunner.ecosystems import servers

CONTAINERS_MAX = 30
"""Maximum number of containers in one job."""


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


def list_compose_containers(files: ComposeFiles) -> Iterator[Container]:
    """Yield each service of `files`, as the first stack that names its image defines it."""
    for name, by_stack in files.services.items():
        stacks = list(filter(None, by_stack.values()))
        with_image = [stack for stack in stacks if any("image" in item.table for item in stack)]
        if stacks:
            yield _parse_container(name, (with_image or stacks)[0])


def list_job_containers(job: CiJob) -> list[Container]:
    """Return the services that CI starts for `job`."""
    return [
        _parse_container(name, [ServiceDefinition(file=job.file, table=table, variables={})])
        for name, table in islice(job.services.items(), CONTAINERS_MAX)
    ]


def _parse_container(name: str, definitions: Sequence[ServiceDefinition]) -> Container:
    """Return the container of `definitions`, of which an earlier one overrides a later one."""
    main = next((item for item in definitions if "image" in item.table), definitions[0])

    def expand(value: object) -> str:
        text = value[: servers.VALUE_CHARS_MAX] if isinstance(value, str) else ""
        return servers.expand_variables(text, main.variables)

    tables = [item.table for item in reversed(definitions)]
    merged = {key: value for table in tables for key, value in table.items()}
    # A file of variables is often shared with the application, and then names other servers too.
    variables = {
        key: value
        for item in reversed(definitions)
        for key, value in item.file_variables.items()
        if servers.IMAGE_VARIABLE.fullmatch(key)
    }
    for table in tables:
        for key, value in islice(_list_variables(table.get("environment")), ITEMS_MAX):
            variables[key] = expand(value)
    image = expand(merged.get("image"))
    kind, extension, usual_port = servers.identify_image(image)
    ports = merged.get("ports")
    mappings = (
        expand(item) or f"{expand(get_text(item, 'published'))}:{get_text(item, 'target')}"
        for item in (ports[:ITEMS_MAX] if isinstance(ports, list) else ())
    )
    published = re.search(rf"(?<![0-9])([0-9]{{1,5}}):{usual_port or '[0-9]'}", " ".join(mappings))
    return Container(
        file=main.file,
        name=name,
        image=name if "://" in image else image,  # a variable may hold a URL with a password
        kind=kind,
        extension=extension,
        port=int(published[1]) if published and 0 < int(published[1]) < 1 << 16 else usual_port,
        variables=variables,
        is_built="build" in merged,
    )


def _list_variables(environment: object) -> Iterator[tuple[str, object]]:
    with suppress(ValueError):  # it is too large
        yield from resolve_inheritance({}, environment).items()
        for item in as_list(environment):
            name, _, value = get_text(item).partition("=")
            yield name, value
