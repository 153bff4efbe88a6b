"""The `plan` command, in which an agent proposes tasks for a goal and the user selects them."""

from __future__ import annotations

import os
import shlex
import tempfile
import textwrap
from collections.abc import Collection, Iterator, Sequence
from hashlib import blake2b
from typing import Annotated

import msgspec

from waggle.agents import command_lines
from waggle.agents.races import run_planning
from waggle.agents.runs.query import Payer, query_agent
from waggle.base.errors import EXIT_PARTIAL, WaggleError
from waggle.base.git.lookups import read_committed_file
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.git.subprocess_git import Git
from waggle.base.utils import local_files
from waggle.base.utils.files import read_cache_file, write_private_file
from waggle.base.utils.grouping import group_by
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_dollars,
    join_sentences,
    sanitize_line,
    shorten_id,
)
from waggle.core.state.task_entries import TITLE_CHARS_MAX
from waggle.interfaces.commands import sandbox_options
from waggle.interfaces.commands.context import Context, Durable
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.operation import arg, operation, opt
from waggle.interfaces.commands.price_checks import check_prices
from waggle.interfaces.commands.sandbox_options import SandboxOpt
from waggle.interfaces.commands.taskfile.import_tasks import import_queue_file
from waggle.interfaces.commands.taskfile.planned_goals import save_goal
from waggle.interfaces.commands.tasks.goal_trial import GoalTrial
from waggle.interfaces.commands.worker import plan_goal
from waggle.isolation.sandbox.backend import describe_isolation, needs_isolation_warning
from waggle.isolation.sandbox.network.denials import describe_denied_hosts
from waggle.workqueue.goals.briefing import describe_test
from waggle.workqueue.settings import allow_list
from waggle.workqueue.settings.allowed_agents import require_allowed_agents
from waggle.workqueue.settings.budgets import read_budget
from waggle.workqueue.settings.known_keys import UnknownSettingError
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy, read_policy
from waggle.workqueue.settings.sandbox_access import SandboxOptions, build_test_environment
from waggle.workqueue.settings.suite_config import TestOptions
from waggle.workqueue.taskfile.formats.model import UnimportedPart
from waggle.workqueue.taskfile.importer import ImportOptions
from waggle.workqueue.taskfile.line import QueueLine
from waggle.workqueue.taskfile.proposal import (
    DESCRIPTION_CHARS_MAX,
    PLAN_FILE,
    PROPOSED_TASKS_MAX,
    ProposedLine,
    StoredProposal,
    build_planning_prompt,
    read_proposal,
    save_plan,
    select_lines,
)

PLAN_TIMEOUT_S = 1800.0
"""The time limit for the planning agent."""


class ProposedShape(Model, frozen=True, kw_only=True):
    """A proposed task."""

    number: int
    """Its number in the plan."""
    title: str
    """The title of the task."""
    depends: list[int]
    """The numbers of the tasks that must be done first."""
    priority: int | None
    """Its priority, if the plan gives one."""
    task: str | None
    """Its id, if it was added."""
    wants_answer: bool = False
    """Whether its result is a text, and not a change."""
    description: str = ""
    """What is to be done, beyond the title."""


class Planned(Model, frozen=True, kw_only=True):
    """A plan, and which of its tasks were added."""

    agent: str
    """The agent that made the plan."""
    tasks: list[ProposedShape]
    """The proposed tasks."""
    not_read: list[UnimportedPart]
    """Lines that could not be parsed as tasks, with the reasons."""
    left_out: int
    """How many tasks were proposed beyond the limit."""
    added: int
    """How many of them were added."""
    file: str
    """The path of the plan, in the format that `waggle import` reads."""
    next: str | None
    """The command that adds the tasks, if none was added."""
    tokens: int | None
    """The tokens that the agent used, if its client reports them."""
    cost_microusd: int | None
    """The cost in millionths of a dollar, or None if it was not reported."""
    durable: Durable = Durable()
    """Where the write has been stored."""
    denied_hosts: tuple[str, ...] = ()
    """The hosts that the network allow-list kept the agent from reaching."""
    goal: str | None = None
    """The question that checks the goal, if it was added."""
    rounds: int | None = None
    """The most rounds that the goal can take, if it is checked."""
    goal_test: GoalTrial | None = None
    """How the goal's test did before the work."""


