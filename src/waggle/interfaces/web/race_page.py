"""The race pages: a timeline with one lane for each agent, transcripts and changes so far."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import partial

from msgspec.structs import replace

from waggle.agents.races import race_status
from waggle.agents.races.event_log import read_events
from waggle.agents.races.running import list_running_agents
from waggle.agents.races.timeline import RaceTimeline, build_timeline
from waggle.agents.records.costs import describe_spending
from waggle.agents.records.runs import Run, list_runs
from waggle.agents.runs.checkpointer import find_unfinished_work
from waggle.base.errors import WaggleError
from waggle.core.state.tasks import Task
from waggle.core.votes.doubts import count_ci_steps
from waggle.core.votes.outcome import Outcome
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import NUMBER_MAX
from waggle.interfaces.commands.race.ci_steps import find_race_doubt
from waggle.interfaces.commands.race.transcript import format_run_stats, transcript
from waggle.interfaces.web import diff_view, timeline_chart
from waggle.interfaces.web.race_headline import Headline, build_headline
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.testrunner.suites import baselines
from waggle.workqueue.attention.items import AttentionItem

PAGE_BYTES = 64 * 1024


def build_race_page(context: Context, request: PageRequest) -> PageView:
    """Build the page of a running or finished race."""
    task = context.resolve_task(request.path["task"])
    timeline, running = _load_timeline(context, task)
    local_runs = list_runs(context.space.refresh_view(), task.id, context.space.replica)
    outcome = None if running else leaderboard.rank_candidates(context.space, task.id)
    headline = None
    if outcome and outcome.places and not task.body.wants_answer:
        headline = read_headline(context, outcome)
    local_slots = {run.slot for run in local_runs}
    values = {} if timeline is None else _build_live_values(timeline, running=running)
    return PageView(
        template="race.html",
        title=task.body.title,
        nav="tasks",
        live=f"?race={task.id}" if running else "",
        values={
            "task": task,
            "running": running,
            "resumable": not running
            and race_status.was_race_interrupted(context.space, task.id)
            and any(run.is_pending for run in local_runs),
            "stopped_item": find_item(request, task, "stopped"),
            "stoppable": race_status.is_race_running(context.space, task.id),
            "timeline": timeline,
            "live_values": values,
            "remote_runs": [
                run
                for run in list_runs(context.space.refresh_view(), task.id)
                if run.slot not in local_slots
            ],
            "cost": describe_spending(context.space.view.db, task.id),
            "outcome": outcome,
            "headline": headline,
            "legend": "" if timeline is None else timeline_chart.format_legend(timeline),
            "has_estimates": any(name.endswith("-later") and path for name, path in values.items()),
            "tick_count": timeline_chart.TICK_COUNT,
        },
    )


def find_item(request: PageRequest, task: Task, kind: str) -> AttentionItem | None:
    """Return the item of `kind` that `task` has, if any."""
    return next(
        (item for item in request.attention.items if (item.kind, item.task) == (kind, task.id)),
        None,
    )


def read_headline(context: Context, outcome: Outcome) -> Headline:
    """Return the headline for `outcome`, given who is still working on its task."""
    space, task = context.space, outcome.task
    if race_status.is_race_running(space, task) or list_running_agents(space, task):
        return build_headline(outcome, "running")
    if race_status.was_race_interrupted(space, task):
        return build_headline(outcome, "stopped")
    headline = build_headline(outcome, "finished")
    if headline.has_winner and (doubt := find_race_doubt(context, task)):
        return replace(headline, title=f"{headline.title} ({count_ci_steps(doubt)})", tone="plain")
    return headline


def collect_live_values(context: Context, task: str) -> Mapping[str, str]:
    """Return the values on a race's page that are updated live."""
    timeline, running = _load_timeline(context, context.resolve_task(task))
    return {} if timeline is None else _build_live_values(timeline, running=running)


def _build_live_values(timeline: RaceTimeline, *, running: bool) -> Mapping[str, str]:
    labels = timeline_chart.build_lane_labels(timeline.lanes)
    state = "stopped" if "unfinished" in labels.values() else "finished"
    return {
        "race-state": "running" if running else state,
        **timeline_chart.build_chart_values(timeline, running=running),
        **labels,
    }


