"""The fetch at the start of `async with`, and the send at its end."""

from __future__ import annotations

import asyncio
import warnings
from collections.abc import Callable

from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences
from waggle.core.log.space import LocalSpace
from waggle.core.sync import catch_up
from waggle.interfaces.api.effects_after import OpenSpace
from waggle.interfaces.commands.cancellable import CancellableThread
from waggle.interfaces.commands.unsent_writes import is_stranded

EXCHANGE_LIMIT_S = 10.0
POLL_INTERVAL_S = 0.01


async def fetch_at_start(open_space: OpenSpace) -> None:
    """Fetch the logs, so that a program begins with the corrections that have been pushed."""
    if problem := await _run_exchange(open_space, _fetch_logs):
        warnings.warn(
            join_sentences(
                "waggle could not fetch everything that other devices have recorded, so this "
                "program may use outdated answers. To try again, run `waggle sync`.",
                f"The problem: {problem}",
            ),
            stacklevel=1,
        )


def _fetch_logs(space: LocalSpace, limit_s: float) -> str:
    """Fetch the logs. Return why entries may be missing, or ""."""
    # The user's shell may have WAGGLE_REMOTE, which a service does not inherit.
    if is_stranded(space) and not space.read_sync_settings().live:
        return (
            "This device works with others, but no remote is chosen for its log. "
            "Choose one with `waggle init --remote REMOTE`, or set WAGGLE_REMOTE for this program."
        )
    return catch_up.fetch_logs(space, limit_s)


async def send_at_end(open_space: OpenSpace) -> None:
    """Send the entries that the sync daemon has not sent before it stopped."""
    if problem := await _run_exchange(open_space, catch_up.send_log):
        warnings.warn(
            join_sentences(
                "waggle could not send this program's latest results to other devices. They are "
                "safe here and wait for the next sync. To send them, run `waggle sync`.",
                f"The problem: {problem}",
            ),
            stacklevel=1,
        )


async def _run_exchange(open_space: OpenSpace, exchange: Callable[[LocalSpace, float], str]) -> str:
    """Run `exchange` in a thread, and return why it failed. A program also works offline."""

    def run(_stopped: object) -> str:
        try:
            with open_space() as space:
                return exchange(space, EXCHANGE_LIMIT_S)
        except WaggleError as error:
            return error.message

    job, _ = CancellableThread().start_job(run)
    # Once the program has forked, a thread may be unable to wake this loop.
    while not job.done():  # noqa: ASYNC110
        await asyncio.sleep(POLL_INTERVAL_S)
    return job.result()
