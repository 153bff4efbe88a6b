"""Keeping test runs from colliding on ports if the sandbox cannot give each a network of its own.

Such runs take turns, across all of the user's waggle processes. Looking for collisions afterwards
would not be enough: a test whose server failed to start may pass against another candidate's.
Agents cannot be made to take turns, so a run that found a port in use is repeated once it is free.

Runs with their own networks also take turns if a port is granted, because they share its server.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import psutil

from waggle.base.errors import WaggleError
from waggle.base.utils.debug import log_debug
from waggle.base.utils.files import translate_write_errors, try_lock
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.strays import PID_FILE_VARIABLE

COLLISION_ATTEMPTS = 5
"""How often tests are run if agents keep taking a port that they need."""
PORT_WAIT_S = 900.0
"""How long tests wait for an agent to release a port."""
_POLL_INTERVAL_S = 0.1
_PORT_POLL_INTERVAL_S = 0.5
_EPHEMERAL_PORT_MIN = 32768
_PORT_IN_USE = re.compile(
    r"(?im)^.*(?:address (?:already |is )?in use|EADDRINUSE|AddrInUse"
    r"|port\b.{0,20}\b(?:already (?:in use|used|allocated)|in use)).*$"
)


@contextlib.asynccontextmanager
async def take_turn(sandbox: Sandbox) -> AsyncIterator[None]:
    """Wait until no other test run uses this machine's ports, and keep others waiting."""
    is_independent = sandbox.has_own_ports and not sandbox.policy.ports
    # If a test run starts waggle itself, that run already has the turn.
    if is_independent or sandbox.environ.get("WAGGLE_RUN") == "exam":
        yield
        return
    with translate_write_errors(sandbox.runs_dir):
        os.makedirs(sandbox.runs_dir, exist_ok=True)
        descriptor = os.open(sandbox.runs_dir, os.O_RDONLY)  # the directory itself is the lock
    try:
        if not try_lock(descriptor):
            log_debug("tests", "waiting for another test run to finish, because they share ports")
            while not try_lock(descriptor):  # noqa: ASYNC110 - a blocking wait cannot be canceled
                await asyncio.sleep(_POLL_INTERVAL_S)
        yield
    finally:
        os.close(descriptor)


async def run_without_collisions[T](
    sandbox: Sandbox,
    run_tests: Callable[[], Awaitable[T]],
    read_outputs: Callable[[T], Sequence[tuple[str, bool]]],
) -> T:
    """Return the result of `run_tests` from a run that no other run's server has disturbed.

    `read_outputs` returns the output of each command, and whether it failed. Raise `environment` if
    an agent does not release a port.
    """
    if sandbox.has_own_ports:
        async with take_turn(sandbox):
            return await run_tests()
    unexplained_count = 0
    taken: dict[int, int] = {}
    for _ in range(COLLISION_ATTEMPTS):
        async with take_turn(sandbox):
            listeners = await asyncio.to_thread(_list_listeners, sandbox.runs_dir)
            result = await run_tests()
            outputs = await asyncio.to_thread(read_outputs, result)
            complaints = [
                (line, failed) for text, failed in outputs for line in _PORT_IN_USE.findall(text)
            ]
            if not complaints:
                return result
            listeners |= await asyncio.to_thread(_list_listeners, sandbox.runs_dir)
        taken = _select_contested_ports(listeners, "\n".join(line for line, _ in complaints))
        if taken:
            await _wait_for_ports(sandbox.runs_dir, taken)
            continue
        # An agent's server may have come and gone. If the failure repeats, it is the candidate's.
        unexplained_count += 1
        if unexplained_count > 1 or not any(failed for _, failed in complaints):
            return result
    raise _make_port_error(taken)


def _list_listeners(runs_dir: str) -> dict[int, int]:
    """Return the process ID for each port on which a program of one of waggle's runs listens."""
    listeners = {}
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error, OSError):  # it has exited, or is another user's
            if process.environ().get(PID_FILE_VARIABLE, "").startswith(f"{runs_dir}/"):
                for connection in process.net_connections("tcp"):
                    if connection.status == psutil.CONN_LISTEN and connection.laddr:
                        listeners[connection.laddr.port] = process.pid
    return listeners


def _select_contested_ports(listeners: dict[int, int], complaints: str) -> dict[int, int]:
    """Return the `listeners` that `complaints` name, or else all that chose their port."""
    numbers = set(map(int, re.findall(r"\b\d{2,5}\b", complaints)))
    named = {port: pid for port, pid in listeners.items() if port in numbers}
    if named or re.search(r"(?i)(?:[\]\d:]:|localhost:|port |', )\d{4,5}\b", complaints):
        return named
    return {port: pid for port, pid in listeners.items() if port < _EPHEMERAL_PORT_MIN}


async def _wait_for_ports(runs_dir: str, taken: dict[int, int]) -> None:
    """Wait until one of the ports in `taken` is released. Raise `environment` if none is."""
    log_debug("tests", f"waiting for an agent to release port {min(taken)}")
    try:
        async with asyncio.timeout(PORT_WAIT_S):
            while taken.items() <= (await asyncio.to_thread(_list_listeners, runs_dir)).items():  # noqa: ASYNC110 - nothing announces it
                await asyncio.sleep(_PORT_POLL_INTERVAL_S)
    except TimeoutError:
        raise _make_port_error(taken) from None


def _make_port_error(taken: dict[int, int]) -> WaggleError:
    holders = ", ".join(f"process {pid} on port {port}" for port, pid in sorted(taken.items()))
    message = (
        "waggle has no test result, because a server that an agent started was using a port that "
        "the tests need"
    )
    if holders:
        message += f": {holders}"
    return WaggleError(
        "environment",
        message,
        "Run the tests again when the agents have finished, or let the tests choose a free port.",
    )
