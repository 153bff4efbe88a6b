"""How long waggle waits for an agent, and for its model."""

from __future__ import annotations

AGENT_TIMEOUT_S = 3600.0
"""The default time limit for an agent."""
REBASE_TIMEOUT_S = 600.0
"""The time limit for an agent to rebase a candidate onto the merge queue."""


class _DefaultSeconds(float):
    """A default that can be told from the same number given by the user."""


SILENCE_TIMEOUT_S: float = _DefaultSeconds(300)
"""By default, how long a client may wait for its model's first response, or keep retrying."""


def is_default_silence(silence_s: object) -> bool:
    """Return whether `silence_s` is the default, and not a number that the user gave."""
    return isinstance(silence_s, _DefaultSeconds)


def choose_request_timeout_s(timeout_s: float | None, silence_s: float | None) -> float:
    """Return how long one request to an endpoint may take, given the options of its run.

    An endpoint is silent while its model thinks, so only a `silence_s` from the user applies.
    """
    if silence_s is None or is_default_silence(silence_s):
        return timeout_s or AGENT_TIMEOUT_S
    return min(silence_s, timeout_s or silence_s)
