"""Asking an agent a question about a commit. Any changes that it makes are discarded."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Sequence
from datetime import datetime
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.budget import ShareRequest
from waggle.agents.logins.credentials import LoginManager
from waggle.agents.records.charges import build_charged_draft
from waggle.agents.records.query_costs import AskEnd
from waggle.agents.runs import answer_copies, sandbox_hints
from waggle.agents.runs.availability import find_outage
from waggle.agents.runs.budget_shares import BudgetShare
from waggle.agents.runs.client_sandbox import create_login_manager, wrap_client_command
from waggle.agents.runs.session_files import read_session_files
from waggle.agents.runs.spending import QueryMeter
from waggle.agents.runs.streams import read_stream
from waggle.base.git.locate import QUERY_MARKER_NAME
from waggle.base.utils.files import remove_if_present, write_file
from waggle.base.utils.text import format_age
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import LocalSpace
from waggle.isolation.clients.output.client_errors import ClientFailure
from waggle.isolation.clients.output.erasures import apply_erasures
from waggle.isolation.clients.output.final_message import (
    MESSAGE_CHARS_MAX,
    WHOLE_MESSAGE_CHARS_MAX,
    strip_terminal_controls,
    truncate_middle,
)
from waggle.isolation.clients.output.reply import FindMark, ModelReply, find_no_mark
from waggle.isolation.clients.output.transcript_parser import TranscriptReader, TranscriptSummary
from waggle.isolation.sandbox import capped_log, process, split_output
from waggle.isolation.sandbox.base import ProgramStart
from waggle.isolation.sandbox.network.denials import describe_denied_hosts
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.sandbox.services.run import Role, ServiceRun
from waggle.isolation.worktree import agent_home, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.runner import TestEnvironment

ANSWER_BYTES_MAX = 256 * 1024
"""The maximum number of bytes that are read from an answer."""
NO_ACCESS = "You see only this message, and cannot open files or run commands."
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
    """The message that counts: the last one with the requested marker, or else the last one."""
    unsettled_text: str = ""
    """A decision and what the agent went on to say. There is no `final_message` then."""
    stderr: str = ""
    """What a plain command printed on standard error. Nothing there can approve or vote."""
    denied_hosts: tuple[str, ...] = ()
    """The hosts that the network allow-list kept the agent from reaching."""

    @property
    def outage(self) -> ClientFailure | None:
        """The client's error, if it is one for which an agent is paused."""
        return find_outage(self.summary.error)


class Payer(Struct, frozen=True):
    """Where the cost of a query is recorded, and so which budgets it counts against."""

    space: LocalSpace
    by: Agent
    role: str
    """What the agent is asked as, such as `reviewer`."""
    task: str | None = None

    def record_cost(self, answer: ClientAnswer) -> None:
        """Append the entry for the cost and outage of `answer`."""
        outage = answer.outage
        body = AskEnd(
            command=command_lines.abbreviate_home(answer.spec),
            name=self.role,
            task=self.task,
            tokens=answer.summary.tokens,
            cost_microusd=answer.summary.cost_microusd,
            priced_as=answer.summary.priced_as,
            outage=outage.kind if outage else "",
            until=outage.until_ms if outage else None,
        )
        self.space.append(build_charged_draft(self.space, body), self.by)


class _Question(Struct, frozen=True, kw_only=True):
    """The arguments of `query_agent` that only a program needs."""

    base: str
    directory: str
    run_label: str
    answer_file: str | None
    answer_template: str
    find_mark: FindMark
    role: Role
    change_base: str | None
    on_warning: Callable[[str], object]


