"""Finds the edits that were made to QUEUE.md, which lists one open task per line.

An edited file is compared only with the rendering that it started from. An added line is a new
task, a changed line is an edit, and a missing line removes the task as it was rendered. Changes
made elsewhere in the meantime are treated like any other concurrent writes.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct, structs

from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import shorten_id
from waggle.workqueue.taskfile.document import ParsedDocument, TaskEntry
from waggle.workqueue.taskfile.formats.model import UnimportedPart
from waggle.workqueue.taskfile.header import MARK
from waggle.workqueue.taskfile.line import (
    FIXED_TAGS_REASON,
    LOOKS_DONE_REASON,
    NO_BULLET_REASON,
    TERMS_EDIT_HINT,
    LineError,
    QueueLine,
    format_legacy_line,
    format_line,
    has_checkbox,
    looks_done,
    parse_line,
)
from waggle.workqueue.taskfile.markdown import Item, normalize_markdown
from waggle.workqueue.taskfile.ordering import sort_topologically
from waggle.workqueue.taskfile.snapshot import EDITABLE_FIELDS, QueueSnapshot, RenderedLine
from waggle.workqueue.taskfile.tag_spellings import list_seq_numbers
from waggle.workqueue.taskfile.term_tags import get_fixed_terms, is_same_check

_UNKNOWN_DEPENDENCY_REASON = (
    "[depends:{}] refers to no valid line in this file, or makes tasks wait for each other in a "
    "cycle"
)
ANY_BULLET_HINT = "a new `- ` line adds a task with or without a checkbox"
"""What the header promises if the file had no plain bullets left when it was rendered."""
CHECKBOX_HINT = "a new `- [ ]` line adds a task"
"""What it promises instead if the file keeps plain bullets as notes."""


class NewLine(Struct, frozen=True):
    """A line that was not in the rendering."""

    number: int
    line: QueueLine
    source_text: str
    unknown_dependencies: tuple[str, ...] = ()
    """Dependencies that match no line: they are from another file, or were done and deleted."""


class EditedLine(Struct, frozen=True, kw_only=True):
    """A line that was changed."""

    number: int
    source_text: str
    row: RenderedLine
    line: QueueLine
    fields: tuple[str, ...]
    """The changed fields: any of EDITABLE_FIELDS, and `agent`."""


class QueueEdits(Struct, frozen=True, kw_only=True):
    """The changes that an edited file requests."""

    adds: tuple[NewLine, ...]
    """New lines, each after the lines that it depends on."""
    edits: tuple[EditedLine, ...]
    removals: tuple[RenderedLine, ...]
    refused: tuple[UnimportedPart, ...]
    task_by_line: Mapping[int, str] = {}
    """The task of each line that was already in the rendering, by line number."""
    notes: tuple[TaskEntry, ...] = ()
    """The new bullets that are notes rather than tasks."""


def diff_against_snapshot(snapshot: QueueSnapshot, document: ParsedDocument) -> QueueEdits:
    """Return the changes in `document` compared with the rendering that it started from."""
    comparison = _Comparison(snapshot)
    for entry in document.entries:
        comparison.classify_line(entry)
    comparison.match_unnumbered_lines()
    new_lines = {new_line.number for new_line in comparison.adds}
    placeholders = [entry for entry in document.entries if entry.is_placeholder]
    notes = {
        entry.number: entry
        for entry in (*_find_notes(document), *placeholders)
        if entry.number in new_lines
    }
    comparison.adds = [new_line for new_line in comparison.adds if new_line.number not in notes]
    return structs.replace(comparison.collect_edits(), notes=tuple(notes.values()))


def _find_notes(document: ParsedDocument) -> list[TaskEntry]:
    """Return the bullets in the user's own text that are not meant as tasks.

    The header says whether plain bullets are notes. Under an earlier version's header, they are if
    the tasks have checkboxes, other than those with which waggle ticked off tasks of their list.
    """
    own = [entry for entry in document.entries if not (entry.is_managed or entry.item.depth)]
    tagged = [entry for entry in own if entry.has_tags and entry.number <= document.managed_start]
    hint = " ".join(block.text for block in document.blocks if block.text.startswith(MARK))
    uses_checkboxes = bool(tagged) and all(has_checkbox(entry.item.text) for entry in tagged)
    has_open_box = any(entry.content.startswith("[ ]") for entry in tagged)
    task_lists = set() if has_open_box else {entry.block_start for entry in tagged}
    return [
        entry
        for entry in own
        if entry.is_under_notes
        or (entry.is_plain and CHECKBOX_HINT in hint)
        or (
            entry.is_plain
            and ANY_BULLET_HINT not in hint
            and uses_checkboxes
            and entry.block_start not in task_lists
        )
    ]


class _Comparison:
    """Classifies each line as unchanged, edited, new or invalid."""

    def __init__(self, snapshot: QueueSnapshot) -> None:
        self.snapshot = snapshot
        self.rows = {row.line.seq: row for row in snapshot.rows}
        self.rendered = {format_line(row.line): row.line.seq for row in snapshot.rows}
        self.rendered |= {format_legacy_line(row.line): row.line.seq for row in snapshot.rows}
        self.normalized: dict[str, str] = {}
        self.adds: list[NewLine] = []
        self.edits: list[EditedLine] = []
        self.refused: list[UnimportedPart] = []
        self.task_by_line: dict[int, str] = {}
        self.matched: set[str] = set()
        self.changed: set[str] = set()
        self.items: dict[int, Item] = {}
        self.invalid: list[Item] = []

    def classify_line(self, entry: TaskEntry) -> None:
        number, source_text = entry.number, entry.item.text
        if entry.is_unmarked:
            self.refused.append(UnimportedPart(number, source_text, NO_BULLET_REASON))
            return
        is_open = entry.section_state == "open" and entry.section != "blocked"
        if is_open and (seq := self._find_rendered_seq(entry.content)):
            self.matched.add(seq)
            self.task_by_line[number] = self.rows[seq].task
            return
        try:
            line = self._parse_line(source_text)
        except LineError as error:
            self.refused.append(UnimportedPart(number, source_text, str(error)))
            self.matched.update(list_seq_numbers(source_text))  # Its task must not be removed.
            self.invalid.append(entry.item)
            return
        is_reopened = line.seq in self.rows and has_checkbox(source_text)
        if line.state == "open" and not is_reopened:
            line = structs.replace(line, state=entry.section_state)
        if line.state == "open" and entry.section == "blocked" and not line.depends:
            line = structs.replace(line, state="dropped")  # Nothing would make it wait.
        if line.seq in self.rows:
            self._record_edit(number, source_text, self.rows[line.seq], line)
        else:
            self.changed.add(line.seq)
            self.items[number] = entry.item
            self.adds.append(NewLine(number, line, source_text))

    def _find_rendered_seq(self, line_text: str) -> str | None:
        """Return the number of the rendered line that matches, ignoring formatting changes."""
        if line_text in self.rendered:
            return self.rendered[line_text]
        if not self.normalized:
            self.normalized = {normalize_markdown(text): seq for text, seq in self.rendered.items()}
        return self.normalized.get(normalize_markdown(line_text))

    def _parse_line(self, source_text: str) -> QueueLine:
        """Parse a line; raise LineError if it is invalid or cannot have its number."""
        line = parse_line(source_text)
        if line.seq and line.seq in self.changed:
            raise LineError(f"[seq:{line.seq}] appears twice")
        if line.seq not in self.rows:
            if line.seq in self.snapshot.numbers:
                raise LineError(
                    f"[seq:{line.seq}] is already the number of a task that is not listed in this "
                    "file. To add a new task, give the line an unused number, or none"
                )
            if not line.title:
                raise LineError("it has no title")
        elif line.tests:
            raise LineError(
                "[test:...] is only for new tasks, because a task's tests cannot be changed. "
                "Remove that tag from the line"
            )
        elif looks_done(line, source_text) and line.title != self.rows[line.seq].line.title:
            raise LineError(LOOKS_DONE_REASON)
        return line

    def _record_edit(
        self, number: int, source_text: str, row: RenderedLine, line: QueueLine
    ) -> None:
        self.matched.add(row.line.seq)
        self.changed.add(row.line.seq)
        # Round-trip the rendered line first, so that only real edits show up as changes.
        original = parse_line(format_line(row.line))
        if line.title and not _has_same_fixed_tags(line, original):
            reason = (
                f"{FIXED_TAGS_REASON}. To replace the task, give "
                f"this line an unused [seq:N] and delete any other line with [seq:{row.line.seq}]. "
                + TERMS_EDIT_HINT.format(task=shorten_id(row.task))
            )
            self.refused.append(UnimportedPart(number, source_text, reason))
            return
        self.task_by_line[number] = row.task
        if not line.title:  # The line sets only the task's state.
            line = structs.replace(original, state=line.state)
        if normalize_markdown(line.title) == normalize_markdown(original.title):
            line = structs.replace(line, title=original.title)
        names = (*EDITABLE_FIELDS, "agent")
        fields = tuple(name for name in names if getattr(line, name) != getattr(original, name))
        if fields:
            self.edits.append(
                EditedLine(
                    number=number, source_text=source_text, row=row, line=line, fields=fields
                )
            )

    def match_unnumbered_lines(self) -> None:
        """Match lines that lost their numbers to tasks by title."""
        unmatched = (row for seq, row in self.rows.items() if seq not in self.matched)
        missing = group_by(unmatched, lambda row: normalize_markdown(row.line.title))
        adds, self.adds = self.adds, []
        for new_line in adds:
            same_title = (
                missing.pop(normalize_markdown(new_line.line.title), [])
                if missing and not new_line.line.seq
                else []
            )
            if len(same_title) != 1:
                if looks_done(new_line.line, new_line.source_text):
                    self.refused.append(
                        UnimportedPart(new_line.number, new_line.source_text, LOOKS_DONE_REASON)
                    )
                else:
                    self.adds.append(new_line)
                continue
            (row,) = same_title
            # Attributes that were lost along with the number were not removed on purpose.
            names = ("seq", "depends", "agent", "priority", "labels", "check", "schema", "vote_on")
            restored = {
                name: getattr(row.line, name)
                for name in names
                if not getattr(new_line.line, name) and getattr(new_line.line, name) != 0
            }
            restored["wants_answer"] = new_line.line.wants_answer or row.line.wants_answer
            restored["wants_reasoning"] = new_line.line.wants_reasoning or row.line.wants_reasoning
            restored["lead"] = new_line.line.lead or row.line.lead
            may_have_attempts = row.line.lead or not new_line.line.agent
            if new_line.line.attempts == 1 and may_have_attempts:
                restored["attempts"] = row.line.attempts
            self._record_edit(
                new_line.number,
                new_line.source_text,
                row,
                structs.replace(new_line.line, **restored),
            )

    def collect_edits(self) -> QueueEdits:
        adds = self._refuse_relatives_of_invalid_lines(self._add_subtask_dependencies(self.adds))
        if not self.snapshot.whole:
            present = {new_line.line.seq for new_line in adds} | self.snapshot.numbers.keys()
            # A line that was refused is not done, so what depends on it is refused as well.
            present.update(seq for part in self.refused for seq in list_seq_numbers(part.text))
            present.update(f"line {part.line}" for part in self.refused)
            adds = [
                _drop_unknown_dependencies(new_line, set(new_line.line.depends) - present)
                for new_line in adds
            ]
        ordered, known_numbers, unresolved = _sort_by_dependencies(adds, set(self.snapshot.numbers))
        for edit in self.edits:
            missing = set(edit.line.depends) - known_numbers
            if missing and "depends" in edit.fields:
                unresolved.append(
                    UnimportedPart(
                        edit.number,
                        edit.source_text,
                        _UNKNOWN_DEPENDENCY_REASON.format(min(missing)),
                    )
                )
        refused_lines = {(refusal.line, refusal.text) for refusal in unresolved}
        return QueueEdits(
            adds=tuple(ordered),
            edits=tuple(
                edit for edit in self.edits if (edit.number, edit.source_text) not in refused_lines
            ),
            removals=tuple(
                row
                for seq, row in self.rows.items()
                if seq not in self.matched and row.line.state == "open"
            ),
            refused=tuple(sorted([*self.refused, *unresolved], key=lambda refusal: refusal.line)),
            task_by_line=self.task_by_line,
        )

    def _refuse_relatives_of_invalid_lines(self, adds: Sequence[NewLine]) -> list[NewLine]:
        """Return `adds` without the lines that are nested in an invalid one, or contain one."""
        kept = []
        for new_line in adds:
            item = self.items[new_line.number]
            related = [
                other.start + 1
                for other in self.invalid
                if other.start < item.start < other.stop or item.start < other.start < item.stop
            ]
            if related:
                reason = (
                    f"it is nested in line {related[0]} or contains it, and that line was not "
                    "imported. Fix that line first"
                )
                self.refused.append(UnimportedPart(new_line.number, new_line.source_text, reason))
            else:
                kept.append(new_line)
        return kept

    def _add_subtask_dependencies(self, adds: Sequence[NewLine]) -> list[NewLine]:
        """Make each new task depend on the new tasks that are nested under it."""
        linked: list[NewLine] = []
        ancestors: list[int] = []
        for new_line in adds:
            while ancestors and self.items[linked[ancestors[-1]].number].stop < new_line.number:
                ancestors.pop()
            seq = new_line.line.seq
            if ancestors:
                seq = seq or f"line {new_line.number}"
                parent = linked[ancestors[-1]]
                depends = tuple(sorted({*parent.line.depends, seq}))
                line = structs.replace(parent.line, depends=depends)
                linked[ancestors[-1]] = structs.replace(parent, line=line)
            ancestors.append(len(linked))
            linked.append(structs.replace(new_line, line=structs.replace(new_line.line, seq=seq)))
        return linked


def _has_same_fixed_tags(line: QueueLine, original: QueueLine) -> bool:
    is_same = get_fixed_terms(line) == get_fixed_terms(original)
    return is_same and is_same_check(line.check, original.check)


def _drop_unknown_dependencies(new_line: NewLine, unknown: Collection[str]) -> NewLine:
    """Return `new_line` without its dependencies on the `unknown` numbers."""
    depends = tuple(number for number in new_line.line.depends if number not in unknown)
    line = structs.replace(new_line.line, depends=depends)
    return structs.replace(new_line, line=line, unknown_dependencies=tuple(sorted(unknown)))


def _sort_by_dependencies(
    adds: Sequence[NewLine], known_numbers: set[str]
) -> tuple[list[NewLine], set[str], list[UnimportedPart]]:
    """Return new lines in dependency order, all known numbers, and the unresolvable lines."""
    by_number = {new_line.line.seq: new_line for new_line in adds if new_line.line.seq}
    edges = {
        new_line.number: {
            by_number[seq].number for seq in new_line.line.depends if seq in by_number
        }
        for new_line in adds
    }
    remaining, ordered, unresolved = {new_line.number: new_line for new_line in adds}, [], []
    # The earliest line comes first, because tasks start in the order they were added.
    for number in sort_topologically(edges, {number: set() for number in edges}):
        if known_numbers.issuperset(remaining[number].line.depends):
            known_numbers.add(remaining[number].line.seq)
            ordered.append(remaining.pop(number))
    for new_line in adds:
        if new_line.number in remaining:
            missing = min(set(new_line.line.depends) - known_numbers)
            unresolved.append(
                UnimportedPart(
                    new_line.number,
                    new_line.source_text,
                    _UNKNOWN_DEPENDENCY_REASON.format(missing),
                )
            )
    return ordered, known_numbers, unresolved
