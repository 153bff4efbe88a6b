"""The items as `status` prints them. Causes are never truncated."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TypeAlias

from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import (
    format_count,
    sanitize_line,
    shorten_id,
    shorten_prose,
)
from waggle.core.log.format.device_labels import label_sentence
from waggle.core.state.task_stage import TaskStage, append_stage
from waggle.core.votes.finding_text import format_choices, list_choices
from waggle.interfaces.commands.output import verdict_text
from waggle.interfaces.commands.output.briefing_lines import format_briefing
from waggle.interfaces.commands.output.change_rows import build_review_row, format_change_rows
from waggle.interfaces.commands.output.goal_text import format_goals
from waggle.interfaces.commands.output.offered_answers import (
    format_question_or_answers,
    get_waiting_label,
)
from waggle.interfaces.commands.output.queue_summary import TITLE_CHARS_MAX, format_waiting_heading
from waggle.interfaces.commands.output.untrusted_candidates import format_untrusted_candidates
from waggle.interfaces.commands.states.effect_status import format_effect_tasks
from waggle.workqueue.attention.items import KINDS, AttentionItem, format_hinted_candidate
from waggle.workqueue.attention.next_actors import NextActor
from waggle.workqueue.attention.summary_shapes import WaitingTask

ROWS_MAX = 3
REVIEWS_MAX = 5
HOLDS_MAX = 10
_Formatter: TypeAlias = Callable[[Sequence[AttentionItem]], Iterator[str]]
_LABELS = {
    "answer": "on hold",
    "answer conflict": "conflict",
    "file conflict": "file",
    "dependency": "stuck",
    "unresponsive": "silent",
}
"""The word that starts an item's line, where that is not its kind."""
_COUNT_LINES = {
    "task conflict": ("conflicts: {}: `waggle task list --conflicts`", "task"),
    "fact conflict": ("conflicts: {}: `waggle fact conflicts`", "fact"),
    "secret": ("quarantined: {} may contain secrets: `waggle held`", "entry"),
    "invalid log": ("rejected: {} failed verification: `waggle verify`", "log"),
}
"""The kinds that have a command of their own which lists them, with the noun to count."""
_LINE_PREFIXES = {
    "paused": "blocked  ",
    "blocked": "blocked  ",
    "routine": "routine  ",
    "upgrade": "upgrade  ",
    "unpushed": "not sent: ",
}
"""The kinds whose summary needs no title."""
ACTORS_SHOWN_MAX = 3


def format_items(
    items: Sequence[AttentionItem], stages: Mapping[str, TaskStage], held: int
) -> Iterator[str]:
    """Yield `items` by kind. `held` finished tasks wait for the approval of those in review."""
    formatters: dict[str, _Formatter] = {
        "ended goal": _format_goals,
        "question": _format_questions,
        "race": partial(_format_races, stages=stages),
        "failed": _format_failures,
        "stopped": _format_stopped,
        "review": partial(_format_reviews, held=held),
        "effect task": _format_effect_tasks,
        "ignored candidates": _format_untrusted,
    }
    order = list(KINDS)
    ordered = sorted(items, key=lambda item: order.index(item.kind))
    for group, members in group_by(ordered, _name_group).items():
        yield from formatters.get(group, _format_any_kind)(members)


def _name_group(item: AttentionItem) -> str:
    """Return the name of the items that are printed together with `item`."""
    if item.goal:
        return "ended goal"
    if item.ignored_candidates:
        return "ignored candidates"
    if item.effect:
        return "effect task"
    if item.is_race and item.kind != "question":
        return "race" if item.finding.line else f"race {item.kind}"
    return item.kind


def _format_any_kind(items: Sequence[AttentionItem]) -> Iterator[str]:
    """Yield `items`, which have the same kind, from the fields that every item has."""
    kind = items[0].kind
    if kind in _COUNT_LINES:
        template, noun = _COUNT_LINES[kind]
        yield template.format(format_count(len(items), noun))
        return
    label = _LABELS.get(kind, kind)
    rows_max = HOLDS_MAX if label in {"on hold", "conflict"} else ROWS_MAX
    for item in items[:rows_max]:
        summary = label_sentence(sanitize_line(item.summary, len(item.summary)))
        if kind in _LINE_PREFIXES:
            yield _LINE_PREFIXES[kind] + summary
            continue
        task = f"task {shorten_id(item.task)} " if item.task else ""
        candidate = format_hinted_candidate(item.candidate, summary)
        yield f"{label:<8} {task}{shorten_prose(item.title, 50)}{candidate}"
        yield f"  {summary}"
    yield from _format_omitted(items, rows_max, label, "waggle status --json")


