"""The summary of a queue run: what failed, what is waiting and what would land.

It is built from the primary target's status, which `queue_state` keeps current.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from waggle.agents.races.offered_answers import list_offered_answers
from waggle.agents.records import runs
from waggle.agents.runs.paused_agents import list_paused_agents
from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.text import (
    format_cost,
    format_count,
    format_test_names,
    format_truncated_list,
    join_sentences,
    quote_title,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.format.device_labels import format_device, label_agent
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_stage import count_stages
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.skipped_tests import describe_skipped_tests
from waggle.core.votes.verdicts import Verdict, read_verdicts
from waggle.core.votes.warning_list import (
    list_omissions,
    list_warnings,
    read_flags,
)
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.local_time import format_time
from waggle.interfaces.commands.output import verdict_text
from waggle.interfaces.commands.output.briefing_lines import get_output_columns
from waggle.interfaces.commands.output.change_rows import (
    ChangeRow,
    format_change_rows,
    format_readiness,
    format_verdict_totals,
)
from waggle.interfaces.commands.output.denied_access import (
    format_denied_access,
    summarize_denied_access,
)
from waggle.interfaces.commands.states.forge_links import read_forge_links
from waggle.interfaces.commands.states.stage_reader import read_queue_stages
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
from waggle.workqueue.attention.unreviewed_changes import UnreviewedChange, list_unreviewed_changes
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.scheduling.queue_findings import load_finding
from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask

DAY_MS = 24 * 3600 * 1000
_NOT_COUNTED = frozenset({"dropped", "removed"})
"""The stages that `status` shows nowhere, so that its line of counts omits them too."""
ROWS_MAX = 3
CHANGES_MAX = 10
TESTS_MAX = 10
TEST_CHARS_MAX = 50
TITLES_MAX = 2
WARNINGS_MAX = 4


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

    cost_microusd, unpriced = _sum_recent_costs(view.db, now_ms)
    return QueueSummary(
        seen=format_time(cached.at_ms),
        onto=cached.onto,
        to_land=len(cached.tips),
        tested=cached.tested,
        tests_fail=cached.tests_fail,
        stuck=cached.stuck,
        revert_failure=cached.revert_failure,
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
        cost_microusd=cost_microusd,
        unpriced=unpriced,
        results=results,
        verdicts=verdict_text.count_labels(task.verdict for task in results),
        already_failing=cached.already_failing,
        skipped_tests=cached.skipped_tests,
        missing_ci_steps=cached.missing_ci_steps,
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
        denied=summarize_denied_access(context.space, cached.base, now_ms - DAY_MS),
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


def _sum_recent_costs(db: sqlite3.Connection, now_ms: int) -> tuple[int | None, int]:
    """Return the known cost of the last day, and how many runs and queries it leaves out."""
    # Import lazily: most clones have no workers, and `status` should start quickly there.
    from waggle.agents.records import query_costs

    queries = query_costs.list_query_usage(db, now_ms - DAY_MS)
    prices = runs.list_run_prices(db, now_ms - DAY_MS)
    prices += [query.cost_microusd for query in queries]
    known = [price for price in prices if price is not None]
    return sum(known) if known else None, len(prices) - len(known)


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
            is_approved=cached_task.is_approved,
            flags=read_flags(space.read_snapshot(), cached_task.result),
            kept_both=cached_task.kept_both,
            doubts=cached_task.doubts,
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
        yield (
            f"attempts {quote_title(task.title)} (task {shorten_id(task.task)}) gets several "
            "attempts, and has no winner yet."
        )
        yield f"  {sanitize_line(task.why, len(task.why))}"
    if len(summary.attempting) > ROWS_MAX:
        more = format_count(len(summary.attempting) - ROWS_MAX, "more task")
        yield f"… and {more} with several attempts. To list all tasks, run `waggle next`."
    yield f"queue    {_describe_totals(summary)}"
    if summary.unjudged:
        finished = format_count(len(summary.unjudged), "change")
        yield (
            f"  Agents have finished {finished} that waggle has yet to test or review. If no "
            "worker is running, run `waggle work` to continue."
        )
    if summary.deferred_retries:
        failed = format_count(len(summary.deferred_retries), "task")
        yield (
            f"  An attempt failed on {failed}. A worker will try again after the earlier tasks in "
            "the queue. To see what failed, run `waggle next`."
        )
    for agent in summary.resting[:ROWS_MAX]:
        until = f"until {agent.until}" if agent.until else "for now"
        pause = f"The agent {label_agent(agent.name)} gets no new work {until}."
        yield f"paused   {pause} Reason: {sanitize_line(agent.why, len(agent.why))}"
    yield from format_denied_access(summary.denied)


def _describe_totals(summary: QueueSummary) -> str:
    """Return how many tasks are in each state that `status` shows, and the recent cost."""
    counts = {stage: count for stage, count in summary.stages.items() if stage not in _NOT_COUNTED}
    totals = f"No tasks are left for agents, as of {summary.seen}."
    if counts:
        tasks = format_count(sum(counts.values()), "task")
        totals = f"{tasks} as of {summary.seen}: {verdict_text.format_counts(counts)}."
    if summary.cost_microusd:
        cost = format_cost(summary.cost_microusd, summary.unpriced)
        totals += f" Agents cost {cost} in the last 24 hours."
    return totals


def format_landing(summary: QueueSummary, lines_max: int) -> Iterator[str]:
    """Yield what would land. To stay within `lines_max`, shorten the agents' words, then the list.

    The riskiest change and waggle's own sentences are shown in any case.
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
    yield from _format_tally(summary, len(summary.results) - len(rows))
    yield from warnings


