"""The pages that show a space. Each turns command results into template values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial

from msgspec import Struct

from waggle.agents.races.running import list_running_agents
from waggle.agents.records import runs
from waggle.base.utils.clock import SAMPLES_MAX, timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import format_count, format_local_time
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.format.entry import format_writer
from waggle.core.state import task_lists
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.task_stage import (
    ENDED_STAGES,
    FINISHED_STAGES,
    IN_PROGRESS_STAGES,
    STAGES,
    TaskStage,
    get_stage_tone,
)
from waggle.core.state.tasks import read_latest_edits
from waggle.core.votes.candidates import RECENT_CANDIDATES
from waggle.core.votes.track_records import JudgedCandidate, list_recent_candidate_outcomes
from waggle.core.winners import leaderboard
from waggle.core.winners.answer_news import list_latest_answers
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.facts.facts import fact_conflicts
from waggle.interfaces.commands.facts.search import fact_search
from waggle.interfaces.commands.landing.land import refresh_queue_snapshot
from waggle.interfaces.commands.landing.output import (
    QueuedTaskState,
    build_branch_model,
    list_unfinished_tasks,
)
from waggle.interfaces.commands.members.trust import describe_name, members
from waggle.interfaces.commands.output.queue_summary import DAY_MS
from waggle.interfaces.commands.output.table_status import (
    format_row_counts,
    list_table_summaries,
    needs_person,
)
from waggle.interfaces.commands.states.forge_links import list_active_linked_tasks
from waggle.interfaces.commands.states.queue_state import read_queue_tasks
from waggle.interfaces.commands.states.stage_reader import read_stages
from waggle.interfaces.commands.status.chain_status import ChainSummary, list_chains
from waggle.interfaces.commands.tasks.output import TaskRow, build_task_rows
from waggle.interfaces.web import inbox
from waggle.interfaces.web.activity_chart import summarize_activity
from waggle.interfaces.web.running_page import describe_running_tasks
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.interfaces.web.standing_cards import (
    list_goal_cards,
    list_routine_cards,
)
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.attention.worker_states import list_worker_states
from waggle.workqueue.integration.work_settings import load_settings

CARDS_MAX = 100
"""The maximum number of tasks shown in each column. The rest are only counted."""
BOARD_COLUMNS = ("To do", "In progress", "Needs a person", "To land", "Finished")
ROWS_MAX = 200
ANSWERED_MAX = 5
"""The overview shows the answers to this many tasks."""
REPLACEMENTS_MAX = 100
"""The maximum number of candidates on the integration branch whose runner-up is shown."""


def build_overview_page(context: Context, request: PageRequest) -> PageView:
    """Build the inbox: what needs a person, what is ready to land, and the rest on demand."""
    attention = request.attention
    now_ms = context.runtime.now_ms()
    return PageView(
        template="overview.html",
        title="Inbox",
        nav="overview",
        values={
            "heading": inbox.format_heading(len(attention.items)),
            "inbox_rows": inbox.list_rows(attention.items, now_ms)[:ROWS_MAX],
            "summary": attention.facts.queue,
            "tables": list_table_summaries(context),
            "needs_person": needs_person,
            "format_row_counts": format_row_counts,
            **_collect_standing_work(context, request),
            **_collect_last_day(context, request, now_ms),
        },
    )


def _collect_standing_work(context: Context, request: PageRequest) -> dict[str, object]:
    """Return the template values for the work that goes on without a person."""
    attention = request.attention
    listed = {item.task for item in attention.items}
    cards = [card for card in _list_task_cards(context, request) if card.task not in listed]
    linked = list_active_linked_tasks(context.space)
    return {
        "progress": inbox.describe_progress(attention.next_actors),
        "next_actors": attention.next_actors,
        "in_progress": [
            card for stage in IN_PROGRESS_STAGES for card in cards if card.stage == stage
        ],
        "pull_requests": [
            task for task in linked if task.pull_request and task.pull_request.state == "open"
        ],
        "chains": list_chains(context.space),
        "goals": list_goal_cards(attention),
        "routines": list_routine_cards(attention),
    }


def _collect_last_day(context: Context, request: PageRequest, now_ms: int) -> dict[str, object]:
    """Return the template values for what has happened in the last 24 hours."""
    facts = request.attention.facts
    db = context.space.refresh_view()
    since_ms = now_ms - DAY_MS
    ended = runs.list_runs_ended_since(db, since_ms)
    starts_ms = (timestamp_to_millis(run.ended_at) - run.duration_ms for run in ended)
    begin_ms = min(starts_ms, default=now_ms)
    # An effect, or a task that a person has finished, has no run.
    recent = {run.task for run in ended}
    for (task, _), edit in read_latest_edits(db, ["state"]).items():
        if timestamp_to_millis(edit.at) >= since_ms:
            recent.add(task)
    finished = _list_finished_cards(context, recent)
    answers = sum(card.stage == "answered" for card in finished)
    return {
        "day": inbox.describe_day(
            done=len(finished) - answers,
            answers=answers,
            goals_met=sum(goal.state == "met" and goal.task in recent for goal in facts.goals),
            cost_microusd=facts.queue.cost_microusd if facts.queue else None,
        ),
        "finished": finished,
        "answered": list_latest_answers(context.space, RECENT_CANDIDATES, ANSWERED_MAX),
        "activities": summarize_activity(ended, begin_ms, now_ms),
        "recent_runs": ended,
        "begin": format_local_time(begin_ms, now_ms),
        "end": format_local_time(now_ms, now_ms),
    }


def _list_finished_cards(context: Context, ids: Iterable[str]) -> list[TaskCard]:
    tasks = task_lists.list_tasks(context.space.refresh_view(), -1, steps=False, ids=ids)
    stages = read_stages(context.space, tasks)
    return [
        TaskCard(task.id, task.body.title, stages[task.id], "")
        for task in tasks
        if stages[task.id] in FINISHED_STAGES
    ]


# --- tasks ---------------------------------------------------------------------------------------


class TaskCard(Struct, frozen=True):
    """A task's title and status note, as shown in lists and on the board."""

    task: str
    title: str
    stage: TaskStage
    why: str


