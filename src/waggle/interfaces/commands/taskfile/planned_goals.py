"""The goal of a plan, which is added with the plan's tasks, by `plan` or by a later `import`."""

from __future__ import annotations

import os
from collections.abc import Sequence

import msgspec

from waggle.base.utils import local_files
from waggle.base.utils.files import read_saved_file, write_private_file
from waggle.core.state.task_entries import TaskAdd
from waggle.interfaces.commands.context import Context
from waggle.workqueue.goals.rounds import GoalTerms, add_first_round

_GOAL_SUFFIX = ".goal.json"


def save_goal(plan_path: str, terms: GoalTerms) -> None:
    """Keep `terms` beside the plan at `plan_path`, where no agent's text is."""
    write_private_file(plan_path + _GOAL_SUFFIX, msgspec.json.encode(terms).decode())


def load_goal(context: Context, path: str) -> GoalTerms | None:
    """Return the goal of the file `path`, if `plan` has written that file with one."""
    path = os.path.realpath(path)
    plans_dir = os.path.realpath(local_files.PLANS.get_path(context.repository.store_dir))
    if os.path.dirname(path) != plans_dir or context.in_race:
        return None
    return read_saved_file(path + _GOAL_SUFFIX, GoalTerms, "run `waggle plan` again")


def open_goal_files(task: TaskAdd, terms: GoalTerms | None) -> TaskAdd:
    """Return `task` with leave to change the files that the test of its goal takes from agents."""
    if terms is None or task.wants_answer:
        return task
    return msgspec.structs.replace(task, work=terms.work)


def add_goal(
    context: Context, path: str, terms: GoalTerms, tasks: Sequence[str], template: TaskAdd
) -> str:
    """Make `tasks` the first round of the plan at `path`, once. Return the goal's question."""
    key = f"goal {os.path.basename(os.path.realpath(path))}"
    return add_first_round(context.space, context.agent, key, terms, tasks, template)
