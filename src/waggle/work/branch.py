"""The merge queue: which candidates are on `waggle/next` and `waggle/review`, and in which order.

Both branches are a pure function of the target and the log, so every device builds the same commits
whatever order the entries arrived in. A task is represented by the candidate that has landed, else
the approved one, else the one that a race chose, else the earliest accepted one. Candidates are
merged oldest first, but never before their dependencies. One that conflicts gives way to the next
candidate of its task.

`waggle/review` continues `waggle/next` with the candidates in review, their dependents, and
whatever merges only on top of them. An approved candidate keeps its place after everything that
was accepted before the approval. So approving cannot evict accepted work, and approving everything
turns `waggle/next` into exactly the commits that were tested as `waggle/review`.

A result that has landed and no longer counts is taken back first: it and what depends on it are
reversed, the newest first, and what still counts of that is laid on again.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import TypedDict

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.words import few
from waggle.work.commit_message import BACK, RESULT, build_commit_message, format_subject
from waggle.work.laying import Collision, Layer, MemoryTree, NewCommit, PathChange
from waggle.work.merge_order import MergeOrder
from waggle.work.model import TaskResult, Work, WorkTask

_NOBODY = "waggle <waggle@localhost>"


class PlacedCommit(Struct, frozen=True, kw_only=True):
    """One commit of the branch."""

    step: NewCommit
    result: str | None
    """None: it takes back what landed and no longer counts."""


class Branch(Struct, frozen=True, kw_only=True):
    """What stands on the target: results in their order, and what does not."""

    onto: str
    placed: tuple[PlacedCommit, ...] = ()
    taken: Mapping[str, str] = {}
    """The result that counts of each task that is done; empty where somebody did it by hand."""
    landed: frozenset[str] = frozenset()
    """Results that the target has."""
    unfit: Mapping[str, str] = {}
    """Results that would count, and why they do not stand here."""
    beside: Mapping[str, int] = {}
    """How many commits an agent needs to see whose task has a result that does not fit."""
    taken_back: tuple[str, ...] = ()
    """Results that the target has and that the first commit reverses."""
    stuck: str = ""
    """Why a result that landed cannot be taken back: until that is settled nothing lands."""

    @property
    def results(self) -> tuple[str, ...]:
        """The results that would land, in order."""
        return tuple(one.result for one in self.placed if one.result)


def fold(layer: Layer, work: Work, onto: str, history: Sequence[str]) -> tuple[Branch, Branch]:
    """Return `waggle/next` and `waggle/review` on the target's commit `onto`.

    `history` lists the candidates that the target contains, oldest first.
    """
    there = [one for one in history if one in work.results]
    mergeable = [one for one in work.results.values() if one.counts or one.awaits_review]
    layer.read_ahead([(onto, one.base) for one in mergeable])
    layer.read_ahead([(one.base, one.commit) for one in mergeable])
    builder = _BranchBuilder(layer, work, onto, there)
    return builder.build_next(), builder.build_review()


class _BranchBuilder:
    def __init__(self, layer: Layer, work: Work, onto: str, there: Sequence[str]) -> None:
        self.layer, self.work, self.onto, self.there = layer, work, onto, there
        self.laid = layer.onto(onto)
        self.placed: list[PlacedCommit] = []
        self.taken: dict[str, str] = {}
        self.unfit: dict[str, str] = {}
        self.beside: dict[str, int] = {}
        self.conflicts: dict[str, tuple[str, ...]] = {}
        """The paths in which each candidate conflicts."""
        self.stuck = ""
        self.reverted: list[str] = []
        self.next_length: int | None = None

    def build_next(self) -> Branch:
        kept, back = self._split()
        if back:
            kept, back = self._take_back(kept, back)
        for entry in kept:
            self.taken[self.work.results[entry].task] = entry
        self.reverted = back
        queue = MergeOrder(self.work, self.taken, self.unfit, include_review=False)
        for task in self.work.tasks.values():
            if task.done_by_hand and not task.dropped and not queue.has_candidates(task.id):
                self.taken.setdefault(task.id, "")
        self._merge_all(queue)
        return self._snapshot()

    def build_review(self) -> Branch:
        self.next_length = len(self.placed)
        self._merge_all(MergeOrder(self.work, self.taken, self.unfit, include_review=True))
        return self._snapshot()

    def _snapshot(self) -> Branch:
        # A rebased candidate is merged last, so its base needs every later change of its paths.
        last_change = {
            change.path: index
            for index, placed in enumerate(self.placed, 1)
            for change in placed.step.changes
        }
        beside = dict(self.beside)
        for candidate, paths in self.conflicts.items():
            task = self.work.results[candidate].task
            changed_at = max((last_change.get(path, 0) for path in paths), default=0)
            if changed_at and self.next_length is not None:  # other reviews need not be in its base
                beside[task] = min(beside[task], self.next_length)
            beside[task] = max(beside[task], changed_at)
        return Branch(
            onto=self.onto,
            placed=tuple(self.placed),
            taken=dict(self.taken),
            landed=frozenset(self.there) - set(self.reverted),
            unfit=dict(self.unfit),
            beside=beside,
            taken_back=tuple(self.reverted),
            stuck=self.stuck,
        )

    # --- merging, one candidate after the other --------------------------------------------

    def _merge_all(self, queue: MergeOrder) -> None:
        for candidate in queue:
            changes = self._merge(candidate)
            if changes is None:
                continue
            self.taken[candidate.task] = candidate.id
            if changes:  # otherwise the target already has the whole change
                step = step_of(self.work.tasks[candidate.task], candidate, changes)
                self.placed.append(PlacedCommit(step=step, result=candidate.id))
                self._retry_conflicts(queue, candidate, changes)

    def _merge(self, candidate: TaskResult) -> tuple[PathChange, ...] | None:
        """Merge `candidate` and return what that changed, or set it aside and return None."""
        if candidate.breaks:
            failing = candidate.blame.failing if candidate.blame else ()
            reason = "the tests fail with it" + (f": {few(failing, 3)}" if failing else "")
        else:
            try:
                changes = self.laid.lay(candidate.base, candidate.commit)
            except WaggleError as error:  # one damaged candidate must not stop the queue
                reason = f"it cannot be merged: {error.message}"
            else:
                if not isinstance(changes, Collision):
                    return changes
                self.conflicts[candidate.id] = changes.paths
                reason = f"conflicts in {few(sorted(changes.paths), 5)}"
        self.unfit[candidate.id], self.beside[candidate.task] = reason, len(self.placed)
        return None

    def _retry_conflicts(
        self, queue: MergeOrder, merged: TaskResult, changes: Sequence[PathChange]
    ) -> None:
        """Give newer candidates another try that may have conflicted only for lack of `merged`."""
        changed = {change.path for change in changes}
        for candidate, paths in list(self.conflicts.items()):
            result = self.work.results[candidate]
            may_need_it = result.at > merged.at and not changed.isdisjoint(paths)
            if may_need_it and result.task not in self.taken:
                del self.conflicts[candidate], self.unfit[candidate]
                queue.offer(result.task)

    # --- what landed and no longer counts --------------------------------------------------

    def _split(self) -> tuple[list[str], list[str]]:
        """What stays of what landed, and what is to be taken back, in their order."""
        results, gone = self.work.results, set[str]()
        kept = [one for one in self.there if not results[one].rejected]
        tasks = {results[one].task for one in kept}
        gone = {results[one].task for one in self.there} - tasks
        moved = True
        while moved:  # what depends on something that is gone cannot stay either
            moved = False
            for one in kept[:]:
                task = self.work.tasks.get(results[one].task)
                if task is not None and gone & {*task.depends}:
                    kept.remove(one)
                    gone.add(task.id)
                    moved = True
        return kept, [one for one in self.there if one not in kept]

    def _take_back(self, kept: list[str], back: list[str]) -> tuple[list[str], list[str]]:
        """Reverse results that landed; where they do not come out, with what was built on them."""
        touched = set().union(*map(self._files, back))
        first = self.there.index(back[0])
        later = [one for one in kept if self.there.index(one) > first]
        above = [one for one in later if touched & self._files(one)]
        for more in ([], above):
            out = [one for one in self.there if one in back or one in more]
            undone = self._undone(out)
            if not isinstance(undone, str):
                laid, step = undone
                self.laid = laid
                if step.changes:
                    self.placed.append(PlacedCommit(step=step, result=None))
                return [one for one in kept if one not in more], out
        self.stuck = f"{back[-1][:8]} cannot be taken back: {undone}"
        return [*kept, *back], []  # it stays until a person or an agent has taken it out by hand

    def _files(self, entry: str) -> frozenset[str]:
        one = self.work.results[entry]
        return self.layer.touched(one.base, one.commit)

    def _undone(self, out: Sequence[str]) -> tuple[MemoryTree, NewCommit] | str:
        """Tree without these results, and the commit that makes it; or where it fails."""
        laid, changed = self.laid.copy(), {}
        for entry in reversed(out):
            one = self.work.results[entry]
            changes = laid.revert(one.base, one.commit)
            if isinstance(changes, Collision):
                return f"conflicts in {few(sorted(changes.paths), 5)}"
            changed.update({change.path: change for change in changes})
        said = [self.work.results[entry] for entry in out]
        when_ms = max(max(one.at >> 16, one.rejected_at) for one in said)
        names = ", ".join(_title(self.work.tasks.get(one.task)) for one in said)
        trailers = "".join(f"{BACK}: {one.id}\n" for one in said)
        return laid, NewCommit(
            changes=tuple(changed[path] for path in sorted(changed)),
            message=f"Take back {format_subject(names)}\n\n{trailers}",
            at_s=when_ms // 1000,
            **_named(""),
        )


# --- commits -------------------------------------------------------------------------------------


def step_of(task: WorkTask, one: TaskResult, changes: tuple[PathChange, ...]) -> NewCommit:
    """The commit with which a result stands on a branch."""
    agent = one.author.partition("/")[2]
    return NewCommit(
        changes=changes,
        message=build_commit_message(task.title, one.message, agent, one.id),
        at_s=(one.at >> 16) // 1000,
        **_named(one.person),
    )


def _title(task: WorkTask | None) -> str:
    """A task's title as a commit's first line: it holds no line break, and so no trailer."""
    return format_subject(task.title if task else "") or "(no title)"


class _Name(TypedDict):
    name: str
    email: str


def _named(person: str) -> _Name:
    """An author's name and address as git takes them."""
    found = re.fullmatch(r"([^<>\n\0]*) <([^<>\n\0]*)>", person or _NOBODY)
    name, email = found.groups() if found else _NOBODY[:-1].split(" <")
    return {"name": name.strip() or email or "waggle", "email": email}


_TRAILER = re.compile(rf"^[ \t*-]*({RESULT}|{BACK}): ([0-9a-f]{{64}})\s*$", re.MULTILINE)


def named_in(messages: Iterable[str]) -> list[str]:
    """Results that a history names, the oldest message first, without those taken back.

    A squashed commit has the messages of others within its own, indented or as a list.
    """
    there: dict[str, None] = {}
    for message in messages:
        for what, entry in _TRAILER.findall(message):
            if what == RESULT:
                there[entry] = None
            else:
                there.pop(entry, None)
    return list(there)
