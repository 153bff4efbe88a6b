"""The merge queue: which candidates are on `waggle/next` and `waggle/review`, and in which order.

Both branches are a pure function of the target and the log, so every device builds the same commits
whatever order the entries arrived in. A task is represented by the candidate that has landed, else
the approved one, else the one that a race chose, else the earliest accepted one. Candidates are
merged oldest first, but never before their dependencies. One that conflicts gives way to the next
candidate of its task, unless scheduling/rivals.py has set that one aside. One that would merge but
still lacks its review keeps its task off both branches. Once a reviewer has objected to how a
candidate's insertions were kept beside another's, such insertions are a conflict for it.

`waggle/review` continues `waggle/next` with the candidates in review, their dependents, and
whatever merges only on top of them. An approved candidate keeps its place after everything that was
accepted before the approval. So approving cannot evict accepted work, and approving everything
turns `waggle/next` into exactly the commits that were tested as `waggle/review`.

A landed candidate that is no longer accepted is reverted first. It and its dependents are reverted
newest first, and those that are still accepted are then merged again.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import Literal, TypedDict

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.removed_commits import RemovedCommitError
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import (
    end_sentence,
    format_test_names,
    format_truncated_list,
    join_sentences,
    sanitize_line,
)
from waggle.isolation.merge.authorship import TRAILER_INDENT
from waggle.isolation.merge.kept_insertions import KeptBoth, find_kept_both
from waggle.isolation.merge.tree_merge import (
    MemoryTree,
    MergeCache,
    MergeConflict,
    NewCommit,
    PathChange,
)
from waggle.workqueue.integration.commit_message import (
    CANDIDATE_TRAILER,
    REVERT_PREFIX,
    REVERT_TRAILER,
    build_commit_message,
    format_subject,
)
from waggle.workqueue.integration.merge_order import MergeOrder
from waggle.workqueue.integration.model import QueuedCandidate, QueuedTask, QueueState

DEFAULT_IDENTITY = "waggle <waggle@localhost>"
OBJECTION_CHARS_SHOWN = 300
RevertCause = Literal["rejected", "dependency", "conflict"]
"""A landed candidate was rejected, depends on one that was, or is in the way of their revert."""


class BranchCommit(Struct, frozen=True, kw_only=True):
    """One commit of the branch."""

    new_commit: NewCommit
    candidate: str | None
    """None for the commit that reverts landed candidates that are no longer accepted."""


class Branch(Struct, frozen=True, kw_only=True, dict=True):
    """An integration branch: the commits on top of the target, and the candidates left out."""

    onto: str
    commits: tuple[BranchCommit, ...] = ()
    candidate_by_task: Mapping[str, str] = {}
    """The accepted candidate of each finished task, or "" if it was marked done manually."""
    landed: frozenset[str] = frozenset()
    """The candidates that the target contains."""
    excluded: Mapping[str, str] = {}
    """Accepted candidates that could not be merged, with the reasons."""
    exclusion_clauses: Mapping[str, str] = {}
    """The same reasons, in the words that are quoted to the agent that rebases a candidate."""
    unreadable: frozenset[str] = frozenset()
    """Those of them that this clone failed to read, and that another one may be able to merge."""
    rebase_depths: Mapping[str, int] = {}
    """For each task with an excluded candidate: how many commits the base of a rebase needs."""
    due_reviews: Mapping[str, str] = {}
    """For each task that is left out until a reviewer decides: the candidate to review."""
    reverted: tuple[str, ...] = ()
    """Candidates in the target that the first commit reverts."""
    revert_causes: Mapping[str, RevertCause] = {}
    blocked_reason: str = ""
    """Why a landed candidate cannot be reverted. Nothing lands until that is resolved."""

    @property
    def candidates(self) -> tuple[str, ...]:
        """The candidates that would land, in order."""
        return tuple(item.candidate for item in self.commits if item.candidate)

    @property
    def rejected(self) -> tuple[str, ...]:
        """Those of `reverted` that were rejected. The others are only taken out with them."""
        return tuple(item for item in self.reverted if self.revert_causes[item] == "rejected")

    @property
    def kept_both(self) -> dict[str, tuple[str, ...]]:
        """For each of `candidates`: the files in which its merge kept two insertions."""
        return {candidate: merge.paths for candidate, merge in self.merges.items()}

    @cached_property
    def merges(self) -> dict[str, KeptBoth]:
        """For each of `candidates`: where its merge kept two insertions."""
        return {
            item.candidate: find_kept_both(item.new_commit.changes)
            for item in self.commits
            if item.candidate
        }


def build_branches(
    merge_cache: MergeCache,
    queue_state: QueueState,
    onto: str,
    history: Sequence[str],
    *,
    is_replay: bool = False,
) -> tuple[Branch, Branch]:
    """Return `waggle/next` and `waggle/review` on the target's commit `onto`.

    `history` lists the candidates that the target contains, oldest first. For `is_replay`, see
    `MemoryTree.merge`.
    """
    on_target = [item for item in history if item in queue_state.candidates]
    landed = frozenset(on_target)
    mergeable = [
        item
        for item in queue_state.candidates.values()
        if (item.is_eligible_for_branch or item.awaits_review) and item.id not in landed
    ]
    merge_cache.prefetch_diffs([(item.base, item.commit) for item in mergeable])
    builder = _BranchBuilder(merge_cache, queue_state, onto, on_target)
    if is_replay:
        builder.replayed.update(queue_state.candidates)
    return builder.build_integration_branch(), builder.build_review_branch()


class _BranchBuilder:
    def __init__(
        self, merge_cache: MergeCache, queue_state: QueueState, onto: str, on_target: Sequence[str]
    ) -> None:
        self.merge_cache = merge_cache
        self.queue_state = queue_state
        self.onto = onto
        self.on_target = on_target
        self.replayed = set(on_target)
        """The candidates that were merged before, and must not conflict because of a newer rule."""
        self.tree = merge_cache.create_memory_tree(onto)
        self.commits: list[BranchCommit] = []
        self.candidate_by_task: dict[str, str] = {}
        self.excluded: dict[str, str] = {}
        self.exclusion_clauses: dict[str, str] = {}
        self.unreadable: set[str] = set()
        self.rebase_depths: dict[str, int] = {}
        self.due_reviews: dict[str, str] = {}
        self.conflicts: dict[str, tuple[str, ...]] = {}
        """The paths in which each candidate conflicts."""
        self.blocked_reason = ""
        self.reverted: list[str] = []
        self.revert_causes: dict[str, RevertCause] = {}
        self.next_length: int | None = None

    def build_integration_branch(self) -> Branch:
        kept, unwanted = self._partition_landed()
        if unwanted:
            kept, self.reverted = self._revert_candidates(kept, unwanted)
        self.revert_causes = {
            item: self._find_revert_cause(item, unwanted) for item in self.reverted
        }
        for candidate_id in kept:
            self.candidate_by_task[self.queue_state.candidates[candidate_id].task] = candidate_id
        queue = MergeOrder(
            self.queue_state, self.candidate_by_task, self.excluded, include_review=False
        )
        for task in self.queue_state.tasks.values():
            if task.done_manually and not task.dropped and not queue.has_candidates(task.id):
                self.candidate_by_task.setdefault(task.id, "")
        self._merge_all(queue)
        return self._build_branch()

    def build_review_branch(self) -> Branch:
        self.next_length = len(self.commits)
        self._merge_all(
            MergeOrder(self.queue_state, self.candidate_by_task, self.excluded, include_review=True)
        )
        return self._build_branch()

    def _build_branch(self) -> Branch:
        # A rebased candidate is merged last, so its base needs every later change of its paths.
        last_change = {
            change.path: index
            for index, commit in enumerate(self.commits, 1)
            for change in commit.new_commit.changes
        }
        rebase_depths = dict(self.rebase_depths)
        for candidate, paths in self.conflicts.items():
            task = self.queue_state.candidates[candidate].task
            changed_at = max((last_change.get(path, 0) for path in paths), default=0)
            if changed_at and self.next_length is not None:  # other reviews need not be in its base
                rebase_depths[task] = min(rebase_depths[task], self.next_length)
            rebase_depths[task] = max(rebase_depths[task], changed_at)
        return Branch(
            onto=self.onto,
            commits=tuple(self.commits),
            candidate_by_task=dict(self.candidate_by_task),
            landed=frozenset(self.on_target) - set(self.reverted),
            excluded=dict(self.excluded),
            exclusion_clauses={item: self.exclusion_clauses[item] for item in self.excluded},
            unreadable=frozenset(self.unreadable),
            rebase_depths=rebase_depths,
            due_reviews=dict(self.due_reviews),
            reverted=tuple(self.reverted),
            revert_causes=self.revert_causes,
            blocked_reason=self.blocked_reason,
        )

    # --- merging, one candidate after the other --------------------------------------------

    def _merge_all(self, queue: MergeOrder) -> None:
        for candidate in queue:
            if candidate.task in self.due_reviews:
                queue.skip_task(candidate.task)
                continue
            finding = self.queue_state.findings.get(candidate.task)
            due = self.queue_state.find_due_review(candidate.id, finding)
            # A trial merge spares the review of a candidate that conflicts anyway.
            tree = self.tree.copy() if due else self.tree
            changes = self._merge_or_exclude_candidate(tree, candidate)
            if changes is None:
                self._complete_by_reply(queue, candidate.task)
                continue
            if due:
                self.due_reviews[candidate.task] = due
                continue
            self.candidate_by_task[candidate.task] = candidate.id
            if changes:  # otherwise the target already has the whole change
                new_commit = build_candidate_commit(
                    self.queue_state.tasks[candidate.task], candidate, changes
                )
                self.commits.append(BranchCommit(new_commit=new_commit, candidate=candidate.id))
                self._retry_conflicts(queue, candidate, changes)

    def _complete_by_reply(self, queue: MergeOrder, task_id: str) -> None:
        """Complete a task whose changes were all left out, if an accepted reply replaces them."""
        task = self.queue_state.tasks[task_id]
        if task.done_manually and task.is_done_by_reply and not queue.has_usable_candidate(task_id):
            self.candidate_by_task[task_id] = ""

    def _merge_or_exclude_candidate(
        self, tree: MemoryTree, candidate: QueuedCandidate
    ) -> tuple[PathChange, ...] | None:
        """Merge `candidate` and return what that changed, or set it aside and return None."""
        if candidate.breaks:
            failing = candidate.blame.failing if candidate.blame else ()
            clause = "the tests fail with it"
            reason = (
                "The tests fail when the change is merged with the other changes, so it was left "
                "out of the merge queue."
            )
            if names := format_test_names(failing, 3):
                clause += f": {names}"
                reason = join_sentences(reason, f"What fails: {names}")
        else:
            is_replay = candidate.id in self.replayed
            try:
                # A landed candidate is past objections; it is only merged again after a revert.
                objection = None if is_replay else candidate.merge_objection
                if objection:
                    changes = tree.merge_strictly(candidate.base, candidate.commit)
                else:
                    changes = tree.merge(candidate.base, candidate.commit, is_replay=is_replay)
            except WaggleError as error:  # one damaged candidate must not stop the queue
                clause = f"it cannot be merged: {error.message}"
                reason = end_sentence(
                    "The change was left out of the merge queue, because waggle could not merge "
                    f"it: {error.message}"
                )
                if not isinstance(error, RemovedCommitError):
                    self.unreadable.add(candidate.id)
            else:
                if not isinstance(changes, MergeConflict):
                    return changes
                self.conflicts[candidate.id] = changes.paths
                paths = format_truncated_list(sorted(changes.paths), 5)
                clause = f"conflicts in {paths}"
                reason = (
                    f"The change conflicts with other changes to {paths}, so it was left out of "
                    "the merge queue."
                )
                if objection:
                    clause += ", where a reviewer objected to keeping the lines of both"
                    reason = join_sentences(
                        reason,
                        f"The reviewer {objection.reviewer} objected to keeping the lines of both: "
                        f"{sanitize_line(objection.objection, OBJECTION_CHARS_SHOWN)}",
                    )
        self.exclusion_clauses[candidate.id] = clause
        self.excluded[candidate.id], self.rebase_depths[candidate.task] = reason, len(self.commits)
        return None

    def _retry_conflicts(
        self, queue: MergeOrder, merged: QueuedCandidate, changes: Sequence[PathChange]
    ) -> None:
        """Retry newer candidates that may have conflicted only because `merged` was missing."""
        changed = {change.path for change in changes}
        for candidate, paths in list(self.conflicts.items()):
            queued = self.queue_state.candidates[candidate]
            may_need_it = queued.at > merged.at and not changed.isdisjoint(paths)
            if may_need_it and queued.task not in self.candidate_by_task:
                del self.conflicts[candidate], self.excluded[candidate]
                queue.enqueue_task(queued.task)

    # --- reverting landed candidates -------------------------------------------------------------

    def _partition_landed(self) -> tuple[list[str], list[str]]:
        """Return the landed candidates that stay and those to revert, each in landing order."""
        candidates = self.queue_state.candidates
        kept = [item for item in self.on_target if not candidates[item].must_be_reverted]
        tasks = {candidates[item].task for item in kept}
        removed_tasks = {candidates[item].task for item in self.on_target} - tasks
        changed = True
        while changed:  # a task that depends on a reverted one must be reverted too
            changed = False
            for item in kept[:]:
                task = self.queue_state.tasks.get(candidates[item].task)
                if task is not None and removed_tasks & {*task.depends}:
                    kept.remove(item)
                    removed_tasks.add(task.id)
                    changed = True
        staying = frozenset(kept)
        return kept, [item for item in self.on_target if item not in staying]

    def _revert_candidates(
        self, kept: list[str], to_revert: list[str]
    ) -> tuple[list[str], list[str]]:
        """Revert landed candidates, and on a conflict also later ones that touch their files."""
        touched = set().union(*map(self._list_changed_paths, to_revert))
        first = self.on_target.index(to_revert[0])
        later = [item for item in kept if self.on_target.index(item) > first]
        overlapping = [item for item in later if touched & self._list_changed_paths(item)]
        for extra in ([], overlapping):
            reverting = [item for item in self.on_target if item in to_revert or item in extra]
            revert = self._build_revert(reverting)
            if not isinstance(revert, MergeConflict):
                tree, new_commit = revert
                self.tree = tree
                if new_commit.changes:
                    self.commits.append(BranchCommit(new_commit=new_commit, candidate=None))
                return [item for item in kept if item not in extra], reverting
            paths = format_truncated_list(sorted(revert.paths), 5)
        self.blocked_reason = (
            f"Candidate {to_revert[-1][:8]} has already landed and has to be reverted because of a "
            f"rejection, but the revert conflicts in {paths}."
        )
        return [*kept, *to_revert], []  # it stays until a person or an agent reverts it manually

    def _find_revert_cause(self, candidate_id: str, unwanted: Sequence[str]) -> RevertCause:
        if self.queue_state.candidates[candidate_id].must_be_reverted:
            return "rejected"
        return "dependency" if candidate_id in unwanted else "conflict"

    def _list_changed_paths(self, candidate_id: str) -> frozenset[str]:
        candidate = self.queue_state.candidates[candidate_id]
        return self.merge_cache.get_changed_paths(candidate.base, candidate.commit)

    def _build_revert(
        self, candidate_ids: Sequence[str]
    ) -> tuple[MemoryTree, NewCommit] | MergeConflict:
        """Return the tree without these candidates and its commit, or the conflict."""
        tree, changed = self.tree.copy(), {}
        for candidate_id in reversed(candidate_ids):
            candidate = self.queue_state.candidates[candidate_id]
            changes = tree.revert(candidate.base, candidate.commit)
            if isinstance(changes, MergeConflict):
                return changes
            changed.update({change.path: change for change in changes})
        candidates = [self.queue_state.candidates[candidate_id] for candidate_id in candidate_ids]
        when_ms = max(max(candidate.at >> 16, candidate.rejected_at) for candidate in candidates)
        names = ", ".join(
            _format_task_title(self.queue_state.tasks.get(candidate.task))
            for candidate in candidates
        )
        trailers = "".join(f"{REVERT_TRAILER}: {candidate.id}\n" for candidate in candidates)
        return tree, NewCommit(
            changes=tuple(changed[path] for path in sorted(changed)),
            message=f"{REVERT_PREFIX}{format_subject(names)}\n\n{trailers}",
            at_s=when_ms // 1000,
            **_parse_identity(""),
        )


# --- commits -------------------------------------------------------------------------------------


def build_candidate_commit(
    task: QueuedTask, candidate: QueuedCandidate, changes: tuple[PathChange, ...]
) -> NewCommit:
    """Return the commit that represents a candidate on a branch."""
    agent = get_writer_name(candidate.author)
    return NewCommit(
        changes=changes,
        message=build_commit_message(task.title, candidate.message, agent, candidate.id),
        at_s=(candidate.at >> 16) // 1000,
        **_parse_identity(candidate.person),
    )


def _format_task_title(task: QueuedTask | None) -> str:
    """Return a task's title as a commit subject, which has no newline and so no trailer."""
    return format_subject(task.title if task else "") or "(no title)"


