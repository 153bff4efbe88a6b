"""The cards of a task's running agents: transcript, changes so far, message box and Stop.

They are part of the task's page and of its timeline. page.js adds what `/follow` returns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial

from msgspec.structs import replace

from waggle.agents.races.running import RunningAgent, format_running_details, list_running_agents
from waggle.agents.races.transcripts import hide_earlier_end, read_new_passages
from waggle.agents.records import steering
from waggle.agents.records.runs import Run, list_runs
from waggle.agents.runs.checkpointer import find_unfinished_work
from waggle.core.state.effect_tasks import build_effect_key
from waggle.core.state.effects import list_logged_attempts
from waggle.core.state.tasks import Task, read_task_fields
from waggle.interfaces.commands.attention.reader import Attention
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.tasks.output import encode_current_writes_token
from waggle.interfaces.web.change_buttons import read_change_buttons
from waggle.interfaces.web.race_page import find_requested_run
from waggle.interfaces.web.shown import can_withdraw_approval
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.isolation.clients.output.transcript_render import select_transcript_page
from waggle.isolation.worktree.diff import build_patch

OUTPUT_BYTES_MAX = 256 * 1024
"""How much of an agent's newest output one request parses."""
PASSAGES_MAX = 500
DIFF_BYTES_MAX = 64 * 1024
OFFSET_MAX = 1 << 62


def add_running_agents(
    build_page: Callable[[Context, PageRequest], PageView], context: Context, request: PageRequest
) -> PageView:
    """Build the page of a task, with the values for its agents, its items and its effect."""
    view = build_page(context, request)
    if request.get_query_param("names") == "no":
        return view
    task, db = context.resolve_task(request.path["task"]), context.space.refresh_view()
    runs = {run.slot: run for run in list_runs(db, task.id, context.space.replica)}
    agents = list_running_agents(context.space, task.id)
    effect = next((row for row in request.attention.facts.effects if row.task == task.id), None)
    values = {
        "effect": effect,
        "has_effect_run": _has_effect_run(context, task),
        "can_deny": effect and can_withdraw_approval(context.space, effect.request or ""),
        "running_agents": agents,
        "wants_answer": task.body.wants_answer,
        "running_details": _describe_agents(agents),
        "read_news": lambda slot: _read_news(context, task, runs[slot], 0, ""),
        "task_items": [item for item in request.attention.items if item.task == task.id],
        "seen": encode_current_writes_token(read_task_fields(db, task.id)),
        "read_buttons": partial(read_change_buttons, context.space, task.id),
        "idle_claim": describe_idle_claim(request.attention, task.id),
        "is_stopped": steering.list_stops(context.space.read_snapshot(), task.id),
    }
    live = f"?race={task.id}" if agents else view.live
    return replace(view, values={**view.values, **values}, live=live)


def collect_live_values(context: Context) -> dict[str, str]:
    """Return the details of each running agent, for its card, and of each task, for lists."""
    agents = list_running_agents(context.space)
    return _describe_agents(agents) | describe_running_tasks(agents)


def describe_running_tasks(agents: Sequence[RunningAgent]) -> dict[str, str]:
    """Return the details of all the `agents` of each task."""
    return {
        task: "; ".join(format_running_details(item) for item in agents if item.task == task)
        for task in {item.task for item in agents}
    }


def describe_idle_claim(attention: Attention, task: str) -> str:
    """Return that the worker which has claimed `task` is gone, or "" if that is not known."""
    actors = (actor for actor in attention.next_actors if actor.who == "nobody")
    if task in attention.facts.holders and any(task in actor.tasks for actor in actors):
        return "The worker that took this task is no longer running."
    return ""


def _has_effect_run(context: Context, task: Task) -> bool:
    """Return whether `task` is an effect that has happened, and so can never run again."""
    attempts = list_logged_attempts(context.space.refresh_view(), build_effect_key(task))
    return any(attempt.outcome and attempt.outcome.state == "done" for attempt in attempts)


def _describe_agents(agents: Iterable[RunningAgent]) -> dict[str, str]:
    """Return what follows the name of each agent on its card."""
    return {
        f"{item.task}-{item.replica}-{item.slot}": format_running_details(item)
        .removeprefix(item.agent)
        .lstrip(", ")
        for item in agents
    }


def build_news_page(context: Context, request: PageRequest) -> PageView:
    """Build the fragment with what an agent did after the `offset` and `commit` in the query."""
    task, run = find_requested_run(context, request)
    offset = request.get_query_int("offset", 0, OFFSET_MAX)
    news = _read_news(context, task, run, offset, request.get_query_param("commit"))
    return PageView(template="news.html", title=run.name, values={"news": news})


def _read_news(
    context: Context, task: Task, run: Run, offset: int, commit: str
) -> dict[str, object]:
    raw, offset = read_new_passages(
        context.space,
        run,
        offset,
        OUTPUT_BYTES_MAX,
        is_growing=not hide_earlier_end(context.space, run).status,
    )
    page = select_transcript_page(raw[-PASSAGES_MAX:], OUTPUT_BYTES_MAX)
    work = find_unfinished_work(context.space, task, run)
    patch = (
        b"" if work.commit == commit else build_patch(context.repository, work.base, work.commit)
    )
    return {
        "passages": page.passages,
        "omitted": len(raw) - len(page.passages),
        "offset": offset,
        "work": work,
        "wants_answer": task.body.wants_answer,
        "diff_lines": patch[:DIFF_BYTES_MAX].decode(errors="replace").split("\n"),
        "is_diff_cut": len(patch) > DIFF_BYTES_MAX,
    }
