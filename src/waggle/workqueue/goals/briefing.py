"""What planners, authors and reviewers are told about the goal that their work is for."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.agents.runs.prompt_parts import format_blockquote
from waggle.agents.runs.task_text import TaskPurpose
from waggle.base.utils.text import format_test_names, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.skipped_tests import append_skipped_count
from waggle.testrunner.runs.settings import Excuses
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.failure_output import format_output_for_prompt
from waggle.workqueue.integration.goal_chains import TITLE_PREFIX, Goal, list_goals, list_test_runs
from waggle.workqueue.integration.goal_runs import list_expected_failures
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.records.goals import GoalRun
from waggle.workqueue.scheduling import status_cache

NAMES_SHOWN_MAX = 20
NAMES_CHARS_MAX = 2000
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
            return _describe_goal(space, goal, task)
    return None


def _describe_goal(space: LocalSpace, goal: Goal, task: Task) -> TaskPurpose:
    wording = read_goal_text(space, goal)
    text, titles = "", {}
    if wording.is_trusted:
        text = _GOAL.format(format_blockquote(wording.wording))
        titles = dict.fromkeys(goal.questions, TITLE_PREFIX + wording.heading)
    if goal.test:
        text += describe_test(goal.test, _find_latest_run(space, goal))
    return TaskPurpose(text=text + _describe_other_failures(space, task), titles=titles)


def _describe_other_failures(space: LocalSpace, task: Task) -> str:
    """Return the paragraph about the tests that the branch of `task` fails for other reasons."""
    status = status_cache.find_status(space.store_dir, find_task_target(space, task.id))
    if status is None:
        return ""
    goals = Excuses(expected=list_expected_failures(space))
    others = [name for name in status.already_failing if not goals.is_expected(name)]
    if not others:
        return ""
    return f"\n\nThese tests of the project fail without this task too: {_format_names(others)}."


def _format_names(names: Sequence[str]) -> str:
    return sanitize_line(format_test_names(names, NAMES_SHOWN_MAX), NAMES_CHARS_MAX)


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
        files = sanitize_line(", ".join(run.frozen), NAMES_CHARS_MAX)
        text += f" Leave its files as they are: {files}."
    if run.passed:
        return f"{text} {append_skipped_count('It passed when it last ran', run.skipped_tests)}."
    if run.failing:
        names = _format_names(run.failing)
        text += f" These already fail, and may until their part of the goal is done: {names}."
    else:
        text += " It failed when it last ran."
    return text + format_output_for_prompt(run.output).rstrip()