def _load_timeline(context: Context, task: Task) -> tuple[RaceTimeline | None, bool]:
    now_ms = context.runtime.now_ms()
    running = race_status.is_race_running(context.space, task.id) or any(
        item.is_local for item in list_running_agents(context.space, task.id)
    )
    baseline_results = [
        item.results
        for item in baselines.load_baseline(context.space, task.id).values()
        if item.results
    ]
    tests = sum(item.tests for item in baseline_results)
    baseline_counts = (
        (tests - sum(item.fails for item in baseline_results), tests) if tests else None
    )
    events = read_events(context.space, task.id)
    return build_timeline(events, now_ms if running else None, baseline_counts), running


def build_transcript_page(context: Context, request: PageRequest) -> PageView:
    """Build the transcript page of one agent in a race."""
    task, query = context.resolve_task(request.path["task"]), request.get_query_param("find")
    begin = request.get_query_int("from", 0, NUMBER_MAX) or None
    excerpt = transcript(
        context, task.id, request.path["slot"], find=query, from_=begin, limit=PAGE_BYTES
    )
    local_runs = list_runs(context.space.refresh_view(), task.id, context.space.replica)
    position = next(index for index, run in enumerate(local_runs) if run.slot == excerpt.slot)
    first = excerpt.passages[0].n if excerpt.passages else 1
    last = excerpt.passages[-1].n if excerpt.passages else excerpt.total
    return PageView(
        template="transcript.html",
        title=f"{excerpt.agent}: {task.body.title}",
        nav="tasks",
        values={
            "task": task,
            "excerpt": excerpt,
            "stats": list(format_run_stats(excerpt))[1:],
            "find": query,
            "split_at_matches": partial(_split_at_matches, find=query),
            "before": local_runs[position - 1] if position else None,
            "after": local_runs[position + 1] if position + 1 < len(local_runs) else None,
            # Assume that the previous page has as many passages as this one.
            "earlier": max(1, first - (last - first + 1))
            if excerpt.before and not excerpt.skipped_bytes
            else None,
            "later": last + 1 if excerpt.after else None,
        },
    )


def _split_at_matches(text: str, find: str) -> list[str]:
    """Split `text` at the matches of `find`, which become the odd-numbered pieces."""
    return re.split(f"({re.escape(find)})", text, flags=re.IGNORECASE) if find else [text]


# --- an agent's changes so far -------------------------------------------------------------------


def find_requested_run(context: Context, request: PageRequest) -> tuple[Task, Run]:
    """Return the task and the local run in the path of `request`; raise `not_found`."""
    task = context.resolve_task(request.path["task"])
    for run in list_runs(context.space.refresh_view(), task.id, context.space.replica):
        if str(run.slot) == request.path["slot"]:
            return task, run
    raise WaggleError(
        "not_found",
        "that agent did not run on this device, so its output is not here",
        "Open the race's page to see which agents ran, and where.",
    )


def build_checkpoint_diff_page(context: Context, request: PageRequest) -> PageView:
    """Build the page of an agent's changes at its last checkpoint."""
    task, run = find_requested_run(context, request)
    work, diff = find_unfinished_work(context.space, task, run), None
    if work.commit != work.base:
        file = (
            request.get_query_int("file", 0, NUMBER_MAX)
            if request.get_query_param("file")
            else None
        )
        diff = diff_view.build_side_by_side(
            context.repository.common_dir,
            work.base,
            (work.commit, None),
            file=file,
            part=request.get_query_int("part", 0, NUMBER_MAX),
        )
    return PageView(
        template="checkpoint.html",
        title=f"{run.name}: {task.body.title}",
        nav="tasks",
        values={
            "task": task,
            "run": run,
            "caption": work.caption,
            "here": f"/changes/{task.id}/{run.slot}",
            "names_hidden": False,
            "names_query": "",
            "rows": [{"id": work.commit, "name": run.name, "text": None}],
            "chosen": [0],
            "compared": diff,
        },
    )
