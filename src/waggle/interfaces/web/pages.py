"""The pages that show a space. Each turns command results into template values."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial

from msgspec import Struct

from waggle.agents.records import runs
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import format_local_time
from waggle.core.log.format.entry import format_writer
from waggle.core.state import task_lists
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.task_stage import (
    FINISHED_STAGES,
    IN_PROGRESS_STAGES,
)
from waggle.core.state.tasks import read_latest_edits
from waggle.core.votes.candidates import RECENT_CANDIDATES
from waggle.core.votes.track_records import JudgedCandidate, list_recent_candidate_outcomes
from waggle.core.winners.answer_news import list_latest_answers
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.facts.facts import fact_conflicts
from waggle.interfaces.commands.facts.search import fact_search
from waggle.interfaces.commands.members.trust import describe_name, members
from waggle.interfaces.commands.output.queue_summary import DAY_MS
from waggle.interfaces.commands.output.table_status import (
    format_row_counts,
    list_table_summaries,
    needs_person,
)
from waggle.interfaces.commands.states.forge_links import list_active_linked_tasks
from waggle.interfaces.commands.states.stage_reader import read_stages
from waggle.interfaces.commands.status.chain_status import list_chains
from waggle.interfaces.web import inbox
from waggle.interfaces.web.activity_chart import summarize_activity
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.interfaces.web.standing_cards import (
    list_goal_cards,
    list_routine_cards,
)
from waggle.interfaces.web.task_cards import TaskCard, list_task_cards
from waggle.workqueue.attention.worker_states import list_worker_states

ROWS_MAX = 200
ANSWERED_MAX = 5
"""The overview shows the answers to this many tasks."""


def build_overview_page(context: Context, request: PageRequest) -> PageView:
    """Build the inbox: what needs a person, what is ready to land, and the rest on demand."""
    attention = request.attention
    now_ms = context.runtime.now_ms()
    tables = list_table_summaries(context)
    return PageView(
        template="overview.html",
        title="Inbox",
        nav="overview",
        values={
            "heading": inbox.format_heading(len(attention.inbox_items)),
            "inbox_rows": inbox.list_rows(attention.items, now_ms)[:ROWS_MAX],
            "summary": attention.facts.queue,
            "tables": tables,
            "waiting_tables": sum(map(needs_person, tables)),
            "format_row_counts": format_row_counts,
            **_collect_standing_work(context, request),
            **_collect_last_day(context, request, now_ms),
        },
    )


def _collect_standing_work(context: Context, request: PageRequest) -> dict[str, object]:
    """Return the template values for the work that goes on without a person."""
    attention = request.attention
    db = context.space.refresh_view()
    unfinished = task_lists.list_tasks(db, -1, steps=False, ids=attention.facts.unfinished)
    cards = list_task_cards(context.space, attention, unfinished)
    linked = list_active_linked_tasks(context.space)
    return {
        "progress": inbox.describe_progress(attention.next_actors),
        "next_actors": attention.next_actors,
        "in_progress": [
            card
            for stage in IN_PROGRESS_STAGES
            for card in cards
            if card.stage == stage and not card.item
        ],
        "pull_requests": [
            task for task in linked if task.pull_request and task.pull_request.state == "open"
        ],
        "chains": list_chains(context.space, with_lone_questions=False),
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
            answers=answers + task_lists.count_done_steps(db, recent),
            goals_met=sum(goal.state == "met" and goal.task in recent for goal in facts.goals),
            cost_microusd=facts.queue.cost_microusd if facts.queue else None,
            unpriced=facts.queue.unpriced if facts.queue else 0,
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
        TaskCard(task.id, task.body.title, stages[task.id])
        for task in tasks
        if stages[task.id] in FINISHED_STAGES
    ]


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