def _format_planned(result: Planned) -> Iterator[str]:
    names = {
        proposed.number: shorten_id(proposed.task) for proposed in result.tasks if proposed.task
    }
    for proposed in result.tasks:
        if proposed.task or not result.added:
            dependencies = [
                names.get(n, str(n)) for n in proposed.depends if n in names or not result.added
            ]
            name = names.get(proposed.number, str(proposed.number))
            yield from _format_task(name, proposed, dependencies)
    for invalid in result.not_read:
        yield join_sentences(
            f"waggle skipped this line of the plan: {sanitize_line(invalid.text, 100)}",
            f"Reason: {sanitize_line(invalid.reason, len(invalid.reason))}",
        )
    if result.left_out:
        yield (
            f"waggle left out {format_count(result.left_out, 'more task')} that the agent "
            f"proposed, because a plan can have at most {PROPOSED_TASKS_MAX} tasks."
        )
    if result.denied_hosts:
        yield describe_denied_hosts(result.denied_hosts)
    if result.cost_microusd:
        yield f"Planning with {result.agent} cost {format_dollars(result.cost_microusd)}."
    if result.next:
        yield (
            f"No task was added. The plan is saved in {result.file}, where you can edit it. To "
            "add its tasks, run:"
        )
        yield f"  {result.next}"
    else:
        yield f"Added {format_count(result.added, 'task')}."
    if result.goal and result.goal_test and result.goal_test.problem:
        yield (
            "No agent will work on these tasks until the goal's test can start. To correct the "
            f"test, run `waggle task edit {shorten_id(result.goal)} --goal-test CMD`."
        )
    elif result.goal:
        yield (
            f"Once they are done, task {shorten_id(result.goal)} checks whether the goal is met. "
            f"The goal may take up to {format_count(result.rounds or 1, 'round')} of tasks in all "
            "(`--rounds`). To start, run `waggle work`."
        )


def _format_task(
    name: str, task: ProposedShape | ProposedLine, dependencies: Sequence[str]
) -> Iterator[str]:
    """Yield a task with its description, which is part of what the user confirms."""
    row = f"{name:>8}  {sanitize_line(task.title, TITLE_CHARS_MAX)}"
    if task.wants_answer:
        row += " (answer)"
    if dependencies:
        row += f"   (after {', '.join(dependencies)})"
    yield row
    for line in textwrap.wrap(sanitize_line(task.description, DESCRIPTION_CHARS_MAX), 88):
        yield f"{'':>8}  | {line}"


