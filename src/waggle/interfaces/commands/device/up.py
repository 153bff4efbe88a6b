"""The `up` command, which runs the sync daemon in the foreground until Ctrl-C or SIGTERM."""

from __future__ import annotations

import asyncio
import signal
import sqlite3
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Annotated

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.signals import get_termination_signals, schedule_on_signal
from waggle.base.utils.text import format_count, join_sentences, sanitize_line
from waggle.core.log.journal.wakeup import hold_up_lock
from waggle.core.log.space import LocalSpace
from waggle.core.sync.node import create_daemon
from waggle.core.sync.space_session import DaemonEvent
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context
from waggle.interfaces.commands.device.routine_thread import start_routines
from waggle.interfaces.commands.device.sync import (
    FINDING_CHARS_MAX,
    TIMEOUT_S,
    RemotesArg,
    TimeoutOpt,
    describe_exchange,
    describe_sync_failure,
    format_log_finding,
)
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.registry import is_package_present


class DaemonStopped(Struct, frozen=True, kw_only=True):
    """The sync daemon has stopped."""

    stopped: bool = True
    """Whether the daemon has stopped."""
    entries: int = 0
    """The number of accepted entries when it stopped."""


def _format_stopped(result: DaemonStopped) -> Iterator[str]:
    entries = format_count(result.entries, "entry")
    yield (
        f"The sync daemon has stopped, with {entries} in the logs. All commands keep working "
        "without it, and `waggle sync` syncs by hand."
    )


@operation(
    "up",
    example="waggle up",
    show=_format_stopped,
    progress_style="events",
    race_refusal="only the user who started the race decides what leaves this device",
)
def up(
    context: Context,
    remotes: RemotesArg = (),
    *,
    offline: Annotated[
        bool,
        opt(
            "sync only directly with other devices that run `waggle up`, and not through git "
            "remotes"
        ),
    ] = False,
    timeout: TimeoutOpt = TIMEOUT_S,
) -> DaemonStopped:
    """Run the sync daemon in the foreground.

    New entries are sent to and received from other devices immediately. Git remotes are synced in
    the background.

    If this device is configured to run effects, such as a deployment, the daemon runs them when an
    agent or a task asks for one. It also adds the tasks of the routines in .waggle.toml when they
    are due. It does not do those tasks itself: that needs `waggle work`.
    """
    with hold_up_lock(context.repository.store_dir):
        return asyncio.run(_run_daemon(context, remotes, offline=offline, timeout_s=timeout))


async def _run_daemon(
    context: Context, remotes: tuple[str, ...], *, offline: bool, timeout_s: float
) -> DaemonStopped:
    stop, spaces = asyncio.Event(), context.spaces_to_sync

    def report_event(event: DaemonEvent) -> None:
        prefix = f"{event.space}: " if len(spaces) > 1 and event.space else ""
        context.emit(event.kind, prefix + _format_daemon_event(event))

    daemon = create_daemon(
        context.open_space,
        spaces,
        context.cwd,
        context.environ,
        remote_names=remotes,
        offline=offline,
        timeout_s=timeout_s,
        report=report_event,
        is_up=True,
    )

    def report_effect(message: str) -> None:
        context.emit("effect", sanitize_line(message, FINDING_CHARS_MAX))

    signals = (signal.SIGINT, *get_termination_signals())
    with _stop_when_thread_dies(stop), schedule_on_signal(signals, stop.set):
        stop_functions = [
            *_start_effect_request_handlers(context, remotes, report_effect, offline=offline),
            _start_file_watcher(context, report_effect),
        ]
        if is_package_present("workqueue"):
            stop_functions.append(start_routines(context, remotes, offline=offline))
        async with daemon.serve_or_stand_by(context.repository.store_dir):
            await stop.wait()
            for stop_function in stop_functions:
                await asyncio.to_thread(stop_function)
    return DaemonStopped(entries=sum(_count_accepted_entries(context, name) for name in spaces))


def _count_accepted_entries(context: Context, space_name: str) -> int:
    with context.open_space(space_name) as space:
        space.refresh_view()
        return sum(head.seq for head in space.view.get_accepted_heads().values())


@contextmanager
def _stop_when_thread_dies(stop: asyncio.Event) -> Iterator[None]:
    """Set `stop` if any thread dies of an exception, and raise that when the block ends.

    A daemon that has lost a thread would look healthy, and no supervisor would restart it.
    """
    loop = asyncio.get_running_loop()
    errors: list[BaseException] = []

    def record_error(failure: threading.ExceptHookArgs) -> None:
        errors.append(failure.exc_value or failure.exc_type())
        loop.call_soon_threadsafe(stop.set)

    previous_hook = threading.excepthook
    threading.excepthook = record_error
    try:
        yield
    finally:
        threading.excepthook = previous_hook
    if errors:
        raise errors[0]


def _start_effect_request_handlers(
    context: Context, remotes: Sequence[str], report: Callable[[str], None], *, offline: bool
) -> list[Callable[[], None]]:
    """Start running the effects that this device offers, if any; return stop functions."""
    from waggle.core.ledger import requests  # imported lazily: a plain sync needs no ledger

    def open_task_service(space: LocalSpace) -> requests.TaskService:
        # These load the whole queue, which only a device that offers effects needs.
        from waggle.interfaces.commands.effects.service import build_effect_context
        from waggle.workqueue.effects.service import EffectService

        return EffectService(space, build_effect_context(context, remotes=remotes, offline=offline))

    store_dir = context.repository.store_dir
    return [
        requests.start_coordinator(
            store_dir,
            partial(context.open_space, space_name),
            context.environ,
            report,
            open_task_service,
        )
        for space_name in context.spaces_to_sync
    ]


def _start_file_watcher(context: Context, report: Callable[[str], None]) -> Callable[[], None]:
    """Start watching shared files, if there are any; return a function that stops it."""
    from waggle.core.files.watcher import start_watcher
    from waggle.interfaces.commands.shared_files.scan import follow_client_memory

    with suppress(WaggleError, OSError, sqlite3.Error):  # The watcher reports a damaged store.
        follow_client_memory(context)
    return start_watcher(
        context.repository.store_dir, partial(context.open_space, DEFAULT_SPACE), report
    )


def _format_daemon_event(event: DaemonEvent) -> str:
    if event.report is None:
        return sanitize_line(event.text, FINDING_CHARS_MAX)
    parts = []
    for exchanged in event.report.remotes:
        if exchanged.trouble is not None:
            parts.append(f"{exchanged.remote}: {describe_sync_failure(exchanged.trouble)}")
        elif exchanged.fetched:
            parts.append(f"{exchanged.remote}: {describe_exchange(exchanged, event.report)}")
        parts += map(format_log_finding, exchanged.findings)
    return sanitize_line(join_sentences(*parts), FINDING_CHARS_MAX)