def _describe_item(item: AttentionItem) -> str:
    """Return the note for a card whose task waits for a person because of `item`."""
    if item.offered_answers:
        return f"answered: {item.offered_answers[0].text}"
    return item.cause


def _list_task_cards(context: Context, request: PageRequest) -> list[TaskCard]:
    """Return a card for each task, in the order of their stages."""
    cached_tasks = read_queue_tasks(context.space)
    rows = _list_task_rows(context, request.attention.items)
    titles = {row.id: row.title for row in rows}
    notes = {effect.task: effect.why for effect in request.attention.facts.effects}
    notes |= {item.task: _describe_item(item) for item in request.attention.items if item.task}
    running = describe_running_tasks(list_running_agents(context.space))
    cards = []
    for row in rows:
        if row.removed or row.stage is None:
            continue
        cached = cached_tasks.get(row.id)
        queue_note = cached.why if cached and cached.state != "running" else ""
        if row.stage in {"running", "claimed"}:
            note = running.get(row.id) or label_writer(row.holder or "", context.space.replica)
        elif row.unknown:
            note = f"waggle cannot tell the state of this task. {row.unknown}"
        elif row.stage in FINISHED_STAGES:
            note = ""
        else:
            note = notes.get(row.id) or queue_note or _describe_idle_task(row, titles)
        cards.append(TaskCard(row.id, row.title, row.stage, note))
    return sorted(cards, key=lambda card: STAGES.index(card.stage))


def _list_task_rows(context: Context, items: Sequence[AttentionItem]) -> list[TaskRow]:
    """Return the tasks to list. A chain has thousands of steps, so only those in `items` are."""
    db = context.space.refresh_view()
    tasks = task_lists.list_tasks(db, 5 * CARDS_MAX, removed=True, steps=False)
    waiting = {item.task for item in items if item.task}
    tasks += [task for task in task_lists.list_tasks(db, -1, ids=waiting) if task.body.step]
    return build_task_rows(context, tasks)


