"""The branch: which results count, in which order, as a pure function of the target and the log.

Within a task what has landed counts until it is rejected; then what is approved, then what a race
chose, then the earliest that passes. On the branch the earliest stands first, but none before what
its task depends on. Whether a result fits is part of counting, so it is all one pass: one that
collides gives way to the next one of its task. The same entries give the same commits on every
device, in whatever order they came.

A result that has landed and no longer counts is taken back first: it and what depends on it are
reversed, the newest first, and what still counts of that is laid on again.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TypedDict

from msgspec import Struct

from waggle.work.laying import Collision, Layer, MemoryTree, NewCommit, PathChange
from waggle.work.model import TaskResult, Work, WorkTask

RESULT, BACK, AGENT = "Waggle-Result", "Waggle-Taken-Back", "Waggle-Agent"
"""Trailers of the branch's commits: by them it is known what a target's history holds."""
_NOBODY = "waggle <waggle@localhost>"
_TITLE_CHARS_MAX = 120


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


def fold(layer: Layer, work: Work, onto: str, history: Sequence[str]) -> Branch:
    """Lay on a target what counts; `history` are the results that it has, the oldest first."""
    there = [one for one in history if one in work.results]
    counting = [one for one in work.results.values() if one.counts]
    layer.read_ahead([(onto, one.base) for one in counting])
    layer.read_ahead([(one.base, one.commit) for one in counting])
    return _BranchBuilder(layer, work, onto, there).fold()


class _BranchBuilder:
    def __init__(self, layer: Layer, work: Work, onto: str, there: Sequence[str]) -> None:
        self.layer, self.work, self.onto, self.there = layer, work, onto, there
        self.laid = layer.onto(onto)
        self.placed: list[PlacedCommit] = []
        self.taken: dict[str, str] = {}
        self.unfit: dict[str, str] = {}
        self.beside: dict[str, int] = {}
        self.met: dict[str, tuple[str, ...]] = {}
        """Paths in which a task's result collides."""
        self.stuck = ""
        self.choices = _choices(work)

    def fold(self) -> Branch:
        kept, back = self._split()
        if back:
            kept, back = self._take_back(kept, back)
        for entry in kept:
            self.taken[self.work.results[entry].task] = entry
        for task in self.work.tasks.values():
            if task.done_by_hand and not task.dropped and not self.choices.get(task.id):
                self.taken.setdefault(task.id, "")
        self._lay_all()
        # What an agent makes now stands last, so it also meets what was laid there since.
        last = {
            change.path: place
            for place, one in enumerate(self.placed, 1)
            for change in one.step.changes
        }
        for name, paths in self.met.items():
            self.beside[name] = max(self.beside[name], *(last.get(path, 0) for path in paths))
        return Branch(
            onto=self.onto,
            placed=tuple(self.placed),
            taken=self.taken,
            landed=frozenset(self.there) - set(back),
            unfit=self.unfit,
            beside=self.beside,
            taken_back=tuple(back),
            stuck=self.stuck,
        )

    # --- what counts, one after the other --------------------------------------------------

    def _lay_all(self) -> None:
        """Lay on, again and again, the earliest result whose task waits for nothing."""
        waiting: dict[str, int] = {}
        dependents: dict[str, list[str]] = {}
        ready: list[tuple[int, str, str]] = []
        for task in self.work.tasks.values():
            missing = [one for one in task.depends if one not in self.taken]
            waiting[task.id] = len(missing)
            for one in missing:
                dependents.setdefault(one, []).append(task.id)
            if not missing:
                self._offer(ready, task.id)
        while ready:
            _, entry, task_id = heapq.heappop(ready)
            if task_id in self.taken:
                continue
            if not self._lay(self.work.results[entry]):
                self._offer(ready, task_id)
                continue
            self.taken[task_id] = entry
            for one in dependents.get(task_id, ()):
                waiting[one] -= 1
                if not waiting[one]:
                    self._offer(ready, one)

    def _offer(self, ready: list[tuple[int, str, str]], task: str) -> None:
        """Let the best result of a task that has not been tried stand for it."""
        if task in self.taken:
            return
        for one in self.choices.get(task, ()):
            if one.id not in self.unfit:
                heapq.heappush(ready, (one.at, one.id, task))
                return

    def _lay(self, one: TaskResult) -> bool:
        if one.breaks:
            return self._leave_out(one, "the tests fail with it")
        changes = self.laid.lay(one.base, one.commit)
        if isinstance(changes, Collision):
            self.met[one.task] = changes.paths
            return self._leave_out(one, f"collides in {_listed(changes.paths)}")
        if changes:  # else the target has all of it, by whatever way it came there
            step = step_of(self.work.tasks[one.task], one, changes)
            self.placed.append(PlacedCommit(step=step, result=one.id))
        return True

    def _leave_out(self, one: TaskResult, why: str) -> bool:
        self.unfit[one.id], self.beside[one.task] = why, len(self.placed)
        return False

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
                return f"collides in {_listed(changes.paths)}"
            changed.update({change.path: change for change in changes})
        said = [self.work.results[entry] for entry in out]
        when_ms = max(max(one.at >> 16, one.rejected_at) for one in said)
        names = ", ".join(_title(self.work.tasks.get(one.task)) for one in said)
        trailers = "".join(f"{BACK}: {one.id}\n" for one in said)
        return laid, NewCommit(
            changes=tuple(changed[path] for path in sorted(changed)),
            message=f"Take back {_cut(names)}\n\n{trailers}",
            at_s=when_ms // 1000,
            **_named(""),
        )


def _choices(work: Work) -> dict[str, list[TaskResult]]:
    """Results that may stand for each task, the best first."""
    found: dict[str, list[TaskResult]] = {}
    for one in work.results.values():
        task = work.tasks.get(one.task)
        if task is not None and not task.dropped and one.counts:
            found.setdefault(one.task, []).append(one)
    for some in found.values():
        some.sort(key=lambda one: (not one.approved, not one.chosen, one.at, one.id))
    return found


# --- commits -------------------------------------------------------------------------------------


def step_of(task: WorkTask, one: TaskResult, changes: tuple[PathChange, ...]) -> NewCommit:
    """The commit with which a result stands on a branch."""
    agent = _cut(one.author.partition("/")[2])
    return NewCommit(
        changes=changes,
        message=f"{_title(task)}\n\n{AGENT}: {agent}\n{RESULT}: {one.id}\n",
        at_s=(one.at >> 16) // 1000,
        **_named(one.person),
    )


def _title(task: WorkTask | None) -> str:
    """A task's title as a commit's first line: it holds no line break, and so no trailer."""
    return _cut(task.title if task else "") or "(no title)"


def _cut(text: str) -> str:
    plain = " ".join("".join(c if c.isprintable() else " " for c in text).split())
    return plain if len(plain) <= _TITLE_CHARS_MAX else f"{plain[: _TITLE_CHARS_MAX - 1]}…"


class _Name(TypedDict):
    name: str
    email: str


def _named(person: str) -> _Name:
    """An author's name and address as git takes them."""
    found = re.fullmatch(r"([^<>\n\0]*) <([^<>\n\0]*)>", person or _NOBODY)
    name, email = found.groups() if found else _NOBODY[:-1].split(" <")
    return {"name": name.strip() or email or "waggle", "email": email}


def _listed(paths: Collection[str]) -> str:
    some = sorted(paths)
    return ", ".join(some[:5]) + (f" and {len(some) - 5} more" if len(some) > 5 else "")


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
