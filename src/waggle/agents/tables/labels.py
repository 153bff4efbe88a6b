"""Moves a person's labels into a table, in whose log they become ordinary approvals.

An approval gets the time at which its label was made, so it undoes no later decision on any device.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Container, Iterable, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.agents.steps import step_tasks
from waggle.agents.tables.input_rows import InputRow, format_cell
from waggle.agents.tables.known_answers import is_same_answer
from waggle.agents.tables.output_history import WrittenAnswer, hash_content, load_answers
from waggle.agents.tables.row_records import read_answer_value
from waggle.agents.tables.table_plan import TO_TELL_ROWS_APART, TablePlan
from waggle.agents.tables.unusable_replies import list_all_answers
from waggle.base.errors import WaggleError
from waggle.base.utils.grouping import group_by, group_pairs
from waggle.base.utils.text import end_sentence, quote_untrusted, sanitize_line, shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes import rulings
from waggle.core.votes.json_values import decode_json, encode_json, format_json
from waggle.core.winners.answer_states import record_states_after_write
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.operator_decisions import sign_ruling
from waggle.core.winners.publishing import Claims, publish_answer
from waggle.core.winners.samples import build_sample

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

_ROW_ERROR_CODES = frozenset({"held", "invalid", "limit"})
_REASON_PREFIX = "a label from "
"""It is stored in approvals and matched later, so it keeps its bytes."""
_RECORD_CHARS_MAX = 200
_FILE_CLOCK_LAG_MS = 20
"""The time of a file comes from a coarser clock."""
EQUAL_ROWS_DIFFER = (
    "Rows with the same text in the cells that the prompt uses must get the same answer, but their "
    f"labels differ. Give them all the same label, and run the command again. {TO_TELL_ROWS_APART}"
)
_TO_ANSWER_EMPTY_ROW = (
    "Or type the answer into a column of the input, and give that column as `--known`."
)
TO_OVERRULE = (
    "To set the row's answer yourself, search for the row on the table's page in `waggle web`. Or "
    "run `waggle approve ID --text ANSWER`, where ID is in the row's answer_task column."
)


class RowLabel(Struct, frozen=True, kw_only=True):
    """A person's answer to the row with the index `row` of the present input."""

    row: int
    value: object
    place: str
    """Where it is, such as `line 7`."""
    source: str
    """The name of its table, or what `identify_file` returns."""
    made_ms: int
    is_from_log: bool = False
    """Whether `made_ms` is exact. A file only says when it was last saved."""
    is_marked: bool = False
    """Whether its row in a file has the status `approved`."""
    written_ms: int = 0
    """The earliest time at which waggle can have written its row of a file, or 0 if unknown."""
    edited_fields: tuple[str, ...] = ()
    """The fields of a record that a person has changed in a file."""

    def refuse(self, reason: str, *, is_overruled: bool = False) -> RefusedLabel:
        """Return the record of not taking it."""
        shown = _format_answer(self.value, self.edited_fields)
        return RefusedLabel(f"{self.place} ({shown})", reason, self.made_ms, is_overruled)


class RowDecisions(Struct, frozen=True):
    """What people have decided about one row. The answers are JSON."""

    approved: str | None = None
    approved_ms: int = 0
    source: str = ""
    """That of the label which has become the approval."""
    answers: frozenset[str] = frozenset()
    """All that were ever approved or rejected."""
    latest_ms: int = 0


class RefusedLabel(Struct, frozen=True):
    """A place that may have a person's answer, and why that is not taken."""

    place: str
    reason: str
    made_ms: int = 0
    """That of its label, if it has one."""
    is_overruled: bool = False
    """Whether a person has decided otherwise about the row."""


class SortedLabels(Struct):
    """Labels, by what taking them would do."""

    new: list[RowLabel] = []
    present: int = 0
    """How many the table has already."""
    refused: list[RefusedLabel] = []

    def refuse(self, label: RowLabel, reason: str) -> None:
        """Note that `label` is not taken."""
        self.refused.append(label.refuse(reason))

    def withhold(self, rows: Container[int], reason: str) -> None:
        """Refuse the new labels of `rows`."""
        self.refused += [label.refuse(reason) for label in self.new if label.row in rows]
        self.new = [label for label in self.new if label.row not in rows]


