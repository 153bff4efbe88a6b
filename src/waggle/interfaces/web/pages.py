"""The pages that show a space. Each turns command results into template values."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.agents.races.running import list_running_agents
from waggle.agents.records import runs
from waggle.base.utils.clock import SAMPLES_MAX, timestamp_to_millis
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import format_count, format_local_time, truncate_at_word
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.format.entry import format_writer
from waggle.core.state import task_lists
from waggle.core.state.task_stage import FINISHED_STAGES, IN_PROGRESS_STAGES, STAGES
from waggle.core.votes.candidates import RECENT_CANDIDATES
from waggle.core.votes.track_records import JudgedCandidate, list_recent_candidate_outcomes
from waggle.core.winners import leaderboard
from waggle.core.winners.answer_news import list_latest_answers
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.facts.facts import fact_conflicts
from waggle.interfaces.commands.facts.search import fact_search
from waggle.interfaces.commands.landing.land import next_
from waggle.interfaces.commands.landing.output import QueuedTaskState, list_unfinished_tasks
from waggle.interfaces.commands.members.trust import describe_name, members
from waggle.interfaces.commands.output.queue_summary import DAY_MS
from waggle.interfaces.commands.output.table_status import format_row_counts, list_table_summaries
from waggle.interfaces.commands.states.forge_links import LinkedTask, list_active_linked_tasks
from waggle.interfaces.commands.states.queue_state import read_queue_tasks
from waggle.interfaces.commands.status.chain_status import ChainSummary, list_chains
from waggle.interfaces.commands.tasks.output import TaskRow, build_task_rows
from waggle.interfaces.web.activity_chart import summarize_activity
from waggle.interfaces.web.item_page import is_queued_review, read_review_diffs
from waggle.interfaces.web.running_page import describe_running_tasks
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.interfaces.web.standing_cards import (
    list_goal_cards,
    list_routine_cards,
)
from waggle.interfaces.web.table_page import describe_open_rows
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.attention.summary_shapes import QueueSummary
from waggle.workqueue.integration.work_settings import load_settings

CARDS_MAX = 100
"""The maximum number of tasks shown for each state. The rest are only counted."""
CARD_NOTE_CHARS_MAX = 100
ROWS_MAX = 200
ANSWERED_MAX = 5
"""The overview shows the answers to this many tasks."""
REPLACEMENTS_MAX = 100
"""The maximum number of candidates on the integration branch whose runner-up is shown."""


def build_overview_page(context: Context, request: PageRequest) -> PageView:
    """Build the overview: problems, pending decisions, work in progress and finished tasks."""
    attention = request.attention
    items, summary = attention.items, attention.facts.queue
    now_ms = context.runtime.now_ms()
    last_visit_ms = _swap_last_visit_time(context, now_ms)
    ended = runs.list_runs_ended_since(context.space.refresh_view(), now_ms - DAY_MS)
    begin_ms = min(
        (timestamp_to_millis(item.ended_at) - item.duration_ms for item in ended), default=now_ms
    )
    recent_runs = [item for item in ended if timestamp_to_millis(item.ended_at) > last_visit_ms]
    groups = _group_tasks_by_state(context, request)
    to_land = {task.task for task in summary.results} if summary else set()
    recent_tasks = {item.task for item in recent_runs} - to_land
    reviews = list(filter(is_queued_review, items))
    listed = {item.task: item.title for item in reviews}
    if summary and reviews:
        listed.update((task.task, task.title) for task in summary.held)
    pull_requests = [
        task
        for task in list_active_linked_tasks(context.space)
        if task.pull_request and task.pull_request.state == "open"
    ]
    tables = list_table_summaries(context)
    open_rows = sum(table.counts["open"] for table in tables)
    return PageView(
        template="overview.html",
        title="Overview",
        nav="overview",
        values={
            "headline": _format_headline(items, summary, pull_requests, open_rows),
            "tables": tables,
            "format_row_counts": format_row_counts,
            "pull_requests": [task for task in pull_requests if task.task not in to_land],
            "problems": [item for item in items if item.is_problem],
            "pending": [item for item in items if not (item.is_problem or is_queued_review(item))],
            "reviews": reviews,
            "items_max": ROWS_MAX,
            "next_actors": attention.next_actors,
            "answered": list_latest_answers(context.space, RECENT_CANDIDATES, ANSWERED_MAX),
            "chains": list_chains(context.space),
            "goals": list_goal_cards(attention),
            "routines": list_routine_cards(attention),
            "summary": summary,
            "diffs": read_review_diffs(context, reviews),
            "titles": listed,
            "stages": {card.task: stage for stage, cards in groups.items() for card in cards},
            "in_progress": _select_cards(
                groups, IN_PROGRESS_STAGES, lambda task: task not in listed
            ),
            "finished": _select_cards(groups, FINISHED_STAGES, lambda task: task in recent_tasks),
            "activities": summarize_activity(ended, begin_ms, now_ms),
            "begin": format_local_time(begin_ms),
            "end": format_local_time(now_ms),
            "last_visit": format_local_time(last_visit_ms) if last_visit_ms else "",
            "recent_runs": recent_runs,
        },
    )


def _select_cards(
    groups: Mapping[str, Sequence[TaskCard]], stages: Sequence[str], is_shown: Callable[[str], bool]
) -> dict[str, list[TaskCard]]:
    """Return the cards whose task `is_shown`, for each of `stages` that has any."""
    selected = {stage: [card for card in groups[stage] if is_shown(card.task)] for stage in stages}
    return {stage: cards for stage, cards in selected.items() if cards}


_VISITS_FILE = "looked.json"
VISIT_GAP_MS = 15 * 60 * 1000
"""Page loads closer together than this belong to one visit."""


class Visits(Struct, frozen=True):
    """When the overview was last loaded, and when the previous visit ended."""

    last_ms: int = 0
    before_ms: int = 0


def _swap_last_visit_time(context: Context, now_ms: int) -> int:
    """Record this visit and return the time of the previous one, or 0 if there was none."""
    path = os.path.join(context.space.store_dir, _VISITS_FILE)
    visits = read_cache_file(path, Visits) or Visits()
    previous_ms = visits.last_ms if now_ms - visits.last_ms > VISIT_GAP_MS else visits.before_ms
    write_cache_file(path, msgspec.json.encode(Visits(now_ms, previous_ms)))
    return previous_ms


def _format_headline(
    items: Sequence[AttentionItem],
    summary: QueueSummary | None,
    pull_requests: Sequence[LinkedTask],
    open_rows: int,
) -> str:
    """Return the most important status: problems or decisions, what would land, or all clear.

    The headline never contains text written by agents.
    """
    sentences = []
    if count := sum(item.is_problem for item in items):
        sentences.append(f"{count} problem{'s need' if count != 1 else ' needs'} attention.")
    elif items:
        sentences.append(_summarize_pending_decisions(items))
    if open_rows:
        sentences.append(describe_open_rows(open_rows))
    if summary and summary.to_land > summary.via_pull_requests:
        sentences.append(_summarize_landing(summary))
    if sentences:
        return " ".join(sentences)
    count = len({task.pull_request.number for task in pull_requests if task.pull_request})
    open_pulls = f"{count} pull request{'s are' if count != 1 else ' is'} open."
    return open_pulls if count else "Nothing needs your attention."


def _summarize_landing(summary: QueueSummary) -> str:
    """Say how many changes would land. They are ready only once they have passed together."""
    count = summary.to_land - summary.via_pull_requests
    changes = f"{count} change{'s are' if count != 1 else ' is'}"
    if summary.stuck:
        return f"{changes} queued, but landing is blocked."
    if summary.tests_fail:
        return f"{changes} queued, but the tests fail."
    if not summary.tested:
        return f"{changes} queued, and landing runs the tests first."
    return f"{changes} ready to land{', tested together' if count > 1 else ''}."


def _summarize_pending_decisions(items: Sequence[AttentionItem]) -> str:
    """Summarize the pending reviews, questions and answers, and count the other items."""
    reviews = sum(map(is_queued_review, items))
    questions = [item for item in items if item.kind == "question" and not item.is_race]
    others = len(items) - reviews - len(questions)
    if others == len(items):
        return f"{others} item{'s need' if others != 1 else ' needs'} your attention."
    answered = sum(bool(item.offered_answers) for item in questions)
    counts = (
        (reviews, "change", "to review"),
        (len(questions) - answered, "request", "for input"),
        (answered, "answer", "to accept"),
        (others, "other item", "to decide"),
    )
    return f"{', '.join(f'{format_count(n, noun)} {label}' for n, noun, label in counts if n)}."


class TaskCard(Struct, frozen=True):
    """A task's title and status note, as shown in lists and on the board."""

    task: str
    title: str
    why: str


