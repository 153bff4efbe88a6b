"""How the common frameworks prepare an application's database and start its server."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

from msgspec import Struct

from waggle.testrunner.ecosystems.inspection.checks import localize_command
from waggle.testrunner.ecosystems.node.detect import detect_package_manager
from waggle.testrunner.ecosystems.packages.scripts import read_scripts
from waggle.testrunner.ecosystems.project_files import AUXILIARY_DIR, Project
from waggle.testrunner.ecosystems.python.detect import list_interpreters

DIRECTORIES_MAX = 30
_MARKER = re.compile(
    r"(?a)((?:\w[\w.-]{0,50}/){0,2}?)(?:manage\.py|alembic\.ini|Gemfile|package\.json|pyproject\.toml)"
)
_DEV_SERVER = re.compile(
    r"\b(?:(?P<option>(?:vite(?! build)|astro|react-router dev|ng serve|webpack serve"
    r"|next\b(?=.* (?:-p|--port)))\b(?=[^&|;\"']*$))|next(?! build)|nux[ti]|remix|nest start"
    r"|react-scripts start|(?:node|nodemon|tsx|bun|ts-node\S*) .*\b(?:server|app)\.[cm]?[jt]s)\b"
)
"""A script that starts a server. It takes its port as an `option`, or else from PORT."""
_DEV_PORTS = {"vite": 5173, "react-router": 5173, "astro": 4321, "ng": 4200, "webpack": 8080}
_PLAIN_COMMAND = re.compile(r"(?ai)(?!.*(?:pass|secret|token|key|auth|://))\w[\w ./:=,-]{0,200}")
"""A command without shell syntax, credentials or a program that only its image has."""


class ApplicationCommand(Struct, frozen=True, kw_only=True):
    """A command that prepares the database or, if it has a port, starts the server."""

    directory: str
    text: str
    port: int = 0
    is_for_tests: bool = True
    """False if the framework's test runner prepares a database of its own."""


def list_framework_commands(project: Project) -> Iterator[ApplicationCommand]:
    """Yield the commands of the back-end frameworks in `project`, shallowest first."""
    for directory, package in _list_packages(project):
        if "DJANGO_SETTINGS_MODULE" in package.read_text("manage.py"):
            manage = f"{list_interpreters(package)[0]} manage.py"
            yield ApplicationCommand(
                directory=directory, text=f"{manage} migrate", is_for_tests=False
            )
            yield ApplicationCommand(
                directory=directory, text=f"{manage} runserver {{port}} --noreload", port=8000
            )
        if package.find_existing("bin/rails") and package.find_existing("config/database.yml"):
            yield ApplicationCommand(directory=directory, text="bin/rails db:prepare")
            yield ApplicationCommand(
                directory=directory, text="bin/rails server -p {port}", port=3000
            )
        if package.find_existing("alembic.ini"):
            python = list_interpreters(package)[0]
            yield ApplicationCommand(directory=directory, text=f"{python} -m alembic upgrade head")
        if package.find_existing("prisma/schema.prisma", "prisma/schema"):
            action = "migrate deploy" if package.find_existing("prisma/migrations") else "db push"
            yield ApplicationCommand(directory=directory, text=f"npx prisma {action}")


def list_dev_servers(project: Project) -> Iterator[ApplicationCommand]:
    """Yield the package scripts that start a development server."""
    for directory, package in _list_packages(project):
        scripts = read_scripts(package.read_text("package.json"))
        name = next((name for name in ("dev", "start:dev") if name in scripts), "start")
        if server := _DEV_SERVER.search(scripts.get(name, "")[:500]):
            manager = detect_package_manager(package)[0]
            option = f"{' --' if manager == 'npm' else ''} --port {{port}}"
            run = f"{manager} run {name}"
            text = f"{run}{option}" if server["option"] else f"PORT={{port}} {run}"
            yield ApplicationCommand(
                directory=directory, text=text, port=_DEV_PORTS.get(server[0].split()[0], 3000)
            )


def list_container_servers(
    project: Project, directories: tuple[str, ...], command: str, port: int
) -> Iterator[ApplicationCommand]:
    """Yield a container's `command` as it runs outside the image, if its port can be chosen."""
    packages = {os.path.normpath(name): (name, item) for name, item in _list_packages(project)}
    found = (packages[name] for name in directories if name in packages)
    directory, package = next(found, ("", project))
    text = re.sub(r"(--port[= ]|-p |0\.0\.0\.0:| :)[0-9]+", r"\1{port}", command)
    if "{port}" not in text and re.search(r"\b(?:uvicorn|fastapi|flask)\b", text):
        text += " --port {port}"
    if port and directories and "{port}" in text and _PLAIN_COMMAND.fullmatch(command):
        text = localize_command(package, text.replace("0.0.0.0", "127.0.0.1"))  # noqa: S104
        yield ApplicationCommand(directory=directory, text=text, port=port)


def _list_packages(project: Project) -> list[tuple[str, Project]]:
    markers = filter(None, map(_MARKER.fullmatch, project.files))
    names = dict.fromkeys(item[1][:-1] for item in markers if not AUXILIARY_DIR.search(item[1]))
    return [(name, project.enter(name)) for name in list(names)[:DIRECTORIES_MAX]]
