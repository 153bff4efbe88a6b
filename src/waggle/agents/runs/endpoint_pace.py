"""When an endpoint gets its next request. Nothing here does I/O or reads a clock.

Requests speed up until the server refuses one. Then all of them wait, and continue about as fast as
the server accepted them. A round lasts from the end of one such wait to the end of the next.
"""

from __future__ import annotations

import math
from collections import deque
from enum import Enum, auto

from msgspec import Struct

from waggle.agents.runs.availability import SHORT_WAIT_MS_MAX

CONCURRENCY = 64
"""How many requests an endpoint has at a time, unless the user sets that."""
PATIENCE_S = 65
"""How long a server may refuse everything. That outlasts a limit per minute."""
COLD_PATIENCE_S = 15
"""The same if it has served nothing lately, so that this process cannot have used up its limit."""

_FIRST_BURST = 8
"""The samples of one question start together."""
_FIRST_RATE_PER_S = 40.0
_RATE_STEP_PER_S = 2.0
"""What each reply adds to the rate, until the first refusal."""
_RATE_PER_S_MAX = 1000.0
_RATE_FACTORS = (1.2, 1.0, 0.9, 0.8, 0.7, 0.6, 1.2)
"""The next rate against the accepted one, by the number of short rounds.

A rate above the limit uses up what the server has saved during a wait. If refusals come too often,
lower ones are tried. If those do not help either, the rate is not their cause.
"""
_LONG_ROUND_REQUESTS_MIN = 20
_DOUBLING_S = 6
_DOUBLING_REPLIES = 60
_ROUNDS_REMEMBERED = 16
_STRAY_REFUSALS_MAX = 2
_TIMER_SLACK_S = 0.02
_IDLE_S = 1.0
_MEMORY_S = 2 * PATIENCE_S
"""After so long without a request, earlier refusals no longer say anything about the server."""
_PROBE_S = 1.0
"""How long a refusal may take to arrive."""
_BACKOFF_S = (1.0, 2.0, 4.0, 8.0)
_WAITS_MIN = 3
"""How often a server's wait is observed before its refusal is final."""
_SINGLED_OUT_MAX = 10
_WAITS_PER_NEW_PLACE = 4
"""One request too many in flight costs a whole wait, so that is risked only after this many."""


class AfterRefusal(Enum):
    """What follows from a refusal."""

    REPEAT = auto()
    END_CALL = auto()
    END_ALL_CALLS = auto()


class PacedRequest(Struct, kw_only=True):
    """The user's limits for a request, and what has happened to it so far."""

    prompt_hash: int
    concurrency: int = CONCURRENCY
    requests_per_minute: int | None = None
    first_refused_s: float = math.inf
    last_refused_s: float = math.inf
    singled_out: int = 0
    """How often it was refused again although the server was serving others."""
    refused_with: list[PacedRequest] = []
    """The requests that seemed to be singled out, until this one was refused too."""
    repeat_s: float = -math.inf
    """When it may queue again."""


class _PaceRound(Struct):
    began_s: float
    is_sustained: bool = False
    """Whether it follows a busy round, so that the server has not saved up for a burst."""
    accepted: int = 0
    """The requests that were sent and not refused. A slow model may still be working on them."""
    refused_prompts: set[int] = set()


class _RefusalStreak(Struct):
    """The refusals since the last reply."""

    began_s: float
    prompts: set[int] = set()
    waits: int = 0
    suspect: PacedRequest | None = None


