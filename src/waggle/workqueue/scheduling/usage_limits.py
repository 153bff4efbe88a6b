"""Which agents are at a usage limit, judged by their latest attempts and queries. Pure.

A limit pauses only the agent that reported it, because each model of a client can have its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from msgspec import Struct

from waggle.agents import command_lines
from waggle.agents.records.query_costs import AgentOutage
from waggle.agents.runs.availability import BACKOFF_MS, find_pause_end_ms, get_delay_ms
from waggle.base.utils.text import end_sentence, shorten_id
from waggle.isolation.clients.output.client_errors import describe_outage
from waggle.workqueue.integration.model import Attempt

EARLY_EXITS_MAX = 2
"""A client whose runs end immediately without changes so often in a row may be at a limit."""


class AgentBackoff(Struct, frozen=True):
    """Until when an agent does not start, and what was observed."""

    until_ms: int
    reason: str


_NO_BACKOFF = AgentBackoff(0, "")


def get_agent_backoffs(
    attempts: Iterable[Attempt],
    outages: Iterable[AgentOutage],
    replica: str,
    now_ms: int,
    started_ms: int = 0,
    retry_ms: int = 0,
) -> dict[str, AgentBackoff]:
    """Return the agents that back off on the device `replica`, by their commands in the log.

    A client that reports when its limit ends waits until then. One whose runs end immediately
    without changes twice in a row is assumed to be at a limit whose message waggle does not
    recognize. `started_ms` is when the worker was started. `retry_ms` is when a person last asked
    for another try, perhaps after logging in to another account; that ends all earlier backoffs.
    """
    local_attempts = [
        attempt
        for attempt in attempts
        if attempt.replica == replica and not _is_outdated_pause(attempt, started_ms)
    ]
    backoffs = _back_off_after_attempts(local_attempts, retry_ms)
    for outage in outages:
        # A refused query costs nothing, and the user may have bought credit before the restart.
        if outage.replica == replica and outage.at_ms >= max(started_ms, retry_ms):
            name = command_lines.resolve_logged_spec(outage.command).name
            reason = end_sentence(f"{name} was paused: {describe_outage(outage.kind)}")
            until_ms = find_pause_end_ms(outage.at_ms, outage.until_ms)
            if until_ms > backoffs.get(outage.command, _NO_BACKOFF).until_ms:
                backoffs[outage.command] = AgentBackoff(until_ms, reason)
    return {agent: backoff for agent, backoff in backoffs.items() if backoff.until_ms > now_ms}


def _back_off_after_attempts(attempts: Iterable[Attempt], retry_ms: int) -> dict[str, AgentBackoff]:
    backoffs: dict[str, AgentBackoff] = {}
    early_exits: Counter[str] = Counter()
    ended = [attempt for attempt in attempts if attempt.outcome != "running"]
    for attempt in sorted(ended, key=lambda attempt: attempt.ended_ms):
        agent = attempt.command
        if attempt.prompt_too_long:
            continue  # the task is at fault, so this neither starts nor ends a backoff
        if attempt.outcome == "paused":
            until_ms = find_pause_end_ms(attempt.ended_ms, attempt.until_ms)
            # A pause that gives no time must not shorten the backoff of one that did.
            may_replace = attempt.until_ms or until_ms >= backoffs.get(agent, _NO_BACKOFF).until_ms
            if attempt.at_limit and may_replace and attempt.ended_ms >= retry_ms:
                cause = attempt.note or "it was unavailable"
                reason = end_sentence(f"{attempt.agent} was paused: {cause}")
                backoffs[agent] = AgentBackoff(until_ms, reason)
            continue  # that its worker stopped it says nothing about the client
        early_exits[agent] = early_exits[agent] + 1 if attempt.ended_early else 0
        # The count outlives a retry, so that one more early exit pauses the agent again.
        if early_exits[agent] >= EARLY_EXITS_MAX and attempt.ended_ms >= retry_ms:
            backoffs[agent] = _back_off_after_early_exits(attempt, early_exits[agent])
        else:
            backoffs.pop(agent, None)
    return backoffs


def _is_outdated_pause(attempt: Attempt, started_ms: int) -> bool:
    """Return whether an earlier worker has paused an endpoint, and no server asked for a wait.

    The user may have started the server, pulled the model or corrected the key since then.
    """
    if not attempt.at_limit or attempt.until_ms or attempt.ended_ms >= started_ms:
        return False
    return command_lines.is_endpoint(attempt.command)


def _back_off_after_early_exits(attempt: Attempt, count: int) -> AgentBackoff:
    delay_ms = get_delay_ms(BACKOFF_MS, count - EARLY_EXITS_MAX)
    reason = (
        f"{attempt.agent} was paused, because it exited within a minute without changes {count} "
        "times in a row. waggle does not know why. To see what it printed, run `waggle "
        f"transcript {shorten_id(attempt.task)}`."
    )
    return AgentBackoff(attempt.ended_ms + delay_ms, reason)
