"""The items as `status` prints them: in at most three lines each, or in full with `--verbose`."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence

from waggle.base.actions import UserAction, format_actions
from waggle.base.utils.text import count_columns, format_count, sanitize_line, shorten_id
from waggle.core.log.format.device_labels import label_sentence
from waggle.core.votes.briefing_text import get_lead
from waggle.interfaces.commands.attention.hint_lines import (
    FULL_STATUS_COMMAND,
    format_hint_lines,
    list_actions,
)
from waggle.interfaces.commands.output import verdict_text
from waggle.interfaces.commands.output.briefing_lines import (
    format_briefing,
    get_output_columns,
    shorten_outside_commands,
    shorten_to_columns,
)
from waggle.interfaces.commands.output.change_rows import list_finding_tags
from waggle.interfaces.commands.output.offered_answers import get_waiting_label
from waggle.interfaces.commands.states.effect_answers import format_covered_answers
from waggle.workqueue.attention.items import AttentionItem, sort_for_inbox
from waggle.workqueue.attention.next_actors import NextActor

ITEM_LINES_MAX = 3
ITEMS_PER_KIND_MAX = 5
"""So that many failures cannot push one question off the screen."""
TITLE_COLUMNS_MIN = 30
CAUSE_COLUMNS_MIN = 12
ACTORS_SHOWN_MAX = 3
INDENT = "  "
_LABELS = {
    "answer": "on hold",
    "answer conflict": "conflict",
    "file conflict": "file",
    "dependency": "stuck",
    "unresponsive": "silent",
}
"""The word that starts an item's line, where that is not its kind."""
_COMMAND_PATTERN = r"`[^`]*`"
_SHORT_ID_PATTERN = r"\b[0-9a-f]{8}\b"


def format_items(items: Sequence[AttentionItem], lines_max: int) -> list[str]:
    """Return `items` in the inbox's order. To stay within `lines_max`, shorten their causes."""
    if not items:
        return []
    shown, omitted = _select_shown_items(items)
    forms = [_format_item(item, is_compact=True) for item in shown]
    footer = list(_format_omitted(omitted))
    spare_lines = lines_max - 1 - sum(map(len, forms)) - len(footer)
    lines = [f"{_format_item_count(items)} (in full: `{FULL_STATUS_COMMAND}`)"]
    for item, form in zip(shown, forms, strict=True):
        if spare_lines <= 0:
            lines += form
            continue
        longer_form = _format_item(item, is_compact=False)
        spare_lines -= len(longer_form) - len(form)
        lines += longer_form
    return lines + footer


def format_items_in_full(items: Sequence[AttentionItem]) -> Iterator[str]:
    """Yield all `items` in the inbox's order, with their evidence and all their actions."""
    if items:
        yield _format_item_count(items)
    for item in sort_for_inbox(items):
        hints = _format_each_action(list_actions(item))
        prefix, suffix = _format_title_frame(item, hints)
        yield f"{prefix}{sanitize_line(item.title, len(item.title))}{suffix}"
        if cause := _get_cause(item):
            yield from _format_whole_cause(cause)
        yield from _format_evidence(item)
        yield from (INDENT + hint for hint in hints)


def _format_item_count(items: Sequence[AttentionItem]) -> str:
    if len(items) == 1:
        return "1 thing needs you"
    return f"{len(items)} things need you"


def _select_shown_items(
    items: Sequence[AttentionItem],
) -> tuple[list[AttentionItem], list[AttentionItem]]:
    """Return the first items of each kind, and the others."""
    shown, omitted = [], []
    counts: Counter[str] = Counter()
    for item in sort_for_inbox(items):
        counts[item.kind] += 1
        if counts[item.kind] <= ITEMS_PER_KIND_MAX:
            shown.append(item)
        else:
            omitted.append(item)
    return shown, omitted


