"""Decides which candidate an approval means, and whether it can still be approved."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING

from waggle.agents.races.outdated_candidates import require_current_text
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates
from waggle.core.winners import leaderboard
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.records.branch import ResultReoffered

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot
    from waggle.workqueue.scheduling.status_cache import CachedTask


def select_change_to_approve(
    space: LocalSpace,
    task: str,
    named: str | None,
    queued: CachedTask | None,
    rebuild_snapshot: Callable[[str], Snapshot],
) -> tuple[str, Snapshot | None]:
    """Return the candidate `named` or the one in review, and the snapshot if `task` is queued."""
    ballot = leaderboard.load_ballot(space, task, with_track_records=False)
    is_held = queued is not None and queued.state == "waiting"
    snapshot = None
    if is_held or any(is_from_queue_worker(space, entry.id) for entry in ballot.candidates):
        snapshot = rebuild_snapshot(find_task_target(space, task))
    candidate = named or _find_candidate_in_review(space, task, snapshot)
    require_current_text(space, task, candidate, "nothing was approved")
    if snapshot is not None:
        _require_up_to_date_candidate(snapshot, candidate)
    return candidate, snapshot


def is_from_queue_worker(space: LocalSpace, candidate: str) -> bool:
    """Return whether a queue worker produced `candidate`."""
    return candidates.get_origin(space.refresh_view(), candidate).is_from_worker


def _find_candidate_in_review(space: LocalSpace, task: str, snapshot: Snapshot | None) -> str:
    """Return the candidate of `task` that is in review; raise `not_found` or `ambiguous`."""
    ballot = leaderboard.load_ballot(space, task, with_track_records=False)
    if snapshot is not None and task in snapshot.tasks:
        queued = snapshot.queue.candidates
        finding = snapshot.queue.findings.get(task)
        if finding and finding.kind == "disagree":
            raise WaggleError(
                "ambiguous",
                (
                    f"nothing was approved, because the candidates of task {shorten_id(task)} "
                    "disagree and you have to choose one. "
                    f"{sanitize_line(finding.line, len(finding.line))}"
                ).removesuffix("."),
                "To choose, run "
                + " or ".join(f"`waggle approve {shorten_id(item)}`" for item in finding.candidates)
                + ".",
            )
        current = queued.get(snapshot.tasks[task].candidate or "")
        if current is not None and current.awaits_review:
            return current.id
        if current is None:  # It may conflict, which `_require_up_to_date_candidate` explains.
            waiting = [
                candidate
                for candidate in queued.values()
                if candidate.task == task and candidate.awaits_review
            ]
            if waiting:
                return max(waiting, key=lambda candidate: candidate.at).id
    for leader in leaderboard.rank_candidates(space, task).places[:1]:
        refusal = "nothing was approved"
        require_current_text(space, task, leader.candidate.id, refusal)
    in_review = [
        candidate.id
        for candidate in ballot.current
        if candidate.verdict and candidate.verdict.awaits_review and candidate.rejected is None
        if candidate.ruling_effect == candidates.RulingEffect.NONE
        and not is_from_queue_worker(space, candidate.id)
    ]
    if len(in_review) == 1:
        return in_review[0]
    if not in_review and ballot.rulings and ballot.rulings[0].candidate:
        return ballot.rulings[0].candidate  # Repeating an approval changes nothing.
    raise WaggleError(
        "ambiguous" if in_review else "not_found",
        f"nothing was approved, because task {shorten_id(task)} has several candidates in review: "
        f"{format_truncated_list([*map(shorten_id, in_review)], 10)}"
        if in_review
        else f"nothing was approved, because task {shorten_id(task)} has no candidate in review",
        "Give the id of a candidate instead of the task's. To list the candidates, run `waggle "
        f"show {shorten_id(task)}`.",
    )


def _require_up_to_date_candidate(snapshot: Snapshot, candidate: str) -> None:
    """Raise `invalid` if `candidate` conflicts with accepted work or has been rebased."""
    queue = snapshot.queue
    queued = queue.candidates.get(candidate)
    if queued is None or queued.breaks or queued.task not in snapshot.tasks:
        return  # Approval is how the operator clears the blame for failing branch tests.
    scheduled = snapshot.tasks[queued.task]
    conflict = snapshot.review_branch.excluded.get(candidate)
    if queued.merge_objection:  # an approval overrules it
        conflict = None
    if candidate in queue.absent:
        return
    was_rebased = any(attempt.rebases == candidate for attempt in queue.attempts)
    if conflict is None and (not was_rebased or scheduled.candidate == candidate):
        return
    name, task = shorten_id(candidate), shorten_id(queued.task)
    replacement = queue.candidates.get(scheduled.candidate or "")
    if replacement is not None and replacement.id != candidate:
        new = shorten_id(replacement.id)
        hint = (
            f"Read the new candidate with `waggle show {new}`, and then run `waggle approve {new}`."
            if replacement.awaits_review
            else f"The new candidate needs no approval. To read it, run `waggle show {new}`."
        )
        message = (
            f"nothing was approved, because {name} is outdated: candidate {new} replaces it for "
            f"task {task}"
        )
        raise WaggleError("invalid", message, hint)
    if conflict is None:
        return
    hint = "Run `waggle work` to have an agent rebase it, then approve the new candidate."
    if scheduled.state == "failed":
        hint = (
            "No agent could rebase it. To let agents try again with a hint from you, run `waggle "
            f"task edit {task} --note TEXT`."
        )
    raise WaggleError(
        "invalid",
        f"nothing was approved, because candidate {name} of task {task} conflicts with other "
        f"changes and needs a rebase ({conflict})",
        hint,
    )


def build_reoffers(
    chosen: Mapping[str, str], snapshots: Mapping[str, Snapshot]
) -> list[ResultReoffered]:
    """Return an entry for each `chosen` candidate that landed, but that its target has lost."""
    return [
        ResultReoffered(candidates=(chosen[task],), commit=old.target.commit, onto=old.target.name)
        for task, old in snapshots.items()
        if chosen[task] in old.queue.absent and not old.target.is_stale
        if not old.queue.tasks[task].is_from_forge
    ]


def list_held_tasks_now_done(
    before: Snapshot, after: Snapshot, approved: Collection[str]
) -> list[str]:
    """Return the tasks that were held in `before` and are done in `after`."""
    return [
        task
        for task, scheduled in before.tasks.items()
        if scheduled.state == "waiting" and task not in approved
        if task in after.tasks and after.tasks[task].state == "done"
    ]
