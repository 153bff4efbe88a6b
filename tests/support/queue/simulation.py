"""Simulated queue runs: three devices, real git objects, and the same decisions as `work`.

What the agents produce is derived from a seed. Logs are sets of entries that a remote relays, while
the model, the branch and the scheduler are waggle's own. So a rule that stalls tasks or makes the
branch differ between devices shows up in seconds instead of overnight.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from pathlib import Path
from random import Random

import msgspec
from msgspec import Struct
from tests.conftest import git

from waggle.base.git.locate import find_repository
from waggle.base.git.pack import compute_object_id
from waggle.isolation.merge.tree_diff import FileEntry
from waggle.isolation.merge.tree_merge import MergeCache, NewCommit, PathChange, write_commits
from waggle.workqueue.integration.bisection import (
    Culprit,
    TreeToTest,
    find_base_index,
    find_next_bisect_step,
)
from waggle.workqueue.integration.branch import Branch, build_branches
from waggle.workqueue.integration.model import (
    Attempt,
    ClaimHolder,
    QueuedCandidate,
    QueuedTask,
    QueueState,
)
from waggle.workqueue.scheduling.joining import list_joinable_tasks
from waggle.workqueue.scheduling.scheduler import (
    ScheduledTask,
    compute_task_states,
    get_dependency_candidates,
)
from waggle.workqueue.scheduling.start_order import list_startable_tasks

MINUTE_MS = 60_000
HOURS_MAX = 24
LEASE_MS = 15 * MINUTE_MS
DEVICES = "abc"


class Job(Struct, frozen=True):
    """What a task requires: a file of its own, and a line in a list that all tasks share."""

    name: str
    needs: tuple[str, ...]
    kind: str
    """`number`: take the next free number; `list`: append a line; `alone`: nothing shared."""


class Entry(Struct, frozen=True):
    """An entry that a device wrote."""

    id: str
    at: int
    device: str
    payload: QueuedCandidate | Attempt | ClaimHolder | str
    """A string marks the subject as a candidate that breaks the branch, or as a tested tree."""
    subject: str = ""


class DeviceView(Struct, frozen=True):
    """The branch as one device sees it."""

    queue_state: QueueState
    branch: Branch
    tips: tuple[str, ...]
    trees: tuple[str, ...]


class SimulatedRun:
    """One simulated queue run, determined by its seed."""

    def __init__(self, directory: Path, seed: int, tasks: int = 12) -> None:
        self.random = Random(seed)
        self.seed = seed
        self.now_ms = 1_767_225_600_000
        git(directory, "init", "-q", "-b", "main")
        self.directory = directory
        self.repository = find_repository(str(directory), {})
        self.merge_cache = MergeCache(self.repository)
        self.jobs = self._jobs(tasks)
        first = {"list": b"list\n", "numbers": b"0 free\n"}
        git(directory, "commit", "-q", "--allow-empty", "-m", "start")
        self.target = self._commit(git(directory, "rev-parse", "HEAD"), first)
        self.landed: dict[str, list[str]] = {self.target: []}
        """The candidates in the history of each past commit of the target."""
        self.remote: dict[str, Entry] = {}
        self.known: dict[str, dict[str, Entry]] = {item: {} for item in DEVICES}
        self.seen: dict[tuple[str, frozenset[str]], DeviceView] = {}
        self.started = self.joined = self.count = 0
        self.rejected: dict[str, int] = {}

    def _jobs(self, count: int) -> dict[str, Job]:
        result: dict[str, Job] = {}
        for number in range(count):
            earlier = list(result)[-4:]
            needs = self.random.sample(earlier, min(len(earlier), self.random.choice((0, 0, 1, 2))))
            kind = self.random.choice(("number", "list", "list", "alone"))
            result[f"t{number:02}"] = Job(f"t{number:02}", tuple(sorted(needs)), kind)
        return result

    # --- files -----------------------------------------------------------------------------

    def _commit(self, base: str, files: dict[str, bytes]) -> str:
        changes = tuple(
            PathChange(
                path=path, file=FileEntry("100644", compute_object_id("blob", text)), data=text
            )
            for path, text in files.items()
        )
        step = NewCommit(
            changes=changes, message="x", name="x", email="x@x", at_s=self.now_ms // 1000
        )
        return write_commits(self.repository, base, [step])[0].commit

    def files(self, commit: str) -> dict[str, str]:
        """Return the files of a commit."""
        empty = git(self.directory, "rev-list", "--max-parents=0", "HEAD")
        result = self.merge_cache.get_diff(empty, commit)
        assert result is not None
        return {
            path: self.merge_cache.objects.read_bytes(new.blob).decode()
            for path, (_, new) in result.items()
            if new is not None
        }

    def passes(self, commit: str, own: str = "") -> bool:
        """Run the project's tests: the changes must be consistent, and `own` must be present."""
        files = self.files(commit)
        taken = [row.split()[0] for row in files["numbers"].splitlines()]
        there = {path for path in files if path.startswith("t")}
        needs = {need for path in there for need in self.jobs[path].needs}
        return (
            len({*taken}) == len(taken)
            and needs <= there
            and not any("wrong" in files[path] for path in there)
            and (not own or own in there)
        )

    def run_agent(self, job: Job, base: str, quality: str) -> str:
        """Return the commit that an agent makes on top of `base`."""
        files = self.files(base)
        changes = {job.name: f"{job.name} {quality}\n".encode()}
        if job.kind == "list" and job.name not in files["list"]:
            changes["list"] = f"{files['list']}{job.name}\n".encode()
        if job.kind == "number" and job.name not in files["numbers"]:
            free = 1 + max(int(row.split()[0]) for row in files["numbers"].splitlines())
            changes["numbers"] = f"{files['numbers']}{free} {job.name}\n".encode()
        return self._commit(base, changes)

    # --- logs ------------------------------------------------------------------------------

    def write(
        self, device: str, payload: QueuedCandidate | Attempt | ClaimHolder | str, subject: str = ""
    ) -> str:
        """Append an entry on a device. Others see it once both have synced."""
        self.count += 1
        name = f"{self.count:064x}"
        if isinstance(payload, QueuedCandidate):
            payload = msgspec.structs.replace(payload, id=name)
        self.known[device][name] = Entry(name, self.now_ms << 16, device, payload, subject)
        return name

    def sync(self, device: str) -> None:
        """Exchange entries between a device and the remote."""
        self.remote.update(self.known[device])
        self.known[device].update(self.remote)

    def take_snapshot(self, device: str) -> DeviceView:
        """Return a device's current view."""
        entries = sorted(self.known[device].values(), key=lambda item: (item.at, item.id))
        payload = [item for item in entries if not isinstance(item.payload, ClaimHolder)]
        key = self.target, frozenset(item.id for item in payload)
        if key not in self.seen:
            self.seen[key] = self._build_view(payload)
        result = self.seen[key]
        queue_state = msgspec.structs.replace(result.queue_state, holders=self._holders(entries))
        return msgspec.structs.replace(result, queue_state=queue_state)

    def _build_view(self, entries: list[Entry]) -> DeviceView:
        results = {
            item.id: item.payload for item in entries if isinstance(item.payload, QueuedCandidate)
        }
        broken = {item.subject for item in entries if item.payload == "breaks"}
        results = {
            name: msgspec.structs.replace(
                item, breaks=name in broken, rejected_at=self.rejected.get(name, 0)
            )
            for name, item in results.items()
        }
        attempts: dict[tuple[str, int], Attempt] = {}
        for item in entries:
            if isinstance(item.payload, Attempt):
                attempts[item.payload.replica, item.payload.slot] = item.payload
        own = git(self.directory, "rev-parse", f"{self.target}^{{tree}}")
        passing = {item.subject for item in entries if item.payload == "passes"} | {own}
        queue_state = QueueState(
            tasks={
                name: QueuedTask(id=name, at=place, title=name, depends=job.needs)
                for place, (name, job) in enumerate(self.jobs.items(), 1)
            },
            candidates=results,
            attempts=tuple(attempts.values()),
            passing=frozenset(passing),
            failing=frozenset(item.subject for item in entries if item.payload == "fails")
            - passing,
        )
        branch, _ = build_branches(
            self.merge_cache, queue_state, self.target, self.landed[self.target]
        )
        written = write_commits(
            self.repository, self.target, [item.new_commit for item in branch.commits]
        )
        tips = (self.target, *(item.commit for item in written))
        return DeviceView(queue_state, branch, tips, (own, *(item.tree for item in written)))

    def _holders(self, entries: list[Entry]) -> dict[str, ClaimHolder]:
        """Return the holder of each task, which is the earliest claim that has not expired."""
        claims: dict[str, dict[str, ClaimHolder]] = {}
        for item in entries:
            if isinstance(item.payload, ClaimHolder):
                claims.setdefault(item.subject, {})[item.device] = item.payload
        result = {}
        for task, by_device in claims.items():
            held = [item for item in by_device.values() if item.until_ms > self.now_ms]
            assert len(held) <= 2, f"seed {self.seed}: a third agent tries {task}"
            if held:
                first = min(held, key=lambda item: item.since_ms)
                result[task] = msgspec.structs.replace(first, is_joined=len(held) > 1)
        return result

    # --- device behavior -------------------------------------------------------------------------

    def worker(self, device: str) -> Iterator[float]:
        """Work like `waggle work`, yielding the minutes that pass until the next step."""
        while True:
            self.sync(device)
            snapshot = self.take_snapshot(device)
            todo = find_next_bisect_step(snapshot.trees, snapshot.queue_state)
            states = compute_task_states(snapshot.queue_state, snapshot.branch, self.now_ms)
            ready = list_startable_tasks(snapshot.queue_state, states, self.now_ms)
            if todo is not None and (not ready or self.random.random() < 0.5):
                yield from self._test(device, snapshot, todo)
            elif ready:
                yield from self._try(device, self.random.choice(ready))
            elif some := list_joinable_tasks(snapshot.queue_state, states, self.now_ms):
                self.joined += 1
                yield from self._try(device, self.random.choice(some))
            elif self.is_over(states):
                return
            else:
                yield 2.0
            self._land(device)

    @staticmethod
    def is_over(states: dict[str, ScheduledTask]) -> bool:
        """Return whether nothing is left to do."""
        return not any(item.state in {"ready", "running"} for item in states.values())

    def _test(
        self, device: str, snapshot: DeviceView, todo: TreeToTest | Culprit
    ) -> Iterator[float]:
        if isinstance(todo, Culprit):
            result = snapshot.branch.commits[todo.index - 1].candidate
            assert result is not None, "the tests fail after a revert"
            self.write(device, "breaks", result)
            return
        yield 2.0
        passes = self.passes(snapshot.tips[todo.index])
        self.write(device, "passes" if passes else "fails", snapshot.trees[todo.index])

    def _claim(self, device: str, task: str, since_ms: int = 0) -> int:
        since_ms = since_ms or self.now_ms
        until_ms = self.now_ms + LEASE_MS
        self.write(device, ClaimHolder(f"{device}/worker-1", until_ms, since_ms), task)
        return since_ms

    def _try(self, device: str, scheduled: ScheduledTask) -> Iterator[float]:
        task = scheduled.task
        since_ms = self._claim(device, task)
        self.sync(device)
        snapshot = self.take_snapshot(device)
        index = find_base_index(
            snapshot.trees, snapshot.branch, snapshot.queue_state, snapshot.queue_state.tasks[task]
        )
        current = compute_task_states(snapshot.queue_state, snapshot.branch, self.now_ms)[task]
        if index is None or current.state not in {"running", "ready"}:
            self.write(device, ClaimHolder("", 0), task)
            return
        self.started += 1
        base, on = (
            snapshot.tips[index],
            get_dependency_candidates(snapshot.branch, snapshot.queue_state.tasks[task]),
        )
        attempt = Attempt(
            task=task, replica=device, slot=self.started, agent="x", vendor="x",
            at=self.now_ms << 16, based_on=on, rebases=scheduled.candidate_to_rebase,
        )  # fmt: skip
        self.write(device, attempt)
        for _ in range(self.random.choice((1, 2, 3, 8))):
            yield 2.5
            self._claim(device, task, since_ms)
            self.sync(device)
            if self.take_snapshot(device).branch.candidate_by_task.get(
                task
            ):  # another device finished first
                ended_ms = self.now_ms
                ended = msgspec.structs.replace(attempt, outcome="paused", ended_ms=ended_ms)
                self.write(device, ended)
                self.write(device, ClaimHolder("", 0), task)
                return
        quality = self.random.choices(("right", "wrong", "killed"), (85, 10, 5))[0]
        if quality == "killed":
            yield 16.0  # the device goes silent
            return
        commit = self.run_agent(self.jobs[task], base, quality)
        good = self.passes(commit, task)
        result = QueuedCandidate(
            id="", task=task, at=self.now_ms << 16, base=base, commit=commit,
            author=f"{device}/x", accepted=good,
        )  # fmt: skip
        self.write(device, result)
        outcome = "done" if good else "spent"
        ended = msgspec.structs.replace(attempt, outcome=outcome, ended_ms=self.now_ms)
        self.write(device, ended)
        self.write(device, ClaimHolder("", 0), task)

    def _land(self, device: str) -> None:
        """Occasionally move the target to the tested tip."""
        snapshot = self.take_snapshot(device)
        passed = snapshot.trees[-1] in snapshot.queue_state.passing
        if passed and snapshot.branch.commits and self.random.random() < 0.1:
            gone = snapshot.branch.reverted
            there = [item for item in self.landed[self.target] if item not in gone]
            self.target = snapshot.tips[-1]
            self.landed[self.target] = [*there, *snapshot.branch.candidates]

    def run(self) -> float:
        """Run all devices until nothing is left, and return the simulated hours."""
        start_ms, queue = self.now_ms, []
        for number, device in enumerate(DEVICES):
            queue.append((float(number), device, self.worker(device)))
        heapq.heapify(queue)
        while queue:
            minute, device, worker = heapq.heappop(queue)
            self.now_ms = max(self.now_ms, start_ms + int(minute * MINUTE_MS))
            assert minute < HOURS_MAX * 60, f"seed {self.seed}: the run does not finish"
            pause = next(worker, None)
            if pause is not None:
                heapq.heappush(queue, (minute + pause + 0.1, device, worker))
        for device in (*DEVICES, *DEVICES):
            self.sync(device)
        return (self.now_ms - start_ms) / MINUTE_MS / 60
