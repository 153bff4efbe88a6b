"""The items as `status` prints them, and with all their evidence for `--verbose`.

An item has a heading, its whole cause, and a line for each action. Only quoted text is shortened.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence

from waggle.base.actions import UserAction, format_action, format_action_lines
from waggle.base.utils.text import count_columns, format_count, sanitize_line, shorten_id
from waggle.core.log.format.device_labels import label_sentence
from waggle.core.task_actions import build_show_action
from waggle.core.votes.briefing_text import get_lead
from waggle.core.votes.warning_list import list_omissions, list_warnings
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

ITEMS_SHOWN_MAX = 10
"""Beyond this many items, only the first of each kind is shown, so no kind goes unnoticed."""
ITEMS_PER_KIND_MAX = 5
"""So that many failures cannot push one question off the screen."""
TITLE_COLUMNS_MIN = 30
QUOTES_SHOWN_MAX = 3
ACTORS_SHOWN_MAX = 3
INDENT = "  "
_LABELS = {
    "answer": "question",
    "stopped saga": "saga",
    "answer conflict": "conflict",
    "file conflict": "file",
    "dependency": "stuck",
    "unresponsive": "silent",
}
"""The word that starts an item's line, where that is not its kind."""
_OPERAND_NOUNS = {"effects approve": "request", "approve": "candidate"}
_OPTION_NOUNS = {"depends": "prerequisite"}
_COMMAND_PATTERN = r"`[^`]*`"
_SHORT_ID_PATTERN = r"\b[0-9a-f]{8}\b"
_READ_IN_FULL = UserAction(
    label="Read all of it",
    command="status",
    options=(("verbose", ""),),
    outcome="read everything in full",
    is_reading=True,
)
_READ_EFFECT = UserAction(
    label="Read first", command="effects", outcome="read first what it will do", is_reading=True
)


def format_items(items: Sequence[AttentionItem]) -> Iterator[str]:
    """Yield the first `items` in the inbox's order, and count the others."""
    if not items:
        return
    shown, omitted = _select_shown_items(items)
    yield f"{_format_item_count(items)}. {format_action(_READ_IN_FULL)}"
    for item in shown:
        hints = _format_hints(item)
        yield _format_short_heading(item, hints)
        if cause := _get_cause(item):
            yield INDENT + label_sentence(_join_lines(cause))
        yield from _format_short_notes(item)
        yield from (INDENT + hint for hint in hints)
    if omitted:
        counts = verdict_text.format_counts(Counter(map(_get_label, omitted)))
        yield f"… and {len(omitted)} more ({counts}). {format_action(_READ_IN_FULL)}"


def format_items_in_full(items: Sequence[AttentionItem]) -> Iterator[str]:
    """Yield all `items` in the inbox's order, with their evidence."""
    if items:
        yield f"{_format_item_count(items)}."
    for item in sort_for_inbox(items):
        hints = _format_hints(item)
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
    shown: list[AttentionItem] = []
    omitted: list[AttentionItem] = []
    counts: Counter[str] = Counter()
    for item in sort_for_inbox(items):
        counts[item.kind] += 1
        has_room = len(shown) < ITEMS_SHOWN_MAX and counts[item.kind] <= ITEMS_PER_KIND_MAX
        if has_room or counts[item.kind] == 1:
            shown.append(item)
        else:
            omitted.append(item)
    return shown, omitted


def _get_label(item: AttentionItem) -> str:
    if item.kind == "question":
        return get_waiting_label(item.offered_answers)
    return _LABELS.get(item.kind, item.kind)


def _get_cause(item: AttentionItem) -> str:
    """Return why `item` waits, without an agent's own words, which are quoted separately."""
    if item.offered_answers:
        return "The agent replied with text instead of changing any files."
    if item.kind == "question":
        return "The agent needs your reply to this question before it can continue:"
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


def _format_hints(item: AttentionItem) -> list[str]:
    """Return a sentence for each action of `item`. What to read before deciding comes first."""
    actions = list(item.actions)
    if item.kind == "effect" or (item.effect and (item.effect.answers or item.effect.warning)):
        if not any(action.command == _READ_EFFECT.command for action in actions):
            actions.insert(0, _READ_EFFECT)
    elif item.task and _needs_reading_action(item):
        actions.append(build_show_action(item.task, "Read the change"))
    return [sanitize_line(line, len(line)) for line in format_action_lines(actions)]


