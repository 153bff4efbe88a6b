"""Asking an agent a question about a commit. Any changes that it makes are discarded."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.logins.credentials import LoginManager
from waggle.agents.runs import answer_copies
from waggle.agents.runs.client_sandbox import create_login_manager, wrap_client_command
from waggle.agents.runs.session_files import read_session_files
from waggle.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    TranscriptSummary,
)
from waggle.sandbox import process
from waggle.sandbox.base import ProgramStart
from waggle.sandbox.network.gateway import NetworkGateway
from waggle.sandbox.network.hosts import describe_denied_hosts
from waggle.sandbox.process import ProcessEnd
from waggle.sandbox.services.run import ServiceRun
from waggle.state.query_costs import AskEnd
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.utils.files import remove_if_present, write_file
from waggle.worktree import agent_home, run_dirs
from waggle.worktree.run_dirs import Worktree

ANSWER_BYTES_MAX = 256 * 1024
"""The maximum number of bytes that are read from an answer."""
_TEMPLATE_TIME_S = 1_000_000_000
"""The modification time that marks an answer file as untouched."""


class ClientAnswer(Struct, frozen=True, kw_only=True):
    """An agent's answer to a query."""

    spec: str
    """The agent as the user specified it."""
    command: command_lines.AgentCommand
    summary: TranscriptSummary
    process_end: ProcessEnd
    text: str
    """The content of the answer file, or everything the agent said if there is no such file."""
    is_from_file: bool = False
    is_too_long: bool = False
    """Whether `text` is only the start of the answer, which exceeds ANSWER_BYTES_MAX."""
    final_message: str = ""
    denied_hosts: tuple[str, ...] = ()
    """The hosts that the network allow-list kept the agent from reaching."""

    def build_cost_entry(self, name: str, task: str | None = None) -> AskEnd:
        """Return the log entry for this query's cost. `name` is the agent's role."""
        return AskEnd(
            command=command_lines.abbreviate_home(self.spec),
            name=name,
            task=task,
            tokens=self.summary.tokens,
            cost_microusd=self.summary.cost_microusd,
        )


class _FullTranscriptReader(TranscriptReader):
    """A transcript reader that keeps all of a client's messages, not only the last one."""

    def __init__(self, output_format: OutputFormat | None) -> None:
        super().__init__(output_format, lambda: datetime.fromtimestamp(0, UTC))
        self.messages: list[str] = []

    def record_message(self, message: object) -> str:
        self.messages.append(str(message))
        return super().record_message(message)


async def query_agent(  # noqa: PLR0913 - the arguments are independent
    test_env: TestEnvironment,
    base: str,
    spec: str,
    prompt: str,
    directory: str,
    log_path: str,
    *,
    timeout_s: float,
    run_label: str,
    answer_file: str | None = None,
    answer_template: str = "",
    attachments: Sequence[str] = (),
    on_answer: Callable[[ClientAnswer], object] = lambda _answer: None,
    on_warning: Callable[[str], object] = lambda _message: None,
) -> ClientAnswer:
    """Send `prompt` to an agent in a temporary checkout of `base` in `directory`.

    Its output goes to `log_path`. `run_label` becomes WAGGLE_RUN. `answer_file` is a file at the
    root of the checkout to which it can write its answer. It starts as `answer_template` and counts
    only once the agent saves it. `on_answer` receives the answer of every agent that started, even
    if it fails or this call is cancelled, so that its cost is always counted. `on_warning` is told
    which of the client's settings do not apply, and which hosts it was denied. `attachments` are
    the files with long answers that `prompt` names, of which the agent gets copies.
    """
    command = command_lines.resolve_agent_spec(spec)
    tree = await runner.check_out_commit(test_env, directory, base)
    logins = create_login_manager(test_env)
    ended, gateway = asyncio.Event(), NetworkGateway()
    login_task = asyncio.create_task(logins.sync_periodically(ended))
    services = ServiceRun("reviewer", test_env.warn)
    try:
        remove_if_present(log_path)
        _reset_answer_file(tree.tree, answer_file, answer_template)
        start, stdin = await asyncio.to_thread(
            _build_start_and_stdin,
            test_env,
            logins,
            (gateway, services),
            tree,
            command,
            prompt,
            attachments,
            run_label,
        )
        for warning in logins.take_warnings():
            on_warning(warning)
        pid_file = f"{directory}.process"
        agent_process = await process.start_program(start, stdin, log_path, pid_file)
        process_end = ProcessEnd(exit=1, timed_out=False, duration_ms=0)
        try:
            process_end = await process.wait_for_process(
                agent_process, timeout_s, pid_file, log_path
            )
            process.remove_pid_file(pid_file)
            services.raise_for_failure(log_path, was_stopped=process_end.timed_out)
        finally:
            answer = _read_answer(spec, tree, log_path, process_end, answer_file, on_warning)
            on_answer(answer)
    finally:
        gateway.close()
        await services.close()
        ended.set()
        logins.sync_and_untrack_home(tree.home)
        await asyncio.to_thread(run_dirs.remove_run_dir, directory)
        await login_task
    await asyncio.to_thread(gateway.record_refused_ports, log_path)
    if gateway.denied_hosts:
        on_warning(describe_denied_hosts(gateway.denied_hosts))
    return replace(answer, denied_hosts=tuple(gateway.denied_hosts))


