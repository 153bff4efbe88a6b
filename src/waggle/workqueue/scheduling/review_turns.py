"""Which agent is asked next for a review that is owed, and when. Pure.

Another suitable agent is tried first. Then the worker waits, and in the end a person decides.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.agents.command_lines import abbreviate_home
from waggle.agents.records.query_costs import FailedReview
from waggle.agents.runs.availability import list_retry_delays_ms
from waggle.base.utils.clock import timestamp_to_millis
from waggle.workqueue.scheduling.usage_limits import AgentBackoff


class ReviewTurn(Struct, frozen=True):
    """The agent that is asked next, and the earliest time for that."""

    agent: str
    due_ms: int


def find_review_turn(
    agents: Sequence[str],
    failures: Sequence[FailedReview],
    backoffs: Mapping[str, AgentBackoff],
    *,
    now_ms: int,
    started_ms: int,
    has_end_time: bool,
) -> ReviewTurn | None:
    """Return the next turn among `agents`, which are best first, or None if all have had theirs.

    `failures` are this device's earlier tries at the same review. `started_ms` is when the worker
    was started, and `has_end_time` whether it would run on anyway.
    """
    delays_ms = list_retry_delays_ms(can_wait=has_end_time)
    turns = []
    for preference, agent in enumerate(agents):
        command = abbreviate_home(agent)
        # A limit whose end is known only takes time, as it does for an author.
        tries = [item for item in failures if item.command == command and not item.until_ms]
        due_ms = _find_retry_time_ms(tries, delays_ms, started_ms)
        if due_ms is None:
            continue
        if backoff := backoffs.get(command):
            due_ms = max(due_ms, backoff.until_ms)
        turns.append((max(due_ms, now_ms), len(tries), preference))
    if not turns:
        return None
    due_ms, _, preference = min(turns)
    return ReviewTurn(agents[preference], due_ms)


def _find_retry_time_ms(
    tries: Sequence[FailedReview], delays_ms: Sequence[int], started_ms: int
) -> int | None:
    """Return when an agent may be asked after its failed `tries`, or None if it may not."""
    if not tries:
        return 0
    failed_ms = timestamp_to_millis(tries[-1].at)
    if failed_ms < started_ms:  # the user may have removed the cause, so a new worker tries once
        return 0
    if len(tries) > len(delays_ms):
        return None
    return failed_ms + delays_ms[len(tries) - 1]