async def query_agent(  # noqa: PLR0913 - the arguments are independent
    test_env: TestEnvironment,
    base: str,
    spec: str,
    prompt: str,
    directory: str,
    log_path: str,
    *,
    payer: Payer,
    timeout_s: float,
    run_label: str,
    answer_file: str | None = None,
    answer_template: str = "",
    attachments: Sequence[str] = (),
    find_mark: FindMark = find_no_mark,
    role: Role = "reviewer",
    change_base: str | None = None,
    on_answer: Callable[[ClientAnswer], object] = lambda _answer: None,
    on_warning: Callable[[str], object] = lambda _message: None,
) -> ClientAnswer:
    """Send `prompt` to an agent in a temporary checkout of `base` in `directory`; see `_check_out`.

    Its output goes to `log_path`. `run_label` becomes WAGGLE_RUN. `answer_file` is a file at the
    root of the checkout to which it can write its answer. It starts as `answer_template` and counts
    only once the agent saves it. For every agent that started, even if it fails or this call is
    cancelled, `payer` records the cost and `on_answer` receives the answer. `on_warning` is told
    which of the client's settings do not apply, and which hosts it was denied. `attachments` are
    the files with long answers that `prompt` names, of which the agent gets copies. `find_mark`
    recognizes the marker that `prompt` asks for. `role` decides how far the project's services are
    confined. An endpoint gets no checkout, and the time limit of `test_env` if that has one.

    Raise BudgetUsedError if a budget of `test_env` keeps the agent from starting or finishing.
    """
    logged_spec = command_lines.abbreviate_home(spec)
    request = ShareRequest(agent=logged_spec, task=payer.task, is_author=False)
    share = BudgetShare(payer.space, test_env.budget, request)

    def finish(answer: ClientAnswer) -> None:
        payer.record_cost(answer)
        on_answer(answer)

    question = _Question(
        base=base,
        directory=directory,
        run_label=run_label,
        answer_file=answer_file,
        answer_template=answer_template,
        find_mark=find_mark,
        role=role,
        change_base=change_base,
        on_warning=on_warning,
    )
    try:
        await share.take(test_env.environ)
        if not command_lines.is_endpoint(spec):
            meter = QueryMeter(share, spec, test_env.environ, _get_stdout_path(log_path))
            return await _query_program(
                test_env, question, meter, prompt, attachments, log_path, timeout_s, finish
            )
        answer = await _query_endpoint(test_env, spec, prompt, attachments, log_path, timeout_s)
        finish(answer)
        return answer
    finally:
        share.release()
        _remove_unused_directory(directory)


async def _query_program(
    test_env: TestEnvironment,
    question: _Question,
    meter: QueryMeter,
    prompt: str,
    attachments: Sequence[str],
    log_path: str,
    timeout_s: float,
    on_answer: Callable[[ClientAnswer], object],
) -> ClientAnswer:
    directory, on_warning = question.directory, question.on_warning
    tree = await _check_out(test_env, directory, question.base, question.change_base)
    logins = create_login_manager(test_env)
    ended, gateway = asyncio.Event(), NetworkGateway()
    login_task = asyncio.create_task(logins.sync_periodically(ended))
    services = ServiceRun(question.role, test_env.warn)
    stdout_path, pid_file = _get_stdout_path(log_path), f"{directory}.process"
    try:
        _reset_output_files(log_path, tree.tree, question.answer_file, question.answer_template)
        build_start = partial(_build_start_and_stdin, test_env, logins, (gateway, services), tree)
        start, stdin = await asyncio.to_thread(
            build_start, meter.command, prompt, attachments, question.run_label
        )
        for warning in logins.take_access_warnings():
            on_warning(warning.text)
        agent_process = await process.start_program(start, stdin, log_path, pid_file, stdout_path)
        process_end = ProcessEnd(exit=1, timed_out=False, duration_ms=0)
        try:
            async with meter.watch(agent_process, tree.home):
                process_end = await _wait_for_exit(agent_process, timeout_s, pid_file, log_path)
            services.raise_for_failure(log_path, was_stopped=process_end.timed_out)
        finally:
            answer = _read_answer(
                meter, tree.home, stdout_path, process_end, question, test_env.now_ms()
            )
            answer = _prefer_answer_file(answer, tree.tree, question.answer_file)
            on_answer(answer)
    finally:
        split_output.remove_streams(stdout_path)
        gateway.close()
        await services.close()
        ended.set()
        logins.sync_and_untrack_home(tree.home)
        await asyncio.to_thread(run_dirs.remove_run_dir, directory)
        await login_task
    answer = await _report_refusals(test_env, answer, gateway, log_path, on_warning)
    meter.raise_if_stopped()
    _explain_failure(test_env, tree, answer, log_path, question.find_mark)
    return answer