def _format_omitted(items: Sequence[AttentionItem]) -> Iterator[str]:
    if items:
        counts = verdict_text.format_counts(Counter(map(_get_label, items)))
        yield f"… {len(items)} more ({counts}): `{FULL_STATUS_COMMAND}`"


def _get_label(item: AttentionItem) -> str:
    if item.kind == "question":
        return get_waiting_label(item.offered_answers)
    return _LABELS.get(item.kind, item.kind)


def _get_cause(item: AttentionItem) -> str:
    """Return why `item` waits, unless that is an agent's question, which is quoted."""
    if item.offered_answers:
        return "its agent answered instead of changing files"
    if item.kind == "question":
        return ""
    return item.cause


def _list_agent_texts(item: AttentionItem) -> list[str]:
    """Return what the agents of `item` have asked, or have answered instead of changing files."""
    if item.offered_answers:
        return [answer.text for answer in item.offered_answers]
    if item.kind == "question":
        return [item.cause]
    return []


def _join_lines(text: str) -> str:
    return " ".join(sanitize_line(text, len(text)).split())


# --- in three lines ------------------------------------------------------------------------------


def _format_item(item: AttentionItem, *, is_compact: bool) -> list[str]:
    """Return the heading, the cause, the most important note and the hints of `item`.

    The cause follows the title if it fits there, if there is no line for it, or if `is_compact`.
    """
    columns = get_output_columns() - len(INDENT)
    notes = [_join_lines(note) for note in _list_notes(item)]
    shown_notes = [shorten_outside_commands(note, columns) for note in notes[:1]]
    hint_lines_max = ITEM_LINES_MAX - 1 - len(shown_notes)
    hints = format_hint_lines(item, columns, hint_lines_max, has_more_notes=shown_notes != notes)
    details = [*shown_notes, *hints]
    prefix, suffix = _format_title_frame(item, hints)
    title_columns = get_output_columns() - count_columns(prefix + suffix)
    title = _join_lines(item.title)
    cause = label_sentence(_join_lines(_get_cause(item)))
    joined_columns = count_columns(f"{title}: {cause}")
    has_spare_line = not is_compact and 1 + len(details) < ITEM_LINES_MAX
    if cause and (joined_columns <= title_columns or not has_spare_line):
        title, cause = _share_columns(title, cause, title_columns - len(": "))
        heading = f"{prefix}{title}{suffix}: {cause}"
    else:
        heading = f"{prefix}{shorten_to_columns(title, max(1, title_columns))}{suffix}"
        if cause:
            details.insert(0, shorten_outside_commands(cause, columns))
    return [heading, *(INDENT + line for line in details)]


def _share_columns(title: str, cause: str, columns: int) -> tuple[str, str]:
    """Shorten `title` and `cause` to `columns` in all. The end of the title gives way first."""
    title_columns = max(TITLE_COLUMNS_MIN, columns - count_columns(cause))
    title_columns = min(title_columns, columns - min(CAUSE_COLUMNS_MIN, count_columns(cause)))
    title = shorten_to_columns(title, max(1, title_columns))
    return title, shorten_outside_commands(cause, max(1, columns - count_columns(title)))


def _list_notes(item: AttentionItem) -> list[str]:
    """Return what to read before deciding on `item`. An agent's words are behind a margin."""
    if item.is_problem:
        return []
    quotes = _list_agent_texts(item)
    label, text = get_lead(item.briefing)
    if text and label != "Author":
        quotes.append(f"{label}: {text}")
    if item.finding.question:
        quotes.insert(0, f"Decide: {item.finding.question}")
    if item.finding.own_defect:
        quotes.insert(0, f"Defect: {item.finding.own_defect}")
    notes = [f"| {quote}" for quote in quotes]
    if item.effect and item.effect.warning:
        notes.insert(0, f"! {item.effect.warning}")
    return notes


# --- the heading ---------------------------------------------------------------------------------


