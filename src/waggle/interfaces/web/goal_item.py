"""The actions on a goal's page, as an item, so that their forms are bound like any item's.

The inbox has an item only for a goal that needs a person, but any goal can be steered.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from waggle.base.actions import Reason, TextInput
from waggle.base.utils.text import format_count, format_truncated_list, join_sentences
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.task_actions import SUPERSEDE_ALL, build_edit_action, build_reopen_action
from waggle.workqueue.attention.items import AttentionItem, build_item, build_item_id
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.goal_status import (
    build_close_action,
    describe_stage,
    index_goals_by_question,
    list_goal_actions,
)
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import Goal, list_goals, read_person_decision
from waggle.workqueue.integration.goal_outcomes import list_awaiting_tasks


def iter_goal_items(space: LocalSpace) -> Iterator[AttentionItem]:
    """Yield the item of each goal as it stands now."""
    statuses = index_goals_by_question(space)
    for goal in list_goals(space.read_snapshot()):
        yield build_goal_item(space, goal, statuses.get(goal.question))


def build_goal_item(space: LocalSpace, goal: Goal, status: GoalStatus | None) -> AttentionItem:
    """Return the item of `goal`, which changes with its state, its round and its wording.

    Its cause says what closing the goal would do, so its forms are bound to that too.
    """
    text = read_goal_text(space, goal)
    decision, question = read_person_decision(space.read_snapshot(), goal)
    actions = []
    cause = ""
    if decision in {"dropped", "closed"}:
        reopen = build_reopen_action(question)
        actions.append(replace(reopen, label="Reopen the goal", outcome="reopen the goal"))
    elif status:
        if status.state == "working":  # otherwise the inbox has its actions
            actions += list_goal_actions(status)
        wording = TextInput(caption="What should be achieved?", option="prompt")
        edit = build_edit_action(
            question, "Edit the goal", SUPERSEDE_ALL, outcome="edit the goal", text=wording
        )
        actions.append(edit)
        if status.state != "met":
            actions.append(replace(build_close_action(question), options=(SUPERSEDE_ALL,)))
            cause = _describe_closing(space, goal)
    stage = describe_stage(status) if status else decision
    item = build_item("goal", question, text.heading, Reason(cause, tuple(actions)))
    return replace(item, id=build_item_id(item.id, stage, text.wording))


def _describe_closing(space: LocalSpace, goal: Goal) -> str:
    """Return what closing `goal` waives, and what it lets start."""
    sentences = ["Nothing will check whether the goal is met."]
    if goal.test:
        sentences.append(f"Its test, `{goal.test}`, no longer has to pass.")
    if titles := list_dependent_titles(space, goal):
        sentences.append(f"{format_truncated_list(titles, 10)} will stop waiting for this goal.")
    tasks = list_tasks_by_id(space.refresh_view(), goal.tasks)
    if count := sum(task.visible and task.state == "open" for task in tasks):
        sentences.append(f"Workers will still do its {format_count(count, 'open task')}.")
    return join_sentences(*sentences)


def list_dependent_titles(space: LocalSpace, goal: Goal) -> list[str]:
    """Return the quoted titles of the open tasks that depend on `goal`."""
    tasks = list_tasks_by_id(space.refresh_view(), list_awaiting_tasks(space, goal.question))
    return sorted(f"“{task.body.title}”" for task in tasks if task.visible and task.state == "open")
