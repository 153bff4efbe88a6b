"""The page of a goal: what is next, its test and its rounds. Its item in the inbox shows it too."""

from __future__ import annotations

from collections.abc import Container, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.text import format_count, format_truncated_list
from waggle.core.log.space import LocalSpace
from waggle.core.state.ignored_decisions import describe_ignored_decisions
from waggle.core.state.task_stage import ENDED_STAGES
from waggle.interfaces.commands.attention.reader import Attention
from waggle.interfaces.web.goal_item import build_goal_item, list_dependent_titles
from waggle.interfaces.web.goal_rounds import RoundTask, ShownRound, read_rounds, read_test
from waggle.interfaces.web.site import PageView
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.attention.next_actors import describe_goal_waits
from waggle.workqueue.goals import rule
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.goal_status import index_goals_by_question
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import Goal, find_goal, read_person_decision
from waggle.workqueue.integration.goal_outcomes import is_met
from waggle.workqueue.integration.goal_runs import list_unlanded_tasks

_HEADINGS_BY_STOP = {
    rule.CANNOT_START: "The goal's test cannot start",
    rule.MACHINE: "The goal's test may fail because of the machine",
    rule.UNCOUNTED_FILES: "The goal's test ignores changes that it needs",
    rule.MARKED_DONE: "The goal's check was marked as done without an answer",
    "rounds": "Not met after its last round",
    "budget": "The budget is used up",
    "unchanged": "Not met, and its last round changed nothing",
    "no_follow_up": "Not met, and no further task was proposed",
    "question_failed": "No agent has said whether the goal is met",
}
_STOPS_EXPLAINED_BELOW = frozenset({rule.CANNOT_START, "rounds", "unchanged", "no_follow_up"})
"""Their reasons add only the test's result and the round's check, which the page has anyway."""
_OBSTACLE_KINDS = frozenset({"paused", "blocked", "worker", "no worker", "agent"})
"""The items that say why agents do not start, whatever the task."""
_SENTENCES_BY_ENDING = {
    "met": "The goal is met",
    "dropped": "The goal was given up",
    "closed": "The goal was closed without a check that it is met",
    "unchecked": "The goal has changed since it was met",
}


class NextStep(Struct, frozen=True):
    """What happens next to a goal, or why nothing does."""

    heading: str
    detail: str = ""
    needs_you: Sequence[RoundTask] = ()
    has_unlanded: bool = False
    obstacle: AttentionItem | None = None
    """What keeps agents from starting. Its remedy comes before the goal's own."""


def find_goal_page(space: LocalSpace, task: str, attention: Attention) -> PageView | None:
    """Build the page of the goal of which `task` ends a round, if there is one."""
    goal = find_goal(space.read_snapshot(), task)
    if goal is None:
        return None
    status = index_goals_by_question(space).get(goal.question)
    # Bind the buttons first, so that they never act on something newer than the page shows.
    own_item = build_goal_item(space, goal, status)
    state = status.state if status else _read_ending(space, goal)
    rounds = read_rounds(space, goal, attention.items, is_met=state == "met")
    inbox_items = (item for item in attention.items if item.kind == "goal")
    entry = next((item for item in inbox_items if item.task in goal.questions), None)
    if status is None or state == "met":
        next_step = _describe_ended_goal(space, goal, state, rounds)
    elif state == "working" and entry:
        next_step = NextStep("The worker needs your help", entry.cause)
    elif state == "working":
        wait = describe_goal_waits([status], attention.next_actors).get(status.task, "")
        next_step = describe_working_goal(status, rounds, wait)
        state = "waiting" if wait else state
        # Between two rounds, the goal has no unfinished task on which anyone could act.
        has_actor = any(status.task in actor.tasks for actor in attention.next_actors)
        if (wait or not has_actor) and not next_step.needs_you:
            next_step = _add_obstacle(next_step, attention.items, _OBSTACLE_KINDS)
    else:
        next_step = describe_halted_goal(status)
        if status.limit == "budget":  # only the worker knows when its budget starts again
            next_step = _add_obstacle(next_step, attention.items, {"worker"})
    values = {
        "goal": goal,
        "status": status,
        "state": state,
        "wording": read_goal_text(space, goal).wording,
        "next_step": next_step,
        "test": read_test(space.read_snapshot(), goal, state),
        "rounds": rounds,
        "entry": entry,
        "own_item": own_item,
        "ignored_decisions": describe_ignored_decisions(space, goal.questions),
    }
    return PageView(template="goal_page.html", title=own_item.title, nav="tasks", values=values)


