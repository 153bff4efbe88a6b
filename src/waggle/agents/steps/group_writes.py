"""Lets the entries of concurrent steps share one durable transaction.

Each step continues only when its own entries are durable. The first to read then updates the view
for all of them, which saves more than the shared write does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from waggle.agents.steps.step_waits import LogWatcher, OpenSpace
from waggle.core.log.journal.journal import PendingLine, Written
from waggle.core.votes.answer_choice import ANSWER_FILE

GATHER_S = 0.01
"""The longest time for which a transaction waits for the entries of other steps."""


class _Transaction:
    """The entries that are written together."""

    def __init__(self) -> None:
        self.lines: list[PendingLine] = []
        self.written: list[Written] = []
        self.error: BaseException | None = None
        self.has_ended = asyncio.Event()


class WriteGroup:
    """The steps that are in progress in one space and on one event loop."""

    def __init__(self, open_space: OpenSpace) -> None:
        self._open_space = open_space
        self._next = _Transaction()
        self.members = 0
        self.watcher = LogWatcher(open_space)

    async def write(self, lines: Sequence[PendingLine]) -> list[Written]:
        """Do as `LocalSpace.write`."""
        if not lines:
            return []
        transaction = self._next
        start = len(transaction.lines)
        transaction.lines += lines
        # A chain's steps must not wait for others that do not exist, or that have nothing to write.
        if self.members - self.watcher.waiting_count == 1:
            self._commit(transaction)
        elif start == 0:
            asyncio.get_running_loop().call_later(GATHER_S, self._commit, transaction)
        try:
            await transaction.has_ended.wait()
        finally:
            self._commit(transaction)  # a sample is paid for, even if its step was cancelled
        if transaction.error:
            raise transaction.error
        return transaction.written[start : start + len(lines)]

    def _commit(self, transaction: _Transaction) -> None:
        if transaction is not self._next:
            return
        self._next = _Transaction()
        try:
            with self._open_space() as space:
                transaction.written = space.write(transaction.lines)
                if any(ANSWER_FILE in line.content for line in transaction.lines):
                    space.commit_journal()  # an attached answer can be read only from git
        except Exception as error:  # noqa: BLE001 - each of its steps raises it
            transaction.error = error
        except BaseException:
            transaction.error = asyncio.CancelledError()
            raise
        finally:
            transaction.has_ended.set()


_groups: dict[tuple[asyncio.AbstractEventLoop, OpenSpace], WriteGroup] = {}


@contextmanager
def join_write_group(open_space: OpenSpace) -> Iterator[WriteGroup]:
    """Yield the group of the steps that use `open_space` on the running loop."""
    key = asyncio.get_running_loop(), open_space
    group = _groups.setdefault(key, WriteGroup(open_space))
    group.members += 1
    try:
        yield group
    finally:
        group.members -= 1
        if not group.members:
            del _groups[key]
