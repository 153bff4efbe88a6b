"""The actions on a goal's page, as an item, so that their forms are bound like any item's.

The inbox has an item only for a goal that needs a person, but any goal can be steered.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from waggle.base.actions import Reason, TextInput
from waggle.core.log.space import LocalSpace
from waggle.core.task_actions import SUPERSEDE_ALL, build_edit_action, build_reopen_action
from waggle.workqueue.attention.items import AttentionItem, build_item
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.goal_status import (
    describe_stage,
    index_goals_by_question,
    list_goal_actions,
)
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import Goal, list_goals, read_person_decision


def iter_goal_items(space: LocalSpace) -> Iterator[AttentionItem]:
    """Yield the item of each goal as it stands now."""
    statuses = index_goals_by_question(space)
    for goal in list_goals(space.read_snapshot()):
        yield build_goal_item(space, goal, statuses.get(goal.question))


def build_goal_item(space: LocalSpace, goal: Goal, status: GoalStatus | None) -> AttentionItem:
    """Return the item of `goal`, which changes with its state, its round and its wording."""
    text = read_goal_text(space, goal)
    decision, question = read_person_decision(space.read_snapshot(), goal)
    actions = []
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
    stage = describe_stage(status) if status else decision
    reason = Reason(f"{stage}: {text.wording}", tuple(actions))
    return build_item("goal", question, text.heading, reason)
