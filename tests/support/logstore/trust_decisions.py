"""Spaces with an operator, the operator's trust decisions, and the logs that they judge."""

from __future__ import annotations

import msgspec
from tests.conftest import ANN, Forger, World
from tests.support.properties.worlds import key, public

from waggle.core.log.format import statements
from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.journal import config
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.trust import TrustDecision
from waggle.core.state.tasks import TaskAdd

OPERATOR = 10
SETTINGS = config.Config(operators=(format_public_key(public(OPERATOR)),))


def open_with_settings(
    world: World, name: str = "one", settings: config.Config = SETTINGS
) -> LocalSpace:
    repository = world.create_store(name)
    config.save_config(repository.store_dir, settings)
    return world.open_space(repository)


def make_decision(
    kind: type[TrustDecision], replica: str, made_ms: int = 1, **extra: object
) -> TrustDecision:
    """Return a trust decision signed by the operator."""
    fields = {
        "replica": replica,
        "made": made_ms,
        "operator": SETTINGS.operators[0],
        "signature": "",
    }
    unsigned = msgspec.convert({**fields, **extra}, kind)
    return statements.sign_statement(key(OPERATOR), unsigned, "main")


def append_decision(
    space: LocalSpace, kind: type[TrustDecision], replica: str, made_ms: int = 1, **extra: object
) -> None:
    """Append a trust decision to the store's own log."""
    space.append(Draft(body=make_decision(kind, replica, made_ms, **extra)), ANN)


def deliver_log(space: LocalSpace, forger: Forger, *lines: bytes) -> list[str]:
    """Deliver a whole log to `space` and return its ids."""
    forger.set_ref(forger.write_segment(list(lines)))
    space.discover_logs()
    return forger.compute_ids(list(lines))


def make_two_histories(forger: Forger) -> list[tuple[str, str]]:
    """Return `(segment, last id)` for two histories that share two entries."""
    lines = forger.make_lines(2)
    root, before = forger.write_segment(lines), forger.compute_ids(lines)[-1]
    ends = []
    for title in ("left", "right"):
        line = forger.make_line(TaskAdd(title=title))
        oid = forger.write_segment([line], first=3, before=before, parents=(root,))
        ends.append((oid, forger.compute_ids([line], before)[-1]))
    return ends
