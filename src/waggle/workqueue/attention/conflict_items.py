"""The rules for files, tasks and facts whose writers disagree. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.base.actions import Reason, TextChoice, TextInput, UserAction
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import format_truncated_list, quote_title, shorten_id
from waggle.core.files import doubts
from waggle.core.log.format.device_labels import label_writer
from waggle.workqueue.attention.facts import AttentionFacts, TaskConflict
from waggle.workqueue.attention.items import (
    AttentionItem,
    PossibleAnswer,
    build_item,
    build_item_id,
)

if TYPE_CHECKING:
    from waggle.core.state.facts import Fact
    from waggle.core.state.fields import FieldWrite
    from waggle.core.state.registers import Register

KEPT_TEXT_CHARS_MAX = 200
"""A longer value does not fit into a hint, and may be only the start of a prompt."""
_Options = list[tuple[str, str]]


def iter_conflict_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield an item for each conflict."""
    yield from _iter_file_items(facts)
    for conflict in facts.task_conflicts:
        yield _build_task_conflict_item(conflict, facts.replica)
    for register in facts.fact_conflicts:
        yield _build_fact_conflict_item(register, facts.replica)


# --- files ---------------------------------------------------------------------------------------


def _iter_file_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    for removal in doubts.select_one_removal_per_file(facts.files):
        restore = UserAction(
            label="Put the lines back",
            command="files restore",
            operands=(facts.file_arguments.get(removal.path, removal.path),),
            options=(("removed-by", shorten_id(removal.save)),),
            outcome=(
                f"put the lines back, if edit {shorten_id(removal.save)} removed them by mistake"
            ),
        )
        reason = Reason(doubts.describe_removal(removal), (restore,))
        item = build_item("file conflict", removal.path, removal.path, reason)
        yield replace(item, id=build_item_id(item.kind, removal.path, removal.save))
    for kept in facts.files.kept:
        delete = UserAction(label=doubts.KEPT_LINES_STEP)
        reason = Reason(doubts.describe_kept_lines(kept), (delete,))
        item = build_item("file conflict", kept.path, kept.path, reason)
        yield replace(item, device=facts.replica)


# --- tasks ---------------------------------------------------------------------------------------


def _build_task_conflict_item(conflict: TaskConflict, replica: str) -> AttentionItem:
    task, fields = conflict.task, tuple(conflict.fields)
    changed = format_truncated_list(fields, 5)
    cause = (
        f"Two edits set this task's {changed} to different values, and neither writer had seen the "
        "other's edit. waggle uses one of the edits until you choose which to keep."
    )
    reason = Reason(cause, _list_task_actions(conflict, replica))
    item = build_item("task conflict", task.id, task.body.title, reason)
    return replace(item, task=task.id, since_ms=conflict.at_ms, fields=fields)


def _list_task_actions(conflict: TaskConflict, replica: str) -> tuple[UserAction, ...]:
    """Return an action for each side of `conflict`, the one that is in force first."""
    heads = [head for field in conflict.fields.values() for head in field.heads]
    operands = (shorten_id(conflict.task.id),)
    seen = ",".join(sorted({head.id[:12] for head in heads}))
    actions: dict[tuple[tuple[str, str], ...], UserAction] = {}
    is_complete = True
    for head in sorted(heads, reverse=True):
        values = _select_values(conflict, head)
        options = _list_edit_options(values)
        if options is None:
            is_complete = False
            continue
        kept = ", ".join(f"{name} {value}".strip() for name, value in options)
        keep = UserAction(
            label=f"Keep {kept} (by {label_writer(head.by, replica)})",
            command="task edit",
            operands=operands,
            options=(*options, ("supersedes", seen)),
            outcome=f"keep the edit by {label_writer(head.by, replica)}",
        )
        actions.setdefault(keep.options, keep)
    if is_complete:
        return tuple(actions.values())
    show = UserAction(
        label="See the values",
        command="task show",
        operands=operands,
        outcome="see all the conflicting values",
        is_reading=True,
    )
    edit = UserAction(
        label=(
            f"To set the values yourself, run `waggle task edit {operands[0]} --supersedes {seen}` "
            "with the options for those fields"
        )
    )
    return *actions.values(), edit, show


