"""The summary of a queue run: what failed, what is waiting and what would land.

It is built from the primary target's status, which `queue_state` keeps current.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from functools import partial

from waggle.agents.races.offered_answers import list_offered_answers
from waggle.agents.records import runs
from waggle.agents.runs.paused_agents import list_paused_agents
from waggle.base.utils.text import (
    format_count,
    format_dollars,
    format_local_time,
    format_test_names,
    format_truncated_list,
    sanitize_line,
    shorten_id,
    shorten_prose,
)
from waggle.core.log.format.device_labels import format_device, label_agent
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_stage import count_stages
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.skipped_tests import describe_skipped_tests
from waggle.core.votes.verdicts import Verdict, read_verdicts
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output import verdict_text
from waggle.interfaces.commands.output.briefing_lines import get_output_columns
from waggle.interfaces.commands.output.change_rows import (
    ChangeRow,
    format_change_rows,
    format_readiness,
)
from waggle.interfaces.commands.states.forge_links import read_forge_links
from waggle.interfaces.commands.states.stage_reader import read_queue_stages
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
from waggle.workqueue.attention.unreviewed_changes import UnreviewedChange, list_unreviewed_changes
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.scheduling.queue_findings import load_finding
from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask

DAY_MS = 24 * 3600 * 1000
_NOT_COUNTED = frozenset({"failed", "needs input", "in review", "dropped", "removed"})
"""The stages that the line of counts omits. `status` lists the first three above it."""
ROWS_MAX = 3
CHANGES_MAX = 10
TESTS_MAX = 10
TEST_CHARS_MAX = 50
TITLE_CHARS_MAX = 60


UNREVIEWED_TITLES_MAX = 2
UNREVIEWED_TITLE_CHARS_MAX = 24


def summarize_queue(context: Context, cached: CachedStatus) -> QueueSummary | None:
    """Return the summary of one target's queue, or None if that has no tasks."""
    if not cached.tasks:
        return None
    view = context.space.read_snapshot()
    now_ms = context.runtime.now_ms()
    states = {task_id: item.state for task_id, item in cached.tasks.items()}
    to_land = frozenset(cached.results)
    shown = {task: item for task, item in cached.tasks.items() if _is_shown(item, to_land)}
    titles = {item.id: item.body.title for item in list_tasks_by_id(view.db, shown)}
    candidates = [task.result for task in shown.values() if task.result]
    verdicts = read_verdicts(view, candidates)
    tasks = _build_waiting_task_models(context.space, cached, shown, titles, verdicts)
    by_candidate = {task.result: task for task in tasks}
    results = [by_candidate[candidate] for candidate in cached.results if candidate in by_candidate]
    races = status_cache.select_races_outside_queue(
        runs.list_race_tasks(view.db), states, {task.task for task in results}
    )
    ready = [task for task, state in states.items() if state == "ready"]
    deferred = {task for task, item in cached.tasks.items() if item.is_deferred_retry}
    linked = read_forge_links(context.space)
    landing_results = frozenset(cached.landing_results)
    tested_on = cached.tested_on if cached.tested and cached.tips else ()

    def select_by_state(state: str) -> list[WaitingTask]:
        return [task for task in tasks if cached.tasks[task.task].state == state]

    return QueueSummary(
        seen=format_local_time(cached.at_ms),
        onto=cached.onto,
        to_land=len(cached.tips),
        tested=cached.tested,
        tests_fail=cached.tests_fail,
        stuck=cached.stuck,
        stopped=select_by_state("stopped"),
        attempting=[
            WaitingTask(task=task, title=titles.get(task, ""), why=item.progress)
            for task, item in shown.items()
            if item.progress
        ],
        unjudged=tuple(sorted(runs.filter_unjudged_tasks(view.db, ready))),
        deferred_retries=tuple(sorted(deferred.intersection(ready))),
        counts=dict(Counter(states.values())),
        race_counts=dict(Counter(states[task] for task in races)),
        stages=_count_queue_stages(context.space, states, races),
        failed=select_by_state("failed"),
        for_you=select_by_state("review"),
        resting=list_paused_agents(view, now_ms),
        unreviewed=list_unreviewed_changes(context.space, cached.results, now_ms - DAY_MS),
        cost_microusd=_sum_recent_costs(view.db, now_ms),
        results=results,
        verdicts=verdict_text.count_labels(task.verdict for task in results),
        already_failing=cached.already_failing,
        skipped_tests=cached.skipped_tests,
        tested_here=context.space.replica in tested_on,
        tested_by=tuple(device for device in tested_on if device != context.space.replica),
        needs_local_test=bool(tested_on) and cached.needs_local_test,
        flaky_tests=cached.flaky_tests,
        held=[task for task in select_by_state("waiting") if task.result],
        questions=select_by_state("needs_input"),
        via_pull_requests=sum(
            task.task in linked or task.result not in landing_results for task in results
        ),
        landing_results=cached.landing_results,
    )


