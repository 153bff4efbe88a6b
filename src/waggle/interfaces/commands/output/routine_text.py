"""The routines as `status`, `work` and the web UI describe them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import takewhile

from waggle.base.utils.text import (
    count_columns,
    format_cost,
    format_count,
    sanitize_line,
    shorten_id,
)
from waggle.interfaces.commands.output.briefing_lines import get_output_columns, shorten_to_columns
from waggle.workqueue.routines.routine_status import (
    COST_DAYS,
    PERIODS_MAX,
    PeriodStatus,
    RoutineStatus,
)

ROWS_MAX = 5
_NOT_RUN = ("missed", "skipped")


def format_routines(routines: Sequence[RoutineStatus], *, is_brief: bool = False) -> Iterator[str]:
    """Yield the results of `routines`. If `is_brief`, an agent's reply takes one line."""
    for routine in routines[:ROWS_MAX]:
        if routine.problem:
            yield f"routine  {routine.problem}"
            continue
        parts = filter(None, (describe_last_and_next(routine), describe_cost(routine)))
        yield f"routine  {routine.name}: {'; '.join(parts)}"
        yield from (f"  {sanitize_line(note, len(note))}" for note in list_notes(routine))
        if routine.last_reply:
            yield _format_reply(routine.last_reply, is_brief=is_brief)
    if len(routines) > ROWS_MAX:
        yield (
            f"… and {format_count(len(routines) - ROWS_MAX, 'more routine')}. To see all, run "
            "`waggle status --json`."
        )


def _format_reply(reply: str, *, is_brief: bool) -> str:
    line = f"  An agent changed nothing, and replied: {reply}"
    if not is_brief or count_columns(line) <= get_output_columns():
        return line
    hint = " (`waggle status --verbose`)"
    line = f"  An agent replied: {reply}"
    return shorten_to_columns(line, get_output_columns() - len(hint)) + hint


def find_last_run(routine: RoutineStatus) -> PeriodStatus | None:
    """Return the latest period of `routine` that got tasks."""
    return next((period for period in routine.periods if period.tasks), None)


def describe_last_and_next(routine: RoutineStatus) -> str:
    """Return the last result of `routine` and the time of its next period."""
    last = find_last_run(routine)
    result = f"last run {last.time} ({last.state})" if last else "no run yet"
    following = f"next run {routine.next}" if routine.next else "no further run is scheduled"
    return f"{result}; {following}"


def describe_cost(routine: RoutineStatus) -> str:
    """Return what `routine` has cost lately, or "" if no agent has reported a price."""
    if routine.cost is None or routine.cost.cost_microusd is None:
        return ""
    return f"{format_cost(routine.cost.cost_microusd, routine.cost.unpriced)} in {COST_DAYS} days"


def list_notes(routine: RoutineStatus) -> list[str]:
    """Return what has gone wrong with `routine` lately, and what it waits for."""
    if not routine.is_started:
        return [
            (
                "This routine has not started yet. Its schedule begins once you run `waggle "
                "work` or `waggle up`."
            )
        ]
    notes = []
    last = find_last_run(routine)
    if last and last.reason:
        notes.append(last.reason)
    if last and last.open_tasks and last.state == "unfinished":
        task = shorten_id(last.open_tasks[0])
        notes.append(
            f"The last run has not finished, because task {task} is still open. To see the states "
            "of its tasks, run `waggle task list`."
        )
    runs = [period for period in routine.periods if period.tasks]
    if runs[1:] and runs[1].state == "dropped" and runs[1].reason and last and last.open_tasks:
        notes.append(f"The run before it, of {runs[1].time}, did not finish. {runs[1].reason}")
    if routine.periods and routine.periods[0].state == "due":
        notes.append(
            f"The run of {routine.periods[0].time} is due, but has not started. Only `waggle "
            "work` or `waggle up` can start it."
        )
    if not_run := _describe_periods_not_run(routine.periods, last):
        notes.append(not_run)
    return notes


def _describe_periods_not_run(periods: Sequence[PeriodStatus], last: PeriodStatus | None) -> str:
    """Describe the periods that did not run since the run before the `last` one, if any."""
    recent = takewhile(lambda period: period is last or not period.tasks, periods)
    not_run = [period for period in recent if period.state in _NOT_RUN]
    if not not_run:
        return ""
    counts = Counter(period.state for period in not_run)
    is_cut = len(periods) == PERIODS_MAX and periods[-1] is not_run[-1]
    bound = "at least " if is_cut else ""
    sentences = []
    if counts["skipped"]:
        skipped = format_count(counts["skipped"], "run")
        sentences.append(
            f"The routine skipped {bound}{skipped}, because an earlier run had not finished."
        )
    if counts["missed"]:
        missed = format_count(counts["missed"], "run")
        sentences.append(f"The routine missed {bound}{missed}, which no worker started in time.")
    sentences.append(f"The last run that did not happen was that of {not_run[0].time}.")
    return " ".join(sentences)
