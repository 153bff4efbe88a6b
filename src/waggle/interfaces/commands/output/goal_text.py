"""The goals as `status` and `work` print them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from waggle.base.actions import format_action_lines
from waggle.base.utils.text import format_count, sanitize_line, shorten_id
from waggle.interfaces.commands.output.briefing_lines import get_output_columns, shorten_to_columns
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.goal_status import describe_stage, list_goal_actions

ROWS_MAX = 3
TITLE_COLUMNS_MIN = 20
LINE_CHARS_MAX = 300
OUTPUT_LINES_MAX = 5


def format_goals(
    goals: Sequence[GoalStatus], waits: Mapping[str, str] | None = None, *, is_brief: bool = False
) -> Iterator[str]:
    """Yield `goals`. `waits` says, by task, what those wait for on which nobody is working.

    If `is_brief`, a goal that is under way takes one line.
    """
    for goal in goals[:ROWS_MAX]:
        wait = (waits or {}).get(goal.task)
        yield _format_heading(goal, is_waiting=bool(wait))
        if is_brief and goal.state != "met":
            continue
        if wait:
            yield f"  {wait}"
        if goal.reason:
            yield f"  {sanitize_line(goal.reason, len(goal.reason))}"
        if goal.state != "met":
            yield from _format_remaining_work(goal)
    if len(goals) > ROWS_MAX:
        more = format_count(len(goals) - ROWS_MAX, "more goal")
        yield f"… and {more}. To list all goals, run `waggle status --json`."


def _format_remaining_work(goal: GoalStatus) -> Iterator[str]:
    """Yield what the unmet `goal` lacks, and what a person can do about it."""
    if goal.output:
        yield "  The output of the goal's test ends with:"
    for line in goal.output.splitlines()[-OUTPUT_LINES_MAX:]:
        yield f"  | {sanitize_line(line, LINE_CHARS_MAX)}"
    for part in goal.missing[:ROWS_MAX]:
        yield f"  Still missing: {sanitize_line(part, LINE_CHARS_MAX)}"
    if len(goal.missing) > ROWS_MAX:
        more = format_count(len(goal.missing) - ROWS_MAX, "more missing part")
        yield f"  … and {more}. To list them, run `waggle status --json`."
    for line in format_action_lines(list_goal_actions(goal)):
        yield f"  {sanitize_line(line, len(line))}"  # it can name files that an agent has written


def _format_heading(goal: GoalStatus, *, is_waiting: bool) -> str:
    prefix = f"goal     {describe_stage(goal, is_waiting=is_waiting)}: "
    details = describe_task_count(goal)
    if goal.state != "met":
        details += f", task {shorten_id(goal.task)}"
    elif goal.commit:  # once it has landed, nothing checks it again
        details += f", checked on commit {goal.commit[:8]}"
    suffix = f" ({details})"
    columns = max(TITLE_COLUMNS_MIN, get_output_columns() - len(prefix) - len(suffix))
    return prefix + shorten_to_columns(goal.title, columns) + suffix


def describe_task_count(goal: GoalStatus) -> str:
    """Return how many tasks `goal` has, and how many are done unless all are."""
    count = format_count(goal.tasks, "task")
    return count if goal.done == goal.tasks else f"{goal.done} of {count} done"
