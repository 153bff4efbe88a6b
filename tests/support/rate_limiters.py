"""The usual kinds of rate limiter, and a batch of requests against one with a simulated clock."""

from __future__ import annotations

import heapq
import itertools
import math
import random
from collections import deque
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial

from waggle.agents.runs.endpoint_pace import AfterRefusal, EndpointPace, PacedRequest

Limiter = Callable[[float], float]
"""Takes the time of a request. Returns 0 to serve it, or else the seconds until it would."""


class TokenBucket:
    def __init__(self, per_s: float, size: float) -> None:
        self._per_s = per_s
        self._size = size
        self._full_s = -math.inf

    def __call__(self, now_s: float) -> float:
        wait_s = self._full_s - now_s - (self._size - 1) / self._per_s
        if wait_s > 0:
            return wait_s
        self._full_s = max(self._full_s, now_s) + 1 / self._per_s
        return 0


class Window:
    """Serves `size` requests in `length_s`. A sliding one also models a limit on concurrency."""

    def __init__(self, size: int, length_s: float, *, slides: bool) -> None:
        self._length_s = length_s
        self._slides = slides
        self._free_s = deque([-math.inf] * size, maxlen=size)

    def __call__(self, now_s: float) -> float:
        if self._free_s[0] > now_s:
            return self._free_s[0] - now_s
        began_s = now_s if self._slides else now_s - now_s % self._length_s
        self._free_s.append(began_s + self._length_s)
        return 0


@dataclass
class Batch:
    """Requests that all start at once, and queue as they do for a real endpoint."""

    limiter: Limiter
    names_wait: bool = True
    reply_s: float = 0.5
    refusal_s: float = 0.05
    too_large: Collection[int] = ()
    """The requests that the server never serves."""
    models: int = 1
    """How many endpoints share the limiter without knowing it."""
    limits_in_flight: bool = False
    seed: int = 0
    now_s: float = 0
    refused: int = 0
    served_s: list[float] = field(default_factory=list)
    failed_s: dict[int, float] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._paces = [EndpointPace() for _ in range(self.models)]
        self._random = random.Random(self.seed)
        self._order = itertools.count()
        self._events = []
        self._queues = []
        self._open = set()

    def run(self, count: int, **limits: int) -> Batch:
        self._open = set(range(count))
        requests = [PacedRequest(prompt_hash=number, **limits) for number in range(count)]
        self._queues = [deque(requests[model :: self.models]) for model in range(self.models)]
        self._events = []
        while self._open:
            model = min(range(self.models), key=self._find_start_time)
            start_s = self._find_start_time(model)
            if self._events and self._events[0][0] <= start_s:
                self.now_s, _, action = heapq.heappop(self._events)
                action()
            else:
                self.now_s = max(self.now_s, start_s)
                self._send(model, self._queues[model].popleft())
            assert self.now_s < 86_400, "the batch never ends"
        return self

    def _find_start_time(self, model: int) -> float:
        queue = self._queues[model]
        return self._paces[model].find_start_time(queue[0]) if queue else math.inf

    def _schedule(self, time_s: float, action: Callable[[], None]) -> None:
        heapq.heappush(self._events, (time_s, next(self._order), action))

    def _send(self, model: int, request: PacedRequest) -> None:
        self._paces[model].start_request(self.now_s)
        wait_s = 1 if request.prompt_hash in self.too_large else self.limiter(self.now_s)
        latency_s = (self.refusal_s if wait_s else self.reply_s) * self._random.uniform(0.7, 1.3)
        self._schedule(self.now_s + latency_s, partial(self._receive, model, request, wait_s))

    def _receive(self, model: int, request: PacedRequest, wait_s: float) -> None:
        self._paces[model].end_request(self.now_s)
        if not wait_s:
            self._paces[model].note_reply(request, self.now_s)
            self.served_s.append(self.now_s)
            self._open.remove(request.prompt_hash)
            return
        self.refused += 1
        asked_s = math.ceil(round(wait_s, 6)) if self.names_wait else None
        pace = self._paces[model]
        note = pace.note_too_many_in_flight if self.limits_in_flight else pace.note_refusal
        after = note(request, asked_s, self.now_s)
        if after is AfterRefusal.REPEAT:
            self._schedule(request.repeat_s, partial(self._queues[model].append, request))
            return
        ended = {request.prompt_hash} if after is AfterRefusal.END_CALL else set(self._open)
        self.failed_s |= dict.fromkeys(ended, self.now_s)
        self._open -= ended