async def _check_out(
    test_env: TestEnvironment, directory: str, commit: str, change_base: str | None
) -> Worktree:
    """Check out `commit` for a query, with the target branch at `change_base` or else at `commit`.

    A diff against the target then shows the change that is under review, and no other.
    """
    target = replace(test_env.target, commit=change_base)
    tree = await runner.check_out_commit(replace(test_env, target=target), directory, commit)
    write_file(os.path.join(tree.tree, ".git", QUERY_MARKER_NAME), b"")
    return tree


def _explain_failure(
    test_env: TestEnvironment,
    tree: Worktree,
    answer: ClientAnswer,
    log_path: str,
    find_mark: FindMark,
) -> None:
    """Say what the sandbox hides from an agent that has failed for an unknown reason."""
    is_unexplained = sandbox_hints.has_failed_unexplained(answer.process_end, answer.summary)
    if answer.denied_hosts or not is_unexplained:
        return
    has_worked = answer.is_from_file or bool(answer.summary.tokens or find_mark(answer.text))
    hint = sandbox_hints.explain_failure(
        test_env.sandbox, answer.command, tree, log_path, has_worked=has_worked
    )
    if hint:
        test_env.warn(hint)


async def _report_refusals(
    test_env: TestEnvironment,
    answer: ClientAnswer,
    gateway: NetworkGateway,
    log_path: str,
    on_warning: Callable[[str], object],
) -> ClientAnswer:
    """Report the ports and hosts that the agent could not reach, and add them to `answer`."""
    await asyncio.to_thread(gateway.record_refused_ports, log_path)
    if gateway.denied_hosts:
        on_warning(describe_denied_hosts(gateway.denied_hosts))
        test_env.on_denied(gateway.denied_hosts)
    return replace(answer, denied_hosts=tuple(gateway.denied_hosts))


def _remove_unused_directory(directory: str) -> None:
    with contextlib.suppress(OSError):  # some callers have made it, and it is empty
        os.rmdir(directory)


async def _query_endpoint(
    test_env: TestEnvironment,
    spec: str,
    prompt: str,
    attachments: Sequence[str],
    log_path: str,
    timeout_s: float,
) -> ClientAnswer:
    from waggle.agents.runs import endpoint_calls  # httpx is slow to load

    command = command_lines.resolve_agent_spec(spec)
    assert command.endpoint  # noqa: S101 - the caller has checked that
    call = endpoint_calls.EndpointCall(
        endpoint=command.endpoint,
        prompt=prompt,
        environ=test_env.environ,
        now_ms=test_env.now_ms,
        timeout_s=test_env.request_timeout_s or timeout_s,
        attachments=attachments,
        on_warning=lambda message: test_env.warn(f"{command.name}: {message}"),
    )
    reply = await endpoint_calls.call_endpoint(call)
    remove_if_present(log_path)
    reader = _create_reader(command, test_env.now_ms())
    reader.feed(endpoint_calls.append_to_transcript(log_path, reply))
    process_end = ProcessEnd(exit=int(bool(reply.failure)), timed_out=False, duration_ms=0)
    return build_answer(spec, reader.summary, reader.read_reply(), process_end)


def _create_reader(command: command_lines.AgentCommand, now_ms: int) -> TranscriptReader:
    # Clients name the end of a limit in local time, or as a duration.
    now = datetime.fromtimestamp(now_ms / 1000)  # noqa: DTZ006
    return TranscriptReader(command.output_format, lambda: now)


def describe_access(spec: str, checkout: str, timeout_s: float) -> str:
    """Return the text `checkout` about its files and the time limit for the agent `spec`.

    An endpoint has no files, and it replies in one step, so it cannot plan its time.
    """
    if command_lines.is_endpoint(spec):
        return NO_ACCESS
    return f"{checkout} You have {format_age(round(timeout_s * 1000))} to reply."


