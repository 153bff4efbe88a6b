"""The form "Add a task": what it offers, and its refusals in the words of its own labels."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.records.runs import list_runs_ended_since
from waggle.base.errors import WaggleError
from waggle.base.utils.text import quote_title
from waggle.core.ledger.requests import list_offered_names, load_task_offers, require_no_values
from waggle.core.state.assignees import matches_assignee
from waggle.core.state.question_terms import lacks_agents
from waggle.core.state.task_entries import INDEPENDENT_ATTEMPTS_MAX, TITLE_CHARS_MAX, TaskAdd
from waggle.interfaces.web.item_forms import RESERVED_FIELDS
from waggle.workqueue.settings.policy_sources import read_committed_policy

if TYPE_CHECKING:
    from waggle.interfaces.commands.context import Context
    from waggle.interfaces.commands.tasks.add import TaskAddRequest

FIELDS = ("title", "details", "answer", "assignee", "depends", "attempts", "review")
"""The form's fields. A request can also have any other option of `task add`, such as `prompt`."""
RECENT_AGENTS_MS = 30 * 24 * 3600_000
"""How long an agent is offered after its last run."""


class NewTaskChoices(Struct, frozen=True):
    """Who can do a task. These are names, and never the commands that they stand for."""

    agents: Sequence[str]
    effects: Sequence[str]
    attempts_max: int = INDEPENDENT_ATTEMPTS_MAX


def read_choices(context: Context) -> NewTaskChoices:
    """Return the agents that the project names or has used lately, and this device's effects."""
    view = context.space.read_snapshot()
    runs = list_runs_ended_since(view.db, max(0, context.runtime.now_ms() - RECENT_AGENTS_MS))
    names = {run.name for run in runs if view.trusts(run.replica)}
    for agent in read_committed_policy(context.checkout).agents:
        with suppress(WaggleError):  # the worker reports an agent that it cannot start
            names.add(resolve_agent_spec(agent).name)
    # A task that is given to an agent with the name of an effect would run that effect.
    names.difference_update(list_offered_names(context.space))
    return NewTaskChoices(sorted(drop_later_runs(names)), list(_iter_task_effects(context)))


def drop_later_runs(names: Collection[str]) -> list[str]:
    """Return `names` without those like `claude.2`, which is a second run of `claude`."""
    stems = {name: name.rpartition(".")[0] for name in names}
    return [
        name for name, stem in stems.items() if not (stem in names and matches_assignee(name, stem))
    ]


def _iter_task_effects(context: Context) -> Iterator[str]:
    """Yield the effects that need no value, since a task cannot give one."""
    for name in list_offered_names(context.space):
        with suppress(WaggleError):  # it needs a value, so the form leaves it out
            require_no_values(name, load_task_offers(context.space)[name])
            yield name


def convert_details(fields: Mapping[str, Sequence[str]]) -> Mapping[str, Sequence[str]]:
    """Return `fields` with a prompt in place of the details, if they have any."""
    converted = dict(fields)
    details = "".join(converted.pop("details", ()))
    if details.strip():
        # Agents get the prompt instead of the title, which details would not repeat.
        title = fields.get("title", [""])[0]
        converted["prompt"] = [f"{title}\n\n{details}"]
    return converted


def require_valid_task(
    context: Context, request: TaskAddRequest, fields: Mapping[str, Sequence[str]]
) -> None:
    """Raise `invalid` if the form's `fields` do not fit together, or are out of date.

    The errors of `task add` name its options. They are left to a request that has other fields.
    """
    filled = {name for name, values in fields.items() if any(values)}
    if not filled <= {*FIELDS, *RESERVED_FIELDS}:
        return
    if not request.title.strip():
        raise _refuse("its title is blank", "Say in one line what should be done.")
    if len(request.title) > TITLE_CHARS_MAX:
        problem = f"its title is longer than {TITLE_CHARS_MAX} characters"
        raise _refuse(problem, "Shorten the title, and put the rest into the details.")
    if request.attempts > INDEPENDENT_ATTEMPTS_MAX:
        problem = f"waggle compares at most {INDEPENDENT_ATTEMPTS_MAX} attempts"
        raise _refuse(problem, "Ask for fewer attempts.")
    _require_suitable_assignee(context, request)
    for task in map(context.resolve_task, request.depends):
        if task.state == "dropped" or not task.visible:
            fate = "dropped" if task.visible else "removed"
            problem = f"it would start after {quote_title(task.body.title)}, which was {fate}"
            raise _refuse(problem, "Choose another task under “Starts after”, or “Nothing”.")


def _require_suitable_assignee(context: Context, request: TaskAddRequest) -> None:
    name = request.assignee or ""
    is_effect = name in list_offered_names(context.space)
    if is_effect and request.answer:
        raise _refuse(
            f"the effect “{name}” runs a command, and gives no answer",
            "Choose an agent under “Done by”, or “A change” under “Result”.",
        )
    if lacks_agents(TaskAdd(title=request.title, attempts=request.attempts, assignee=name)):
        raise _refuse(
            f"each attempt needs another agent, and only “{name}” may do this task",
            "Choose “Any agent” under “Done by”, or ask for 1 attempt.",
        )


def _refuse(problem: str, next_step: str) -> WaggleError:
    return WaggleError("invalid", f"the task was not added, because {problem}", next_step)
