"""The conditions that stop every landing, whatever the tests and reviews of its changes say."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.pools import list_invitations
from waggle.core.state.start_gate import find_start_block
from waggle.core.votes.candidates import get_task_id
from waggle.workqueue.integration.landing_rules import LandingRules
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.scheduling.snapshot import Snapshot

UNBLOCK_STEP = "Revert it manually with `git revert`, or approve the candidate again."


def require_fetched_log(failed_fetch: str, other_step: str = "") -> None:
    """Raise `unreachable` if there is a `failed_fetch`, which says why the last sync had one."""
    if failed_fetch:
        raise WaggleError(
            "unreachable",
            f"nothing landed, because a rejection may be missing here: {failed_fetch}",
            f"`waggle sync` shows more. Once that works, land again. {other_step}".rstrip(),
        )


def accept_stale_log(space: LocalSpace, failed_fetch: str, *, is_allowed: bool) -> str:
    """Return what a person who lands after `failed_fetch` has not seen, or "" if nothing failed.

    Raise `unreachable` if another device has a say, unless such a landing `is_allowed`.
    """
    if not failed_fetch:
        return ""
    if not _has_trusted_peers(space):
        return (
            f"{failed_fetch}. This device trusts no other, so it went by its own log. Newer "
            "entries that a copy of this clone has sent, including trust decisions, were not seen."
        )
    if not is_allowed:
        require_fetched_log(
            failed_fetch,
            "If you know that nobody has rejected these changes, pass --allow-stale-log.",
        )
    return (
        f"{failed_fetch}. What other devices have sent there since the last sync, such as a "
        "rejection or a failed review, was not seen."
    )


def _has_trusted_peers(space: LocalSpace) -> bool:
    """Return whether the entries of any other device would count here."""
    view = space.read_snapshot()
    if view.has_peers or space.view.policy.trusted - {space.replica}:
        return True
    # A worker may have joined since the last sync, and its results count even after the expiry.
    return any(invitation.revoked_ms is None for invitation in list_invitations(view.db))


def require_no_hold(space: LocalSpace, *, is_unattended: bool) -> None:
    """Raise if entries are held back, or if work is paused and the landing `is_unattended`."""
    block = find_start_block(space)
    if block is None:
        return
    if not block.is_pause:
        raise WaggleError("environment", f"nothing landed: {block.reason}", "Then land again.")
    if is_unattended:
        raise WaggleError(
            "not_allowed",
            f"nothing landed, because {block.reason}",
            "`waggle land` lands during a pause.",
        )


def require_still_wanted(space: LocalSpace, candidates: Sequence[str]) -> None:
    """Raise `busy` if a person has ruled out one of `candidates` since their branch was built.

    Hooks, signing and uploads can take minutes.
    """
    db = space.refresh_view()
    queue = load_queue_state(space, (), {get_task_id(db, item) for item in candidates})
    for item in candidates:
        candidate = queue.candidates.get(item)
        if candidate is None:
            change = "its device is no longer trusted"
        elif candidate.rejected:
            change = "it was rejected"
        elif queue.tasks[candidate.task].dropped:
            change = "its task was removed"
        else:
            continue
        raise WaggleError(
            "busy",
            f"nothing landed: candidate {shorten_id(item)} was about to land, but {change}",
            "Run the command again to land the rest.",
        )


def explain_project_hold(repository: Repository, snapshot: Snapshot) -> str:
    """Return which state of the project keeps finished changes from landing, or "" if none does."""
    if snapshot.branch.blocked_reason:
        return f"{snapshot.branch.blocked_reason}. {UNBLOCK_STEP}"
    queue = snapshot.queue
    in_review = [
        queue.candidates[item.candidate]
        for item in snapshot.tasks.values()
        if item.state == "review"
        and item.candidate is not None
        and item.candidate in queue.candidates
        and not queue.tasks[item.task].is_from_forge
    ]
    return LandingRules(repository, queue, snapshot.target.commit).explain_shared_hold(in_review)