def _add_obstacle(
    step: NextStep, items: Sequence[AttentionItem], kinds: Container[str]
) -> NextStep:
    """Return `step` with the first of `items` that has one of `kinds` as its reason."""
    obstacle = next((item for item in items if item.kind in kinds), None)
    if obstacle is None:
        return step
    return replace(step, detail=obstacle.cause, obstacle=obstacle)


def _read_ending(space: LocalSpace, goal: Goal) -> str:
    """Return the state of a `goal` that `status` no longer lists."""
    decision, _ = read_person_decision(space.read_snapshot(), goal)
    if decision in {"dropped", "closed"}:
        return decision
    return "met" if is_met(space, goal) else "unchecked"


def describe_working_goal(status: GoalStatus, rounds: Sequence[ShownRound], wait: str) -> NextStep:
    """Return what is next for a goal that is under way. `wait` says why nobody works on it."""
    tasks = [task for shown in rounds for task in shown.tasks]
    needs_you = [task for task in (*tasks, rounds[-1].question) if task.item]
    if needs_you:
        verb = "needs" if len(needs_you) == 1 else "need"
        return NextStep(f"{format_count(len(needs_you), 'task')} {verb} you", needs_you=needs_you)
    remaining = sum(task.stage not in ENDED_STAGES for task in tasks)
    if remaining:
        last = "the test" if status.test else "an agent's check"
        heading = f"Next: {format_count(remaining, 'task')}, then {last}"
        return NextStep(heading, wait or "Nothing needs you.")
    return NextStep("Next: the check of whether the goal is met", wait or status.reason)


def describe_halted_goal(status: GoalStatus) -> NextStep:
    """Return why work on a goal is paused or has stopped."""
    if status.state == "paused":
        return NextStep("The goal is paused", "No agent starts on its tasks until you continue it.")
    heading = _HEADINGS_BY_STOP.get(status.cause or status.limit, "The goal is not met")
    if (status.cause or status.limit) in _STOPS_EXPLAINED_BELOW:
        return NextStep(heading)
    return NextStep(heading, status.reason)


def _describe_ended_goal(
    space: LocalSpace, goal: Goal, state: str, rounds: Sequence[ShownRound]
) -> NextStep:
    ending = _SENTENCES_BY_ENDING[state]
    stages = {task.id: task.stage for shown in rounds for task in shown.tasks}
    # Without a queue on this device, a change is only `done` until its landing is recorded.
    unlanded = list_unlanded_tasks(space.read_snapshot(), goal.tasks)
    count = sum(stages[task] in {"accepted", "done"} for task in unlanded)
    if not count:
        has_landed = "landed" in stages.values() and not unlanded
        return NextStep(ending, "Its accepted changes have landed." if has_landed else "")
    changes = format_count(count, "change")
    if state != "met":
        return NextStep(ending, f"{changes} from its tasks can still land.", has_unlanded=True)
    verb = "has" if count == 1 else "have"
    heading = f"{changes} for this goal {verb} not landed yet"
    return NextStep(heading, _describe_dependents(space, goal), has_unlanded=True)


def _describe_dependents(space: LocalSpace, goal: Goal) -> str:
    titles = list_dependent_titles(space, goal)
    if not titles:
        return ""
    verb = "depends" if len(titles) == 1 else "depend"
    return f"{format_truncated_list(titles, 3)} {verb} on this goal."