def _get_stdout_path(log_path: str) -> str:
    return f"{log_path}.stdout"


async def _wait_for_exit(
    agent_process: asyncio.subprocess.Process, timeout_s: float, pid_file: str, log_path: str
) -> ProcessEnd:
    async with process.copy_streams_to_log(_get_stdout_path(log_path), log_path):
        process_end = await process.wait_for_process(agent_process, timeout_s, pid_file, log_path)
    process.remove_pid_file(pid_file)
    return process_end


def _reset_output_files(log_path: str, tree: str, name: str | None, template: str) -> None:
    """Remove an earlier log, and start the answer file `name`, if any, as `template`."""
    remove_if_present(log_path)
    if not name:
        return
    path = os.path.join(tree, name)
    remove_if_present(path)
    if template:
        write_file(path, template.encode())
        os.utime(path, (_TEMPLATE_TIME_S, _TEMPLATE_TIME_S))


def _prefer_answer_file(answer: ClientAnswer, tree: str, name: str | None) -> ClientAnswer:
    """Return `answer` with the start of the file `name` as its text, if the agent has saved it."""
    if not name:
        return answer
    content = agent_home.read_file_start(tree, name, ANSWER_BYTES_MAX + 1)
    if content is None:
        return answer
    if content and os.lstat(os.path.join(tree, name)).st_mtime == _TEMPLATE_TIME_S:
        return answer
    return replace(
        answer,
        text=content[:ANSWER_BYTES_MAX].decode(errors="replace"),
        is_from_file=True,
        is_too_long=len(content) > ANSWER_BYTES_MAX,
    )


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
    meter: QueryMeter,
    home: str,
    stdout_path: str,
    process_end: ProcessEnd,
    question: _Question,
    now_ms: int,
) -> ClientAnswer:
    command = meter.command
    reader = _create_reader(command, now_ms)
    stderr = apply_erasures(read_stream(split_output.get_stderr_path(stdout_path)))
    # The order of the streams is lost. Their errors are past only if the agent has succeeded.
    has_failed = bool(process_end.exit or process_end.timed_out)
    if not has_failed:
        reader.feed_notices(stderr)
    capped_log.truncate_middle(stdout_path)
    reader.replay_log(stdout_path)
    reader.feed(b"\n")
    if has_failed:
        reader.feed_notices(stderr)
    reader.finish(process_end.exit)
    for warning in read_session_files(reader, command.client, home):
        question.on_warning(warning)
    process_end = meter.settle(reader, process_end)
    reply = reader.read_reply(read_stream(stdout_path), is_ollama_run=command.is_ollama_run)
    answer = build_answer(meter.spec, reader.summary, reply, process_end, question.find_mark)
    if reply.is_plain:
        return replace(
            answer, stderr=strip_terminal_controls(truncate_middle(stderr, MESSAGE_CHARS_MAX))
        )
    return answer


def build_answer(
    spec: str,
    summary: TranscriptSummary,
    reply: ModelReply,
    process_end: ProcessEnd,
    find_mark: FindMark = find_no_mark,
) -> ClientAnswer:
    """Return the answer of the agent `spec`, given its `summary` and its `reply`."""
    content = reply.whole.encode(errors="replace")
    has_lost_text = any(message.chars > WHOLE_MESSAGE_CHARS_MAX for message in reply.messages)
    unsettled_text = "\n\n".join(reply.list_unsettled_texts(find_mark))
    # What follows a decision must not be mistaken for one, as "I ran test 2" would be for a choice.
    final_message = "" if unsettled_text else reply.select(find_mark).text
    return ClientAnswer(
        spec=spec,
        command=command_lines.resolve_agent_spec(spec),
        summary=summary,
        process_end=process_end,
        text=content[:ANSWER_BYTES_MAX].decode(errors="replace"),
        is_too_long=len(content) > ANSWER_BYTES_MAX or has_lost_text or reply.is_incomplete,
        final_message=final_message,
        unsettled_text=unsettled_text,
    )
