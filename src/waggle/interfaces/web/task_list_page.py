"""The list of all tasks, with its search and the form that adds a task."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.space import LocalSpace
from waggle.core.state import task_lists
from waggle.core.state.tasks import Task, read_latest_edits
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.interfaces.commands.attention.reader import Attention
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.status.chain_status import list_chains
from waggle.interfaces.web import inbox, new_task_form
from waggle.interfaces.web.question_view import summarize_answer
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.interfaces.web.task_cards import list_task_cards
from waggle.interfaces.web.task_groups import (
    ListedGoal,
    TaskListRow,
    count_tasks_behind_goals,
    group_rows,
)
from waggle.workqueue.attention.items import sort_for_inbox
from waggle.workqueue.attention.next_actors import describe_goal_waits
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import list_goals, read_person_decision

GROUP_ROWS_MAX = 100
"""The maximum number of rows shown in each group. The rest are counted, and a search finds them."""


def build_task_list_page(context: Context, request: PageRequest) -> PageView:
    """Build the list of tasks, grouped by what happens to them next."""
    space, attention = context.space, request.attention
    query = request.get_query_param("find").strip()
    tasks = _list_tasks(space, attention)
    cards = list_task_cards(space, attention, tasks)
    goals = list(_iter_goals(space, attention))
    groups = group_rows(cards, goals, query)
    ended_ms = _read_end_times_ms(space, tasks)
    groups["Finished"].sort(key=lambda row: ended_ms[row.card.task], reverse=True)
    _sort_like_inbox(groups["Needs you"], attention)
    # A search narrows the list, but not what a new task can wait for.
    unfiltered = group_rows(cards, goals)
    del unfiltered["Finished"]
    unfinished = [row for rows in unfiltered.values() for row in rows[:GROUP_ROWS_MAX]]
    chains = list_chains(space, with_lone_questions=False)
    return PageView(
        template="tasks.html",
        title="Tasks",
        nav="tasks",
        values={
            "find": query,
            "groups": groups,
            "behind_goals": 0
            if query
            else count_tasks_behind_goals(cards, groups["Ready to land"]),
            "rows_max": GROUP_ROWS_MAX,
            "chains": [chain for chain in chains if query.casefold() in chain.title.casefold()],
            "answers": _read_answers(space, tasks, groups["Finished"][:GROUP_ROWS_MAX]),
            "ended_ms": ended_ms,
            "format_age": partial(inbox.format_age, now_ms=context.runtime.now_ms()),
            "unfinished": unfinished,
            "choices": new_task_form.read_choices(context),
        },
    )


def _list_tasks(space: LocalSpace, attention: Attention) -> list[Task]:
    """Return the tasks to list. A chain has thousands of steps, so only those for a person are."""
    db = space.refresh_view()
    in_inbox = {item.task for item in attention.inbox_items if item.task}
    for_person = in_inbox | task_lists.list_reserved_step_ids(db)
    steps = [task for task in task_lists.list_tasks(db, -1, ids=for_person) if task.body.step]
    return [*task_lists.list_tasks(db, -1, steps=False), *steps]


def _read_answers(
    space: LocalSpace, tasks: Sequence[Task], rows: Sequence[TaskListRow]
) -> dict[str, str]:
    """Return the chosen answer of each of `rows` that only a person could answer."""
    shown = {row.card.task for row in rows if row.card.stage != "dropped"}
    questions = [task for task in tasks if task.body.needs_person and task.id in shown]
    reader = AnswerReader(space)
    answers = {}
    for task in questions:
        if chosen := reader.read_decision(task).chosen:
            answers[task.id] = summarize_answer(space, task, chosen)
    return answers


def _iter_goals(space: LocalSpace, attention: Attention) -> Iterator[ListedGoal]:
    view = space.read_snapshot()
    statuses = {status.task: status for status in attention.facts.goals}
    waits = describe_goal_waits(attention.facts.goals, attention.next_actors)
    for goal in list_goals(view):
        _, task = read_person_decision(view, goal)
        status = statuses.get(task)
        yield ListedGoal(
            task=task,
            title=status.title if status else read_goal_text(space, goal).heading,
            members=[*goal.tasks, *goal.questions],
            status=status,
            is_waiting=task in waits,
        )


def _read_end_times_ms(space: LocalSpace, tasks: Sequence[Task]) -> dict[str, int]:
    """Return when each of `tasks` last changed its state, or else when it was added."""
    timestamps = {task.id: task.at for task in tasks}
    for (task, _), edit in read_latest_edits(space.refresh_view(), ["state"]).items():
        timestamps[task] = edit.at
    return {task: timestamp_to_millis(at) for task, at in timestamps.items()}


def _sort_like_inbox(rows: list[TaskListRow], attention: Attention) -> None:
    places = {item.task: place for place, item in enumerate(sort_for_inbox(attention.items))}
    rows.sort(key=lambda row: places.get(row.card.task, len(attention.items)))
