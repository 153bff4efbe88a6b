"""Simulate a queue run, with the same agents, rules and random inputs for every protocol."""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable, Sequence
from functools import partial

from msgspec import Struct

from bench.coordination import outages
from bench.coordination.attempts import Attempt, AttemptPool, draw_run_attempts
from bench.coordination.protocols import APPEND, Protocol
from bench.coordination.view import Candidate, Checks, View

LIVE_S = 0.3
POLL_S = 60.0
VOTE_S = 60.0
ALONE_S = 120.0


class Setting(Struct, frozen=True, kw_only=True):
    """The parameters of a simulated run."""

    protocol: Protocol = APPEND
    checks: Checks = Checks()
    devices: int = 5
    chains: int = 40
    steps: int = 5
    hours: float = 8.0
    cut: float = 0.0
    """The share of the time that each device is offline."""
    server_cut: float = 0.0
    """The share of the time that the central server is down."""
    hosted: bool = False
    """Whether agents use a hosted model, and so pause while their device is offline."""
    hear_s: float = LIVE_S
    """The interval between log exchanges, or their latency if they are live."""
    race: int = 1
    """The number of agents that attempt each task. The best candidate is taken."""
    join: bool = True
    """Whether idle agents join others."""
    pace: float = 1.0
    """A factor on the duration of attempts; less than 1 for agents with short steps."""
    lag_s: float = 0.0
    """The delay before each attempt."""


class Outcome(Struct, frozen=True, kw_only=True):
    """The accepted candidates at the end of a run, and the effort they took."""

    right: int
    wrong: int
    attempts: int
    doubled: int
    """Attempts at a task that another device was working on, unknown to this one."""
    last_s: float
    """When the last candidate arrived, or the length of the run if there was none."""


class RandomInputs(Struct, frozen=True):
    """The random inputs of a run, which are independent of the protocol."""

    seed: int
    attempts: Sequence[Sequence[Attempt]]
    order: int = 0
    """A separate seed for which of the ready tasks agents choose."""


def draw_inputs(seed: int, pool: AttemptPool, tasks: int = 200, devices: int = 5) -> RandomInputs:
    """Draw the random inputs of one run."""
    return RandomInputs(seed, draw_run_attempts(random.Random(seed), pool, tasks, devices))


