"""Propose the `[services]` and `[try]` tables that `.waggle.toml` lacks."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.commands.allow_list import read_checkout_file
from waggle.commands.context import Context
from waggle.commands.proposed_tests import ProposedServices
from waggle.commands.test_detection import LISTED_MAX, list_service_keys, read_committed_policy
from waggle.errors import WaggleError
from waggle.sandbox.service_spec import USUAL_PORTS
from waggle.testrunner.changes.relative_paths import prepend_cd
from waggle.testrunner.discovery.detect import adapt_to_setup
from waggle.testrunner.discovery.service_proposal import (
    PORT_MIN,
    ServiceFinder,
    Table,
    format_tables,
)
from waggle.testrunner.ecosystems.applications import ApplicationCommand
from waggle.testrunner.ecosystems.project_files import Project
from waggle.utils.text import format_truncated_list, sanitize_line
from waggle.workqueue.settings import policy

_FALLBACK_TRY_PORT = 8000


def propose_services(context: Context) -> tuple[ProposedServices | None, set[str | int]]:
    """Return the missing tables, and the kinds, names and ports of all services including them.

    Tables count as declared before they are committed, because a second copy would be invalid.
    """
    if context.repository.work_tree is None:
        return None, set()
    try:
        current = policy.parse_policy(read_checkout_file(context)).policy
    except (WaggleError, OSError):  # a run will report it
        current = read_committed_policy(context)
    finder = ServiceFinder(Project(context.repository.work_tree, context.environ))
    toml = format_tables(dict(_list_tables(context, finder, current)))
    try:
        proposed = policy.parse_policy(toml.encode()).policy
    except WaggleError as error:
        return ProposedServices(notes=(f"no services are proposed: {error.message}",)), set()
    keys = list_service_keys(current) | list_service_keys(proposed)
    notes = [
        f"{item.image} in {item.file} adds the {item.extension} extension; install it for the "
        f"{item.kind} server on this machine"
        for item in finder.containers
        if item.extension and item.kind in list_service_keys(proposed)
    ]
    notes += [
        f"remove {port} from `ports`, because a service replaces it"
        for port in current.ports
        if port in keys
    ]
    others = {
        f"{item.image} ({item.file})": None
        for item in finder.containers
        if item.image and not (item.kind or item.directories or item.is_replaced(keys))
    }
    if others:
        listed = format_truncated_list(others, LISTED_MAX, 80)
        notes.append(
            f"waggle has no preset for {listed}. If the tests need one, write a separate compose "
            "file for it, because yours may hold your data: see docs/how-to/compose-services.md"
        )
    lines = tuple(dict.fromkeys(sanitize_line(note, 1000) for note in notes))
    return ProposedServices(toml=toml, notes=lines), keys


def _list_tables(
    context: Context, finder: ServiceFinder, current: policy.WorkPolicy
) -> Iterator[tuple[str, Table]]:
    """Yield the name and the settings of each table that `current` lacks."""

    def localize(command: ApplicationCommand) -> str:
        text = context.make_command_portable(command.text, command.directory)
        return prepend_cd(command.directory, adapt_to_setup(current.setup, text))

    commands = list(finder.list_commands())
    init = next((command for command in commands if not command.port), None)
    taken = list_service_keys(current) | set(current.services)
    for kind in [kind for kind in USUAL_PORTS if not {kind, USUAL_PORTS[kind]} & taken]:
        for table in finder.list_presets(kind):
            port = table.get("port", USUAL_PORTS[kind])
            if init and "databases" in table:
                table["init"] = localize(init)
                table.update({} if init.is_for_tests else {"init_for_tests": False})
            name = f"{kind}-{port}" if kind in taken else kind
            if isinstance(port, int) and port not in taken:
                taken |= {kind, port}
                yield (
                    f"services.{name}",
                    dict(sorted(table.items(), key=lambda item: "." in item[0])),
                )
    server = next((command for command in commands if command.port), None)
    if server and current.try_ is None:
        is_free = server.port >= PORT_MIN and server.port not in taken
        yield (
            "try",
            {"run": localize(server), "port": server.port if is_free else _FALLBACK_TRY_PORT},
        )