def _group_tasks_by_state(
    context: Context, request: PageRequest, query: str = ""
) -> Mapping[str, Sequence[TaskCard]]:
    """Return the tasks whose titles contain `query`, by state."""
    cards: dict[str, list[TaskCard]] = {state: [] for state in STAGES}
    for state, task, title, detail in _iter_task_states(context, request):
        if query.casefold() in title.casefold():
            cards.setdefault(state, []).append(TaskCard(task, title, detail))
    return cards


def _describe_item(item: AttentionItem) -> str:
    """Return the note for a card whose task waits for the answer or the action in `item`."""
    if item.kind in {"on hold", "answer"}:
        return truncate_at_word(item.summary, CARD_NOTE_CHARS_MAX)
    if item.kind != "question":
        return ""
    if item.offered_answers:
        return f"answered: {item.offered_answers[0].text}"
    return item.cause


def _iter_task_states(
    context: Context, request: PageRequest
) -> Iterator[tuple[str, str, str, str]]:
    """Yield the stage, id, title and status note of each task."""
    cached_tasks = read_queue_tasks(context.space)
    rows = _list_task_rows(context, request.attention.items)
    titles = {row.id: row.title for row in rows}
    notes = {item.task: _describe_item(item) for item in request.attention.items}
    running = describe_running_tasks(list_running_agents(context.space))
    for row in rows:
        if row.removed or row.stage is None:
            continue
        cached = cached_tasks.get(row.id)
        queue_note = cached.why if cached and cached.state != "running" else ""
        if row.stage in {"running", "claimed"}:
            note = running.get(row.id) or label_writer(row.holder or "", context.space.replica)
        elif row.unknown:
            note = f"its state is unknown: {row.unknown}"
        elif row.stage in FINISHED_STAGES:
            note = ""
        else:
            note = notes.get(row.id) or queue_note or _describe_idle_task(row, titles)
        yield row.stage, row.id, row.title, note