def _format_headlines(summary: QueueSummary) -> Iterator[str]:
    if summary.stuck:  # an item says why
        if summary.results:
            yield (
                f"{format_count(len(summary.results), 'change')} cannot land. To see why, run "
                "`waggle next`."
            )
        return
    describe = partial(format_readiness, tested=summary.tested, tests_fail=summary.tests_fail)
    if local_count := summary.to_land - summary.via_pull_requests:
        yield join_sentences(describe(local_count, "land"), _suggest_landing(summary, local_count))
    if summary.via_pull_requests:
        yield describe(summary.via_pull_requests, "merge through pull requests")


def _suggest_landing(summary: QueueSummary, count: int) -> str:
    if summary.tests_fail:
        return ""
    changes = "it" if count == 1 else "them"
    reading = f"To list {changes}, run `waggle next`."
    if len(summary.results) == 1 == count:
        reading = f"To read it, run `waggle show {shorten_id(summary.results[0].result or '')}`."
    verb = "land" if summary.tested else "test and land"
    return f"{reading} To {verb} {changes}, run `waggle land`."


def _format_tally(summary: QueueSummary, omitted_count: int) -> Iterator[str]:
    """Yield one line with the verdicts of all changes, and where they were tested together."""
    parts = []
    if omitted_count:
        parts.append(f"… and {omitted_count} more, which `waggle next` lists.")
    if summary.results:
        parts.append(format_verdict_totals(summary.results))
    devices = ["this device"] if summary.tested_here else []
    devices += [f"device {format_device(device)}" for device in summary.tested_by]
    if devices:
        parts.append(f"The tests ran on {format_truncated_list(devices, ROWS_MAX)}.")
        if summary.needs_local_test:
            parts.append(
                "Only invited workers ran them, so `waggle land` first runs them again here."
            )
    if parts:
        yield f"  {join_sentences(*parts)}"


def _format_landing_warnings(summary: QueueSummary) -> Iterator[str]:
    if summary.to_land > len(summary.results):
        yield (
            "  One of the changes reverts work that has already landed. To see what it takes out "
            "and what comes back, run `waggle next`."
        )
    verdicts = [task.verdict for task in summary.results if task.verdict]
    if packages := sorted({name for verdict in verdicts for name in verdict.added_packages}):
        yield (
            "  The changes add these packages as dependencies: "
            f"{format_truncated_list(packages, 10)}"
        )
    if strays := sorted({path for verdict in verdicts for path in verdict.stray_files}):
        yield (
            "  The changes add files that an agent may have left behind by accident: "
            f"{format_truncated_list(strays, 10)}"
        )
    yield from _format_other_warnings(summary.results)
    yield from format_unreviewed_changes(summary.unreviewed)
    if summary.already_failing:
        label = (
            f"tests    Ignored, because they are already failing on {sanitize_line(summary.onto)}: "
        )
        yield _fill_line_with_tests(label, summary.already_failing)
    if summary.skipped_tests:
        yield f"tests    {describe_skipped_tests(summary.skipped_tests)}"
    if summary.flaky_tests:
        label = "flaky    These tests both failed and passed on the same code in the last week: "
        yield _fill_line_with_tests(label, summary.flaky_tests)


def _format_other_warnings(changes: Sequence[WaitingTask]) -> Iterator[str]:
    """Yield each warning that has no line for all `changes`, with the changes that have it."""
    pairs: list[tuple[str, str]] = []
    for change in sort_riskiest_first(changes):
        summed_up = []
        if change.verdict:
            summed_up = list_warnings(
                replace(change.verdict, caveats=(), changed_expectations=(), doubts=())
            )
        own = list_warnings(change.verdict, change.flags, change.doubts)
        pairs += [(text, quote_title(change.title)) for text in own if text not in summed_up]
    titles = group_pairs(pairs)
    doubts = (text for change in changes for text in list_warnings(None, (), change.doubts))
    first = dict.fromkeys((*list_omissions(titles), *doubts))
    warnings = list(dict.fromkeys((*first, *titles)))
    shown_count = max(WARNINGS_MAX, len(first))
    for warning in warnings[:shown_count]:
        yield f"  {format_truncated_list(titles[warning], TITLES_MAX)}: {warning}"
    if len(warnings) > shown_count:
        more = format_count(len(warnings) - shown_count, "more warning")
        yield f"  … and {more}, which `waggle next` lists."


def _fill_line_with_tests(label: str, tests: Sequence[str]) -> str:
    """Return `label` and as many of `tests` as one line could hold; `--json` has all of them."""
    for count in range(TESTS_MAX, 0, -1):
        names = format_test_names(tests, count, TEST_CHARS_MAX)
        if len(names) <= get_output_columns():
            break
    return label + names


def format_unreviewed_changes(changes: Sequence[UnreviewedChange]) -> Iterator[str]:
    """Yield a line for those of `changes` that would land, and one for those that have."""
    if waiting := [change for change in changes if not change.landed]:
        yield (
            f"  No agent has reviewed {_format_titles(waiting)}, which would land without that "
            "review."
        )
    if landed := [change for change in changes if change.landed]:
        yield f"landed   {_format_titles(landed)} landed without a review by an agent."


def _format_titles(changes: Sequence[UnreviewedChange]) -> str:
    titles = [quote_title(change.title) for change in changes]
    return format_truncated_list(titles, TITLES_MAX)