class Simulation:
    """A queue run with one agent on each device."""

    def __init__(self, setting: Setting, inputs: RandomInputs) -> None:
        self.setting, self.inputs = setting, inputs
        self.end = setting.hours * 3600
        count = setting.devices
        self.rng = random.Random(f"{inputs.seed}/{inputs.order}")
        self.online = [self._draw_outages(number, setting.cut) for number in range(count)]
        server = self._draw_outages(count, setting.server_cut)
        self.reach = outages.compute_write_availability(setting.protocol, self.online, server)
        self.shares = setting.protocol.has_shared_state
        views = 1 if self.shares else count + 1  # the last one is an observer's
        self.views = [
            View(setting.chains, setting.steps, setting.checks, race=setting.race,
                 merge_s=setting.protocol.merge_s)
            for _ in range(views)
        ]  # fmt: skip
        self.tried = [[0] * setting.steps for _ in range(setting.chains)]
        self.busy: list[tuple[int, int] | None] = [None] * count
        self.turn = [0] * count
        """Increases whenever a device starts something, so that abandoned work can be recognized.
        """
        self.now = 0.0
        self.queue: list[tuple[float, int, Callable[[], None]]] = []
        self.number = self.attempts = self.doubled = 0

    def _draw_outages(self, number: int, share: float) -> outages.Spans:
        return outages.draw_outages(
            random.Random(f"{self.inputs.seed}/{number}/{share}"), share, self.end
        )

    def get_view(self, device: int) -> View:
        """Return what `device` knows."""
        return self.views[0 if self.shares else device]

    def run(self) -> Outcome:
        """Run the simulation to its end and return the outcome."""
        for device in range(self.setting.devices):
            begins = self.setting.lag_s + POLL_S * self.rng.random()
            self._schedule(begins, partial(self._choose_action, device, 0))
        while self.queue and self.queue[0][0] <= self.end:
            self.now, _, action = heapq.heappop(self.queue)
            action()
        accepted = [(item.at, sound) for item, sound in self.views[-1].list_accepted()]
        right = sum(sound for _, sound in accepted)
        return Outcome(
            right=right, wrong=len(accepted) - right, attempts=self.attempts, doubled=self.doubled,
            last_s=max((at for at, _ in accepted), default=self.end),
        )  # fmt: skip

    def _schedule(self, at: float, action: Callable[[], None]) -> None:
        self.number += 1
        heapq.heappush(self.queue, (at, self.number, action))

    # --- entries -----------------------------------------------------------------------------

    def _write_entry(self, device: int, entry: Callable[[View], None]) -> None:
        """Write to the shared view, or to the device's own view and later to the others."""
        entry(self.get_view(device))
        if self.shares:
            return
        sent = outages.find_next_available(self.online[device], self.now) + self._draw_sync_delay()
        for other in range(self.setting.devices):
            if other != device:
                received = outages.find_next_available(self.online[other], sent)
                self._schedule(received, partial(self._receive_entry, other, entry))
        self._schedule(sent, partial(entry, self.views[-1]))

    def _draw_sync_delay(self) -> float:
        every = self.setting.hear_s
        return every if every <= LIVE_S else 2 * every * self.rng.random()

    def _receive_entry(self, device: int, entry: Callable[[View], None]) -> None:
        entry(self.views[device])
        self._stop_if_solved(device)

    def _stop_if_solved(self, device: int) -> None:
        """Stop the device's agent if its task now has a candidate."""
        at = self.busy[device]
        if at is None or self.setting.race > 1:
            return
        if self.get_view(device).find_current_candidate(*at) is not None:
            self.busy[device] = None
            self._write_entry(device, lambda view: view.record_stop(*at, device))
            self._schedule_next_action(device)

    def _schedule_next_action(self, device: int) -> None:
        self.turn[device] += 1
        lag = self.setting.lag_s
        self._schedule(self.now + lag, partial(self._choose_action, device, self.turn[device]))

    # --- agents ------------------------------------------------------------------------------

    def _choose_action(self, device: int, turn: int) -> None:
        """Find something to do for an idle agent."""
        if turn != self.turn[device]:
            return
        reached = (
            outages.find_next_available(self.reach[device], self.now) if self.shares else self.now
        )
        if self.setting.hosted:
            reached = max(reached, outages.find_next_available(self.online[device], self.now))
        if reached > self.now:
            self._schedule(reached, partial(self._choose_action, device, turn))
            return
        view = self.get_view(device)
        for result in view.pending.values():
            asked = view.ballots[result.number].asked
            is_wanted = len(asked) < view.checks.voters
            if is_wanted and device not in asked and device != result.device:
                self._start_vote(device, result)
                return
        chain = view.pick_chain(self.rng, self.now, partial(self._get_last_contact, device))
        if chain is None and self.setting.join and self.setting.race == 1:
            chain = view.pick_chain_to_join(self.rng, self.now, ALONE_S)
        if chain is not None:
            self._start_attempt(device, chain)
        else:
            self._schedule(self.now + POLL_S, partial(self._choose_action, device, turn))

    def _get_last_contact(self, device: int, other: int) -> float:
        """Return when `device`, or the coordinator, last received anything from `other`."""
        if self.shares:
            return outages.find_last_available(self.reach[other], self.now)
        return min(
            outages.find_last_available(self.online[item], self.now) for item in (device, other)
        )

    def _start_vote(self, device: int, result: Candidate) -> None:
        self._write_entry(device, lambda view: view.record_voter(result, device))
        checks, roll = self.setting.checks, result.attempt.votes[device]
        up = roll >= checks.doubts if result.attempt.right else roll < checks.fooled
        self.turn[device] += 1
        self._schedule_completion(
            device, VOTE_S, lambda view: view.record_vote(result, self.now, up=up)
        )

    def _start_attempt(self, device: int, chain: int) -> None:
        view, began = self.get_view(device), self.now
        step = view.open[chain]
        others = [item for item, at in enumerate(self.busy) if at == (chain, step)]
        self.doubled += any(item not in view.cells[chain][step].claims for item in others)
        attempts = self.inputs.attempts[chain * self.setting.steps + step]
        attempt = attempts[self.tried[chain][step] % len(attempts)]
        self.tried[chain][step] += 1
        self.attempts += 1
        self.busy[device] = (chain, step)
        self._write_entry(device, lambda view: view.record_claim(chain, step, device, began))
        before = view.find_current_candidate(chain, step - 1) if step else None
        sound = attempt.right and (before is None or before.sound)
        self.turn[device] += 1
        if attempt.right or attempt.test < self.setting.checks.missed:
            self.number += 1
            number = self.number
            self._schedule_completion(
                device,
                attempt.seconds * self.setting.pace,
                lambda view: view.record_candidate(
                    Candidate(number, chain, step, device, self.now, attempt, sound)
                ),
            )
        else:
            self._schedule_completion(
                device,
                attempt.seconds * self.setting.pace,
                lambda view: view.record_failure(chain, step, device, self.now),
            )

    def _schedule_completion(
        self, device: int, seconds: float, entry: Callable[[View], None]
    ) -> None:
        """Write `entry` after `seconds` of work."""
        finished_at = self.now + seconds
        if self.setting.hosted:
            finished_at = outages.find_finish_time(self.online[device], self.now, seconds)
        self._schedule(finished_at, partial(self._complete_work, device, self.turn[device], entry))

    def _complete_work(self, device: int, turn: int, entry: Callable[[View], None]) -> None:
        if turn != self.turn[device]:
            return  # it was abandoned
        if (
            self.shares
            and (reached := outages.find_next_available(self.reach[device], self.now)) > self.now
        ):
            self._schedule(reached, partial(self._complete_work, device, turn, entry))
            return
        self.busy[device] = None
        self._write_entry(device, entry)
        if self.shares:
            for other in range(self.setting.devices):
                self._stop_if_solved(other)
        self._schedule_next_action(device)
