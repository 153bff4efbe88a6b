"""Lets the steps that wait share one look at the log, so that their number costs nothing.

A step is woken when its wait may have ended, and then reads the log for itself. Waking it in vain
is therefore harmless. The watcher's position is never ahead of what a waiting step has read,
because a step starts to wait without yielding to the event loop after its read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import TypeAlias

from msgspec import Struct

from waggle.agents.steps.step_tasks import Premise
from waggle.agents.steps.step_turns import StepTurn
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import digest_cache
from waggle.core.log.view.mentions import MentionCursor, get_mention_cursor
from waggle.core.state.claims import list_tasks_of_claims, list_unreleased_claims
from waggle.core.state.task_lists import add_dependent_answer_tasks
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.chosen_digests import read_mentioned_tasks

OpenSpace: TypeAlias = Callable[[], AbstractContextManager[LocalSpace]]
REVIEW_INTERVAL_MS = 5000
"""The step that has waited longest is woken this often, so that no missed change lasts for ever."""


class StepWait(Struct, frozen=True, kw_only=True):
    """What one step waits for."""

    task: Task | None
    """None while an identical call is adding it."""
    premises: Sequence[Premise]
    turn: StepTurn | None
    """The step's turn, if an identical call has it."""
    pauses: Iterator[float]
    """The longest times between the next looks at the log."""


class LogWatcher:
    """Wakes the steps that wait in one space and on one event loop."""

    def __init__(self, open_space: OpenSpace) -> None:
        self._open_space = open_space
        self._waits: dict[asyncio.Event, StepWait] = {}
        self._claim_ends_ms: dict[asyncio.Event, int] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._cursor: MentionCursor = (0, 0)
        self._trust_digest = ""
        self._looked_ms = 0
        self._reviewed_ms = 0

    @property
    def waiting_count(self) -> int:
        """How many steps wait and have not been woken."""
        return len(self._waits)

    async def wait_for_news(self, wait: StepWait) -> None:
        """Return once `wait` may have ended. Await nothing between the step's read and this."""
        woken = asyncio.Event()
        if wait.task and (ends_ms := self._list_claim_ends_ms(wait.task)):
            self._claim_ends_ms[woken] = min(ends_ms)
        self._waits[woken] = wait
        self._schedule_look(next(wait.pauses))
        try:
            await woken.wait()
        finally:
            self._end_wait(woken)

    def _list_claim_ends_ms(self, task: Task) -> list[int]:
        """Return when the claims on `task` expire, which no entry announces."""
        with self._open_space() as space:
            claims = list_unreleased_claims(space.refresh_view(), task.id)
        # A claim that has expired since the last look may have been active when the step read it.
        return [claim.ends_ms for claim in claims if claim.ends_ms > self._looked_ms]

    def _end_wait(self, woken: asyncio.Event) -> None:
        woken.set()
        self._waits.pop(woken, None)
        self._claim_ends_ms.pop(woken, None)

    def _schedule_look(self, pause_s: float) -> None:
        loop = asyncio.get_running_loop()
        if self._timer is not None:
            if self._timer.when() <= loop.time() + pause_s:
                return
            self._timer.cancel()
        self._timer = loop.call_later(pause_s, self._look)

    def _look(self) -> None:
        self._timer = None
        if not self._waits:
            return
        try:
            with self._open_space() as space, space.hold_snapshot():
                ended = self._select_by_clock(space.runtime.now_ms()) + self._select_by_log(space)
        except Exception:  # noqa: BLE001 - each step then reads for itself, and raises the error
            ended = list(self._waits)
        for woken, wait in self._waits.items():
            if wait.turn is not None and wait.turn.try_to_take():
                ended.append(woken)
        for woken in ended:
            self._end_wait(woken)
        if self._waits:
            self._schedule_look(min(next(wait.pauses) for wait in self._waits.values()))

    def _select_by_clock(self, now_ms: int) -> list[asyncio.Event]:
        """Return the waits for a claim that has expired, and one that is due for a review."""
        self._looked_ms = now_ms
        due = [woken for woken, end_ms in self._claim_ends_ms.items() if end_ms <= now_ms]
        if not 0 <= now_ms - self._reviewed_ms < REVIEW_INTERVAL_MS:
            self._reviewed_ms = now_ms
            due.append(next(iter(self._waits)))
        return due

    def _select_by_log(self, space: LocalSpace) -> list[asyncio.Event]:
        """Return the waits that the entries since the last look may have ended."""
        view = space.read_snapshot()
        cursor = get_mention_cursor(view.db)
        has_same_trust = view.trust_digest == self._trust_digest
        if has_same_trust and cursor == self._cursor:
            return []
        named = read_mentioned_tasks(view.db, self._cursor)
        self._cursor = cursor
        self._trust_digest = view.trust_digest
        if named is None or not has_same_trust:
            return list(self._waits)
        # An entry that renews or releases a claim names only that.
        named |= list_tasks_of_claims(view.db, named)
        news = _LogNews(space, named)
        return [woken for woken, wait in self._waits.items() if news.may_end(wait)]


class _LogNews:
    """What the entries that have named some tasks may have changed."""

    def __init__(self, space: LocalSpace, named: set[str]) -> None:
        self._named = named
        self._reader = AnswerReader(space)
        self._db = space.view.db
        volatile = digest_cache.read_suspects(self._db, "[]")
        self._suspects = add_dependent_answer_tasks(self._db, named.union(volatile))
        self._digests: dict[str, digest_cache.CachedDigest] = {}

    def may_end(self, wait: StepWait) -> bool:
        """Return whether the step that has `wait` must read the log again."""
        if wait.task is None or wait.task.id in self._named:
            return True
        for premise in wait.premises:
            if premise.task.id in self._suspects and self._has_changed(premise):
                return True
        if wait.task.id not in self._suspects:
            return False
        # The task may be another call's, which got the same answers from other tasks.
        return set(wait.task.body.depends) != {premise.task.id for premise in wait.premises}

    def _has_changed(self, premise: Premise) -> bool:
        # Many steps can share a premise, which every effect that follows it names without a change.
        if premise.task.id not in self._digests:
            for task in list_tasks_by_id(self._db, [premise.task.id]):
                self._digests[task.id] = self._reader.read_digest(task)
        return self._digests.get(premise.task.id) != premise.known
