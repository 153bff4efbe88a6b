"""What planners, authors and reviewers are told about the goal that their work is for."""

from __future__ import annotations

from waggle.agents.runs.prompt_parts import format_blockquote
from waggle.agents.runs.task_text import TaskPurpose
from waggle.base.utils.text import format_test_names, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.failure_output import format_output_for_prompt
from waggle.workqueue.integration.goal_chains import TITLE_PREFIX, Goal, list_goals, list_test_runs
from waggle.workqueue.records.goals import GoalRun

NAMES_SHOWN_MAX = 20
_GOAL = """

This task is one step towards the goal below, and other tasks do the rest. This is the goal's
current wording, which replaces any other:

{}"""


def describe_purpose(space: LocalSpace, task: Task) -> TaskPurpose | None:
    """Return what an agent has to know about the goal of `task`, if it has one."""
    for goal in list_goals(space.read_snapshot()):
        if task.id == goal.question:  # it has the goal and the test's outcome as its own text
            run = _find_latest_run(space, goal)
            return TaskPurpose(text=format_output_for_prompt(run.output).rstrip() if run else "")
        if task.id in goal.tasks or task.body.parent in goal.tasks:
            return _describe_goal(space, goal)
    return None


def _describe_goal(space: LocalSpace, goal: Goal) -> TaskPurpose:
    wording = read_goal_text(space, goal)
    text, titles = "", {}
    if wording.is_trusted:
        text = _GOAL.format(format_blockquote(wording.wording))
        titles = dict.fromkeys(goal.questions, TITLE_PREFIX + wording.heading)
    if goal.test:
        text += describe_test(goal.test, _find_latest_run(space, goal))
    return TaskPurpose(text=text, titles=titles)


def _find_latest_run(space: LocalSpace, goal: Goal) -> GoalRun | None:
    runs = list_test_runs(space.read_snapshot(), goal)
    return next((run for _, run in reversed(runs) if not run.problem), None)


def describe_test(command: str, run: GoalRun | None) -> str:
    """Return the paragraphs about a goal's test `command`, whose latest result is `run`."""
    text = (
        f"\n\nThe goal's test, `{command}`, must pass once all tasks are done. It runs with the "
        "tests and settings from before the goal, so only work on the code can make it pass."
    )
    if run is None or run.problem:
        return text
    if run.frozen:
        text += f" Leave its files as they are: {sanitize_line(', '.join(run.frozen), 1000)}."
    if run.passed:
        return f"{text} It passed when it last ran."
    if run.failing:
        names = sanitize_line(format_test_names(run.failing, NAMES_SHOWN_MAX), 2000)
        text += f" These already fail, and may until their part of the goal is done: {names}."
    else:
        text += " It failed when it last ran."
    return text + format_output_for_prompt(run.output).rstrip()
