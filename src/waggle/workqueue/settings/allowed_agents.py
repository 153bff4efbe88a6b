"""The project's setting `agents`, for the commands that a person starts in a checkout."""

from __future__ import annotations

from collections.abc import Collection

from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.policy_sources import list_checkout_copies


def require_allowed_agents(checkout: Checkout, agents: Collection[str]) -> None:
    """Raise `not_allowed` unless each of `agents` may see the project's code.

    Both the last commit and the working tree must allow them. An uncommitted file cannot allow
    more, because `waggle apply` puts an agent's change there before anyone has reviewed it.
    """
    for copy in list_checkout_copies(checkout) if agents else ():
        # Only a file that may list agents has to be valid. UTF-16 has a NUL next to each letter.
        if b"agents" in copy.data.replace(b"\0", b""):
            settings = policy.parse_policy(copy.data, copy.commit)
            for agent in agents:
                policy.require_allowed_agent(settings, agent)
