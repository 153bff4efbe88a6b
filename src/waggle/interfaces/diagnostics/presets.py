"""Say how the servers of the presets differ from those in the project's compose files and CI."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

from waggle.base.utils.text import sanitize_line
from waggle.base.utils.user_dirs import create_worktrees_dir
from waggle.interfaces.diagnostics.findings import Diagnoses, make_note, make_ok
from waggle.isolation.sandbox.services import presets
from waggle.testrunner.discovery.containers import Container
from waggle.testrunner.discovery.service_proposal import ServiceFinder
from waggle.testrunner.ecosystems.project_files import Project
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.policy import WorkPolicy

CODE = "presets"
_MAJOR_VERSION = re.compile(r"(?::|.*[:-]pg)(\d+)[^/]*$")


def check_presets(checkout: Checkout, settings: WorkPolicy) -> Diagnoses:
    """Report the server of each preset. Raise `environment` if it is missing or cannot run."""
    services = {name: service for name, service in settings.services.items() if service.kind}
    if not services:
        return
    project = Project(checkout.cwd_repository.work_tree or os.devnull, checkout.environ)
    containers = ServiceFinder(project).containers
    for name, service in services.items():
        program = presets.find_program(name, service, checkout.environ)
        version, collation = presets.read_version(program), ""
        message = f"service {name} runs {os.path.basename(program)} {version}"
        if service.kind == "postgres":
            collation = presets.read_collation(
                program, name, service, create_worktrees_dir(checkout.environ)
            )
            message += f" and sorts text {collation}"
        differences = [
            f"{container.image} in {container.file} {' and '.join(clauses)}"
            for container in containers
            if container.kind == service.kind
            and (clauses := list(_list_differences(container, version, collation)))
        ]
        if differences:
            yield make_note(
                CODE,
                sanitize_line("; ".join([message, *dict.fromkeys(differences)]), 1000),
                "waggle's service may behave differently from the project's container. If the "
                "tests depend on that difference, put another version first on PATH, or run the "
                f"project's container with `start` and `stop` in [services.{name}] of "
                ".waggle.toml.",
            )
        else:
            yield make_ok(CODE, message)


def _list_differences(container: Container, version: str, collation: str) -> Iterator[str]:
    """Yield a clause for each way in which `container` may behave unlike the preset."""
    major = _MAJOR_VERSION.search(container.image.partition("@")[0])
    if major is None:
        yield "names no version"
    elif major[1] != version.partition(".")[0]:
        yield f"is version {major[1]}"
    if container.extension:
        yield f"includes {container.extension}"
    if not collation:
        return
    if options := container.variables.get("POSTGRES_INITDB_ARGS"):
        yield f"is created with {options}"
    elif "alpine" not in container.image:
        yield "by default sorts text with its C library's locale"
    elif collation != presets.BYTE_ORDER:
        yield f"by default sorts text {presets.BYTE_ORDER}"
