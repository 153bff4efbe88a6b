"""Propose the `[services]` tables that `.waggle.toml` lacks."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.errors import WaggleError
from waggle.base.shared_types import ProposedServices
from waggle.base.utils.text import end_sentence, format_truncated_list, sanitize_line
from waggle.isolation.sandbox.service_spec import USUAL_PORTS
from waggle.testrunner.discovery.service_proposal import (
    PORT_MIN,
    ServiceFinder,
    Table,
    format_tables,
)
from waggle.testrunner.ecosystems.project_files import Project
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.detection import LISTED_MAX, list_service_keys
from waggle.workqueue.settings.policy_sources import read_checkout_policy


def propose_services(checkout: Checkout) -> tuple[ProposedServices | None, set[str | int]]:
    """Return the missing tables, and the `list_service_keys` of all services including them.

    Tables count as declared before they are committed, because a second copy would be invalid.
    """
    if checkout.repository.work_tree is None:
        return None, set()
    current = read_checkout_policy(checkout)
    finder = ServiceFinder(Project(checkout.repository.work_tree, checkout.environ))
    toml = format_tables(dict(_list_tables(finder, current)))
    try:
        proposed = policy.parse_policy(toml.encode())
    except WaggleError as error:
        note = (
            "waggle proposes no [services] tables, because the ones that it derived from "
            f"your files are not valid: {end_sentence(error.message)} If your tests need a "
            "server, see docs/how-to/test-an-application.md."
        )
        return ProposedServices(notes=(note,)), set()
    keys = list_service_keys(current) | list_service_keys(proposed)
    notes = [
        f"The image {item.image} in {item.file} includes the {item.extension} extension. waggle "
        f"uses the {item.kind} server that is installed on this machine instead of that image, so "
        "install the extension for that server."
        for item in finder.containers
        if item.extension and item.kind in list_service_keys(proposed)
    ]
    notes += [
        (
            f"Remove {port} from `ports` in .waggle.toml once that file has the [services] table "
            "for this port. Each run then gets its own server, so agents no longer need to reach "
            "yours."
        )
        for port in current.ports
        if port in keys
    ]
    if any(service.databases for service in proposed.services.values()):
        notes.append(
            "The proposed database starts empty in every run. To create its tables, set `init` "
            "in its [services] table to the command that runs your migrations."
        )
    others = {
        f"{item.image} ({item.file})": None
        for item in finder.containers
        if item.image and not (item.kind or item.is_built or item.is_replaced(keys))
    }
    if others:
        listed = format_truncated_list(others, LISTED_MAX, 80)
        notes.append(
            f"waggle has no built-in service for {listed}, so it will not start that for the "
            "tests. If the tests need it, write a separate compose file for it, because yours "
            "may contain your data. See docs/how-to/test-an-application.md."
        )
    if finder.unread:
        listed = format_truncated_list(finder.unread, LISTED_MAX, 160)
        notes.append(
            f"waggle did not read {listed}. If your tests need servers or settings that are "
            "defined there, add them to .waggle.toml yourself."
        )
    lines = tuple(dict.fromkeys(sanitize_line(note, len(note)) for note in notes))
    return ProposedServices(toml=toml, notes=lines), keys


def _list_tables(finder: ServiceFinder, current: policy.WorkPolicy) -> Iterator[tuple[str, Table]]:
    """Yield the table for the first container of each kind that `current` lacks."""
    taken = list_service_keys(current) | set(current.services)
    for container in finder.containers:
        kind = container.kind
        if kind and taken.isdisjoint((kind, container.port, USUAL_PORTS[kind])):
            taken |= {kind, container.port if container.port >= PORT_MIN else USUAL_PORTS[kind]}
            table = finder.build_table(container)
            for name in current.env:  # a variable cannot be set in both places
                table.pop(f"env.{name}", None)
            yield f"services.{kind}", table
