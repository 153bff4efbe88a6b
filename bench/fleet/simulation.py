"""Up to 1,000 workers on one remote, in simulated time.

Task states, the order of tasks, the outcome of rival claims and the delays between syncs come from
waggle's own code. The worker's loop, the agents and the host are models.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import islice
from random import Random

from waggle.base.git.remote_errors import RemoteProblem, make_remote_failure
from waggle.core.sync.rate_limit import compute_worker_delay_s
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.model import LEASE_S, ClaimHolder, QueuedTask, QueueState
from waggle.workqueue.scheduling.contention import Bid, Turn, decide_turn
from waggle.workqueue.scheduling.scheduler import compute_task_states
from waggle.workqueue.scheduling.start_order import list_startable_tasks
from waggle.workqueue.workers.claim_order import RIVAL_POLL_S, RIVAL_WAIT_MS

FLEET_SIZES = (10, 30, 100, 300, 1000)
WARM_UP_S, MEASURED_S = 1800, 3600
START_SPREAD_S = 60
"""The workers start within this time."""
TASK_S_MIN, TASK_S_MAX = 300, 900
SYNC_S = 2.0
"""The duration of a sync. The push lands at its start, and the fetch sees the state at its end."""
BACKLOG_MIN = 50
"""There are always at least this many unclaimed tasks, and as many as a tenth of the workers."""
THROTTLED = make_remote_failure("limited", "too many requests")


@dataclass(frozen=True, slots=True)
class Host:
    """A git host that refuses the requests beyond its limits in each minute."""

    name: str
    address: str
    """It selects waggle's sync interval, and is never contacted."""
    pushes_per_minute: float
    reads_per_minute: float


HOSTS = (
    # "Repository limits", docs.github.com. These are recommendations, which the model enforces.
    Host("GitHub", "git@github.com:team/project.git", 6, 15 * 60),
    # "Rate limits on Git SSH operations", docs.gitlab.com: for each command, user and project.
    Host("GitLab, self-managed", "git@git.example:team/project.git", 600, 600),
    Host("no limit", "git@git.example:team/project.git", float("inf"), float("inf")),
)