def _select_values(conflict: TaskConflict, edit: FieldWrite) -> dict[str, object]:
    """Return the value of each field from `edit`, or else from its writer, or else the latest."""
    values: dict[str, object] = {}
    for name, field in conflict.fields.items():
        best = max(field.heads, key=lambda head: (head.id == edit.id, head.by == edit.by, head))
        values[name] = best.decoded_value
    return values


def _list_edit_options(values: Mapping[str, object]) -> _Options | None:
    """Return the options of `task edit` that set `values`, or None if a hint cannot do that."""
    options: _Options = []
    for field, value in values.items():
        field_options = _list_field_options(field, value)
        if field_options is None or not all(_is_typable(text) for _, text in field_options):
            return None
        options += field_options
    return options


def _list_field_options(field: str, value: object) -> _Options | None:  # noqa: PLR0911 - a table
    match field, value:
        case ("labels" | "depends", []) | ("assignee", "") | ("review", False):
            return [(f"no-{field}", "")]
        case "review", True:
            return [(field, "")]
        case "labels", [*labels]:
            return [("label", str(label)) for label in labels]
        case "depends", [*tasks]:
            return [(field, shorten_id(str(task))) for task in tasks]
        case "state", [state, None]:  # otherwise it names a result, which an edit cannot
            return [(field, str(state))]
        case ("title" | "prompt" | "note" | "assignee" | "priority", _) if value != "":
            return [(field, str(value))]
    return None


def _is_typable(text: str) -> bool:
    # A leading @ would make `task edit` read a file that the other writer has named.
    is_plain = text.isprintable() and "`" not in text and not text.startswith("@")
    return is_plain and len(text) <= KEPT_TEXT_CHARS_MAX


# --- facts ---------------------------------------------------------------------------------------


def _build_fact_conflict_item(register: Register[Fact], replica: str) -> AttentionItem:
    current = register.latest_head
    options = []
    for head in register.heads:
        source = f", from {head.source}" if head.source else ""
        author = label_writer(head.writer, replica)
        options.append(PossibleAnswer(value=head.value, by=author + source))
    seen = ",".join(head.id[:12] for head in register.heads)
    actions = _list_fact_actions(current, options, seen)
    cause = (
        f"Different values were recorded for the fact {quote_title(current.attribute)} of "
        f"{quote_title(current.entity)}. The conflict stays until you say which one is correct."
    )
    item = build_item("fact conflict", current.entity, current.attribute, Reason(cause, actions))
    return replace(
        item,
        id=build_item_id(item.kind, current.entity, current.attribute),
        options=tuple(options),
        seen=seen,
        since_ms=timestamp_to_millis(current.at),
    )


def _list_fact_actions(
    fact: Fact, options: Sequence[PossibleAnswer], seen: str
) -> tuple[UserAction, ...]:
    choices = tuple(
        TextChoice(value=option.value, label=option.value, source=option.by)
        for option in options
        if option.value is not None
    )
    value = TextInput(caption="The correct value", placeholder="VALUE")
    keep = UserAction(
        label="Keep this value",
        command="fact add",
        operands=(fact.entity, fact.attribute),
        options=(("supersedes", seen),),
        text=replace(value, choices=choices),
        outcome="record the correct value",
    )
    actions = [keep, replace(keep, label="Another value", text=value)]
    if len(choices) < len(options):
        outcome = "record that the fact no longer holds"
        retract = replace(
            keep, label="Retract it", command="fact retract", text=None, outcome=outcome
        )
        actions.append(retract)
    show = UserAction(
        label="See the values",
        command="fact conflicts",
        outcome="see the values and who recorded them",
        is_reading=True,
    )
    return (*actions, show)
