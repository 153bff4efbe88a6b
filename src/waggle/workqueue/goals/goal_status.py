"""How each goal stands, and what a person can do about it. It loads little without goals."""

from __future__ import annotations

from waggle.base.utils.clock import GOAL_ROUNDS_MAX
from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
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


def describe_next_step(goal: GoalStatus) -> str:
    """Return what a person can do about `goal`, which is not met."""
    name = shorten_id(goal.task)
    drop = f"`waggle task edit {name} --state dropped`"
    if goal.state == "paused":
        return f"`waggle remark {name} TEXT` continues it, and {drop} ends it"
    if goal.state == "working":
        return f"`waggle stop {name}` pauses it, and {drop} ends it"
    if goal.limit == "budget":
        return f"`waggle work` continues it once the budget allows, and {drop} ends it"
    return f"{_describe_remedy(goal)}, and {drop} ends it"


def _describe_remedy(goal: GoalStatus) -> str:
    """Return the command that removes the cause for which `goal` has stopped."""
    import glob  # most runs of `status` need neither
    import shlex

    name = shorten_id(goal.task)
    edit = f"waggle task edit {name}"
    globs = " ".join(f"--work {shlex.quote(glob.escape(path))}" for path in goal.uncounted)
    remedies = {
        CANNOT_START: (
            f"`{edit} --goal-test CMD` corrects its test, `{edit} --work GLOB` lets agents write "
            "what is missing"
        ),
        MACHINE: f"once a worker has what the test needs, `{edit} --note TEXT` checks it again",
        MARKED_DONE: f"`{edit} --state open` continues it, `waggle task done {name}` closes it",
        UNCOUNTED_FILES: f"`{edit} {sanitize_line(globs, 2500)}` lets those changes count",
    }
    if goal.cause in remedies:
        return remedies[goal.cause]
    if goal.limit in {"rounds", "unchanged"} and goal.round < GOAL_ROUNDS_MAX:
        rounds = max(goal.rounds_max, goal.round + 1)
        return f"`{edit} --rounds {rounds}` allows another round"
    if goal.limit in {"rounds", "unchanged"}:
        return f"`waggle task done {name}` closes it"
    remedy = f"`{edit} --note TEXT` asks its question again with your hint"
    if goal.test:
        remedy += f", `{edit} --goal-test CMD` takes its test from your last commit"
    return remedy