def _format_title_frame(item: AttentionItem, hints: Sequence[str]) -> tuple[str, str]:
    """Return what precedes and what follows the title. They introduce the ids in `hints`."""
    hint_text = " ".join(hints)
    prefix = f"{_get_label(item):<8} "
    task = shorten_id(item.task or "")
    candidate = shorten_id(item.candidate or "")
    if candidate and candidate in hint_text and task not in hint_text and not item.is_race:
        prefix += f"{candidate} "
    elif task:
        prefix += f"task {task} "
    explained = prefix + item.title[:TITLE_COLUMNS_MIN] + re.sub(_COMMAND_PATTERN, "", hint_text)
    tags = _list_tags(item)
    for name in dict.fromkeys(re.findall(_SHORT_ID_PATTERN, hint_text)):
        if name not in explained:
            tags.append(f"{_name_id(item, name)} {name}")
    suffix = f" ({', '.join(tags)})" if tags else ""
    return prefix, suffix


def _list_tags(item: AttentionItem) -> list[str]:
    tags = []
    if not item.is_problem:
        if item.briefing.risk:
            tags.append(f"{item.briefing.risk} risk")
        if verdict_text.format_unverified_warning(item.verdict):
            tags.append(verdict_text.format_label(item.verdict))
        tags += list_finding_tags(item.finding)
    if item.blocks:
        tags.append(f"blocks {item.blocks}")
    return tags


def _name_id(item: AttentionItem, name: str) -> str:
    """Return the word for what the short id `name` in a hint of `item` stands for."""
    if name == shorten_id(item.candidate or ""):
        return "candidate"
    if name == shorten_id(item.device or ""):
        return "device"
    for action in item.actions:
        if action.command == "effects approve" and name in action.operands:
            return "request"
        if action.command.startswith("task ") and name in action.operands:
            return "task"
        for option, value in action.options:
            if name in value:
                return option
    return "id"


# --- in full -------------------------------------------------------------------------------------


def _format_each_action(actions: Sequence[UserAction]) -> list[str]:
    ordered = sorted(actions, key=lambda action: not action.is_reading)
    texts = (format_actions([action]) for action in ordered)
    return list(dict.fromkeys(sanitize_line(text, len(text)) for text in texts))


def _format_whole_cause(cause: str) -> Iterator[str]:
    if len(cause.strip().splitlines()) > 1:
        yield from verdict_text.quote_lines(cause)
    else:
        yield INDENT + label_sentence(sanitize_line(cause, len(cause)))


def _format_evidence(item: AttentionItem) -> Iterator[str]:
    """Yield what `item` has beside its cause."""
    if item.forge_url:
        yield INDENT + item.forge_url
    for text in _list_agent_texts(item):
        yield from verdict_text.quote_lines(text)
    lines = [
        *verdict_text.format_finding(item.finding, above=item.cause, brief=False),
        *format_briefing(item.briefing),
    ]
    yield from (INDENT + line for line in lines)
    if item.goal:
        yield from verdict_text.quote_lines(item.goal.output)
    if item.effect:
        yield from format_covered_answers(item.effect.answers)
        if item.effect.warning not in item.cause:
            yield f"{INDENT}! {_join_lines(item.effect.warning)}"


def format_next_actors(actors: Sequence[NextActor]) -> Iterator[str]:
    """Yield the line that says who acts next on how many tasks."""
    # Nobody would notice that work stands still, so that is never left out.
    ordered = sorted(actors, key=lambda actor: actor.who not in {"you", "nobody"})
    parts = [
        f"{actor.text} ({format_count(len(actor.tasks), 'task')})"
        for actor in ordered[:ACTORS_SHOWN_MAX]
    ]
    if len(ordered) > ACTORS_SHOWN_MAX:
        parts.append(f"{len(ordered) - ACTORS_SHOWN_MAX} more")
    if parts:
        yield f"next     {'; '.join(parts)}"