def _format_answer(value: object, fields: Sequence[str]) -> str:
    """Return `value` for a message. Of a record, show only `fields` if it has any of them."""
    if not isinstance(value, dict | list):
        return quote_untrusted(format_cell(value), 60)
    # Quoting would replace the quotation marks of JSON.
    if isinstance(value, dict) and (present := [name for name in fields if name in value]):
        parts = (f"{name}: {format_json(value[name])}" for name in present)
        return sanitize_line(", ".join(parts), _RECORD_CHARS_MAX)
    return sanitize_line(format_json(value), _RECORD_CHARS_MAX)


def _list_differing_fields(record: object, other: object) -> list[str]:
    if not (isinstance(record, dict) and isinstance(other, dict)):
        return []
    return [name for name in record if record[name] != other.get(name)]


def identify_file(path: str, replica: str) -> str:
    """Return the name of a file, with a hash that tells it from others of that name."""
    place = hash_content(os.fsencode(f"{replica} {os.path.realpath(path)}"))
    name = os.path.basename(path).encode(errors="replace").decode()
    return f"{name} ({shorten_id(place)})"


def read_label_source(space: LocalSpace, task: str) -> str:
    """Return the source of the label that has become the approval of the row `task`, or ""."""
    in_force = rulings.list_for_task(space.view.db, task)
    if in_force and in_force[0].reason.startswith(_REASON_PREFIX):
        return in_force[0].reason.removeprefix(_REASON_PREFIX)
    return ""


def read_decisions(space: LocalSpace, step: str) -> RowDecisions:
    """Return what people have decided about the row `step` of the table in `space`."""
    with space.hold_snapshot():
        reader = AnswerReader(space)
        task = step_tasks.find_task_to_continue(space, reader, step)
        past = reader.list_past_decisions(task) if task else []
        if task is None or not past:
            return RowDecisions()
        decided = {decision.candidate for decision in past}
        values = {
            answer.id: encode_json(read_answer_value(space, task, answer))
            for answer in list_all_answers(space, reader, task)
            if answer.id in decided and not answer.malformed
        }
        decision = reader.read_decision(task)
        source = read_label_source(space, task.id)
    approved = decision.chosen.id if decision.chosen and decision.approved_ms else ""
    return RowDecisions(
        approved=values.get(approved),
        approved_ms=decision.approved_ms,
        source=source,
        answers=frozenset(values.values()),
        latest_ms=max(decision.made for decision in past),
    )


def find_objection(
    label: RowLabel, decisions: RowDecisions, written: Sequence[WrittenAnswer]
) -> str:
    """Return why `label` must not replace the `decisions` on its row, or "" if it may.

    `written` is what this device's outputs have shown for the row.
    """
    is_later = label.made_ms > decisions.latest_ms
    if is_later and label.is_from_log:
        return ""
    # A file can be saved again long after its answer was taken back, so its own time is no proof.
    is_typed_later = is_later and label.written_ms > decisions.latest_ms
    if encode_json(label.value) in decisions.answers and not is_typed_later:
        order = "The label is older than the last decision on the row"
        if is_later:
            order = "waggle cannot tell whether the label was typed before or after that decision"
        return (
            "A person has already rejected that answer for the row, or replaced it with another. "
            f"{order}, so the decision still applies. {TO_OVERRULE}"
        )
    if decisions.approved is None:
        return ""
    # A person can overrule only what they have seen in an output, or typed into the same file.
    was_shown = any(
        (item.status, item.value) == ("approved", decisions.approved)
        and item.since_ms <= label.made_ms + _FILE_CLOCK_LAG_MS
        for item in written
    )
    if is_later and ((label.is_marked and was_shown) or decisions.source == label.source):
        return ""
    value = decode_json(decisions.approved)
    approved = _format_answer(value, _list_differing_fields(value, label.value))
    return (
        f"A person has already approved a different answer for the row, {approved}, which still "
        f"applies. {TO_OVERRULE}"
    )