def _describe_idle_task(row: TaskRow, titles: Mapping[str, str]) -> str:
    if row.stage == "unjudged":
        return "Its change is waiting to be tested or reviewed."
    if row.stage == "stopped":
        return "race stopped"
    if row.waits:
        names = [titles.get(other.id, other.id[:8]) for other in row.waits]
        return f"depends on {', '.join(names[:3])}"
    return format_count(row.candidates, "candidate") if row.candidates else ""


def build_task_board_page(context: Context, request: PageRequest) -> PageView:
    """Build the task board."""
    query = request.get_query_param("find")
    columns: dict[str, list[TaskCard]] = {name: [] for name in BOARD_COLUMNS}
    in_inbox = {item.task for item in request.attention.items}
    for card in _list_task_cards(context, request):
        if query.casefold() in card.title.casefold():
            column = choose_board_column(card.stage, is_in_inbox=card.task in in_inbox)
            columns[column].append(card)
    return PageView(
        template="tasks.html",
        title="Tasks",
        nav="tasks",
        values={
            "columns": columns,
            "chains": _find_chains(context, query),
            "cards_max": CARDS_MAX,
            "samples_max": SAMPLES_MAX,
            "find": query,
        },
    )


def choose_board_column(stage: TaskStage, *, is_in_inbox: bool = False) -> str:
    """Return the one of `BOARD_COLUMNS` that shows the tasks in `stage`."""
    tone = get_stage_tone(stage)
    if is_in_inbox or tone in {"warn", "lost"}:
        return "Needs a person"
    if tone == "running" or stage == "unjudged":
        return "In progress"
    if stage in {"accepted", "held"}:
        return "To land"
    if stage in ENDED_STAGES:
        return "Finished"
    return "To do"


def _find_chains(context: Context, query: str) -> list[ChainSummary]:
    """Return the latest chains whose newest step has `query` in its title."""
    chains = list_chains(context.space)
    return [chain for chain in chains if query.casefold() in chain.title.casefold()]


# --- integration branch --------------------------------------------------------------------------


def build_merge_queue_page(context: Context, _request: PageRequest) -> PageView:
    """Build the page that shows what would land, its test status and its dependencies."""
    values: dict[str, object] = {"branch": None}
    if load_settings(context.space.store_dir) is not None:  # otherwise the queue never ran here
        snapshot = refresh_queue_snapshot(context, "", is_complete=False)
        integration_branch = build_branch_model(context.space, snapshot)
        landing = integration_branch
        if snapshot.local:  # that is another branch, with other files and its own test run
            landing = build_branch_model(context.space, snapshot.local)
        taken = {entry.result for entry in landing.results}
        left_out = [entry for entry in integration_branch.results if entry.result not in taken]
        results = [*landing.results, *left_out]
        values = {
            "branch": integration_branch,
            "landing": landing,
            "via_pull_requests": left_out,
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
_INTERNAL_NAMES = frozenset({"waggle", "files", "routine", "space.decide"})
_INTERNAL_PREFIXES = (WORKER_NAME_PREFIX, "waggle-", "effect:")


class AgentRecord(Struct, frozen=True, kw_only=True):
    """An agent's track record: its accuracy and its stated confidence."""

    name: str
    judged: int
    correct: int
    confidence: int | None
    """Its average stated confidence in percent, or None if it never gave one."""
    recent: Sequence[bool]
    """Whether each of its latest candidates was correct, oldest first."""


def build_agents_page(context: Context, request: PageRequest) -> PageView:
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
            "workers": list_worker_states(request.attention.facts),
            "format_time_ago": partial(inbox.format_time_ago, now_ms=context.runtime.now_ms()),
            "list_agent_names": list_agent_names,
            "records": records,
            "reliable_min": RELIABLE_SAMPLE_MIN,
        },
    )


def list_agent_names(writers: Iterable[str]) -> list[str]:
    """Return the names among `writers`, without those under which waggle itself writes."""
    return [
        name
        for name in writers
        if name not in _INTERNAL_NAMES and not name.startswith(_INTERNAL_PREFIXES)
    ]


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
