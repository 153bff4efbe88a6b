"""Run a commit's application in the sandbox, and relay a port of this machine to it.

The relay copies bytes without reading them, so websockets work like any other request.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import NoReturn

from waggle.base.errors import WaggleError
from waggle.base.utils.ports import find_free_port
from waggle.base.utils.process import read_last_lines
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.network import proxy
from waggle.isolation.sandbox.network.connector import Stream
from waggle.isolation.sandbox.service_spec import TrySettings
from waggle.isolation.sandbox.services.run import ServiceRun
from waggle.testrunner.runs import runner
from waggle.testrunner.setup.environments import ERROR_CHARS_MAX, ERROR_LINES_MAX

PROBE_INTERVAL_S = 0.1
"""How often an application that is starting is checked for having opened its port."""


def require_usable_port(sandbox: Sandbox, settings: TrySettings) -> None:
    """Raise `invalid` if the relay could reach another server instead of the application."""
    services = sandbox.policy.services.declared.values() if sandbox.policy.services else ()
    taken_ports = {*sandbox.policy.ports, *(service.usual_port for service in services)}
    if sandbox.has_own_ports and settings.port in taken_ports:
        raise WaggleError(
            "invalid",
            f"the application was not started, because its port {settings.port} (`port` in [try] "
            "of .waggle.toml) is already used for a service or shared with this machine",
            "Give [try] in .waggle.toml another `port`, and commit the change.",
        )
    if not sandbox.has_own_ports and "{port}" not in settings.run:
        raise WaggleError(
            "invalid",
            "the application was not started, because `run` in [try] of .waggle.toml does not "
            "contain {port}. Candidates share this machine's network here, so waggle has to tell "
            "each one which free port to use",
            "In .waggle.toml, pass {port} to the application as its port, and commit the change.",
        )


async def serve_application(
    env: runner.TestEnvironment,
    commit: str,
    settings: TrySettings,
    directory: str,
    on_ready: Callable[[int], None],
) -> NoReturn:
    """Run the application of `commit` in `directory`, with its own services, until cancelled.

    Once it accepts connections, `on_ready` gets the port that leads to it from this machine. Raise
    `failed` if it exits or does not open its port in time, and `ServiceError`.
    """
    port = settings.port if env.sandbox.has_own_ports else find_free_port()
    tree, log = await runner.check_out_commit(env, directory, commit), get_log_path(directory)
    command = await runner.prepare_test_command(
        env, tree, settings.run.replace("{port}", str(port))
    )
    async with ServiceRun("try", env.warn, published_port=port) as services:
        tasks: set[asyncio.Task[None]] = set()

        def accept_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.create_task(_relay_client(services, (reader, writer)))
            tasks.add(task)
            task.add_done_callback(tasks.discard)

        relay = await asyncio.start_server(accept_client, "127.0.0.1", 0)
        announce = partial(on_ready, relay.sockets[0].getsockname()[1])
        deadline = asyncio.timeout(None)
        probe = asyncio.create_task(_wait_for_port(services, deadline, settings.timeout, announce))
        try:
            async with deadline:
                ended = await runner.run_in_sandbox(
                    env, tree, command, log, None, services=services
                )
            outcome = f"exited with status {ended.exit}"
            advice = "It must start the application and stay in the foreground"
        except TimeoutError:
            outcome = f"did not open port {port} within {settings.timeout:g} s"
            advice = (
                "The application must listen on localhost at {port}. If it only starts slowly, "
                "raise `timeout` there"
            )
        finally:
            relay.close()
            for task in (probe, *tasks):
                task.cancel()
    output = read_last_lines(log, ERROR_LINES_MAX)[-ERROR_CHARS_MAX:].strip()
    raise WaggleError(
        "failed",
        f"the application {outcome}" + (f"; its last output was:\n{output}" if output else ""),
        "If the candidate is not at fault, correct `run` in [try] of .waggle.toml, and commit "
        f"the file. {advice}.",
    )


def get_log_path(directory: str) -> str:
    """Return the file that gets the output of the application in `directory`."""
    return f"{directory}.log"


async def _wait_for_port(
    services: ServiceRun, deadline: asyncio.Timeout, timeout_s: float, on_open: Callable[[], None]
) -> None:
    """Keep `deadline` running from the application's start until it has opened its port."""
    await services.started.wait()
    deadline.reschedule(asyncio.get_running_loop().time() + timeout_s)
    while (connection := await services.connect()) is None:  # noqa: ASYNC110 - nothing signals it
        await asyncio.sleep(PROBE_INTERVAL_S)
    connection.close()
    if not deadline.expired():
        deadline.reschedule(None)
        on_open()


async def _relay_client(services: ServiceRun, client: Stream) -> None:
    with contextlib.suppress(OSError):  # one side has gone
        async with proxy.closing_stream(client):
            if connection := await services.connect():
                application = await asyncio.open_connection(sock=connection)
                async with proxy.closing_stream(application):
                    await proxy.relay_both_ways(client, application)
