"""The conditions that stop every landing, whatever the tests and reviews of its changes say."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.start_gate import find_start_block
from waggle.core.votes.candidates import get_task_id
from waggle.workqueue.integration.landing_rules import LandingRules
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.scheduling.snapshot import Snapshot

UNBLOCK_STEP = "Revert it manually with `git revert`, or approve the candidate again."


def require_fetched_log(failed_fetch: str) -> None:
    """Raise `unreachable` if there is a `failed_fetch`, which says why the last sync had one."""
    if failed_fetch:
        raise WaggleError(
            "unreachable",
            f"nothing landed, because a rejection may be missing here: {failed_fetch}",
            "`waggle sync` shows more. Once that works, land again.",
        )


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