def _list_task_rows(context: Context, items: Sequence[AttentionItem]) -> list[TaskRow]:
    """Return the tasks to list. A chain has thousands of steps, so only those in `items` are."""
    db = context.space.refresh_view()
    tasks = task_lists.list_tasks(db, 5 * CARDS_MAX, removed=True, steps=False)
    waiting = {item.task for item in items if item.task}
    tasks += [task for task in task_lists.list_tasks(db, -1, ids=waiting) if task.body.step]
    return build_task_rows(context, tasks)


def _describe_idle_task(row: TaskRow, titles: Mapping[str, str]) -> str:
    if row.stage == "unjudged":
        return "its change waits for tests or review"
    if row.stage == "stopped":
        return "race stopped"
    if row.waits:
        names = [titles.get(other.id, other.id[:8]) for other in row.waits]
        return f"depends on {', '.join(names[:3])}"
    return format_count(row.candidates, "candidate") if row.candidates else ""


def build_task_board_page(context: Context, request: PageRequest) -> PageView:
    """Build the task board, with all tasks grouped by state."""
    return PageView(
        template="tasks.html",
        title="Tasks",
        nav="tasks",
        values={
            "columns": _group_tasks_by_state(context, request, request.get_query_param("find")),
            "chains": _find_chains(context, request.get_query_param("find")),
            "cards_max": CARDS_MAX,
            "samples_max": SAMPLES_MAX,
            "find": request.get_query_param("find"),
        },
    )


