"""What planners, authors and reviewers are told about the goal that their work is for."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.agents.runs.prompt_parts import format_blockquote
from waggle.agents.runs.task_text import TaskPurpose
from waggle.base.utils.text import format_test_names, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.candidates import list_landable
from waggle.core.votes.skipped_tests import append_skipped_count
from waggle.testrunner.runs.settings import Excuses
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.failure_output import format_output_for_prompt
from waggle.workqueue.integration.goal_chains import TITLE_PREFIX, Goal, list_goals, list_test_runs
from waggle.workqueue.integration.goal_runs import list_expected_failures, list_protected_goals
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.records.goals import GoalRun
from waggle.workqueue.scheduling import status_cache

NAMES_SHOWN_MAX = 20
NAMES_CHARS_MAX = 2000
_TEST_OUTPUT = "The output of the goal's test"
_GOAL = """

This task is one step towards the goal below, and other tasks do the rest. This is the goal's
current wording, which replaces any other:

{}"""


def describe_purpose(space: LocalSpace, task: Task) -> TaskPurpose | None:
    """Return what an agent has to know about the goal of `task`, and about the met ones."""
    purpose = TaskPurpose()
    for goal in list_goals(space.read_snapshot()):
        if task.id == goal.question:  # it has the goal and the test's outcome as its own text
            run = _find_latest_run(space, goal)
            output = run.output if run else ""
            return TaskPurpose(text=format_output_for_prompt(output, _TEST_OUTPUT).rstrip())
        if task.id in goal.tasks or task.body.parent in goal.tasks:
            purpose = _describe_goal(space, goal, task)
            break
    if not task.body.wants_answer:
        purpose = replace(purpose, text=purpose.text + _describe_met_goals(space))
    return purpose if purpose.text else None


def _describe_met_goals(space: LocalSpace) -> str:
    return "".join(
        f"\n\nThe goal {shorten_id(goal.question)} is met, and its test, `{goal.test}`, must still "
        "pass with this task's change. If that is impossible, ask what to do."
        for goal in list_protected_goals(space)
    )


def _describe_goal(space: LocalSpace, goal: Goal, task: Task) -> TaskPurpose:
    wording = read_goal_text(space, goal)
    text, titles = "", {}
    if wording.is_trusted:
        text = _GOAL.format(format_blockquote(wording.wording))
        titles = dict.fromkeys(goal.questions, TITLE_PREFIX + wording.heading)
    if goal.test:
        run = _find_latest_run(space, goal)
        untested = goal.tasks if run and run.is_first else goal.rounds[-1].tasks
        others = [other for other in untested if other != task.id]
        has_progress = bool(list_landable(space.read_snapshot(), others))
        text += describe_test(goal.test, run, is_outdated=has_progress)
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
    runs = [run for _, run in list_test_runs(space.read_snapshot(), goal) if not run.problem]
    # A device that joins late runs the test on the commit from before the work.
    on_work = [run for run in runs if not run.is_first]
    return next(reversed(on_work or runs), None)


def describe_test(command: str, run: GoalRun | None, *, is_outdated: bool = False) -> str:
    """Return the paragraphs about a goal's test `command`, whose latest result is `run`.

    That `is_outdated` if the agent's checkout may have changes that were made since.
    """
    text = (
        f"\n\nThe goal's test, `{command}`, must pass once all tasks are done. It runs with the "
        "tests and settings from before the goal, so only work on the code can make it pass."
    )
    if run is None:
        return text
    if run.problem:
        return f"{text} It cannot start yet, which a person has to correct: {run.problem}"
    if run.frozen:
        files = sanitize_line(", ".join(run.frozen), NAMES_CHARS_MAX)
        text += f" Its files are to stay as they are, and an edit waits for a person: {files}."
    if run.passed:
        return f"{text} {append_skipped_count('It passed when it last ran', run.skipped_tests)}."
    if is_outdated:
        return (
            f"{text} It has not run since other tasks changed the code, so run it to see what is "
            "left. A part of it may fail until that part of the goal is done."
        )
    if run.failing:
        names = _format_names(run.failing)
        text += f" These failed when it last ran, and may until their part is done: {names}."
    else:
        text += " It failed when it last ran."
    return text + format_output_for_prompt(run.output).rstrip()
