"""QUEUE.md: the open tasks, one line each, and what an edited one asks for.

An edited page is held against the rendering that it began as and against nothing else: a line that
was added is a task, a changed one an edit, a missing one a removal of what that rendering showed.
What happened meanwhile stands beside it, as it does with any two who write at once.
"""

from __future__ import annotations

import heapq
import os
import re
import sqlite3
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from typing import Final

import msgspec
from msgspec import Struct, structs

from waggle.base.files import read_note, write_private
from waggle.base.ids import check_space, is_hex
from waggle.base.words import short
from waggle.log.entry import called
from waggle.ops.call import Call
from waggle.ops.pages.items import Item, shown
from waggle.ops.pages.page import DIGEST_CHARS
from waggle.ops.pages.queue_line import LineError, QueueLine, has_box, read, spelled_before, write
from waggle.ops.pages.queue_page import PageItem, ParsedPage, Sheet
from waggle.ops.task.shapes import waited_for
from waggle.state import claims, cycles, task_lists, tasks
from waggle.state import fields as task_fields
from waggle.state.task_kinds import PRIORITY
from waggle.state.tasks import Task

HINT = (
    "edit lines, then `waggle import FILE`: a new `- ` line is a task,"
    " a changed one an edit, a missing one a removal"
)
_UNKNOWN = "[depends:{}] is no line of this page, or waits for this one"
_LOOKS_DONE = re.compile(r"~~.+~~|DONE\b.+|.+\s[\u2705\u2714\u2713]\ufe0f?")
"""Titles that are struck out or have a mark of their own, as people without checkboxes do it."""
_MARK_IT = "it looks done: begin it with [x], or with [ ] if it is not"
_PLAIN = "it has no bullet, so it stays a note; `- ` before it makes it a task"
EDITABLE: Final = ("title", "depends", "priority", "labels", "state")


class RenderedLine(Struct, frozen=True, kw_only=True):
    """A line as it was rendered, and what its task looked like then."""

    task: str
    line: QueueLine
    seen: Mapping[str, tuple[str, ...]] = {}
    """For each field the ids of the writes that it showed."""
    edits: tuple[str, ...] = ()
    """All writes that stood, which a removal names."""
    claims: Mapping[str, str] = {}
    """The claims on it, and whose they are, as `replica/agent`."""
    assignee: str = ""
    """Who is to work it off, also where nobody or somebody else is at it."""
    hint: str = ""
    """What ends a wait that has no end by itself."""


class QueueSnapshot(Struct, frozen=True, kw_only=True):
    """What a rendering showed."""

    state: str = ""
    """What names the state that it was made of. Another state may look the same: an empty page
    does whenever nothing is open, and the same line is then another task."""
    rows: tuple[RenderedLine, ...]
    numbers: Mapping[str, str]
    """The task of each number in it, of tasks that lines depend on, too."""
    bullets: bool = False
    """Whether its lines have bullets; earlier versions wrote none."""
    whole: bool = True
    """Whether a number that it does not have is one that it never had. In a page that somebody
    else wrote, it may be another page's."""


class RefusedLine(Struct, frozen=True):
    """A line that could not be taken in, where it stood, and why."""

    number: int
    text: str
    reason: str


class NewLine(Struct, frozen=True):
    """A line that no rendering had."""

    number: int
    line: QueueLine
    written: str
    past: tuple[str, ...] = ()
    """Numbers that it depends on and no line has: of another page, or done and taken away."""


class EditedLine(Struct, frozen=True, kw_only=True):
    """A line that was changed."""

    number: int
    written: str
    row: RenderedLine
    line: QueueLine
    fields: tuple[str, ...]
    """What differs: of EDITABLE, and `agent` where somebody else is to work on it, or nobody."""


class QueueEdits(Struct, frozen=True, kw_only=True):
    """What an edited page asks for."""

    adds: tuple[NewLine, ...]
    """New lines; each comes after those that it depends on."""
    edits: tuple[EditedLine, ...]
    removals: tuple[RenderedLine, ...]
    bad: tuple[RefusedLine, ...]
    same: Mapping[int, str] = {}
    """The tasks of the lines that were there before, by the lines' numbers."""


def compare(snapshot: QueueSnapshot, page: ParsedPage) -> QueueEdits:
    """What an edited page asks for, against the rendering that it began as."""
    work = _Comparison(snapshot)
    for entry in page.entries:
        work.take(entry)
    work.renumber()
    return work.changes()