class Simulation:
    """One fleet on one remote with an endless backlog of independent tasks."""

    def __init__(self, host: Host, workers: int, seed: int = 0) -> None:
        self.host, self.workers, self.random = host, workers, Random(seed)
        self.now_s = 0.0
        self.counts: Counter[str] = Counter()
        """The events since the end of the warm-up."""
        self.tasks: dict[str, QueuedTask] = {}
        """The tasks for which the remote has no result."""
        self.claims: dict[str, dict[str, tuple[Bid, int]]] = {}
        """The claims on the remote and their ends in milliseconds, by task and worker."""
        self._task_count = 0
        self._requests: Counter[tuple[str, int]] = Counter()
        self._ready: list[str] = []
        self._ready_s = -SYNC_S

    @property
    def now_ms(self) -> int:
        """The simulated time."""
        return int(self.now_s * 1000)

    def run(self) -> Counter[str]:
        """Run the fleet, and return the counts of the measured period."""
        workers = [Worker(self, f"{number:032x}/worker-1").run() for number in range(self.workers)]
        due = sorted((self.random.uniform(0, START_SPREAD_S), n) for n in range(self.workers))
        while due[0][0] < WARM_UP_S + MEASURED_S:
            self.now_s, number = due[0]
            heapq.heapreplace(due, (self.now_s + next(workers[number]), number))
        return self.counts

    def count(self, event: str) -> None:
        """Count an event, unless the fleet is still warming up."""
        self.counts[event] += self.now_s >= WARM_UP_S

    def admit_request(self, kind: str) -> bool:
        """Return whether the host serves another `push` or `read` in this minute."""
        limit = self.host.pushes_per_minute if kind == "push" else self.host.reads_per_minute
        window = kind, int(self.now_s // 60)
        self._requests[window] += 1
        is_served = self._requests[window] <= limit
        self.count(kind if is_served else "refused")
        return is_served

    def list_active_bids(self, task: str) -> list[Bid]:
        """Return the claims on a task that are in force on the remote."""
        claims, now_ms = self.claims.get(task, {}), self.now_ms
        return [bid for bid, ends_ms in claims.values() if ends_ms > now_ms]

    def list_ready_tasks(self) -> list[str]:
        """Return the scheduler's startable tasks. Syncs that overlap share one answer."""
        if self.now_s < self._ready_s + SYNC_S:
            return self._ready
        while len(self.tasks) < len(self.claims) + max(BACKLOG_MIN, self.workers // 10):
            self._task_count += 1
            name = f"task{self._task_count}"
            self.tasks[name] = QueuedTask(id=name, at=self._task_count, title=name)
        holders = {
            task: ClaimHolder(bid.writer, ends_ms)
            for task, claims in self.claims.items()
            for bid, ends_ms in claims.values()
            if ends_ms > self.now_ms
        }
        # A task that is held cannot start, and leaving it out saves most of the simulation's time.
        unheld = {name: task for name, task in self.tasks.items() if name not in holders}
        queue = QueueState(tasks=unheld, candidates={})
        states = compute_task_states(queue, Branch(onto=""), self.now_ms)
        self._ready = [item.task for item in list_startable_tasks(queue, states, self.now_ms)]
        self._ready_s = self.now_s
        return self._ready

    def apply_claim(self, task: str, bid: Bid, ends_ms: int) -> None:
        """Record a pushed claim or renewal."""
        if task in self.tasks:
            self.claims.setdefault(task, {})[bid.writer] = bid, ends_ms

    def apply_release(self, task: str, writer: str) -> None:
        """Record a pushed release."""
        self.claims.get(task, {}).pop(writer, None)
        if not self.claims.get(task):
            self.claims.pop(task, None)

    def apply_result(self, task: str) -> None:
        """Record a pushed result, which is a duplicate if the task already has one."""
        self.claims.pop(task, None)
        self.count("done" if self.tasks.pop(task, None) else "duplicate")


class Worker:
    """A model of `waggle work` with one agent. Its generators yield the seconds that pass."""

    def __init__(self, fleet: Simulation, writer: str) -> None:
        self.fleet, self.writer = fleet, writer
        self.unsent: list[Callable[[], None]] = []
        self.failure: RemoteProblem | None = None
        self.has_fetched = self.has_pushed = False
        self.ready: list[str] = []
        """The startable tasks as of its last successful fetch."""

    def send(self) -> bool:
        """Push the unsent entries, and return whether the host answered the check of the ref.

        The check is a request of its own only before the first push, after a failed sync, and after
        a refused push.
        """
        fleet = self.fleet
        checks_first = self.failure is not None or not self.has_pushed
        if checks_first and not fleet.admit_request("read"):
            return False
        if not fleet.admit_request("push"):
            return checks_first or fleet.admit_request("read")
        for apply_entry in self.unsent:
            apply_entry()
        self.unsent, self.has_pushed = [], True
        return True

    def sync(self) -> Iterator[float]:
        """Send if there are unsent entries, then list and fetch."""
        fleet = self.fleet
        is_checked = not self.unsent or self.send()
        yield SYNC_S
        self.has_fetched = is_checked and all(fleet.admit_request("read") for _ in range(2))
        self.failure = THROTTLED if self.unsent or not self.has_fetched else None

    def compute_delay_s(self) -> float:
        """Return waggle's delay before the next sync."""
        fleet = self.fleet
        jitter = fleet.random.random()
        return compute_worker_delay_s(fleet.host.address, fleet.workers, self.failure, jitter)

    def run(self) -> Iterator[float]:
        """Claim and process tasks without end."""
        spread, tried = 1, set[str]()
        yield from self.sync()
        while True:
            if self.has_fetched:
                self.ready = self.fleet.list_ready_tasks()
            choices = list(islice((task for task in self.ready if task not in tried), spread))
            if not choices:
                yield self.compute_delay_s()
                yield from self.sync()
                continue
            task = self.fleet.random.choice(choices)
            tried.add(task)
            bid = Bid(self.writer, self.fleet.now_ms, is_confirmed=False)
            turn, rivals = yield from self.claim(task, bid)
            if turn == "go":
                spread = 1
                yield from self.process(task, Bid(bid.writer, bid.at, is_confirmed=True))
            else:
                spread = max(spread, rivals)
                self.unsent.append(partial(self.fleet.apply_release, task, self.writer))

    def write_claim(self, task: str, bid: Bid) -> None:
        """Append a claim or its renewal."""
        ends_ms = self.fleet.now_ms + LEASE_S * 1000
        self.unsent.append(partial(self.fleet.apply_claim, task, bid, ends_ms))

    def claim(self, task: str, bid: Bid) -> Generator[float, None, tuple[Turn, int]]:
        """Claim a task, and return the outcome and the number of rivals."""
        self.write_claim(task, bid)
        while True:
            yield from self.sync()
            if self.has_fetched and task not in self.fleet.tasks:
                return "yield", 0
            seen = self.fleet.list_active_bids(task) if self.has_fetched else []
            rivals = [other for other in seen if other.writer != self.writer]
            waited_ms = self.fleet.now_ms - bid.at
            turn = decide_turn([bid, *rivals], self.writer, waited_ms, RIVAL_WAIT_MS)
            if turn != "wait":
                return turn, len(rivals)
            yield RIVAL_POLL_S

    def process(self, task: str, bid: Bid) -> Iterator[float]:
        """Run an agent, renew the claim meanwhile, and publish the result."""
        fleet = self.fleet
        end_s = fleet.now_s + fleet.random.uniform(TASK_S_MIN, TASK_S_MAX)
        renew_s = fleet.now_s
        while fleet.now_s < end_s:
            if fleet.now_s >= renew_s:
                self.write_claim(task, bid)
                renew_s += LEASE_S / 3
            yield from self.sync()
            yield max(0, min(self.compute_delay_s(), end_s - fleet.now_s + 0.001))
        self.unsent.append(partial(fleet.apply_result, task))
        yield from self.sync()


def _format_row(host: Host, workers: int) -> str:
    counts, minutes = Simulation(host, workers).run(), MEASURED_S / 60
    ideal = workers * MEASURED_S / ((TASK_S_MIN + TASK_S_MAX) / 2)
    return (
        f"| {host.name} | {workers:,} | {counts['done'] * 60 / minutes:,.0f} | "
        f"{counts['done'] / ideal:.0%} | {counts['duplicate']:,} | "
        f"{counts['push'] / minutes:,.0f} | "
        f"{counts['read'] / minutes:,.0f} | {counts['refused'] / minutes:,.0f} |"
    )


def simulate_fleets() -> str:
    """Simulate each fleet size on each host, and return the results."""
    return "\n".join(
        [
            (
                f"One simulated hour after {WARM_UP_S // 60} minutes of warm-up, with tasks of "
                f"{TASK_S_MIN // 60} to {TASK_S_MAX // 60} minutes and syncs of {SYNC_S:g} s.\n"
            ),
            (
                "| host | workers | tasks per hour | of the ideal | duplicate results | "
                "pushes/min | reads/min | refused/min |"
            ),
            "|---|---|---|---|---|---|---|---|",
            *(_format_row(host, workers) for host in HOSTS for workers in FLEET_SIZES),
        ]
    )