class _GitIdentity(TypedDict):
    name: str
    email: str


def _parse_identity(person: str) -> _GitIdentity:
    """Split `Name <address>` into the name and email address that git expects."""
    match = re.fullmatch(r"([^<>\n\0]*) <([^<>\n\0]*)>", person or DEFAULT_IDENTITY)
    name, email = match.groups() if match else DEFAULT_IDENTITY[:-1].split(" <")
    return {"name": name.strip() or email or "waggle", "email": email}


_TRAILER = re.compile(
    rf"^{TRAILER_INDENT}({CANDIDATE_TRAILER}|{REVERT_TRAILER}): ([0-9a-f]{{64}})\s*$", re.MULTILINE
)


def parse_trailers(message: str) -> list[tuple[str, str]]:
    """Return the key and the candidate of each trailer in `message` that names a candidate."""
    return _TRAILER.findall(message)


def parse_landed_candidates(messages: Iterable[str]) -> list[str]:
    """Return the candidates named in commit messages (oldest first), except reverted ones.

    A squashed commit contains the messages of the original commits, indented or as a list.
    """
    landed: dict[str, None] = {}
    for message in messages:
        for key, candidate_id in parse_trailers(message):
            if key == CANDIDATE_TRAILER:
                landed[candidate_id] = None
            else:
                landed.pop(candidate_id, None)
    return list(landed)
