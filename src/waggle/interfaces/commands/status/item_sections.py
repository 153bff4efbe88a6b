"""The items as `prime` shows them to agents, with all text from other agents quoted."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from functools import partial

from waggle.base.actions import format_command_line
from waggle.base.utils.text import (
    end_sentence,
    format_count,
    quote_untrusted,
    sanitize_line,
    shorten_id,
)
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output.offered_answers import get_waiting_label
from waggle.interfaces.commands.status.token_budget import Section
from waggle.workqueue.attention.items import AttentionItem, format_hinted_candidate

STUCK_SECTION = "waiting without end"
USER_SECTION = "waiting for the user"
LINES_MAX = 8
_TITLE_BYTES, _TERM_BYTES, _VALUE_BYTES, _CAUSE_BYTES, _ACTION_BYTES = 80, 40, 60, 240, 160
_VALUES_SHOWN_MAX = 2
"""How many values of a conflicting fact are shown."""


def build_item_sections(
    context: Context, items: Sequence[AttentionItem], hidden: Collection[str] = ()
) -> list[Section]:
    """Return a section for each kind that an agent can settle itself, and one for all others.

    The agent has yet to answer or vote on the `hidden` tasks, so it is not told how they stand.
    """
    sections: dict[str, tuple[str, Callable[[AttentionItem], str], str]] = {
        "dependency": (STUCK_SECTION, partial(_format_stuck_task, context), "waggle task list"),
        "fact conflict": ("facts in conflict", _format_fact_conflict, "waggle fact conflicts"),
        "task conflict": (
            "tasks in conflict",
            _format_task_conflict,
            "waggle task list --conflicts",
        ),
        "file conflict": ("shared files to check", _format_file_conflict, "waggle files"),
    }
    result = [_build_user_section([item for item in items if item.kind not in sections], hidden)]
    for kind, (name, format_line, more) in sections.items():
        members = [item for item in items if item.kind == kind]
        lines = tuple(map(format_line, members[:LINES_MAX]))
        result.append(Section(name=name, lines=lines, total=len(members), more=more))
    return result


def _build_user_section(items: Sequence[AttentionItem], hidden: Collection[str]) -> Section:
    lines = [_format_any_item(item, is_hidden=item.task in hidden) for item in items[:LINES_MAX]]
    counts = Counter(map(_name_kind, items))
    if len(counts) > 1:
        # The budget may leave only the first line, and no kind must go unmentioned.
        lines[0] += f"; in all: {', '.join(f'{count} {kind}' for kind, count in counts.items())}"
    return Section(name=USER_SECTION, lines=tuple(lines), total=len(items), more="waggle status")


def _name_kind(item: AttentionItem) -> str:
    return get_waiting_label(item.offered_answers) if item.kind == "question" else item.kind


def _format_any_item(item: AttentionItem, *, is_hidden: bool) -> str:
    task = f"{shorten_id(item.task)} " if item.task else ""
    if is_hidden:
        return f"{_name_kind(item)}: {task}".rstrip()
    heading = task + quote_untrusted(item.title, _TITLE_BYTES)
    heading += format_hinted_candidate(item.candidate, item.action)
    cause = quote_untrusted(item.cause, _CAUSE_BYTES)
    action = quote_untrusted(_format_commands(item), _ACTION_BYTES)
    return f"{_name_kind(item)}: {heading}: {cause}; for them: {action}"


def _format_commands(item: AttentionItem) -> str:
    """Return the commands that settle `item`. Their purposes would not fit into the budget."""
    commands = [f"`{format_command_line(action)}`" for action in item.actions if action.command]
    return " or ".join(dict.fromkeys(commands)) or item.action


def _format_stuck_task(context: Context, item: AttentionItem) -> str:
    name = shorten_id(item.subject)
    command = context.render_command(f"waggle task show {name}")
    return (
        f"{name} {quote_untrusted(item.title, _TITLE_BYTES)}: {end_sentence(item.cause)} See "
        f"`{command}`."
    )


def _format_fact_conflict(item: AttentionItem) -> str:
    values = [format_fact_value(option.value) for option in item.options[:_VALUES_SHOWN_MAX]]
    if len(item.options) > _VALUES_SHOWN_MAX:
        values.append(f"{len(item.options) - _VALUES_SHOWN_MAX} more")
    entity = quote_untrusted(item.subject, _TERM_BYTES)
    return f"{entity} {quote_untrusted(item.title, _TERM_BYTES)}: {' or '.join(values)}"


def format_fact_value(value: str | None) -> str:
    """Return a fact's quoted `value`, or say that it was retracted."""
    return "retracted" if value is None else quote_untrusted(value, _VALUE_BYTES)


def _format_task_conflict(item: AttentionItem) -> str:
    title = quote_untrusted(item.title, _TITLE_BYTES)
    return f"{shorten_id(item.subject)} {title}: {format_count(len(item.fields), 'field')}"


def _format_file_conflict(item: AttentionItem) -> str:
    """Return the line of a shared file. Its summary has already quoted what writers wrote."""
    summary = sanitize_line(item.summary, len(item.summary))
    return f"{quote_untrusted(item.subject, _TITLE_BYTES)}: {summary}"
