"""Keeps `status` and the web UI, which read the last snapshot, current after a decision."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.ops.call import Call
from waggle.work import last_look

if TYPE_CHECKING:
    from waggle.work.picture import Picture


def take_snapshot(call: Call) -> Picture:
    """Rebuild the branches on the target that was used last. This runs no agent and no test."""
    # These are slow to load, and most clones have no queue.
    from waggle.work import policy, target
    from waggle.work.laying import Layer
    from waggle.work.picture import look

    repository = call.repository
    settings = target.settings_of(repository.store_dir) or target.WorkSettings()
    last = last_look.last(repository.store_dir)
    onto = target.find(repository, last.onto if last else settings.onto, call.environ)
    required = tuple(map(call.shared, policy.read(repository, onto.commit).policy.tests))
    tests = settings.tests
    if not {*required} <= {*tests}:
        tests = tuple(dict.fromkeys([*required, *tests]))
    return look(call.space, Layer(repository), onto.name, tests, call.environ)


def refresh_snapshot(call: Call) -> Picture | None:
    """Take a new snapshot if this clone has one; return None if it has none or that fails.

    The decision is already in the log, so a failure here must not be reported as its failure.
    """
    if last_look.last(call.space.store_dir) is None:
        return None
    try:
        return take_snapshot(call)
    except WaggleError as error:
        call.tell("warning", f"`waggle status` may be out of date: {error.message}")
        return None