def _find_chains(context: Context, query: str) -> list[ChainSummary]:
    """Return the latest chains whose newest step has `query` in its title."""
    chains = list_chains(context.space)
    return [chain for chain in chains if query.casefold() in chain.title.casefold()]


# --- integration branch --------------------------------------------------------------------------


def build_merge_queue_page(context: Context, _request: PageRequest) -> PageView:
    """Build the page that shows what would land, its test status and its dependencies."""
    values: dict[str, object] = {"branch": None}
    if load_settings(context.space.store_dir) is not None:  # otherwise the queue never ran here
        integration_branch = next_(context)
        results = integration_branch.results
        values = {
            "branch": integration_branch,
            "titles": {entry.task: entry.title for entry in results},
            "dependents": _find_dependents(results),
            "replacements": {
                entry.task: _find_runner_up_author(context, entry)
                for entry in results[:REPLACEMENTS_MAX]
            },
            "unmerged": list_unfinished_tasks(integration_branch),
        }
    return PageView(
        template="merge_queue.html", title="Merge queue", nav="merge_queue", values=values
    )


def _find_dependents(results: Sequence[QueuedTaskState]) -> Mapping[str, set[str]]:
    """Return the direct and indirect dependents of each of `results`, which are in merge order."""
    dependents: dict[str, set[str]] = {entry.task: set() for entry in results}
    for entry in reversed(results):
        for dependency in entry.stands_on:
            dependents[dependency] |= {entry.task, *dependents[entry.task]}
    return dependents


def _find_runner_up_author(context: Context, entry: QueuedTaskState) -> str:
    """Return the author of the task's next best candidate, or an empty string."""
    places = [
        place.candidate for place in leaderboard.rank_candidates(context.space, entry.task).places
    ]
    own_content = next((place.result for place in places if place.id == entry.result), None)
    others = (place for place in places if place.rejected is None and place.result != own_content)
    return next((place.name for place in others), "")


# --- agents and facts ----------------------------------------------------------------------------


RELIABLE_SAMPLE_MIN = 20
"""A track record with fewer judged candidates than this is unreliable."""


class AgentRecord(Struct, frozen=True, kw_only=True):
    """An agent's track record: its accuracy and its stated confidence."""

    name: str
    judged: int
    correct: int
    confidence: int | None
    """Its average stated confidence in percent, or None if it never gave one."""
    recent: Sequence[bool]
    """Whether each of its latest candidates was correct, oldest first."""


def build_agents_page(context: Context, _request: PageRequest) -> PageView:
    """Build the page of devices and agents, comparing stated confidence with accuracy."""
    view = context.space.read_snapshot()
    groups = group_by(
        list_recent_candidate_outcomes(view),
        lambda item: format_writer(item.author, context.space.replica).partition(".")[0],
    )
    records = [_summarize_track_record(name, judged) for name, judged in groups.items()]
    records.sort(key=lambda item: (-item.judged, item.name))
    return PageView(
        template="agents.html",
        title="Agents",
        nav="agents",
        values={
            "describe_name": describe_name,
            "membership": members(context),
            "records": records,
            "reliable_min": RELIABLE_SAMPLE_MIN,
        },
    )


def _summarize_track_record(name: str, judged: Sequence[JudgedCandidate]) -> AgentRecord:
    confidences = [candidate.confidence for candidate in judged if candidate.confidence is not None]
    return AgentRecord(
        name=name,
        judged=len(judged),
        correct=sum(candidate.right for candidate in judged),
        confidence=round(sum(confidences) / len(confidences)) if confidences else None,
        recent=[candidate.right for candidate in judged[-60:]],
    )


def build_facts_page(context: Context, request: PageRequest) -> PageView:
    """Build the fact search page, with conflicting facts first."""
    terms = request.get_query_param("find").split()
    found = fact_search(context, tuple(terms), limit=ROWS_MAX) if terms else None
    return PageView(
        template="facts.html",
        title="Facts",
        nav="facts",
        values={
            "find": request.get_query_param("find"),
            "found": found,
            "conflicts": fact_conflicts(context),
        },
    )
