"""The thread in which `up` keeps the routines of the primary target."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING

from waggle.base.errors import InvalidError, WaggleError
from waggle.base.utils.process import start_daemon_thread
from waggle.base.utils.repeats import limit_repeats
from waggle.core.log.space import LocalSpace
from waggle.interfaces.commands.context import Context

if TYPE_CHECKING:
    from waggle.workqueue.routines.service import RoutineService

POLL_INTERVAL_S = 1.0
IDLE_INTERVAL_S = 10.0
"""How often a clone without routines looks for one, and how long an error delays them."""
CORRECTION_INTERVAL_MS = 60_000
"""How often a target is fetched while a mistake in its settings keeps a routine from running."""
_ROUTINE_FOLD = "routines"


def start_routines(
    context: Context, remotes: Sequence[str], *, offline: bool
) -> Callable[[], None]:
    """Start a thread that keeps routines once there are any, and return its stop function."""
    stopped = threading.Event()
    warn = limit_repeats(partial(context.emit, "warning"), context.runtime.now_ms)

    def run() -> None:
        with closing(context.open_space()) as space:
            service = None
            interval_s = 0.0
            checked_ms = 0
            while not stopped.wait(interval_s):
                interval_s = IDLE_INTERVAL_S
                try:
                    if service is None and _has_routines(space):
                        service = _open_service(context, space, remotes, offline=offline)
                    if service is not None:
                        now_ms = context.runtime.now_ms()
                        if not offline and abs(now_ms - checked_ms) >= CORRECTION_INTERVAL_MS:
                            checked_ms = now_ms
                            _fetch_correction(space, context.environ)
                        service.poll()
                        interval_s = POLL_INTERVAL_S
                except WaggleError as error:
                    warn(
                        "Routines cannot start for now, and waggle will keep trying. The error "
                        f"was: {error.message}. {error.next_step}"
                    )
                except (OSError, sqlite3.Error) as error:  # may be temporary, such as a full disk
                    warn(
                        "Routines cannot start for now, and waggle will keep trying. The error "
                        f"was: {error}"
                    )

    thread = start_daemon_thread(run)

    def stop() -> None:
        stopped.set()
        thread.join()

    return stop


def _has_routines(space: LocalSpace) -> bool:
    from waggle.workqueue.routines.discovery import find_target_with_schedules

    # Another device may have recorded a schedule from a commit that is not fetched yet.
    if space.read_snapshot().has_entries(_ROUTINE_FOLD):
        return True
    return find_target_with_schedules(space.repository) is not None


def _fetch_correction(space: LocalSpace, environ: Mapping[str, str]) -> None:
    """Fetch the target if its settings have a mistake. No period is due then to cause a fetch."""
    from waggle.workqueue.integration.remote_branches import LIST_TIMEOUT_S
    from waggle.workqueue.integration.target import fetch_target_branch, read_primary_target
    from waggle.workqueue.routines.schedules import read_schedules

    target = read_primary_target(space.repository)
    if target is None:
        return
    with suppress(InvalidError):  # the service reports it
        schedules = read_schedules(space.repository, target.commit)
        if not (schedules.problems or schedules.typo):
            return
    fetch_target_branch(space.repository, target.name, environ, list_timeout_s=LIST_TIMEOUT_S)


def _open_service(
    context: Context, space: LocalSpace, remotes: Sequence[str], *, offline: bool
) -> RoutineService:
    # These load the whole queue, which only a project with routines needs.
    from waggle.interfaces.commands.effects.service import build_effect_context
    from waggle.workqueue.routines.service import RoutineContext, RoutineService

    routine_context = RoutineContext(
        environ=context.environ,
        sync=None if offline else build_effect_context(context, remotes=remotes).sync,
        notify=partial(context.emit, "routine"),
        warn=partial(context.emit, "warning"),
    )
    return RoutineService(space, routine_context)
