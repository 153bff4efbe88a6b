"""How each goal stands, and what a person can do about it. It loads little without goals."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.base.actions import TextInput, UserAction
from waggle.base.utils.clock import GOAL_ROUNDS_MAX
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.task_actions import (
    SUPERSEDE_ALL,
    build_continue_action,
    build_done_action,
    build_drop_action,
    build_edit_action,
    build_goal_test_action,
    build_note_action,
)
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.rule import CANNOT_START, MACHINE, MARKED_DONE, UNCOUNTED_FILES
from waggle.workqueue.records.goals import GOAL_FOLD


def list_goal_statuses(space: LocalSpace) -> tuple[GoalStatus, ...]:
    """Return the unfinished goals, then those that were met recently, each newest first."""
    if not space.read_snapshot().has_entries(GOAL_FOLD.name):
        return ()
    from waggle.workqueue.goals.progress import read_statuses  # slow to load

    return read_statuses(space)


def index_goals_by_question(space: LocalSpace) -> dict[str, GoalStatus]:
    """Return the goals that `list_goal_statuses` lists, by the question of each of their rounds."""
    statuses = {status.task: status for status in list_goal_statuses(space)}
    if not statuses:
        return {}
    from waggle.workqueue.integration.goal_chains import list_goals  # slow to load

    indexed: dict[str, GoalStatus] = {}
    for goal in list_goals(space.read_snapshot()):
        for question in statuses.keys() & goal.questions:
            indexed.update(dict.fromkeys(goal.questions, statuses[question]))
    return indexed


def list_goal_tasks(space: LocalSpace, question: str) -> list[str]:
    """Return the tasks of all rounds of the goal that has `question`."""
    from waggle.workqueue.integration.goal_chains import list_goals  # slow to load

    goals = list_goals(space.read_snapshot())
    return [task for goal in goals if question in goal.questions for task in goal.tasks]


def describe_stage(goal: GoalStatus, *, is_waiting: bool = False) -> str:
    """Return a phrase such as `met in round 2 of 3`."""
    state = "waiting" if is_waiting else goal.state
    return f"{state} in round {goal.round} of {goal.rounds_max}"


def list_goal_actions(goal: GoalStatus) -> tuple[UserAction, ...]:
    """Return what a person can do about `goal`, which is not met."""
    drop = replace(build_drop_action(goal.task), outcome="give up the goal")
    if goal.state == "paused":
        outcome = "continue the goal, with a message from you"
        write = replace(build_continue_action(goal.task), label="Send a message", outcome=outcome)
        # Only a message ends a pause, and most people have nothing to add.
        message = (shorten_id(goal.task), "Continue")
        resume = UserAction(
            label="Continue", command="remark", operands=message, outcome="continue the goal"
        )
        return resume, write, drop
    if goal.state == "working":
        operands = (shorten_id(goal.task),)
        pause = UserAction(
            label="Pause", command="stop", operands=operands, outcome="pause the goal"
        )
        return pause, drop
    if goal.limit == "budget":
        advice = (
            "A running worker continues the goal once its budget allows. To continue now, raise "
            "the budget that the worker names: `budget.night` or `budget.task` in .waggle.toml on "
            "the target branch, or its `--budget`"
        )
        return UserAction(label=advice), drop
    return (*(_list_lasting_remedies(goal) or _list_limit_remedies(goal)), drop)


def _list_lasting_remedies(goal: GoalStatus) -> list[UserAction]:
    """Return what removes the cause for which `goal` has stopped, if no agent can."""
    task = goal.task
    if goal.cause == CANNOT_START:
        files = TextInput(caption="Which files, as a glob?", option="work", placeholder="GLOB")
        outcome = "let agents write the files that the test is missing"
        allow = build_edit_action(task, "Let agents write files", outcome=outcome, text=files)
        return [build_goal_test_action(task), allow]
    if goal.cause == MACHINE:
        outcome = "check the goal again after you have given the worker what the test needs"
        return [build_note_action(task, "Check again with a note", outcome, replaces_note=True)]
    if goal.cause == MARKED_DONE:
        state = ("state", "open")
        reopen = build_edit_action(
            task, "Continue", SUPERSEDE_ALL, state, outcome="continue the goal"
        )
        return [reopen, build_close_action(task)]
    if goal.cause == UNCOUNTED_FILES:
        import glob  # most runs of `status` do not need it

        globs = [("work", glob.escape(path)) for path in goal.uncounted]
        outcome = "let the goal's test use the changes that it ignores"
        return [build_edit_action(task, "Count those changes", *globs, outcome=outcome)]
    return []


def _list_limit_remedies(goal: GoalStatus) -> list[UserAction]:
    """Return what gets `goal` past the limit at which it has stopped."""
    task = goal.task
    outcome = "ask again whether the goal is met, with a hint from you"
    # The note has the last check's results. The question waits until a new check writes them again.
    ask = build_note_action(task, "Ask again with a note", outcome, replaces_note=True)
    if goal.limit in {"rounds", "unchanged"}:
        if goal.round >= GOAL_ROUNDS_MAX:
            return [build_close_action(task)]
        rounds = ("rounds", str(max(goal.rounds_max, goal.round + 1)))
        extend = build_edit_action(
            task, "Another round", rounds, outcome="allow another round of tasks"
        )
        return [extend, ask]
    if goal.test:
        return [
            ask,
            build_goal_test_action(
                task, "replace the goal's test with the version in your last commit"
            ),
        ]
    return [ask]


def build_close_action(task: str) -> UserAction:
    """Return the action that ends the goal of the question `task` as if it were met."""
    return build_done_action(task, "Close the goal", "close the goal as it is")