def _is_shown(task: CachedTask, to_land: Container[str | None]) -> bool:
    """Return whether a summary may name `task`. A backlog and what has landed are only counted."""
    if task.state == "done":
        return task.result in to_land
    if task.state in {"ready", "waiting"}:
        return bool(task.result or task.progress)
    return True


def _count_queue_stages(
    space: LocalSpace, states: Mapping[str, str], races: Sequence[str]
) -> dict[str, int]:
    own_states = {task: states[task] for task in states.keys() - races}
    return count_stages(read_queue_stages(space, own_states).values())


def _sum_recent_costs(db: sqlite3.Connection, now_ms: int) -> int | None:
    # Import lazily: most clones have no workers, and `status` should start quickly there.
    from waggle.agents.records import query_costs

    queries = query_costs.list_query_usage(db, now_ms - DAY_MS)
    prices = runs.list_run_prices(db, now_ms - DAY_MS)
    prices += [query.cost_microusd for query in queries if query.cost_microusd is not None]
    return sum(prices) if prices else None


def _build_waiting_task_models(
    space: LocalSpace,
    cached: CachedStatus,
    shown: Mapping[str, CachedTask],
    titles: Mapping[str, str],
    verdicts: Mapping[str, Verdict],
) -> list[WaitingTask]:
    """Describe the `shown` tasks, the riskiest first, then those that block the most others."""
    blocked_counts = Counter(
        needed for cached_task in cached.tasks.values() for needed in cached_task.waits_for
    )
    tasks = [
        WaitingTask(
            task=task,
            title=titles.get(task, ""),
            why=cached_task.why,
            result=cached_task.result,
            holds_up=blocked_counts[task],
            verdict=verdicts.get(cached_task.result or ""),
            waits_for=cached_task.waits_for,
            briefing=leaderboard.load_briefing(space, cached_task.result),
            finding=load_finding(space, task, cached_task.result)
            if cached_task.result or cached_task.state == "failed"
            else RankingFinding(),
            offered_answers=list_offered_answers(space, task, cached_task.why)
            if cached_task.state == "needs_input"
            else (),
        )
        for task, cached_task in shown.items()
    ]
    return sort_riskiest_first(sorted(tasks, key=lambda task: -task.holds_up))


def format_queue_summary(summary: QueueSummary) -> Iterator[str]:
    """Yield the number of tasks in each state, and the paused agents."""
    for task in summary.attempting[:ROWS_MAX]:
        yield f"attempts task {shorten_id(task.task)} {shorten_prose(task.title, TITLE_CHARS_MAX)}"
        yield f"  {sanitize_line(task.why, 1000)}"
    if len(summary.attempting) > ROWS_MAX:
        yield f"… {len(summary.attempting) - ROWS_MAX} more with several attempts: `waggle next`"
    counts = [
        f"{count} {stage}" for stage, count in summary.stages.items() if stage not in _NOT_COUNTED
    ]
    price = (
        f", {format_dollars(summary.cost_microusd)} in the last 24 hours"
        if summary.cost_microusd
        else ""
    )
    yield (
        f"queue    {', '.join(counts) or 'nothing is left for agents'}{price}, as of {summary.seen}"
    )
    if summary.unjudged:
        finished = format_count(len(summary.unjudged), "finished change")
        yield f"  waiting for tests or review: {finished}; `waggle work` continues there"
    if summary.deferred_retries:
        failed = format_count(len(summary.deferred_retries), "task")
        yield f"  will retry after the earlier tasks: {failed}; `waggle next` lists the failures"
    for agent in summary.resting[:ROWS_MAX]:
        until = f" until {agent.until}" if agent.until else ""
        name = label_agent(agent.name)
        yield f"paused   {name}{until}: {sanitize_line(agent.why, len(agent.why))}"


