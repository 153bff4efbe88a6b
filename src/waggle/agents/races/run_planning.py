"""Planning the runs of a race, and checking that its task may run on this device.

A run is an agent's command line with a unique name. It waits until a race executes it.
"""

from __future__ import annotations

import itertools
import os
import shlex
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.records.runs import RunPlan, list_runs
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Agent, format_writer
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts
from waggle.core.state.claims import TaskClaim
from waggle.core.state.fences import update_fences
from waggle.core.state.task_entries import fill_unset_fields
from waggle.core.state.tasks import Task, TaskAdd
from waggle.isolation.worktree import commits

_SHELL_OPERATORS = frozenset({"|", "||", "&", "&&", ";", "<", ">", ">>", "2>", "2>&1", "&>"})
"""Tokens that only a shell can interpret."""
CLAIM_LEASE_S = 14 * 24 * 3600
"""How long a race claims its task: long enough for the user to apply or abandon a candidate."""


def require_raceable_task(space: LocalSpace, task: Task, *, allow_trusted: bool = False) -> Task:
    """Return `task` if it is safe to run its commands and send its text to agents on this device.

    Raises `not_allowed` for another device's task, unless `allow_trusted` is set and that device is
    trusted. Also raises it if an untrusted device edited the title or prompt.
    """
    view = space.read_snapshot()
    device = get_writer_replica(task.by)
    if device != space.replica and not (allow_trusted and view.trusts(device)):
        trust_hint = (
            f"If that device is yours, run `waggle members trust {device[:8]} --operator --reason "
            "TEXT`."
        )
        raise WaggleError(
            "not_allowed",
            "nothing was started, because this task was added on another device. A race would "
            "run that device's prompt and test commands on this machine",
            trust_hint
            if allow_trusted
            else "Add your own task with `waggle race`, or check this task's candidates manually.",
        )
    if writer := prompts.find_untrusted_editor(space, task.id):
        raise WaggleError(
            "not_allowed",
            f"nothing was started, because {format_writer(writer)} edited this task's "
            "instructions on a device that you do not trust",
            f"Read the task with `waggle task show {shorten_id(task.id)}`, then set its "
            f"instructions yourself: `waggle task edit {shorten_id(task.id)} --title TITLE "
            "--prompt TEXT`.",
        )
    return apply_local_terms(space, task)


def apply_local_terms(space: LocalSpace, task: Task) -> Task:
    """Return `task` with the tests and setup that a race here has set where it has none."""
    body = fill_unset_fields(space.refresh_view(), task.id, space.replica, task.body)
    return replace(task, body=body)


def create_race_task(
    space: LocalSpace,
    body: TaskAdd,
    agents: Sequence[str],
    by: Agent,
    *,
    key: str | None = None,
    content: Mapping[str, bytes] | None = None,
) -> str:
    """Add a race's task and plan its runs, each in one transaction, and return the task's ID.

    Raises `invalid` for an invalid agent command, and `held` if the prompt may contain a secret.
    """
    for spec in agents:  # validate first, so that an invalid agent leaves no task behind
        command_lines.resolve_agent_spec(spec)
    task = space.append(Draft(body=body, key=key, content=content or {}), by)
    if task.fresh or not list_runs(space.refresh_view(), task.id, space.replica):
        plan_runs_and_claim_task(space, task.id, agents, by)
    update_fences(space, [task.id])
    return task.id


def plan_runs_and_claim_task(
    space: LocalSpace, task: str, agents: Sequence[str], by: Agent, key: str | None = None
) -> None:
    """Plan a run on `task` for each agent, and claim the task to show that it is in progress.

    Do nothing if `key` was already used. Raises `invalid` for an invalid agent command.
    """
    if key is not None and space.journal.find_by_key(space.name, key) is not None:
        return
    plans: list[RunPlan] = []
    for spec in agents:
        plans.append(build_next_run_plan(space, task, spec, plans))
    claim = Draft(body=TaskClaim(task=task, lease_s=CLAIM_LEASE_S), key=key)
    space.append_all([claim, *(Draft(body=plan) for plan in plans)], by)


def build_next_run_plan(
    space: LocalSpace, task: str, spec: str, planned: Sequence[RunPlan] = ()
) -> RunPlan:
    """Return the plan for another run of `task` on this device, after those in `planned`.

    The agent is named after its command, with a number appended if that name is taken. Raises
    `invalid` for an invalid agent command.
    """
    command = command_lines.resolve_agent_spec(spec)
    slot_by_name = {
        run.name: run.slot for run in list_runs(space.refresh_view(), task, space.replica)
    }
    slot_by_name |= {run.name: run.slot for run in planned}
    name = command.name[:NAME_CHARS_MAX]
    numbered_names = (f"{name[: NAME_CHARS_MAX - 5]}.{suffix}" for suffix in itertools.count(2))
    names = itertools.chain([name], numbered_names)
    return RunPlan(
        task=task,
        slot=max(slot_by_name.values(), default=0) + 1,
        name=next(option for option in names if option not in slot_by_name),
        command=command_lines.abbreviate_home(spec),
        model=command.model,
        vendor=command.vendor,
    )


def anchor_command_paths(spec: str, repository: Repository, base: str, cwd: str) -> str:
    """Rewrite the file arguments of `spec` so that they resolve from the root of any worktree.

    An argument that names a file in `cwd` becomes relative to the repository root if the base
    commit has that file, and absolute otherwise. `python agent.py` therefore works from a
    subdirectory, even if agent.py was never committed. See also `launcher.relativize_argv`.

    Raises `invalid` if the command needs a shell.
    """
    line = command_lines.split_agent_spec(spec)[2]
    try:
        args = shlex.split(line)
    except ValueError:
        return spec
    if args and command_lines.is_endpoint(spec):  # its arguments are not files
        return spec
    operator = next((arg for arg in args if arg in _SHELL_OPERATORS and arg in spec.split()), None)
    if operator is not None:
        raise WaggleError(
            "invalid",
            f"--agent {spec!r}: the command does not run in a shell, so {operator} would be "
            "passed as an argument; nothing was started",
            "To run the command in a shell, write --agent \"NAME=sh -c '...'\". If you do mean "
            "an argument, put it in quotes.",
        )
    anchored_args = list(args)
    repo_root = repository.work_tree or cwd
    for index, arg in enumerate(args):
        path = os.path.join(cwd, arg)
        if os.path.isabs(arg) or not os.path.isfile(path):
            continue
        if index == 0 and os.sep not in arg:
            continue  # a program on PATH
        repo_path = os.path.relpath(os.path.realpath(path), os.path.realpath(repo_root))
        status, _ = commits.open_common_git(repository).run_with_status(
            "cat-file", "-e", f"{base}:{repo_path}", ok_statuses=(0, 1, 128)
        )
        if status:
            anchored_args[index] = path
        elif repo_path != os.path.normpath(arg):
            anchored_args[index] = (
                repo_path if os.sep in repo_path else os.path.join(".", repo_path)
            )
    prefix = spec.strip().removesuffix(line)
    return spec if anchored_args == args else f"{prefix}{shlex.join(anchored_args)}"