class _Comparison:
    """Each line of a page is one that was rendered, a change of one, a new one, or not read."""

    def __init__(self, snapshot: QueueSnapshot) -> None:
        self.snapshot = snapshot
        self.rows = {row.line.seq: row for row in snapshot.rows}
        self.rendered = {write(row.line): row.line.seq for row in snapshot.rows}
        self.rendered |= {spelled_before(row.line): row.line.seq for row in snapshot.rows}
        self.shown: dict[str, str] = {}
        self.adds: list[NewLine] = []
        self.edits: list[EditedLine] = []
        self.bad: list[RefusedLine] = []
        self.same: dict[int, str] = {}
        self.met: set[str] = set()
        self.changed: set[str] = set()
        self.items: dict[int, Item] = {}

    def take(self, entry: PageItem) -> None:
        number, written = entry.number, entry.item.text
        if entry.plain:
            self.bad.append(RefusedLine(number, written, _PLAIN))
            return
        if seq := self._rendered(entry.words):
            self.met.add(seq)
            self.same[number] = self.rows[seq].task
            return
        try:
            line = self._read(written)
        except LineError as error:
            self.bad.append(RefusedLine(number, written, str(error)))
            self.met |= _numbers(written)
            return
        if line.seq in self.rows:
            self._edit(number, written, self.rows[line.seq], line)
        else:
            self.changed.add(line.seq)
            self.items[number] = entry.item
            self.adds.append(NewLine(number, line, written))

    def _rendered(self, words: str) -> str | None:
        """Number of the rendered line that this one is, whatever a formatter did to it."""
        if words in self.rendered:
            return self.rendered[words]
        if not self.shown:
            self.shown = {shown(text): seq for text, seq in self.rendered.items()}
        return self.shown.get(shown(words))

    def _read(self, written: str) -> QueueLine:
        """Read a line; raise LineError also for a number that cannot be its own."""
        line = read(written)
        if line.seq and line.seq in self.changed:
            raise LineError(f"[seq:{line.seq}] stands twice")
        if line.seq not in self.rows:
            if line.seq in self.snapshot.numbers:
                raise LineError(f"[seq:{line.seq}] is a task that this page does not show")
            if not line.title:
                raise LineError("it has no title")
        elif line.tests:
            raise LineError("[test:...] is for new tasks; what tests a task stays as it was added")
        elif _looks_done(line, written) and line.title != self.rows[line.seq].line.title:
            raise LineError(_MARK_IT)
        return line

    def _edit(self, number: int, written: str, row: RenderedLine, line: QueueLine) -> None:
        self.met.add(row.line.seq)
        self.changed.add(row.line.seq)
        self.same[number] = row.task
        # What was rendered is read back first, so that only what somebody changed is a change.
        before = read(write(row.line))
        if not line.title:  # it says how the task stands, and nothing else
            line = structs.replace(before, state=line.state)
        if shown(line.title) == shown(before.title):
            line = structs.replace(line, title=before.title)
        names = (*EDITABLE, "agent")
        fields = tuple(name for name in names if getattr(line, name) != getattr(before, name))
        if fields:
            self.edits.append(
                EditedLine(number=number, written=written, row=row, line=line, fields=fields)
            )

    def renumber(self) -> None:
        """Find the tasks of lines that lost their numbers, by their titles."""
        missing: dict[str, list[RenderedLine]] = {}
        for seq, row in self.rows.items():
            if seq not in self.met:
                missing.setdefault(shown(row.line.title), []).append(row)
        adds, self.adds = self.adds, []
        for new in adds:
            alike = missing.pop(shown(new.line.title), []) if missing and not new.line.seq else []
            if len(alike) != 1:
                if _looks_done(new.line, new.written):
                    self.bad.append(RefusedLine(new.number, new.written, _MARK_IT))
                else:
                    self.adds.append(new)
                continue
            (row,) = alike
            # What went with the number was not taken back by anybody.
            kept = {
                name: getattr(row.line, name)
                for name in ("seq", "depends", "agent", "priority", "labels")
                if not getattr(new.line, name) and getattr(new.line, name) != 0
            }
            self._edit(new.number, new.written, row, structs.replace(new.line, **kept))

    def changes(self) -> QueueEdits:
        adds = self._with_parts(self.adds)
        if not self.snapshot.whole:
            here = {new.line.seq for new in adds} | self.snapshot.numbers.keys()
            adds = [_without(new, set(new.line.depends) - here) for new in adds]
        ordered, known, lost = _ordered(adds, set(self.snapshot.numbers))
        for edit in self.edits:
            missing = set(edit.line.depends) - known
            if missing and "depends" in edit.fields:
                lost.append(RefusedLine(edit.number, edit.written, _UNKNOWN.format(min(missing))))
        places = {(one.number, one.text) for one in lost}
        return QueueEdits(
            adds=tuple(ordered),
            edits=tuple(edit for edit in self.edits if (edit.number, edit.written) not in places),
            removals=tuple(
                row
                for seq, row in self.rows.items()
                if seq not in self.met and row.line.state == "open"
            ),
            bad=tuple(sorted([*self.bad, *lost], key=lambda one: one.number)),
            same=self.same,
        )

    def _with_parts(self, adds: Sequence[NewLine]) -> list[NewLine]:
        """Let each new task wait for those that stand within it as its parts."""
        found: list[NewLine] = []
        around: list[int] = []
        for new in adds:
            while around and self.items[found[around[-1]].number].stop < new.number:
                around.pop()
            seq = new.line.seq
            if around:
                seq = seq or f"line {new.number}"
                whole = found[around[-1]]
                depends = tuple(sorted({*whole.line.depends, seq}))
                line = structs.replace(whole.line, depends=depends)
                found[around[-1]] = structs.replace(whole, line=line)
            around.append(len(found))
            found.append(structs.replace(new, line=structs.replace(new.line, seq=seq)))
        return found