class EndpointPace:
    """The pace of one endpoint. Each `start_request` needs one `end_request`."""

    def __init__(self) -> None:
        self._running = 0
        self._sent_s = -math.inf
        self._served_s = -math.inf
        self._served_prompt: int | None = None
        self._ended_s = -math.inf
        self._forget_limit()

    def _forget_limit(self) -> None:
        self._rate_per_s = _FIRST_RATE_PER_S
        self._accepted_rates: deque[float] = deque(maxlen=_ROUNDS_REMEMBERED)
        self._slowed_s: float | None = None
        self._served_since_slowed = 0
        self._round = _PaceRound(self._ended_s)
        self._empty_rounds = 0
        self._short_rounds = 0
        self._streak: _RefusalStreak | None = None
        self._next_s = -math.inf
        self._resume_s = -math.inf
        self._probe_end_s = -math.inf
        self._places = math.inf
        self._new_place_s = 0.0

    def find_start_time(self, request: PacedRequest) -> float:
        """Return when `request` may be sent, or infinity if another one must end first."""
        if self._running >= request.concurrency:
            return math.inf
        start_s = max(self._next_s, self._resume_s)
        if self._running:
            start_s = max(start_s, self._probe_end_s)
        if self._running >= self._places:
            new_places = self._running + 1 - self._places
            start_s = max(start_s, self._resume_s + new_places * self._new_place_s)
        if request.requests_per_minute:
            start_s = max(start_s, self._sent_s + 60 / request.requests_per_minute)
        return start_s

    def start_request(self, now_s: float) -> None:
        """Take a place for a request that is sent at `now_s`."""
        if not self._running and now_s > max(self._ended_s, self._resume_s) + _MEMORY_S:
            self._forget_limit()
        if self._round.refused_prompts:
            self._begin_next_round(now_s)
        elif now_s > self._next_s + _IDLE_S:  # time without requests says nothing about the limit
            self._round = _PaceRound(now_s)
        interval_s = 1 / self._compute_rate(now_s)
        slack_s = _TIMER_SLACK_S
        if self._slowed_s is None:
            slack_s = (_FIRST_BURST - 1) * interval_s
        self._next_s = max(self._next_s, now_s - slack_s) + interval_s
        self._sent_s = now_s
        self._round.accepted += 1
        self._running += 1

    def end_request(self, now_s: float) -> None:
        """Free the place of a request, before its outcome is noted."""
        self._running -= 1
        self._ended_s = now_s

    def note_reply(self, request: PacedRequest, now_s: float) -> None:
        """Note that the server has served `request`."""
        for other in request.refused_with:  # the server was then refusing ordinary requests too
            other.singled_out -= 1
        self._served_s = now_s
        self._served_prompt = request.prompt_hash
        self._served_since_slowed += 1
        self._streak = None
        self._empty_rounds = 0
        self._probe_end_s = -math.inf

    def note_refusal(
        self, request: PacedRequest, asked_wait_s: float | None, now_s: float
    ) -> AfterRefusal:
        """Note that the server had no capacity for `request`, and return what follows."""
        self._round.accepted -= 1
        # At a low rate, the turn that was refused would otherwise delay the next by minutes.
        self._next_s = min(self._next_s, now_s + _BACKOFF_S[-1])
        if asked_wait_s is not None and asked_wait_s * 1000 > SHORT_WAIT_MS_MAX:
            return self._give_up()
        streak = self._streak = self._streak or _RefusalStreak(now_s)
        streak.prompts.add(request.prompt_hash)
        is_alone = len(streak.prompts) == 1 and request.prompt_hash != self._served_prompt
        if is_alone and request.last_refused_s < self._served_s:
            request.singled_out += 1
            streak.suspect = request
        elif streak.suspect and not is_alone:
            request.refused_with.append(streak.suspect)
            streak.suspect = None
        request.first_refused_s = min(request.first_refused_s, now_s)
        request.last_refused_s = now_s
        if is_alone and request.singled_out:
            return self._delay_request(request, asked_wait_s, now_s)
        if self._is_hopeless(streak, now_s):
            return self._give_up()
        self._delay_all(request, asked_wait_s, now_s)
        return AfterRefusal.REPEAT

    def note_too_many_in_flight(
        self, request: PacedRequest, asked_wait_s: float | None, now_s: float
    ) -> AfterRefusal:
        """Do as `note_refusal`, but send fewer requests at a time, and keep their rate."""
        self._round.accepted -= 1
        streak = self._streak = self._streak or _RefusalStreak(now_s)
        if self._is_hopeless(streak, now_s):
            return self._give_up()
        wait_s = max(asked_wait_s or 0, _BACKOFF_S[0])
        if now_s >= self._resume_s:  # the refusals of one burst share a wait
            streak.waits += 1
        self._resume_s = max(self._resume_s, now_s + wait_s)
        self._places = max(self._running, 1)
        self._new_place_s = _WAITS_PER_NEW_PLACE * wait_s
        request.repeat_s = self._resume_s
        return AfterRefusal.REPEAT

    def _delay_request(
        self, request: PacedRequest, asked_wait_s: float | None, now_s: float
    ) -> AfterRefusal:
        """Let only `request` wait, since it may exceed a limit on tokens all by itself."""
        request.repeat_s = now_s + max(asked_wait_s or 0, _get_backoff(request.singled_out - 1))
        had_limit_to_itself = not self._running and now_s >= self._served_s + PATIENCE_S
        has_waited = now_s >= request.first_refused_s + PATIENCE_S
        if had_limit_to_itself or (has_waited and request.singled_out >= _SINGLED_OUT_MAX):
            self._streak = None
            return AfterRefusal.END_CALL
        return AfterRefusal.REPEAT

    def _delay_all(self, request: PacedRequest, asked_wait_s: float | None, now_s: float) -> None:
        backoff_s = _get_backoff(self._empty_rounds)
        wait_s = backoff_s
        if asked_wait_s is not None:  # a server that keeps asking for no wait must not be flooded
            wait_s = max(asked_wait_s, backoff_s / 10)
        self._round.refused_prompts.add(request.prompt_hash)
        self._resume_s = max(self._resume_s, now_s + wait_s)
        request.repeat_s = self._resume_s

    def _is_hopeless(self, streak: _RefusalStreak, now_s: float) -> bool:
        if self._running or streak.waits < _WAITS_MIN:  # a running request may yet be served
            return False
        if self._served_s > streak.began_s - PATIENCE_S:
            return now_s >= streak.began_s + PATIENCE_S
        return now_s >= streak.began_s + COLD_PATIENCE_S

    def _give_up(self) -> AfterRefusal:
        """Forget the refusals, so that a later call gets a fair try."""
        self._forget_limit()
        return AfterRefusal.END_ALL_CALLS

    def _begin_next_round(self, now_s: float) -> None:
        ended = self._round
        self._round = _PaceRound(now_s, is_sustained=ended.accepted > 0)
        if self._streak:
            self._streak.waits += 1
        if ended.accepted <= 0:
            # That says nothing about the rate. One request finds out whether the server is back.
            self._empty_rounds += 1
            self._probe_end_s = now_s + _PROBE_S
        else:
            self._rate_per_s = self._choose_rate(ended)
            self._slowed_s = now_s
            self._served_since_slowed = 0
            self._empty_rounds = 0

    def _choose_rate(self, ended: _PaceRound) -> float:
        """Learn from the round that has `ended`, and return the rate for the next one."""
        if ended.accepted >= _LONG_ROUND_REQUESTS_MIN:
            self._short_rounds = min(self._short_rounds, 1)  # the first factor has proved too high
        elif ended.is_sustained:
            self._short_rounds = min(self._short_rounds + 1, len(_RATE_FACTORS) - 1)
        accepted_per_s = ended.accepted / (self._resume_s - ended.began_s)
        if len(ended.refused_prompts) > _STRAY_REFUSALS_MAX:
            self._accepted_rates.clear()
        # Some servers refuse a share of the requests at any rate. Following each short round
        # would bring those to a standstill.
        best_per_s = max([accepted_per_s, *self._accepted_rates])
        if ended.is_sustained:
            self._accepted_rates.append(accepted_per_s)
        # A stray refusal is weak evidence, so each one at most halves the rate.
        lowest_per_s = self._compute_rate(self._sent_s) * 0.5 ** len(ended.refused_prompts)
        return max(best_per_s * _RATE_FACTORS[self._short_rounds], lowest_per_s)

    def _compute_rate(self, now_s: float) -> float:
        served = self._served_since_slowed
        if self._slowed_s is None:
            return min(self._rate_per_s + _RATE_STEP_PER_S * served, _RATE_PER_S_MAX)
        # As in TCP CUBIC, the rate stays near the limit at first, and soon leaves one that is gone.
        progress = min((now_s - self._slowed_s) / _DOUBLING_S, served / _DOUBLING_REPLIES)
        return min(self._rate_per_s * (1 + progress**3), _RATE_PER_S_MAX)


def _get_backoff(earlier_waits: int) -> float:
    return _BACKOFF_S[min(earlier_waits, len(_BACKOFF_S) - 1)]