def _reset_answer_file(tree: str, name: str | None, template: str) -> None:
    if not name:
        return
    path = os.path.join(tree, name)
    remove_if_present(path)
    if template:
        write_file(path, template.encode())
        os.utime(path, (_TEMPLATE_TIME_S, _TEMPLATE_TIME_S))


def _read_answer_file(tree: str, name: str) -> bytes | None:
    """Return the start of the file `name`, or None if the agent has not saved it."""
    content = agent_home.read_file_start(tree, name, ANSWER_BYTES_MAX + 1)
    if content and os.lstat(os.path.join(tree, name)).st_mtime == _TEMPLATE_TIME_S:
        return None
    return content


def _build_start_and_stdin(
    test_env: TestEnvironment,
    logins: LoginManager,
    access: tuple[NetworkGateway, ServiceRun],
    tree: Worktree,
    command: command_lines.AgentCommand,
    prompt: str,
    attachments: Sequence[str],
    run_label: str,
) -> tuple[ProgramStart, bytes]:
    copies = answer_copies.copy_files_into_run(test_env.sandbox, tree, attachments)
    prompt = answer_copies.refer_to_copies(prompt, copies)
    launch = command_lines.build_launch(
        command,
        prompt,
        sandboxed=test_env.sandbox.capabilities.runs_unattended,
        can_nest=test_env.sandbox.supports_nesting,
    )
    variables = {**launch.env, "WAGGLE_RUN": run_label}
    gateway, services = access
    start = wrap_client_command(
        test_env,
        logins,
        tree,
        command,
        launch.argv,
        variables=variables,
        gateway=gateway,
        services=services,
    )
    return start, launch.stdin


def _read_answer(
    spec: str,
    tree: Worktree,
    log_path: str,
    process_end: ProcessEnd,
    answer_file: str | None,
    on_warning: Callable[[str], object],
) -> ClientAnswer:
    command = command_lines.resolve_agent_spec(spec)
    file_content = _read_answer_file(tree.tree, answer_file) if answer_file else None
    reader = _FullTranscriptReader(command.output_format)
    reader.replay_log(log_path)
    reader.finish(process_end.exit)
    for warning in read_session_files(reader, command.client, tree.home):
        on_warning(warning)
    if file_content is not None:
        content = file_content
    elif reader.messages:
        separator = "" if command.output_format and command.output_format.streams_pieces else "\n"
        content = separator.join(reader.messages).encode(errors="replace")
    else:
        content = agent_home.read_file_start(*os.path.split(log_path), ANSWER_BYTES_MAX + 1) or b""
    return ClientAnswer(
        spec=spec,
        command=command,
        summary=reader.summary,
        process_end=process_end,
        text=content[:ANSWER_BYTES_MAX].decode(errors="replace"),
        is_from_file=file_content is not None,
        is_too_long=len(content) > ANSWER_BYTES_MAX,
        final_message=reader.final_message.text,
    )
