"""Which group of the task list shows a task, and which tasks are behind the row of a goal."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.base.actions import Reason
from waggle.core.state.task_stage import STAGES, TaskStage
from waggle.interfaces.web.task_cards import TaskCard
from waggle.interfaces.web.task_groups import (
    GROUPS,
    ListedGoal,
    choose_group,
    count_tasks_behind_goals,
    group_rows,
)
from waggle.workqueue.attention.items import build_item
from waggle.workqueue.goals.goal_state import GoalStatus

ITEM = build_item("failed", "a", "Broken", Reason("A test fails."))
STATUS = GoalStatus(
    task="question", title="Returns", state="working", round=1, rounds_max=2, tasks=1, done=0
)
GOAL = ListedGoal(task="question", title="Returns", members=["member", "question"], status=STATUS)
MET = replace(GOAL, status=replace(STATUS, state="met"))
ENDED = replace(GOAL, status=None)


def list_titles(
    goal: ListedGoal, question: TaskStage, member: TaskStage, query: str = ""
) -> dict[str, list[str]]:
    cards = [TaskCard("member", "Refund a card", member), TaskCard("question", "Check", question)]
    groups = group_rows(cards, [goal], query)
    return {group: [row.title for row in rows] for group, rows in groups.items() if rows}


def test_every_stage_has_a_group_and_an_item_always_needs_a_person() -> None:
    cards = [TaskCard("a", "A task", stage) for stage in STAGES]
    groups = {card.stage: choose_group(card) for card in cards}
    assert set(groups.values()) == set(GROUPS)
    assert {groups[stage] for stage in ("failed", "conflict", "in review")} == {"Needs you"}
    assert {choose_group(replace(card, item=ITEM)) for card in cards} == {"Needs you"}


@pytest.mark.parametrize(
    ("goal", "question", "member", "group"),
    [
        (GOAL, "waiting", "running", "In progress"),
        (GOAL, "answered", "landed", "In progress"),  # a no also answers the question
        (replace(GOAL, is_waiting=True), "waiting", "ready", "To do"),
        (replace(GOAL, status=replace(STATUS, state="stopped")), "answered", "done", "Needs you"),
        (MET, "answered", "accepted", "Ready to land"),
        (MET, "answered", "landed", "Finished"),
        (ENDED, "dropped", "waiting", "Finished"),
    ],
)
def test_a_goal_is_one_row(
    goal: ListedGoal, question: TaskStage, member: TaskStage, group: str
) -> None:
    assert list_titles(goal, question, member) == {group: ["Returns"]}


def test_a_goal_hides_no_task_that_needs_a_person_or_outlives_it() -> None:
    assert list_titles(GOAL, "waiting", "in review")["Needs you"] == ["Refund a card"]
    assert list_titles(ENDED, "dropped", "accepted")["Ready to land"] == ["Refund a card"]


@pytest.mark.parametrize("query", ["CARD refund", "dropped", "member"])
def test_a_search_finds_a_task_behind_its_goal(query: str) -> None:
    assert list_titles(GOAL, "waiting", "dropped", query) == {"Finished": ["Refund a card"]}


@pytest.mark.parametrize("goal", [GOAL, MET])
def test_a_change_behind_its_goal_is_counted_as_ready_to_land(goal: ListedGoal) -> None:
    cards = [TaskCard(task, "A task", "accepted") for task in ("member", "other")]
    cards.append(TaskCard("question", "Check", "answered"))
    assert count_tasks_behind_goals(cards, group_rows(cards, [goal])["Ready to land"]) == 1