def _needs_reading_action(item: AttentionItem) -> bool:
    """Return whether `item` is about candidates, and has no action that shows them."""
    if item.kind == "question":  # its candidate is unfinished work
        return False
    if any(action.is_reading for action in item.actions):
        return False
    return bool(item.candidate or item.finding.needs_person or item.options)


# --- with shortened quotations -------------------------------------------------------------------


def _format_short_heading(item: AttentionItem, hints: Sequence[str]) -> str:
    prefix, suffix = _format_title_frame(item, hints)
    columns = max(TITLE_COLUMNS_MIN, get_output_columns() - count_columns(prefix + suffix))
    return prefix + shorten_to_columns(_join_lines(item.title), columns) + suffix


def _format_short_notes(item: AttentionItem) -> Iterator[str]:
    """Yield what to read before deciding on `item`. An agent's words are behind a margin."""
    if item.is_problem:
        return
    if item.effect and item.effect.warning not in item.cause:
        yield f"{INDENT}! {_join_lines(item.effect.warning)}"
    if item.is_race:  # the summary of a queue has the doubts about its changes
        yield from (f"{INDENT}! {warning}" for warning in list_warnings(None, (), item.doubts))
    columns = get_output_columns() - len(INDENT)
    quotes = _list_quotes(item)
    for quote in quotes[:QUOTES_SHOWN_MAX]:
        yield INDENT + shorten_outside_commands(f"| {_join_lines(quote)}", columns)
    if len(quotes) > QUOTES_SHOWN_MAX:
        yield f"{INDENT}… and {len(quotes) - QUOTES_SHOWN_MAX} more"


def _list_quotes(item: AttentionItem) -> list[str]:
    """Return what agents have written about `item`, the most important first."""
    quotes = _list_agent_texts(item)
    label, text = get_lead(item.briefing)
    if text and label != "Author":
        quotes.append(f"{label}: {text}")
    if item.finding.question:
        quotes.insert(0, f"Decide: {item.finding.question}")
    if item.finding.own_defect:
        quotes.insert(0, f"Defect: {item.finding.own_defect}")
    return quotes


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
        if list_omissions(item.flags):
            tags.append("incomplete")
        tags += list_finding_tags(item.finding)
    if item.blocks:
        tags.append(
            f"holds up {format_count(item.blocks, 'run' if item.kind == 'routine' else 'task')}"
        )
    return tags


def _name_id(item: AttentionItem, name: str) -> str:
    """Return the word for what the short id `name` in a hint of `item` stands for."""
    if name == shorten_id(item.candidate or ""):
        return "candidate"
    if name == shorten_id(item.device or ""):
        return "device"
    for action in item.actions:
        if noun := _name_argument(action, name):
            return noun
    return "id"


def _name_argument(action: UserAction, name: str) -> str:
    """Return the word for the id `name` if it is an argument of `action`, or else ""."""
    if name in action.operands:
        if action.command in _OPERAND_NOUNS:
            return _OPERAND_NOUNS[action.command]
        if action.command.startswith("task "):
            return "task"
    for option, value in action.options:
        if name in value:
            return _OPTION_NOUNS.get(option, option)
    return ""


# --- in full -------------------------------------------------------------------------------------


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
        *(text for text in list_warnings(None, item.flags, item.doubts) if text not in item.cause),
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
    sentences = [describe_next_actor(actor) for actor in ordered[:ACTORS_SHOWN_MAX]]
    if others := sum(len(actor.tasks) for actor in ordered[ACTORS_SHOWN_MAX:]):
        sentences.append(f"{_format_task_subject(others)} waiting for others.")
    if sentences:
        yield f"next     {' '.join(sentences)}"


def describe_next_actor(actor: NextActor) -> str:
    """Return the sentence that says how many tasks are waiting for `actor`."""
    subject = _format_task_subject(len(actor.tasks))
    if actor.who == "unknown":
        return f"{subject} in a state that this device cannot work out."
    if actor.who == "nobody":
        return f"{format_count(len(actor.tasks), 'task')} will not start, because {actor.why}."
    return f"{subject} waiting for {actor.text}."


def _format_task_subject(count: int) -> str:
    if count == 1:
        return "1 task is"
    return f"{count} tasks are"
