"""The project's setting `agents`, for the commands that a person starts in a checkout."""

from __future__ import annotations

from collections.abc import Collection

from waggle.base.git import lookups
from waggle.base.git.subprocess_git import Git
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.policy_sources import find_head_commit, read_checkout_file


def require_allowed_agents(checkout: Checkout, agents: Collection[str]) -> None:
    """Raise `not_allowed` unless each of `agents` may see the project's code.

    Both the last commit and the working tree must allow them. An uncommitted file cannot allow
    more, because `waggle apply` puts an agent's change there before anyone has reviewed it.
    """
    if not agents:
        return
    if head := find_head_commit(checkout):
        git = Git(checkout.cwd_repository.git_dir)
        _require_listed(agents, lookups.read_committed_file(git, head, policy.POLICY_FILE), head)
    _require_listed(agents, read_checkout_file(checkout), "")


def _require_listed(agents: Collection[str], data: bytes, commit: str) -> None:
    """Check `agents` against the settings in `data`, which must be valid if they may list any."""
    if b"agents" not in data.replace(b"\0", b""):  # UTF-16 has a NUL next to each letter
        return
    settings = policy.parse_policy(data, commit).policy
    for agent in agents:
        policy.require_allowed_agent(settings, agent)