def sort_labels(space: LocalSpace, plan: TablePlan, labels: Iterable[RowLabel]) -> SortedLabels:
    """Return what `labels` would do to the table of `plan`, which is in `space`."""
    listing = plan.listing
    written = load_answers(space.store_dir)
    result = SortedLabels()
    for step, equal in group_by(labels, lambda label: listing.rows[label.row].step).items():
        label = max(equal, key=lambda item: item.made_ms)
        row = listing.rows[label.row]
        answer = encode_json(label.value)
        decisions = read_decisions(space, step) if step else RowDecisions()
        if not step:
            for other in equal:
                reason = listing.rows[other.row].problem
                if not plan.table.rows[other.row].problem:  # it is only empty
                    reason += f" {_TO_ANSWER_EMPTY_ROW}"
                result.refuse(other, reason)
        elif any(encode_json(other.value) != answer for other in equal):
            for other in equal:
                result.refuse(other, EQUAL_ROWS_DIFFER)
        elif answer == decisions.approved:
            result.present += 1
        elif row.known is not None and not _agrees_with_known(plan, row.known, answer):
            result.refuse(
                label,
                "The row, or a row with the same text, has a different answer in the `--known` "
                "column, which takes precedence. "
                "If your label is right, correct the known answer in the input file, and run the "
                "command again.",
            )
        elif objection := find_objection(label, decisions, written.get(step, ())):
            result.refused.append(label.refuse(objection, is_overruled=True))
        else:
            result.new.append(label)
    result.new.sort(key=lambda label: label.row)
    return result


def find_disputed_rows(sources: Iterable[SortedLabels]) -> set[int]:
    """Return the rows for which two of `sources` have different new labels."""
    answers = group_pairs(
        (label.row, encode_json(label.value)) for labels in sources for label in labels.new
    )
    return {row for row, values in answers.items() if len(set(values)) > 1}


def _agrees_with_known(plan: TablePlan, known: str, answer: str) -> bool:
    field = plan.listing.known_field
    return is_same_answer(known, answer, [field] if field else [], schema=plan.body.schema)


def approve_labels(
    space: LocalSpace,
    plan: TablePlan,
    labels: SortedLabels,
    by: Agent,
    load_key: Callable[[], Ed25519PrivateKey],
) -> list[RowLabel]:
    """Approve the new `labels` and return them, or add them to those that are refused."""
    if not labels.new:
        return []
    key = load_key()
    taken = []
    tasks = []
    for label in labels.new:
        text = encode_json(label.value) if plan.body.schema else str(label.value)
        try:
            task = _ensure_task(space, plan, plan.table.rows[label.row])
            if problem := build_sample(task, text, "").malformed:
                raise WaggleError("invalid", problem, "")
            answer = publish_answer(space, task, by, text, claims=Claims()).id
        except WaggleError as error:
            if error.code not in _ROW_ERROR_CODES:
                raise
            message = sanitize_line(error.message, 600)
            labels.refuse(label, end_sentence(f"Saving it failed with this error: {message}"))
            continue
        reason = _REASON_PREFIX + label.source
        ruling = sign_ruling(space, key, task.id, answer, reason, made_ms=label.made_ms)
        space.append(Draft(body=ruling), by)
        taken.append(label)
        tasks.append(task.id)
    record_states_after_write(space, tasks)
    space.commit_journal()
    return taken


def _ensure_task(space: LocalSpace, plan: TablePlan, row: InputRow) -> Task:
    prompt = plan.build_prompt(row)
    body = plan.build_row_body(prompt, plan.body.attempts)
    body = step_tasks.bind_to_premises(AnswerReader(space), body, ())
    body = step_tasks.identify_step(body, prompt, ())
    if task := step_tasks.find_task_to_continue(space, AnswerReader(space), body.step):
        return task
    [written] = space.write([step_tasks.prepare_task(space, body, prompt)])
    return find_task(space.refresh_view(), written.id)