def _format_omitted(
    items: Sequence[AttentionItem], shown: int, label: str, command: str
) -> Iterator[str]:
    if len(items) > shown:
        yield f"… {len(items) - shown} more {label}: `{command}`"


def _convert_to_row(item: AttentionItem) -> WaitingTask:
    return WaitingTask(
        task=item.task or "",
        title=item.title,
        why=item.cause,
        result=item.candidate,
        holds_up=item.blocks,
        verdict=item.verdict,
        finding=item.finding,
        briefing=item.briefing,
    )


def _format_goals(items: Sequence[AttentionItem]) -> Iterator[str]:
    yield from format_goals([item.goal for item in items if item.goal])


def _format_effect_tasks(items: Sequence[AttentionItem]) -> Iterator[str]:
    yield from format_effect_tasks(item.effect for item in items[:ROWS_MAX] if item.effect)
    yield from _format_omitted(items, ROWS_MAX, "effects", "waggle effects")


def _format_untrusted(items: Sequence[AttentionItem]) -> Iterator[str]:
    yield from format_untrusted_candidates(
        {item.subject: item.ignored_candidates for item in items}
    )


def _format_questions(items: Sequence[AttentionItem]) -> Iterator[str]:
    for item in items:
        row = _convert_to_row(item)
        yield format_waiting_heading(get_waiting_label(item.offered_answers), row)
        yield from format_question_or_answers(row.task, item.cause, item.offered_answers)


def _format_races(items: Sequence[AttentionItem], stages: Mapping[str, TaskStage]) -> Iterator[str]:
    """Yield the races that have a finding, which says more than the ranking's reason."""
    races = sorted(items, key=lambda item: not item.finding.needs_person)
    for item in races[:ROWS_MAX]:
        row = _convert_to_row(item)
        label = "decide" if item.finding.needs_person else "race"
        title = shorten_prose(item.title, TITLE_CHARS_MAX)
        title += format_hinted_candidate(item.candidate, item.action)
        yield append_stage(f"{label:<8} task {shorten_id(row.task)} {title}", stages.get(row.task))
        lines = list(verdict_text.format_finding(item.finding))
        choices = list(format_choices(item.finding, queued=False))
        if not item.finding.needs_person:
            lines += format_briefing(item.briefing, brief=True)
        yield from (f"  {line}" for line in (*lines, *(choices or [item.action])))
    yield from _format_omitted(races, ROWS_MAX, "races", "waggle status --json")


def _format_failures(items: Sequence[AttentionItem]) -> Iterator[str]:
    for item in items[:ROWS_MAX]:
        heading = format_waiting_heading("failed", _convert_to_row(item))
        yield from verdict_text.format_heading_with_reason(heading, item.cause)
        finding = verdict_text.format_finding(item.finding, above=item.cause)
        yield from (f"  {line}" for line in finding)
    yield from _format_omitted(items, ROWS_MAX, "failed", "waggle next")
    if len(items) <= ROWS_MAX:
        yield f"  {items[0].action}"


def _format_stopped(items: Sequence[AttentionItem]) -> Iterator[str]:
    for item in items[:ROWS_MAX]:
        heading = format_waiting_heading("stopped", _convert_to_row(item))
        yield from verdict_text.format_heading_with_reason(heading, item.action)
    yield from _format_omitted(items, ROWS_MAX, "stopped", "waggle next")


def _format_reviews(items: Sequence[AttentionItem], held: int) -> Iterator[str]:
    yield f"review   {format_count(len(items), 'change')} for you to approve or reject"
    rows = []
    for item in items[:REVIEWS_MAX]:
        details = [f"blocks {format_count(item.blocks, 'task')}"] if item.blocks else []
        rows.append(build_review_row(_convert_to_row(item), details))
    yield from format_change_rows(rows)
    yield from _format_omitted(items, REVIEWS_MAX, "in review", "waggle next")
    # One command for all would take a side in each disagreement.
    candidates = [item.subject for item in items if not list_choices(item.finding)]
    if candidates and len(items) <= REVIEWS_MAX:
        releases = f", which unblocks {format_count(held, 'task')}" if held else ""
        command = verdict_text.format_approve_command(candidates)
        yield f"  `waggle show {shorten_id(candidates[0])}`, then `{command}`{releases}"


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
