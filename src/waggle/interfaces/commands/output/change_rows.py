"""The list of changes in `status`, `next` and `work`: one row for each, the riskiest first.

Test names and the rest of the evidence are left to `show`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

from msgspec import Struct

from waggle.base.utils.text import count_columns, end_sentence, format_count, shorten_id
from waggle.core.votes.briefing_text import (
    BriefedChange,
    format_line_counts,
    get_lead,
    list_follow_ups,
)
from waggle.core.votes.finding_text import format_choices
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.output import verdict_text
from waggle.interfaces.commands.output.briefing_lines import (
    get_output_columns,
    keep_first_lines,
    shorten_to_columns,
    wrap_untrusted,
)

TITLE_CHARS_MIN = 20
MARGIN_COLUMNS_MIN = 4
_NOTE_LINES_MAX = {
    "Defect": 6,
    "Check": 6,
    "Decide": 6,
    "Reviewer": 3,
    "Follow-up": 2,
    "Author": 2,
}
"""How many lines each kind of note may take, in the order in which they get spare lines."""
_URGENT_NOTES = frozenset({"Defect", "Decide", "Check", "Reviewer"})


class ListedChange(BriefedChange, Protocol):
    """A task with the candidate that its row describes."""

    @property
    def title(self) -> str: ...

    @property
    def why(self) -> str: ...

    @property
    def result(self) -> str | None: ...

    @property
    def verdict(self) -> Verdict | None: ...

    @property
    def is_approved(self) -> bool: ...


class ChangeRow(Struct, frozen=True):
    """A change, with waggle's own lines about it, which are never shortened."""

    change: ListedChange
    details: Sequence[str] = ()
    is_accepted: bool = True


class _RowNote(Struct):
    """An agent's words below a row."""

    label: str
    lines: list[str]
    shown: int = 0


def build_review_row(change: ListedChange, details: Sequence[str] = ()) -> ChangeRow:
    """Return the row of a change that waits for a decision, with everything that holds it back."""
    lines = list(verdict_text.format_heading_with_reason("needs review", change.why))
    if change.finding.needs_person:
        lines += verdict_text.format_finding(change.finding, above=change.why)
        lines += format_choices(change.finding, queued=True)
    return ChangeRow(change, [*lines, *details], is_accepted=False)


def format_readiness(count: int, action: str, *, tested: bool, tests_fail: bool) -> str:
    """Return sentences on whether `count` changes are ready for `action`, such as "land"."""
    subject = "1 change is" if count == 1 else f"{count} changes are"
    if tested and count == 1:
        return f"{subject} ready to {action}, and has been tested."
    if tested:
        return f"{subject} ready to {action}, tested together."
    if tests_fail:
        return (
            f"{subject} not ready to {action}, because tests fail on the merged result. To find "
            "the change at fault, run `waggle work`."
        )
    return f"{subject} waiting to {action}. The merged result has not been tested yet."


def format_verdict_totals(changes: Sequence[ListedChange]) -> str:
    """Return a sentence that counts the accepted `changes` by their verdicts."""
    labels = verdict_text.format_label_counts(
        (change.verdict for change in changes), (change.is_approved for change in changes)
    )
    return end_sentence(f"In total: {labels}")


def format_change_rows(rows: Sequence[ChangeRow], lines_max: int | None = None) -> Iterator[str]:
    """Yield `rows` as a table. To stay within `lines_max`, shorten what the agents wrote."""
    if not rows:
        return
    grades = _format_grades(rows)
    margin = " " * max(len(grades[0]), MARGIN_COLUMNS_MIN)
    columns = get_output_columns() - len(margin)
    sizes = [format_line_counts(row.change.briefing) for row in rows]
    size_width = max(map(len, sizes))
    ends = [
        f"  {size:>{size_width}}  {shorten_id(row.change.result or '')}"
        for row, size in zip(rows, sizes, strict=True)
    ]
    titles = [_format_title(row, columns - max(map(len, ends))) for row in rows]
    title_width = max(map(count_columns, titles))
    note_columns = columns - len("| ")
    notes = [_list_notes(row.change, note_columns) for row in rows]
    if lines_max is not None:
        _fit_notes(notes, lines_max - sum(1 + len(row.details) for row in rows))
    for index, row in enumerate(rows):
        padding = " " * (title_width - count_columns(titles[index]))
        yield f"{grades[index]}{titles[index]}{padding}{ends[index]}"
        for note in notes[index]:
            for line in keep_first_lines(note.lines, note.shown, note_columns):
                yield f"{margin}| {line}"
        for line in row.details:
            yield f"{margin}{line}"


def _format_grades(rows: Sequence[ChangeRow]) -> list[str]:
    """Return the first column, which is only an indentation if nobody has graded a change."""
    risks = [row.change.briefing.risk for row in rows]
    if not any(risks):
        return ["  "] * len(rows)
    names = [risk or "ungraded" for risk in risks]
    width = max(map(len, names))
    return [f"  {name:<{width}}  " for name in names]


def _format_title(row: ChangeRow, columns: int) -> str:
    """Return the title, with whatever sets the change apart from one that is simply verified."""
    change = row.change
    label = verdict_text.format_label(
        change.verdict, accepted=row.is_accepted, by_person=change.is_approved
    )
    tags = []
    if label not in {"verified", "needs review"}:
        tags.append(label)
    elif change.is_approved:
        tags.append("approved by a person")
    tags += list_finding_tags(change.finding)
    if follow_ups := list_follow_ups(change.briefing):
        tags.append(format_count(len(follow_ups), "follow-up"))
    suffix = f" [{', '.join(tags)}]" if tags else ""
    return shorten_to_columns(change.title, max(TITLE_CHARS_MIN, columns - len(suffix))) + suffix


def list_finding_tags(finding: RankingFinding) -> list[str]:
    """Return the words that mark a change whose `finding` leaves something open."""
    tags = []
    if finding.kind == "disagree":
        tags.append("disputed")
    if finding.question:
        tags.append("to decide")
    return tags


def _list_notes(change: ListedChange, columns: int) -> list[_RowNote]:
    texts = [get_lead(change.briefing)]
    if not change.finding.needs_person:  # Otherwise these are part of what holds it back.
        texts += [("Decide", change.finding.question), ("Defect", change.finding.own_defect)]
    texts += [("Follow-up", text) for text, _ in list_follow_ups(change.briefing)]
    notes = []
    for label, text in texts:
        if text:
            lines = wrap_untrusted(f"{label}: {text}", columns)
            notes.append(_RowNote(label, lines, min(len(lines), _NOTE_LINES_MAX[label])))
    return sorted(notes, key=lambda note: [*_NOTE_LINES_MAX].index(note.label))


def _fit_notes(notes_by_row: Sequence[Sequence[_RowNote]], spare_lines: int) -> None:
    """Share out `spare_lines` by the kind of note, and then by row. A row's doubt always shows."""
    for notes in notes_by_row:
        for note in notes:
            note.shown = 0
        if notes and notes[0].label in _URGENT_NOTES:
            notes[0].shown = 1
            spare_lines -= 1
    for label, lines_max in _NOTE_LINES_MAX.items():
        wanted = lines_max if label in _URGENT_NOTES else 1
        for note in (note for notes in notes_by_row for note in notes if note.label == label):
            while spare_lines > 0 and note.shown < min(len(note.lines), wanted):
                note.shown += 1
                spare_lines -= 1