@operation(
    "plan",
    example='waggle plan "add a price list: import, show, export" --agent claude',
    show=_format_planned,
    progress_style="progress",
    writes=True,
    status=lambda result: EXIT_PARTIAL if result.not_read else 0,
    race_refusal=(
        "an agent that waggle started cannot make a plan, but it can add a single task with "
        "`waggle task add`"
    ),
)
def plan(  # noqa: PLR0913 - the command's options
    context: Context,
    goal: Annotated[str, arg("GOAL", "what you want to achieve; @FILE reads it from a file")],
    *,
    agent: Annotated[str, opt("the planning agent: a coding client, or a command line", "CMD")],
    test: Annotated[
        tuple[str, ...], opt("a command that tests each task's candidates", "CMD")
    ] = (),
    yes: Annotated[bool, opt("add all tasks without asking")] = False,
    network: sandbox_options.NetworkOpt = (),
    sandbox: SandboxOpt = None,
    port: sandbox_options.PortOpt = (),
    rounds: plan_goal.RoundsOpt = None,
    goal_test: plan_goal.GoalTestOpt = None,
    work: plan_goal.GoalWorkOpt = (),
    protect: plan_goal.GoalProtectOpt = (),
    readable: sandbox_options.ReadableOpt = (),
) -> Planned:
    """Have an agent propose tasks for a goal.

    The agent inspects the repository in a sandbox, and its changes are discarded. You then choose
    which of the tasks to add.

    With --rounds or --goal-test, a last task asks an agent whether the goal is met. If it is not,
    workers add the tasks that this agent proposes as another round, without asking you.
    --goal-test without --rounds allows 3 rounds.

    waggle runs the goal's test once before the planning starts. Later runs ignore the agents'
    changes to the test's own files, so that agents cannot weaken it.
    """
    command_lines.refuse_endpoints([agent], "inspect the repository")
    require_allowed_agents(context.checkout, [agent])
    tests = tuple(map(context.make_cwd_command_portable, test))
    text = context.expand_file_argument(goal)
    ensure_store(context)
    readable = tuple(os.path.abspath(os.path.join(context.cwd, path)) for path in readable)
    request = plan_goal.GoalRequest(
        text=text, rounds=rounds, test=goal_test, work=work, protect=protect
    )
    access = TestOptions(readable=readable, port=port, network=network, sandbox=sandbox)
    terms, trial = plan_goal.build_terms(context, request, access)
    if trial and not yes:
        plan_goal.confirm_doubtful_test(context, trial)
    about_test = describe_test(terms.test, terms.first_run) if terms and terms.test else ""
    prompt = build_planning_prompt(text, about_test)
    options = SandboxOptions(choice=sandbox, network=network, ports=port, readable=readable)
    path, proposal = _load_or_request_proposal(context, prompt, agent, options)
    if terms:
        save_goal(path, terms)
    selected = (
        range(1, len(proposal.lines) + 1)
        if yes
        else _ask_user_which_tasks_to_add(context, proposal.lines)
    )
    tasks, not_read, question = _add_selected_tasks(context, path, proposal.lines, selected, tests)
    return Planned(
        agent=proposal.agent,
        tasks=[_build_proposed_task_model(line, tasks.get(line.seq)) for line in proposal.lines],
        not_read=[*proposal.not_read, *not_read],
        left_out=proposal.left_out,
        added=len(tasks),
        file=path,
        next=None if selected else _build_import_command(context, path, test),
        tokens=proposal.tokens,
        cost_microusd=proposal.cost_microusd,
        denied_hosts=proposal.denied_hosts,
        goal=question,
        rounds=terms.rounds_max if terms else None,
        goal_test=trial,
    )


def _build_import_command(context: Context, path: str, tests: Sequence[str]) -> str:
    relative_path = os.path.relpath(path, context.cwd)
    arguments = ["import", min(relative_path, path, key=len)]
    return context.format_follow_up_command(
        shlex.join([*arguments, *(argument for test in tests for argument in ("--test", test))])
    )


# --- proposing -----------------------------------------------------------------------------------


def _load_or_request_proposal(
    context: Context, prompt: str, agent: str, options: SandboxOptions
) -> tuple[str, StoredProposal]:
    """Return the path of the plan and its proposal. A retry with the same key pays no agent."""
    key = context.get_stored_idempotency_key()
    name = blake2b(key.encode() if key else context.runtime.entropy(16), digest_size=4)
    plans_dir = local_files.PLANS.get_path(context.space.store_dir)
    path = os.path.join(plans_dir, f"{name.hexdigest()}.md")
    if key and (cached := read_cache_file(f"{path}.json", StoredProposal)):
        return path, cached
    proposal = _request_proposal(context, prompt, agent, path, options)
    write_private_file(f"{path}.json", msgspec.json.encode(proposal).decode())
    save_plan(path, proposal.lines)
    return path, proposal


