"""Which failure pauses an agent, for how long, and when that needs a person. Pure.

Steps, races, workers and `status` keep different records of failures, and apply this one rule.
"""

from __future__ import annotations

from collections.abc import Sequence

from waggle.isolation.clients.output.client_errors import PAUSING_ERROR_KINDS, ClientFailure

PAUSE_S = 300
"""How long an outage pauses an agent, unless it names a time."""
PAUSE_S_MIN = 30
"""The shortest pause, for an agent whose limit should already have ended."""
SHORT_WAIT_MS_MAX = 60_000
"""A server that asks for a longer wait has announced an outage, such as a daily limit."""
OUTAGE_MS_MAX = 3_600_000
"""An outage of unknown length is expected to end by itself within this time."""
QUICK_RETRIES_MS = (5_000, 20_000)
"""The first delays after a judge, a reviewer or a check has given no result."""
BACKOFF_MS = (PAUSE_S * 1000, 600_000, 1_200_000, 2_400_000, OUTAGE_MS_MAX)
"""The increasing delays for an agent that keeps failing."""
UNKNOWN_REFUSAL = "failed"
REMEDIES_BY_ACCOUNT_ERROR = {
    "login": "Log in to {agent} again, or correct its API key.",
    "credit": "Add credit to the account that {agent} uses.",
    "no_model": "Install the model that {agent} uses, or name another model.",
}
"""The errors that seldom depend on the task, and that only a person can end."""


def is_outage(error_kind: str | None, *, is_repeated: bool = False) -> bool:
    """Return whether an error pauses its agent. An unknown refusal does if it `is_repeated`."""
    return error_kind in PAUSING_ERROR_KINDS or (is_repeated and error_kind == UNKNOWN_REFUSAL)


def find_outage(error: ClientFailure | None) -> ClientFailure | None:
    """Return a client's `error`, if it pauses the agent."""
    return error if error and is_outage(error.kind) else None


def choose_pause_s(asked_wait_s: float | None) -> float:
    """Return how long an outage pauses an agent whose service has asked for `asked_wait_s`."""
    return PAUSE_S if asked_wait_s is None else max(asked_wait_s, PAUSE_S_MIN)


def find_pause_end_ms(paused_ms: int, named_end_ms: int) -> int:
    """Return when a pause from `paused_ms` ends. `named_end_ms` is 0 if the service named none."""
    asked_wait_s = (named_end_ms - paused_ms) / 1000 if named_end_ms else None
    return paused_ms + round(choose_pause_s(asked_wait_s) * 1000)


def list_retry_delays_ms(*, can_wait: bool) -> tuple[int, ...]:
    """Return the delays between the tries of a judge, a reviewer or a check that gives nothing."""
    return QUICK_RETRIES_MS + BACKOFF_MS if can_wait else QUICK_RETRIES_MS


def get_delay_ms(delays_ms: Sequence[int], earlier_tries: int) -> int:
    """Return the delay after `earlier_tries` others. The last of `delays_ms` repeats."""
    return delays_ms[min(earlier_tries, len(delays_ms) - 1)]


def advise_on_pause(
    agent: str, error_kind: str, lasted_ms: int, *, has_named_end: bool
) -> str | None:
    """Return what a person must do about a pause of `agent`, or None if it should end by itself."""
    if remedy := REMEDIES_BY_ACCOUNT_ERROR.get(error_kind):
        return remedy.format(agent=agent)
    if not has_named_end and lasted_ms >= OUTAGE_MS_MAX:
        return f"Run {agent} yourself in a terminal to find out why it fails."
    return None
