"""The project's setting `agents`, for the commands that a person starts in a checkout."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from waggle.base.errors import NotAllowedError
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.policy_sources import list_policy_copies


def require_allowed_agents(
    checkout: Checkout, agents: Collection[str], target_commit: str | None = None
) -> None:
    """Raise `not_allowed` unless each of `agents` may see the project's code.

    Both the last commit and the working tree must allow them, as must a worker's target. An
    uncommitted file cannot allow more, because `waggle apply` puts an agent's change there before
    anyone has reviewed it.
    """
    if not agents:
        return
    for copy in list_policy_copies(checkout, target_commit):
        _require_listed(agents, copy.data, copy.commit)


def filter_allowed_agents(
    checkout: Checkout, agents: Collection[str], target_commit: str
) -> tuple[str, ...]:
    """Return those of `agents` that every copy of the setting allows. Raise if it allows none."""
    allowed = []
    for agent in agents:
        with suppress(NotAllowedError):  # the others may do the work
            require_allowed_agents(checkout, [agent], target_commit)
            allowed.append(agent)
    if not allowed:
        require_allowed_agents(checkout, agents, target_commit)
    return tuple(allowed)


def _require_listed(agents: Collection[str], data: bytes, commit: str) -> None:
    """Check `agents` against the settings in `data`, which must be valid if they may list any."""
    if b"agents" not in data.replace(b"\0", b""):  # UTF-16 has a NUL next to each letter
        return
    settings = policy.parse_policy(data, commit).policy
    for agent in agents:
        policy.require_allowed_agent(settings, agent)