def _request_proposal(
    context: Context, prompt: str, agent: str, path: str, options: SandboxOptions
) -> StoredProposal:
    """Ask an agent for tasks. Raise `failed` if it fails or proposes none."""
    base = resolve_head_commit(context.cwd_repository)
    project = _read_planning_policy(context, base)
    options = msgspec.structs.replace(options, env=project.env)
    test_env = build_test_environment(context.checkout, context.runtime, options)
    test_env = msgspec.structs.replace(test_env, budget=read_budget(context.checkout))
    check_prices(context, [agent], test_env.budget)
    spec = run_planning.anchor_command_paths(agent, context.repository, base, context.cwd)
    allow_list.announce_allow_list(context.checkout, test_env.sandbox)
    if needs_isolation_warning(test_env.sandbox):
        context.emit("warning", describe_isolation(test_env.sandbox))
    context.emit(
        "planning", f"{command_lines.resolve_agent_spec(spec).name} is inspecting the repository"
    )
    os.makedirs(os.path.dirname(path), exist_ok=True)
    log_path = f"{path}.log"
    answer = context.run_async(
        query_agent(
            test_env,
            base,
            spec,
            prompt,
            tempfile.mkdtemp(prefix="plan-", dir=context.worktrees_dir),
            log_path,
            payer=Payer(context.space, context.agent, "plan"),
            timeout_s=PLAN_TIMEOUT_S,
            run_label="plan",
            answer_file=PLAN_FILE,
            on_warning=lambda message: context.emit("warning", message),
        )
    )
    return read_proposal(answer, log_path)


def _read_planning_policy(context: Context, base: str) -> WorkPolicy:
    """Return the settings in `base`. Planning needs no valid ones, unless they have a budget."""
    try:
        return read_policy(context.repository, base)
    except UnknownSettingError:  # it may be a misspelt budget
        raise
    except WaggleError:
        git = Git(context.repository.git_dir)
        if b"budget" in read_committed_file(git, base, POLICY_FILE):
            raise
        return WorkPolicy()


# --- selecting -----------------------------------------------------------------------------------


def _ask_user_which_tasks_to_add(
    context: Context, lines: Sequence[ProposedLine]
) -> Collection[int]:
    """Ask the user at the terminal which tasks to add, and return their numbers."""
    rows = ["\n".join(_format_task(line.seq, line, line.depends)) for line in lines]
    prompt = "Press 1 to add all tasks, 2 to confirm each one, or any other key to add none."
    key = context.prompt_choice("\n".join([*rows, prompt]), 2)
    if key == 1:
        return range(1, len(lines) + 1)
    selected = []
    for number, row in enumerate(rows, 1):
        if key == 2 and context.prompt_choice(
            f"{row}\nPress 1 to add this task, or any other key to skip it.", 1
        ):
            selected.append(number)
    return selected


def _add_selected_tasks(
    context: Context,
    path: str,
    lines: Sequence[QueueLine],
    selected: Collection[int],
    tests: tuple[str, ...],
) -> tuple[dict[str, str], list[UnimportedPart], str | None]:
    """Add the selected tasks. Return their ids by number, the rejected lines and the goal."""
    if not selected:
        return {}, [], None
    selected_lines = select_lines(lines, selected)
    save_plan(path, selected_lines)
    imported = import_queue_file(context, path, tests, ImportOptions(is_new_list=True))
    ids = group_by(imported.added, lambda task: context.resolve_task(task).body.title)
    ids_by_number = {
        line.seq: ids[line.title].pop(0) for line in selected_lines if ids.get(line.title)
    }
    return ids_by_number, imported.not_read, imported.goal


def _build_proposed_task_model(line: ProposedLine, task: str | None) -> ProposedShape:
    return ProposedShape(
        number=int(line.seq),
        title=line.title,
        depends=[int(dependency) for dependency in line.depends],
        priority=line.priority,
        task=task,
        wants_answer=line.wants_answer,
        description=line.description,
    )
