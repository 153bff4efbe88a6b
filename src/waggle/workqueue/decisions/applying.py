"""Copies a candidate into the user's working tree and closes its race, or undoes both."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from waggle.agents.races.undecided import is_local_race, is_raced_candidate
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import EMPTY_TREE
from waggle.base.shared_types import SensitiveFile
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.core.state.fields import is_bookkeeping
from waggle.core.state.removals import is_removed
from waggle.core.votes import candidates
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners import leaderboard
from waggle.core.winners.representatives import find_landed_candidate
from waggle.isolation.worktree import undo_log
from waggle.isolation.worktree.apply import ApplyResult, apply_change
from waggle.isolation.worktree.diff import find_sensitive_files_in_commit
from waggle.isolation.worktree.undo import undo_apply
from waggle.isolation.worktree.undo_log import AppliedRecord
from waggle.workqueue.decisions.selection import refuse_text


class AppliedCandidate(Struct, frozen=True):
    """A candidate that is now in the working tree."""

    task: str
    candidate: BallotCandidate
    outcome: ApplyResult
    sensitive_files: list[SensitiveFile]
    """The changed files that the user's own tools would load or run."""


def apply_candidate(
    space: LocalSpace,
    repository: Repository,
    candidate: BallotCandidate,
    confirm: Callable[[list[SensitiveFile]], None] | None,
    *,
    mark_conflicts: bool,
) -> AppliedCandidate:
    """Apply `candidate` to the working tree of `repository`, as `apply_change` does.

    `confirm` receives the files that need the user's consent, if any, and raises to refuse them.
    """
    refuse_text(candidate, "nothing was applied")
    if candidate.commit is None:
        raise WaggleError(
            "invalid",
            "this candidate cannot be applied, because its files are attachments and not a commit",
            f"Read it with `waggle diff {shorten_id(candidate.id)}`.",
        )
    leaderboard.require_candidate_files(space, candidate)
    task = candidates.get_task_id(space.refresh_view(), candidate.id)
    base = candidate.base or EMPTY_TREE  # The task was added before the first commit.
    sensitive_files = find_sensitive_files_in_commit(repository, base, candidate.commit)

    def confirm_paths(paths: list[str]) -> None:
        to_confirm = [file for file in sensitive_files if file.asks and file.path in paths]
        if to_confirm and confirm:
            confirm(to_confirm)

    record = AppliedRecord(task=task, candidate=candidate.id, author=candidate.name)
    outcome = apply_change(
        repository, base, candidate.commit, record, confirm_paths, mark_conflicts=mark_conflicts
    )
    changed = [file for file in sensitive_files if file.path in outcome.paths]
    return AppliedCandidate(task, candidate, outcome, changed)


def close_race_task(
    space: LocalSpace, applied: AppliedCandidate, mark_done: Callable[[str], object]
) -> bool:
    """Call `mark_done` with the task if `applied` finishes a local race; return whether it did."""
    record_dir = applied.outcome.record
    if record_dir is None or applied.candidate.is_outdated:
        return False
    db = space.refresh_view()
    task = tasks.find_task(db, applied.task)
    if not is_local_race(space, task.id) or task.state != "open":
        return False
    mark_done(task.id)
    undo_log.record_task_done_entry(record_dir, _read_state_entry(space, task.id))
    return True


def undo_latest_apply(
    repository: Repository, task: str | None, candidate: str | None
) -> tuple[AppliedRecord, list[str]]:
    """Undo the latest apply, of `task` or `candidate` if given. Return its record and its paths."""
    with undo_log.lock_undo_log(repository) as directory:
        record_path = undo_log.find_latest_record_dir(directory, task, candidate)
        if record_path is None:
            raise WaggleError(
                "not_found",
                "nothing was undone, because waggle has no record of a `waggle apply` to undo",
                "Run `git diff` to see your uncommitted changes.",
            )
        record = undo_log.read_record(record_path)
        return record, undo_apply(repository, record_path)


def reopen_race_task(
    space: LocalSpace, record: AppliedRecord, mark_open: Callable[[str], object]
) -> bool:
    """Call `mark_open` with the task if undoing `record` reopens it; return whether it was done.

    A race that is still open is marked too, because that is how workers learn to leave it alone.
    """
    db = space.refresh_view()
    found = tasks.list_tasks_by_id(db, [record.task])
    if not found:  # it is in another space
        return False
    if is_removed(space.read_snapshot(), record.task):  # the edit would restore it
        return False
    task = found[0]
    state = tasks.read_task_fields(db, task.id)["state"].latest_head
    if state.id != record.closed:
        # A worker marks an approved race as done before it lands.
        is_unfinished = task.state == "open" or is_bookkeeping("state", state)
        if space.is_enrolled or not (task.visible and is_unfinished):
            return False
        is_known = bool(candidates.list_tasks_of(db, [record.candidate]))
        if not (is_known and is_raced_candidate(db, record.candidate)):
            return False
        if find_landed_candidate(space, task.id):
            return False
    mark_open(task.id)
    return task.state == "done"


def _read_state_entry(space: LocalSpace, task: str) -> str:
    return tasks.read_task_fields(space.refresh_view(), task)["state"].latest_head.id
