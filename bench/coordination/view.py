"""What a device knows about the tasks of a simulated run, and how waggle's rules apply to it.

With a coordinator, all devices share one view. With append-only logs, each device has its own view,
which receives the others' entries with a delay.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from random import Random

from msgspec import Struct

from bench.coordination.attempts import Attempt

TRIES = 3
PAUSES_S = (60.0, 300.0, 1800.0)
LEASE_S = 900.0
"""How long a claim remains valid after the last contact with its device."""


class Checks(Struct, frozen=True, kw_only=True):
    """The checks that a candidate has to pass."""

    missed: float = 0.3
    """The share of wrong candidates that pass the tests; 1 means that there are no tests."""
    voters: int = 1
    """The number of other agents that vote on a passing candidate. The majority decides."""
    doubts: float = 0.1
    """The share of correct candidates that a voter rejects."""
    fooled: float = 0.2
    """The share of wrong candidates that a voter accepts."""


class Candidate(Struct, frozen=True, eq=False):
    """A candidate that passed the tests."""

    number: int
    chain: int
    step: int
    device: int
    at: float
    attempt: Attempt
    sound: bool
    """Whether it is correct, along with everything that it is based on."""


class TaskState:
    """One task, as a view sees it."""

    __slots__ = ("claims", "failed", "results", "retry_at")

    def __init__(self) -> None:
        self.results: list[Candidate] = []
        self.claims: dict[int, float] = {}
        """The devices that are working on it, with their start times."""
        self.failed = 0
        self.retry_at = 0.0
        """No attempt starts before this time."""


class Ballot:
    """The votes on a candidate, as a view sees them."""

    __slots__ = ("asked", "decided", "downs", "ups")

    def __init__(self) -> None:
        self.asked: set[int] = set()
        """The devices that have voted or are voting."""
        self.ups = self.downs = 0
        self.decided = 0.0
        """When the deciding vote arrived."""


class View:
    """Chains of tasks, in which each task depends on the previous one."""

    def __init__(
        self, chains: int, steps: int, checks: Checks, *, race: int, merge_s: float
    ) -> None:
        self.cells = [[TaskState() for _ in range(steps)] for _ in range(chains)]
        self.checks, self.race = checks, race
        self.merge_s = merge_s
        self.ballots: dict[int, Ballot] = {}
        self.pending: dict[int, Candidate] = {}
        self.open = [0] * chains
        """The first step of each chain that has no candidate."""
        self.firm = [True] * chains
        """Whether all earlier steps were accepted by vote."""
        self.ready = [0.0] * chains
        """When a person merged the earlier steps."""

    def record_claim(self, chain: int, step: int, device: int, at: float) -> None:
        """Record that a device started an attempt."""
        self.cells[chain][step].claims[device] = at

    def record_failure(self, chain: int, step: int, device: int, at: float) -> None:
        """Record that an attempt failed or, without a device, that voters rejected it."""
        cell = self.cells[chain][step]
        cell.claims.pop(device, None)
        cell.failed += 1
        if self.race == 1:
            cell.retry_at = max(cell.retry_at, at + PAUSES_S[min(cell.failed, len(PAUSES_S)) - 1])
        self._refresh_chain(chain)

    def record_stop(self, chain: int, step: int, device: int) -> None:
        """Record that an agent abandoned its attempt because the task has a candidate."""
        self.cells[chain][step].claims.pop(device, None)

    def record_candidate(self, result: Candidate) -> None:
        """Record a candidate that passes the tests."""
        cell = self.cells[result.chain][result.step]
        cell.claims.pop(result.device, None)
        cell.results.append(result)
        cell.results.sort(key=lambda item: (item.at, item.number))
        self.ballots.setdefault(result.number, Ballot())
        if self.checks.voters and not self._is_decided(result):
            self.pending[result.number] = result
        self._refresh_chain(result.chain)

    def record_voter(self, result: Candidate, device: int) -> None:
        """Record that a device has started to judge a candidate."""
        self.ballots.setdefault(result.number, Ballot()).asked.add(device)

    def record_vote(self, result: Candidate, at: float, *, up: bool) -> None:
        """Record a vote."""
        ballot = self.ballots.setdefault(result.number, Ballot())
        if up:
            ballot.ups += 1
        else:
            ballot.downs += 1
        if self._is_decided(result):
            ballot.decided = ballot.decided or at
            if self.pending.pop(result.number, None) and not self.is_accepted(result):
                self.record_failure(result.chain, result.step, -1, at)
            self._refresh_chain(result.chain)

    def _is_decided(self, result: Candidate) -> bool:
        ballot = self.ballots[result.number]
        return max(ballot.ups, ballot.downs) > self.checks.voters // 2

    def is_accepted(self, result: Candidate) -> bool:
        """Return whether the candidate has the votes that it needs."""
        ballot = self.ballots[result.number]
        return not self.checks.voters or (self._is_decided(result) and ballot.ups > ballot.downs)

    def find_current_candidate(self, chain: int, step: int) -> Candidate | None:
        """Return the task's accepted candidate, or else one that is waiting for votes."""
        results = self.cells[chain][step].results
        for item in results:
            if self.is_accepted(item):
                return item
        return next((item for item in results if item.number in self.pending), None)

    def _refresh_chain(self, chain: int) -> None:
        firm, ready, step = True, 0.0, 0
        for step, cell in enumerate(self.cells[chain]):
            candidate = self.find_current_candidate(chain, step)
            ended = cell.failed + len(cell.results)
            if candidate is None or (self.race > 1 and (cell.claims or ended < self.race)):
                break
            firm = firm and self.is_accepted(candidate)
            if self.merge_s:
                merged = self.ballots[candidate.number].decided or candidate.at
                ready = max(ready, math.ceil(merged / self.merge_s) * self.merge_s)
        else:
            step += 1
        self.open[chain], self.firm[chain], self.ready[chain] = step, firm, ready

    def pick_chain(
        self, rng: Random, at: float, last_contact: Callable[[int], float]
    ) -> int | None:
        """Return a random chain whose next task can start, preferring those with accepted steps.

        `last_contact` returns when a device was last in contact.
        """
        count = len(self.open)
        for _ in range(count // 4):  # there are usually many, so sampling avoids a full scan
            chain = int(rng.random() * count)
            if self.firm[chain] and self._may_start(chain, at, last_contact):
                return chain
        startable = [chain for chain in range(count) if self._may_start(chain, at, last_contact)]
        firm = [chain for chain in startable if self.firm[chain]]
        if not firm and self.merge_s:
            return None
        return rng.choice(firm or startable) if startable else None

    def _may_start(self, chain: int, at: float, last_contact: Callable[[int], float]) -> bool:
        step, cells = self.open[chain], self.cells[chain]
        if step == len(cells) or self.ready[chain] > at:
            return False
        cell = cells[step]
        if cell.failed >= TRIES or cell.retry_at > at:
            return False
        if not cell.claims and self.race == 1:
            return True
        active_claims = sum(
            at - max(last_contact(item), began) < LEASE_S for item, began in cell.claims.items()
        )
        if self.race == 1:
            return not active_claims
        return active_claims + cell.failed + len(cell.results) < self.race

    def pick_chain_to_join(self, rng: Random, at: float, alone_s: float) -> int | None:
        """Return a chain whose next task has waited long enough for a second agent to join."""
        joinable = []
        for chain, step in enumerate(self.open):
            if step < len(self.cells[0]):
                cell = self.cells[chain][step]
                if len(cell.claims) == 1 and cell.failed + 2 <= TRIES:
                    (began,) = cell.claims.values()
                    if at - began >= alone_s:
                        joinable.append(chain)
        return rng.choice(joinable) if joinable else None

    def list_accepted(self) -> list[tuple[Candidate, bool]]:
        """Return the accepted candidates, each with whether it and its predecessors are correct."""
        accepted = []
        for chain, steps in enumerate(self.open):
            sound = True
            for step in range(steps):
                item = self.find_current_candidate(chain, step)
                if item is None or not self.is_accepted(item):
                    break
                sound = sound and item.sound
                accepted.append((item, sound))
        return accepted