def _looks_done(line: QueueLine, written: str) -> bool:
    return (
        line.state == "open"
        and not has_box(written)
        and _LOOKS_DONE.fullmatch(line.title) is not None
    )


def _without(new: NewLine, past: Collection[str]) -> NewLine:
    """New line without numbers that no line has."""
    depends = tuple(one for one in new.line.depends if one not in past)
    line = structs.replace(new.line, depends=depends)
    return structs.replace(new, line=line, past=tuple(sorted(past)))


def _numbers(written: str) -> set[str]:
    """The numbers that a line that cannot be read still shows: they are not missing."""
    return {
        found.strip(" #") for found in re.findall(r"\[\s*seq\s*:([^\]]*)", written, re.IGNORECASE)
    }


def _ordered(
    adds: Sequence[NewLine], known: set[str]
) -> tuple[list[NewLine], set[str], list[RefusedLine]]:
    """New lines after those that they depend on, all numbers then, and what waits for ever."""
    by_number = {new.line.seq: new for new in adds if new.line.seq}
    order = TopologicalSorter(
        {
            new.number: [by_number[one].number for one in new.line.depends if one in by_number]
            for new in adds
        }
    )
    with suppress(CycleError):  # the others come all the same
        order.prepare()
    places, ordered, lost = {new.number: new for new in adds}, [], []
    ready = sorted(order.get_ready())
    while ready:  # always the earliest line, because tasks start in the order they were added
        number = heapq.heappop(ready)
        new = places[number]
        if known.issuperset(new.line.depends):
            ordered.append(places.pop(number))
            known.add(new.line.seq)
        order.done(number)
        for unblocked in order.get_ready():
            heapq.heappush(ready, unblocked)
    for new in adds:
        if new.number in places:
            missing = min(set(new.line.depends) - known)
            lost.append(RefusedLine(new.number, new.written, _UNKNOWN.format(missing)))
    return ordered, known, lost


# --- snapshots -----------------------------------------------------------------------------------
# What renderings showed, kept in the store so that an edited page can be held against it.

DIR = "rendered"
KEPT_MAX = 64
"""Renderings that are kept, the newest ones; each has some hundred bytes for a line."""


def _folder(store_dir: str, space: str) -> str:
    return os.path.join(store_dir, DIR, check_space(space))


def load(store_dir: str, space: str, digest: str) -> QueueSnapshot | None:
    """What a rendering showed; None where it is not kept (any more), or was made elsewhere."""
    if not is_hex(digest, DIGEST_CHARS):
        return None
    return read_note(os.path.join(_folder(store_dir, space), f"{digest}.json"), QueueSnapshot)


def save(store_dir: str, space: str, digest: str, snapshot: QueueSnapshot) -> None:
    """Keep what a rendering showed; raise `environment`."""
    folder = _folder(store_dir, space)
    os.makedirs(folder, exist_ok=True)
    path = os.path.join(folder, f"{digest}.json")
    write_private(path, msgspec.json.encode(snapshot).decode())
    pages = [one.path for one in os.scandir(folder) if one.name.endswith(".json")]
    pages.sort(key=os.path.getmtime)
    for old in pages[:-KEPT_MAX]:
        os.remove(old)


# --- rows ----------------------------------------------------------------------------------------
# Tasks as the rows of QUEUE.md, each with what an edit of it will have seen.

ROWS_MAX = 20_000
"""Open tasks that a page shows by itself, the most urgent ones."""
REPLICA_CHARS = 6