def format_landing(summary: QueueSummary, lines_max: int) -> Iterator[str]:
    """Yield what would land. To stay within `lines_max`, shorten the agents' words, then the list.

    The riskiest change and the warnings are shown in any case.
    """
    headlines = list(_format_headlines(summary))
    warnings = list(_format_landing_warnings(summary))
    rows = [ChangeRow(task) for task in sort_riskiest_first(summary.results)[:CHANGES_MAX]]
    spare_lines = lines_max - len(headlines) - len(warnings)
    # One line is kept for the tally.
    table = list(format_change_rows(rows, spare_lines - 1))
    while len(table) >= spare_lines and len(rows) > 1:
        rows.pop()
        table = list(format_change_rows(rows, spare_lines - 1))
    yield from headlines
    yield from table
    if len(table) < spare_lines or _lacks_proof(summary):
        yield from _format_tally(summary, len(summary.results) - len(rows))
    yield from warnings


def _format_headlines(summary: QueueSummary) -> Iterator[str]:
    if summary.stuck:  # an item says why
        if summary.results:
            yield f"{format_count(len(summary.results), 'change')} cannot land: `waggle next`"
        return
    describe = partial(format_readiness, tested=summary.tested, tests_fail=summary.tests_fail)
    if local_count := summary.to_land - summary.via_pull_requests:
        reading = "`waggle next` lists all"
        if len(summary.results) == 1:
            reading = f"`waggle show {shorten_id(summary.results[0].result or '')}`"
        next_step = "" if summary.tests_fail else f": {reading}, `waggle land`"
        yield describe(local_count, "land") + next_step
    if summary.via_pull_requests:
        yield describe(summary.via_pull_requests, "merge through pull requests")


def _lacks_proof(summary: QueueSummary) -> bool:
    """Return whether the tally says more than that all changes are ready."""
    if summary.needs_local_test or summary.tests_fail or summary.via_pull_requests:
        return True
    return any(verdict_text.format_unverified_warning(task.verdict) for task in summary.results)


def _format_tally(summary: QueueSummary, omitted_count: int) -> Iterator[str]:
    """Yield one line with the verdicts of all changes, and where they were tested together."""
    parts = []
    if omitted_count:
        parts.append(f"… {omitted_count} more: `waggle next`")
    if summary.results:
        parts.append(verdict_text.format_label_counts(task.verdict for task in summary.results))
    devices = ["this device"] if summary.tested_here else []
    devices += [f"device {format_device(device)}" for device in summary.tested_by]
    if devices:
        caveat = " (invited, so `waggle land` tests it again)" if summary.needs_local_test else ""
        parts.append(f"tested on {format_truncated_list(devices, ROWS_MAX)}{caveat}")
    if parts:
        yield f"  {'; '.join(parts)}"


def _format_landing_warnings(summary: QueueSummary) -> Iterator[str]:
    if summary.to_land > len(summary.results):
        yield "  one change reverts work that has landed: `waggle next`"
    verdicts = [task.verdict for task in summary.results if task.verdict]
    if packages := sorted({name for verdict in verdicts for name in verdict.added_packages}):
        yield f"  added packages: {format_truncated_list(packages, 10)}"
    if strays := sorted({path for verdict in verdicts for path in verdict.stray_files}):
        yield f"  stray files: {format_truncated_list(strays, 10)}"
    yield from format_unreviewed_changes(summary.unreviewed)
    if summary.already_failing:
        label = f"tests    already failing on {sanitize_line(summary.onto)}: "
        yield _fill_line_with_tests(label, summary.already_failing)
    if summary.skipped_tests:
        yield f"tests    {describe_skipped_tests(summary.skipped_tests)}"
    if summary.flaky_tests:
        yield _fill_line_with_tests("flaky    ", summary.flaky_tests)


def _fill_line_with_tests(label: str, tests: Sequence[str]) -> str:
    """Return `label` and as many of `tests` as fit on the line; `--json` has all of them."""
    for count in range(TESTS_MAX, 0, -1):
        line = label + format_test_names(tests, count, TEST_CHARS_MAX)
        if len(line) <= get_output_columns():
            break
    return line


def format_unreviewed_changes(changes: Sequence[UnreviewedChange]) -> Iterator[str]:
    """Yield a line for those of `changes` that would land, and one for those that have."""
    if waiting := [change for change in changes if not change.landed]:
        yield f"  not reviewed by an agent: {_format_titles(waiting)}"
    if landed := [change for change in changes if change.landed]:
        yield f"landed   not reviewed by an agent: {_format_titles(landed)}"


def _format_titles(changes: Sequence[UnreviewedChange]) -> str:
    titles = [shorten_prose(change.title, UNREVIEWED_TITLE_CHARS_MAX) for change in changes]
    return format_truncated_list(titles, UNREVIEWED_TITLES_MAX)
