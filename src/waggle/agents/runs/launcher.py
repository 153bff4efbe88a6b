"""Starting an agent's process: its command line, environment and ports in the sandbox."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.logins.credentials import LoginManager
from waggle.agents.records.runs import Run
from waggle.agents.runs import answer_copies, schema_options
from waggle.agents.runs.client_sandbox import wrap_client_command
from waggle.agents.runs.instructions import describe_answer_format, describe_services
from waggle.agents.runs.memory_note import SharedMemory, describe_shared_memory
from waggle.agents.runs.reports import REPORT_FILE
from waggle.core.log.format.entry import Agent
from waggle.core.state.tasks import Task
from waggle.isolation.clients import get_client
from waggle.isolation.clients.files import ClientWarning
from waggle.isolation.sandbox.base import ProgramStart
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.services.run import ServiceRun
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.changes.relative_paths import strip_leading_cd
from waggle.testrunner.runs.missing_files import describe_missing_files
from waggle.testrunner.runs.runner import TestEnvironment

PORTS_PER_AGENT = 10
"""The number of ports that each agent gets for its own servers."""
PROMPT_CHARS_MAX = 30_000
"""A longer prompt is left out of the environment, whose size is limited."""


def build_program_start_and_stdin(  # noqa: PLR0913 - the arguments are independent
    test_env: TestEnvironment,
    logins: LoginManager,
    tree: Worktree,
    command: command_lines.AgentCommand,
    task: Task,
    *,
    prompt: str,
    session: str | None,
    variables: Mapping[str, str],
    broker: str,
    gateway: NetworkGateway,
    services: ServiceRun,
    memory: SharedMemory,
    users_text: str = "",
    other_tasks: str = "",
    attachments: Sequence[str] = (),
    schema: str | None = None,
) -> tuple[ProgramStart, bytes]:
    """Return how to start `command` on `task` in `tree`, and its standard input.

    `attachments` are the files with long answers, of which the agent gets copies. `schema` is a
    result of `select_schema`. `users_text` is the part of `prompt` that the user wrote.
    """
    directory, tests = task.body.folder or "", task.body.tests
    if not os.path.isdir(os.path.join(tree.tree, directory)):
        directory = ""  # the user was in a directory that git does not track
    copies = answer_copies.copy_files_into_run(test_env.sandbox, tree, attachments, directory)
    prompt = answer_copies.refer_to_copies(prompt, copies)
    if copies and "WAGGLE_PROMPT" in variables:
        whole_prompt = answer_copies.refer_to_copies(variables["WAGGLE_PROMPT"], copies)
        variables = {**variables, "WAGGLE_PROMPT": whole_prompt}
    if task.body.wants_answer:
        prompt += describe_answer_format(command, task)
        variables = {**variables, "WAGGLE_ANSWER": "1"}
    context = describe_services(command, test_env.sandbox.policy.services)
    command = replace(command, argv=relativize_argv(command.argv, tree.tree, directory))
    command, instruction = schema_options.add_schema_option(command, schema, test_env.sandbox, tree)
    if instruction:
        prompt += f"\n- {instruction}"
    sandboxed = test_env.sandbox.capabilities.runs_unattended
    tests = tuple(dict.fromkeys([*tests, *(strip_leading_cd(directory, test) for test in tests)]))
    memory_note = _build_memory_note(command, memory, directory, tests, sandboxed=sandboxed)
    notes = _drop_empty({"WAGGLE_MEMORY": memory_note, "WAGGLE_OTHER_TASKS": other_tasks})
    if command.output_format:  # a plain command may search its prompt for keywords
        context += "".join(f"\n\n{note}" for note in notes.values())
    launch = command_lines.build_launch(
        command,
        _replace_nul(prompt) + context,
        sandboxed=sandboxed,
        can_nest=test_env.sandbox.supports_nesting,
        tests=tests,
        session=session,
    )
    start = wrap_client_command(
        test_env,
        logins,
        tree,
        command,
        launch.argv,
        variables={**launch.env, **variables, **notes},
        gateway=gateway,
        services=services,
        broker=broker,
        directory=directory,
    )
    users_text = answer_copies.refer_to_copies(users_text, copies)
    missing_files = describe_missing_files(test_env.sandbox, tree, task, users_text)
    logins.add_warnings([ClientWarning(text) for text in missing_files])
    return start, launch.stdin


def _drop_empty(notes: Mapping[str, str]) -> dict[str, str]:
    return {name: note for name, note in notes.items() if note}


def _build_memory_note(
    command: command_lines.AgentCommand,
    memory: SharedMemory,
    directory: str,
    tests: Sequence[str],
    *,
    sandboxed: bool,
) -> str:
    """Return the note on `memory`, with only the instructions that `command` can follow."""
    if not get_client(command.client).runs_commands:
        return ""
    is_plain = command.output_format is None  # nothing restricts what it runs
    can_call = is_plain or command_lines.can_call_waggle(command, sandboxed=sandboxed, tests=tests)
    return describe_shared_memory(memory, directory, can_call_waggle=can_call)


def build_run_env_vars(space: str, run: Run, by: Agent, prompt: str, home: str) -> dict[str, str]:
    """Return the environment variables that tell an agent about its `run`."""
    ports = allocate_ports(run.task, run.slot)
    values = {
        "PORT": str(ports[0]),
        "WAGGLE_PORTS": f"{ports[0]}-{ports[-1]}",
        "WAGGLE_PROMPT": _replace_nul(prompt) if len(prompt) < PROMPT_CHARS_MAX else None,
        "WAGGLE_TASK": run.task,
        "WAGGLE_SPACE": space,
        "WAGGLE_AGENT": by.name,
        "WAGGLE_RUN": run.label,
        "WAGGLE_MODEL": by.model,
        "WAGGLE_VENDOR": by.vendor,
        "WAGGLE_SESSION": by.session,
        "WAGGLE_REPORT": os.path.join(home, REPORT_FILE),
    }
    return {name: value for name, value in values.items() if value is not None}


def _replace_nul(prompt: str) -> str:
    """Return `prompt` without the one character that no argument or variable can hold."""
    return prompt.replace("\0", "\N{REPLACEMENT CHARACTER}")


def allocate_ports(task: str, slot: int) -> range:
    """Return the ports for a run's servers. Agents may share this machine's network.

    The range is below the ephemeral ports and differs for every run of a race.
    """
    first = 20_000 + (int(task[:8], 16) + slot) % 1_000 * PORTS_PER_AGENT
    return range(first, first + PORTS_PER_AGENT)


def relativize_argv(argv: tuple[str, ...], repo_root: str, directory: str) -> tuple[str, ...]:
    """Make the file arguments in `argv` relative to `directory` instead of `repo_root`."""
    if not directory:
        return argv
    return tuple(
        os.path.relpath(arg, directory)
        if (index or os.sep in arg)
        and not os.path.isabs(arg)
        and os.path.isfile(os.path.join(repo_root, arg))
        else arg
        for index, arg in enumerate(argv)
    )
