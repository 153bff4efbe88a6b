"""Merges two candidates of a task into a new one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from waggle.agents.races.outdated_candidates import require_current_text
from waggle.agents.runs.author_reports import combine_reports
from waggle.agents.runs.publish import WorkerReport, publish_commit
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.log.format.entry import Agent, format_writer
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.warning_list import list_omissions, read_flags
from waggle.core.winners import leaderboard
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.publishing import Claims
from waggle.isolation.merge.kept_insertions import find_kept_both
from waggle.isolation.merge.tree_diff import FileEntry
from waggle.isolation.merge.tree_merge import (
    MergeCache,
    MergeConflict,
    NewCommit,
    PathChange,
    write_commits,
)
from waggle.isolation.worktree import commits
from waggle.workqueue.decisions.selection import refuse_text


def require_combinable(space: LocalSpace, task: Task, parts: Sequence[BallotCandidate]) -> None:
    """Raise `invalid` or `not_found` unless all `parts` are current commits in this clone."""
    for candidate in parts:
        refuse_text(candidate, "nothing was merged")
        require_current_text(space, task.id, candidate.id, "nothing was merged")
        if candidate.commit is None or candidate.base is None:
            raise WaggleError(
                "invalid",
                f"{shorten_id(candidate.id)} is not a commit",
                "Only candidates that are commits can be combined. Nothing was created.",
            )
    leaderboard.require_candidate_files(space, *parts)


def merge_candidates(
    repository: Repository,
    first: BallotCandidate,
    second: BallotCandidate,
    use_first: Mapping[str, bool],
) -> tuple[str, tuple[str, ...]]:
    """Merge the second candidate's change into the first.

    Return the new commit, and the files in which the insertions of both were kept.

    `use_first` names the paths to take whole: from `first` if True, and from `second` if False.
    """
    ours, base, theirs = first.commit or "", second.base or "", second.commit or ""
    remaining_commit = commits.commit_with_paths_reverted(repository, base, theirs, [*use_first])
    # A tree that started as the first candidate's commit would take its lines for a person's.
    tree = MergeCache(repository).create_memory_tree(first.base or ours)
    changes = tree.merge(tree.commit, ours)
    if not isinstance(changes, MergeConflict):
        changes = tree.merge(base, remaining_commit)
    if isinstance(changes, MergeConflict):
        raise WaggleError(
            "failed",
            f"the candidates conflict in {format_truncated_list(changes.paths, 5)}; nothing was "
            "created",
            "To use the file from the first or the second candidate, repeat the command with "
            f"`--take {changes.paths[0]}=A` or `=B`.",
        )
    chosen = [
        PathChange(
            path=file.path, file=None if file.is_deleted else FileEntry(file.mode, file.blob)
        )
        for file in commits.list_file_changes(repository, ours, theirs)
        if use_first.get(file.path) is False
    ]
    new_commit = NewCommit(
        changes=(*changes, *chosen),
        message="two results combined\n",
        name="candidate",
        email="candidate@waggle.invalid",
        at_s=0,
    )
    return write_commits(repository, ours, [new_commit])[0].commit, find_kept_both(changes).paths


def publish_merge(
    space: LocalSpace,
    task: Task,
    commit: str,
    parts: Sequence[BallotCandidate],
    by: Agent,
    key: str | None,
) -> Written:
    """Publish `commit` with the reports of its `parts`; raise `invalid` if it is nothing new."""
    authors = " and ".join(format_writer(candidate.author, space.replica) for candidate in parts)
    claims = Claims(summary=f"merge of the candidates by {authors}")
    flags = [flag for part in parts for flag in read_flags(space.read_snapshot(), part.id)]
    written = publish_commit(
        space,
        task,
        commit,
        by,
        claims=combine_reports(space, claims, [part.id for part in parts]),
        flags=list(dict.fromkeys(list_omissions(flags))),
        key=key,
        # Unlike a change that is published by hand, it is out of date after a note, like its parts.
        text_hash=AnswerReader(space).read_text_version(task).hash_with_note(),
        worker_report=_build_base_report(task, parts[0]),
    )
    if written is None:
        raise WaggleError(
            "invalid",
            "the merge is identical to your latest candidate",
            "Nothing was added, and you do not need to do anything. To see the task's candidates, "
            f"run `waggle show {shorten_id(task.id)}`.",
        )
    return written


def _build_base_report(task: Task, first: BallotCandidate) -> WorkerReport | None:
    """Return the report that gives a merge the base of `first`, if that is not the task's base.

    A worker's base contains the changes of other tasks. They would otherwise count as the merge's
    own, and land with it even if they were dropped.
    """
    if first.base is None or first.base == task.body.base:
        return None
    # No worker has passed the merge, so it lands only if a person approves it.
    return WorkerReport(base=first.base, on=(), passed=False)
