"""The command line, and the lifetime of the agent's process."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import signal
import sys
from asyncio.subprocess import PIPE

from .connection import Connection
from .protocol import (
    AUTH_REQUIRED,
    SESSION_LOST,
    AgentError,
    AgentExitedError,
    emit_event,
    iter_lines,
    print_line,
    print_notice,
)
from .tool_calls import Permissions
from .turn import run_turn

CANCEL_TIMEOUT_S = 1.5
"""The time limit for canceling a turn. waggle kills everything after 3 s."""
CLOSE_TIMEOUT_S = 2.0
"""How long an agent may take to exit after its input is closed."""


async def shut_down_agent(process: asyncio.subprocess.Process) -> None:
    """Close the agent's input so that it exits, and terminate or kill it if it does not."""
    if process.stdin is not None:
        process.stdin.close()
    exited = asyncio.create_task(process.wait())
    for send_signal in (process.terminate, process.kill):
        await asyncio.wait([exited], timeout=CLOSE_TIMEOUT_S)
        if exited.done():
            return
        with contextlib.suppress(ProcessLookupError):  # it has just exited
            send_signal()


async def run_agent(args: argparse.Namespace, prompt: str) -> int:
    """Start the agent, run one turn, shut it down, and return the exit status."""
    environ = {name: value for name, value in os.environ.items() if name != "WAGGLE_ENDS_OTHERS"}
    try:
        process = await asyncio.create_subprocess_exec(
            *args.command, env=environ, stdin=PIPE, stdout=PIPE, stderr=PIPE
        )
    except OSError as error:
        print_line(f"cannot start {args.command[0]}: {error.strerror}")
        return 127
    permissions = Permissions(
        allow_all=args.free, allowed_commands=args.allow, allowed_prefixes=args.allow_prefix
    )
    agent = Connection(process, permissions, [quirk.split(":", 2) for quirk in args.quirk])
    stderr_task = asyncio.create_task(_forward_stderr(process))
    reader_task = asyncio.create_task(agent.read_messages())
    turn_task = asyncio.create_task(run_turn(agent, args.session, prompt))
    stopped = asyncio.Event()
    for signum in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signum, stopped.set)
    stop_task = asyncio.create_task(stopped.wait())
    await asyncio.wait({turn_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
    if not turn_task.done() and agent.session:
        await agent.cancel_turn()
        await asyncio.wait({turn_task}, timeout=CANCEL_TIMEOUT_S)
    stop_task.cancel()
    if agent.tokens:
        emit_event(type="spent", tokens=agent.tokens, **agent.token_kinds)
    end_event, status = None, 128 + signal.SIGTERM if stopped.is_set() else 0
    if not turn_task.done():
        turn_task.cancel()
        agent.flush_message()
        process.terminate()
    elif failure := turn_task.exception():
        status = await _report_failure(agent, failure)
    else:
        end_event = {**turn_task.result(), "was_stopped": stopped.is_set()}
        if end_event["why"] not in {"end_turn", ""}:  # every other reason leaves work unfinished
            status = status or 1
    if end_event and stopped.is_set():  # there may be no time later
        emit_event(**end_event)
    await shut_down_agent(process)
    await asyncio.wait({stderr_task, reader_task}, timeout=CLOSE_TIMEOUT_S)
    if end_event and not stopped.is_set():  # after all stderr output, so that it comes last
        emit_event(**end_event)
    return status


async def _report_failure(agent: Connection, error: BaseException) -> int:
    """Report why a turn failed, and return the exit status."""
    agent.flush_message()
    if agent.cancelled and isinstance(error, AgentError):
        return 128 + signal.SIGTERM  # some agents report cancellation as an error
    if isinstance(error, AgentError):
        emit_event(
            type="trouble",
            words=str(error),
            kind={AUTH_REQUIRED: "login", SESSION_LOST: "failed"}.get(error.code),
        )
        return SESSION_LOST if error.code == SESSION_LOST else 1
    if not isinstance(error, AgentExitedError):
        raise error
    await shut_down_agent(agent.process)
    return agent.process.returncode or 1


async def _forward_stderr(process: asyncio.subprocess.Process) -> None:
    async for line in iter_lines(process.stderr):
        if line.strip():
            print_notice(line.decode(errors="replace"))


async def _run_agent_and_exit(args: argparse.Namespace, prompt: str) -> None:
    # Exit immediately, or asyncio warns about pipes that the agent's children hold open.
    os._exit(await run_agent(args, prompt))


def main() -> None:
    parser = argparse.ArgumentParser(prog="acp_client")
    parser.add_argument(
        "--free", action="store_true", help="allow everything (for use in a sandbox)"
    )
    parser.add_argument(
        "--allow", action="append", default=[], help="a command that the agent may run"
    )
    parser.add_argument(
        "--allow-prefix", action="append", default=[], help="the same, with any further arguments"
    )
    parser.add_argument(
        "--quirk",
        action="append",
        default=[],
        metavar="NAME:KIND:VALUE",
        help="how an agent whose name contains NAME departs from the protocol. error-reply: it "
        "sends its errors as a message in one chunk that matches VALUE; command-in-title: it "
        "reports a command only as a title; last-step-usage: it counts only its last step",
    )
    parser.add_argument("--session", help="resume this conversation")
    parser.add_argument("command", nargs="+")
    args = parser.parse_args()
    asyncio.run(_run_agent_and_exit(args, sys.stdin.buffer.read().decode(errors="replace")))
