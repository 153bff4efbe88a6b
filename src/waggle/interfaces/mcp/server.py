"""The `mcp` command, which serves the Model Context Protocol on stdin and stdout."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Iterator
from typing import Annotated

from msgspec import Struct

from waggle.base.utils.signals import get_termination_signals, use_signal_handler
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.mcp import stdio
from waggle.interfaces.mcp.dispatch import Caller, Dispatcher
from waggle.interfaces.mcp.stdio import StdioClient


class ServerEnd(Struct, frozen=True, kw_only=True):
    """The result of `waggle mcp` after the client disconnects or a signal stops the server."""

    calls: int
    """The number of tool calls and resource reads handled."""


def _format_nothing(_result: ServerEnd) -> Iterator[str]:
    yield from ()  # stdout is reserved for the protocol


@operation("mcp", example="waggle mcp --as ann --model m1", show=_format_nothing)
def mcp(
    context: Context,
    *,
    as_: Annotated[
        str | None, opt("default agent name for calls (default: WAGGLE_AGENT)", "NAME")
    ] = None,
    model: Annotated[str | None, opt("the agent's model (default: WAGGLE_MODEL)", "NAME")] = None,
    vendor: Annotated[
        str | None, opt("the model's vendor (default: WAGGLE_VENDOR)", "NAME")
    ] = None,
) -> ServerEnd:
    """Run an MCP server on stdio.

    The server offers waggle's commands as tools and its state as resources.
    """
    dispatcher = Dispatcher(context, Caller(name=as_, model=model, vendor=vendor))
    run_server(dispatcher)
    return ServerEnd(calls=dispatcher.call_count)


# --- running -------------------------------------------------------------------------------------
# The server process and its shutdown.
#
# The server exits when the client closes stdin or a signal arrives. Running calls are answered
# first, if necessary by interrupting them as Ctrl-C would. That also ends any test run that `check`
# started.

GRACE_S = 0.1
"""How long a call may keep running after the client has disconnected."""


def run_server(dispatcher: Dispatcher) -> None:
    """Serve until the client disconnects or a signal arrives. Call from the main thread."""
    client, finished = stdio.start_serving_stdio_client(), threading.Event()
    client.session.dispatcher = dispatcher
    watcher = threading.Thread(target=_stop_on_disconnect, args=(client, finished), daemon=True)
    # KeyboardInterrupt means a signal, or that the client disconnected during a call.
    with contextlib.suppress(KeyboardInterrupt), _interrupt_on_first_signal():
        try:
            watcher.start()
            client.queue.run_until_closed()
        finally:
            finished.set()
            dispatcher.close()


def _stop_on_disconnect(client: StdioClient, finished: threading.Event) -> None:
    """Wait for the client to disconnect, then stop the server."""
    client.disconnected.wait()
    client.session.finish()
    client.queue.close()
    if not finished.wait(GRACE_S):
        _interrupt_main_thread()


def _interrupt_main_thread() -> None:
    """Interrupt the main thread as Ctrl-C would."""
    main_thread_id = threading.main_thread().ident
    assert main_thread_id is not None  # noqa: S101 - the main thread has started
    signal.pthread_kill(main_thread_id, signal.SIGINT)


@contextlib.contextmanager
def _interrupt_on_first_signal() -> Iterator[None]:
    """Raise KeyboardInterrupt on the first signal, and ignore later ones during shutdown."""

    def handle_signal(_number: int, _frame: object) -> None:
        for signal_number in signal_numbers:
            signal.signal(signal_number, signal.SIG_IGN)
        raise KeyboardInterrupt

    signal_numbers = (signal.SIGINT, *get_termination_signals())
    with use_signal_handler(signal_numbers, handle_signal):
        yield
