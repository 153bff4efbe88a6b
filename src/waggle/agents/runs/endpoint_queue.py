"""The calls that wait for one endpoint, which is a server, a key and a model."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from weakref import WeakValueDictionary

from msgspec import Struct, field
from msgspec.structs import replace

from waggle.agents.runs import availability
from waggle.agents.runs.endpoint_pace import AfterRefusal, EndpointPace, PacedRequest
from waggle.agents.runs.endpoint_thread import EndpointThread
from waggle.isolation.clients.endpoints.replies import EndpointFailure, EndpointReply

UNKNOWN_REFUSALS_MAX = 2
"""An endpoint is paused once it has refused this many prompts in a row for an unknown reason."""
OUTAGE_PROMPTS_MIN = 8
"""If this many prompts in a row get a server error or no response, the server is at fault."""
_WARNING_INTERVAL_S = 60
_SERVER_ERROR_KINDS = frozenset({"busy", "lost", "silent"})


class ExchangeOutcome(Struct, frozen=True, kw_only=True):
    """What has become of one request."""

    reply: EndpointReply
    is_served: bool = False
    """Whether the model has replied, even if that does not count."""
    has_schema: bool = False
    """Whether the request had a `response_format`."""
    status: int | None = None
    asked_wait_s: float | None = None
    after: AfterRefusal | None = None
    """What the queue has decided. With None, it is up to the call."""


class _CallGroup(Struct):
    """The calls that the next outage ends. Calls that start after it are sent again."""

    has_ended: asyncio.Event = field(default_factory=asyncio.Event)
    outcome: ExchangeOutcome | None = None


class QueuedCall(Struct, frozen=True):
    """One call, over all of its requests."""

    request: PacedRequest
    group: _CallGroup


class EndpointQueue:
    """Gives requests their turns, and remembers how the endpoint has responded.

    Public methods are for any thread. Private ones run in the endpoint thread, and need no lock.
    """

    def __init__(self, thread: EndpointThread) -> None:
        self.takes_schema: dict[str, bool] = {}
        """Whether the server can use a schema, for those with which that has been found out."""
        self._thread = thread
        self._clock = thread.loop.time
        self._pace = EndpointPace()
        self._group = _CallGroup()
        self._first_in_line = asyncio.Lock()
        self._has_changed = asyncio.Event()
        self._unread_limits: WeakValueDictionary[object, asyncio.Semaphore] = WeakValueDictionary()
        self._failed_prompts: set[int] = set()
        self._refused_prompts: set[int] = set()
        self._pause: tuple[EndpointFailure | None, float] = (None, 0)
        self._warned_s = -math.inf

    async def join(self, request: PacedRequest) -> QueuedCall:
        """Start a call for `request`."""
        call = QueuedCall(request, self._group)
        await asyncio.sleep(0)  # calls that start together join before the first can fail
        return call

    async def send(
        self, call: QueuedCall, ask_model: Callable[[], Awaitable[ExchangeOutcome]]
    ) -> ExchangeOutcome:
        """Run `ask_model` in the endpoint thread when it is the turn of `call`."""
        # While the caller's loop is busy, paid replies must not pile up where a kill loses them.
        places = call.request.concurrency
        key = asyncio.get_running_loop(), places
        async with self._unread_limits.setdefault(key, asyncio.Semaphore(places)):
            return await self._thread.run(self._send_in_turn(call, ask_model))

    async def wait_to_repeat(self, call: QueuedCall, delay_s: float = 0) -> None:
        """Wait for `delay_s` and as long as the pace demands, unless an outage ends `call`."""
        until_s = max(call.request.repeat_s, self._clock() + delay_s)
        await self._thread.run(_wait_for_event(call.group.has_ended, until_s))

    async def leave(self, call: QueuedCall, outcome: ExchangeOutcome) -> None:
        """End `call` with `outcome`, which may pause the endpoint."""
        if outcome.reply.failure and not outcome.is_served and outcome.after is None:
            await self._thread.run(self._note_failed_call(call, outcome))

    def find_pause(self) -> EndpointFailure | None:
        """Return the failure for which the endpoint is paused."""
        failure, until_s = self._pause
        return failure if self._clock() < until_s else None

    def warn_rarely(self, warn: Callable[[str], object], message: str) -> None:
        """Pass `message` to `warn`, unless another call has just warned."""
        if self._clock() >= self._warned_s + _WARNING_INTERVAL_S:
            self._warned_s = self._clock()
            warn(message)

    async def _send_in_turn(
        self, call: QueuedCall, ask_model: Callable[[], Awaitable[ExchangeOutcome]]
    ) -> ExchangeOutcome:
        if outage := await self._wait_for_turn(call):
            return outage
        self._pace.start_request(self._clock())
        try:
            outcome = await ask_model()
        finally:
            self._pace.end_request(self._clock())
            self._has_changed.set()
        outcome = replace(outcome, after=self._note_outcome(call.request, outcome))
        if outcome.after is AfterRefusal.END_ALL_CALLS:
            self._start_pause(outcome)
            self._end_group(call.group, outcome)
        return outcome

    async def _wait_for_turn(self, call: QueuedCall) -> ExchangeOutcome | None:
        """Return None when `call` may be sent, or the outage that has ended it."""
        if call.group.outcome:
            return call.group.outcome
        async with self._first_in_line:
            while not call.group.has_ended.is_set():
                start_s = self._pace.find_start_time(call.request)
                if start_s <= self._clock():
                    break
                self._has_changed.clear()
                await _wait_for_event(self._has_changed, start_s)
        return call.group.outcome

    def _note_outcome(self, request: PacedRequest, outcome: ExchangeOutcome) -> AfterRefusal | None:
        failure = outcome.reply.failure
        if outcome.is_served or failure is None:
            self._pace.note_reply(request, self._clock())
            self._failed_prompts.clear()
            self._refused_prompts.clear()
            self._pause = (None, 0)
            return None
        if failure.kind in availability.REMEDIES_BY_ACCOUNT_ERROR:
            return AfterRefusal.END_ALL_CALLS
        is_outage = False
        if failure.kind in _SERVER_ERROR_KINDS:
            self._failed_prompts.add(request.prompt_hash)
            is_outage = len(self._failed_prompts) >= OUTAGE_PROMPTS_MIN
        is_overloaded = failure.kind == "busy" and (is_outage or outcome.asked_wait_s is not None)
        if failure.kind == "limit" and outcome.status == 402:
            return self._pace.note_too_many_in_flight(request, outcome.asked_wait_s, self._clock())
        if failure.kind == "limit" or is_overloaded:
            return self._pace.note_refusal(request, outcome.asked_wait_s, self._clock())
        return AfterRefusal.END_ALL_CALLS if is_outage else None

    async def _note_failed_call(self, call: QueuedCall, outcome: ExchangeOutcome) -> None:
        kind = outcome.reply.failure.kind if outcome.reply.failure else None
        if kind == availability.UNKNOWN_REFUSAL:
            self._refused_prompts.add(call.request.prompt_hash)
        is_repeated = len(self._refused_prompts) >= UNKNOWN_REFUSALS_MAX
        if availability.is_outage(kind, is_repeated=is_repeated):
            self._start_pause(outcome)

    def _start_pause(self, outcome: ExchangeOutcome) -> None:
        length_s = availability.choose_pause_s(outcome.asked_wait_s)
        self._pause = (outcome.reply.failure, self._clock() + length_s)

    def _end_group(self, group: _CallGroup, outcome: ExchangeOutcome) -> None:
        if group is not self._group:  # a late response says nothing new about later calls
            return
        self._group = _CallGroup()
        self._failed_prompts.clear()
        # What the failed request has cost must be counted only once.
        group.outcome = replace(outcome, reply=EndpointReply(failure=outcome.reply.failure))
        group.has_ended.set()


async def _wait_for_event(event: asyncio.Event, until_s: float) -> None:
    with suppress(TimeoutError):  # the time has come
        async with asyncio.timeout_at(None if math.isinf(until_s) else until_s):
            await event.wait()
