"""The conditions that stop every landing, whatever the tests and reviews of its changes say."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.actions import format_actions
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import end_sentence, join_sentences, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.pools import list_invitations
from waggle.core.state.start_gate import find_start_block
from waggle.core.votes.candidates import get_task_id
from waggle.workqueue.integration.landing_rules import LandingRules
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.unpublished_edits import require_published_settings
from waggle.workqueue.scheduling.snapshot import Snapshot

UNBLOCK_STEP = (
    "To undo the rejected change, revert it yourself with `git revert`. To keep it instead, "
    "approve it again with `waggle approve CANDIDATE`."
)


def require_fetched_log(failed_fetch: str, other_step: str = "") -> None:
    """Raise `unreachable` if there is a `failed_fetch`, which says why the last sync had one."""
    if failed_fetch:
        raise WaggleError(
            "unreachable",
            "nothing landed, because waggle could not sync completely. "
            f"{end_sentence(failed_fetch)} Someone may have rejected one of the changes on "
            "another device, and this device would not know",
            join_sentences(
                "To see the details, run `waggle sync`. Once that works, run `waggle land` again.",
                other_step,
            ).rstrip(),
        )


def accept_stale_log(space: LocalSpace, failed_fetch: str, *, is_allowed: bool) -> str:
    """Return what a person who lands after `failed_fetch` has not seen, or "" if nothing failed.

    Raise `unreachable` if another device has a say, unless such a landing `is_allowed`.
    """
    if not failed_fetch:
        return ""
    if not _has_trusted_peers(space):
        return join_sentences(
            "waggle could not sync first.",
            failed_fetch,
            "It continued anyway, because this device trusts no other device. If a copy of this "
            "clone has recorded newer decisions, such as trusting a device, waggle has not seen "
            "them.",
        )
    if not is_allowed:
        require_fetched_log(
            failed_fetch,
            "If you know that nobody has rejected these changes, add --allow-stale-log to your "
            "`waggle land` command.",
        )
    return join_sentences(
        "waggle could not sync first, and continued because of --allow-stale-log.",
        failed_fetch,
        "If another device has recorded a rejection or a failed review since the last sync, "
        "waggle has not seen it.",
    )


def _has_trusted_peers(space: LocalSpace) -> bool:
    """Return whether the entries of any other device would count here."""
    view = space.read_snapshot()
    if view.has_peers or space.view.policy.trusted - {space.replica}:
        return True
    # A worker may have joined since the last sync, and its results count even after the expiry.
    return any(invitation.revoked_ms is None for invitation in list_invitations(view.db))


def require_no_hold(space: LocalSpace, target: Target, *, is_unattended: bool) -> None:
    """Raise if `target` lacks edits to the settings, or if entries are held back.

    Also raise if work is paused and the landing `is_unattended`.
    """
    require_published_settings(space.repository, target, "nothing landed")
    block = find_start_block(space)
    if block is None:
        return
    if not block.is_pause:
        raise WaggleError(
            "environment",
            f"nothing landed. {block.cause}".removesuffix("."),
            join_sentences(format_actions(block.actions), "Afterwards, run `waggle land` again."),
        )
    if is_unattended:
        raise WaggleError(
            "not_allowed",
            f"nothing landed. {end_sentence(block.cause)} A worker does not land changes during a "
            "pause",
            join_sentences(
                format_actions(block.actions),
                "To land the changes during the pause, run `waggle land`.",
            ),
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
            change = "the device that made it is no longer trusted"
        elif candidate.rejected:
            change = "it was rejected"
        elif candidate.task not in queue.tasks:
            change = "the device that added its task is no longer trusted"
        elif queue.tasks[candidate.task].dropped:
            change = "its task was removed"
        else:
            continue
        raise WaggleError(
            "busy",
            f"nothing landed. The change {shorten_id(item)} was about to land, but in the "
            f"meantime {change}",
            "To land the other changes, run the command again.",
        )


def explain_project_hold(repository: Repository, snapshot: Snapshot) -> str:
    """Return which state of the project keeps finished changes from landing, or "" if none does."""
    if snapshot.branch.blocked_reason:
        return join_sentences(snapshot.branch.blocked_reason, UNBLOCK_STEP)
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