def gather(
    call: Call, placed: Collection[str] = (), noted: Collection[str] = ()
) -> tuple[Sheet, QueueSnapshot]:
    """What a page is to show, and what a later edit of it is held against.

    `placed` are tasks whose lines stand where somebody else wrote them, and stay there; `noted`
    are those with notes below their lines, which stay on the page, too.
    """
    db, now_ms = call.space.fresh(), call.outside.now_ms()
    listed = task_lists.listed(db, ROWS_MAX + len(placed), state="open")
    found = [task for task in listed if task.id not in placed][:ROWS_MAX]
    here = {task.id for task in found}
    fixed = [one for one in tasks.some(db, {*placed, *noted} - here) if one.visible]
    found += [one for one in fixed if one.state == "open" and one.id not in placed]
    fixed = [one for one in fixed if one.state != "open" or one.id in placed]
    labels = _labels(call, [*found, *fixed])
    holders = claims.holders(db, now_ms)
    own = call.space.replica
    sections: dict[str, list[tuple[str, QueueLine]]] = {"Ready": [], "Taken": [], "Waiting": []}
    others: dict[str, QueueLine] = {}
    rows = []
    for task in [*found, *fixed]:
        claim = holders.get(task.id) if task.state == "open" else None
        row = _row(call, task, labels, called(claim.by, own) if claim else "")
        rows.append(row)
        if task.id in placed or task.state != "open":
            others[task.id] = row.line
            continue
        section = "Taken" if claim else "Waiting" if task.blockers else "Ready"
        sections[section].append((task.id, row.line))
    still = sum(task.state == "open" for task in fixed)
    sheet = Sheet(
        sections=list(sections.items()),
        others=others,
        hints={row.task: row.hint for row in rows if row.hint},
        more=task_lists.count_tasks(db, now_ms).open - len(found) - still,
    )
    numbers = {label: task for task, label in labels.items()}
    return sheet, QueueSnapshot(rows=tuple(rows), numbers=numbers, bullets=True)


def row_of(call: Call, task: Task) -> RenderedLine:
    """A task's row as it is now, whoever works on it."""
    return _row(call, task, _labels(call, [task]), "")


def _labels(call: Call, found: Sequence[Task]) -> dict[str, str]:
    """Number of each task that stands on the page: the seq of its entry in its log.

    Where two logs have a task of one seq, the replica stands with it.
    """
    db, here = call.space.fresh(), {task.id: task for task in found}
    others = {one for task in found for one in task.body.depends} - here.keys()
    here |= {task.id: task for task in tasks.some(db, others)}
    counts = Counter(task.seq for task in here.values())
    labels = {
        task.id: str(task.seq) if counts[task.seq] == 1 else f"{task.seq}@{task.by[:REPLICA_CHARS]}"
        for task in here.values()
    }
    return labels | {one: short(one) for one in others if one not in here}


def _row(call: Call, task: Task, labels: dict[str, str], agent: str) -> RenderedLine:
    db, body = call.space.fresh(), task.body
    fields = tasks.fields_of(db, task.id)
    notes = [f"conflict:{name}" for name, register in fields.items() if register.conflict]
    notes += ["cycle"] if task.blockers and cycles.through(db, task.id) else []
    line = QueueLine(
        seq=labels[task.id],
        title=body.title,
        depends=tuple(sorted(labels[one] for one in body.depends)),
        agent=agent or (body.assignee if task.state == "open" else ""),
        priority=None if body.priority == PRIORITY else body.priority,
        labels=tuple(sorted(body.labels)),
        state=task.state,
        notes=tuple(notes),
    )
    seen = {name: _ids(fields[name].heads) for name in (*EDITABLE, "assignee")}
    standing = claims.standing(db, task.id)
    edits = tuple(one for one in _ids(task_fields.edits(fields)) if one != task.id)
    return RenderedLine(
        task=task.id,
        line=line,
        seen=seen,
        edits=edits,
        claims={claim.id: claim.by for claim in standing},
        assignee=body.assignee,
        hint=_hint(db, task, labels),
    )


def _hint(db: sqlite3.Connection, task: Task, labels: Mapping[str, str]) -> str:
    """Say what a task waits for that nobody can be at work on, and what ends that."""
    gone = [one for one in waited_for(db, task) if one.state != "open"] if task.gone else []
    if not gone:
        return ""
    states = ", ".join(f"{labels[one.id]} ({one.state})" for one in gone)
    return (
        f"this waits for {states}: take that out of [depends:...],"
        f" or see `waggle task show {short(task.id)}`"
    )


def _ids(heads: Iterable[task_fields.Write]) -> tuple[str, ...]:
    return tuple(head.id for head in heads)
