"""Nights in simulated minutes: three devices, real git objects, and the same decisions as `work`.

What agents make follows from a seed. Logs are sets of entries that a remote carries; the model, the
branch and the schedule are the program's own. So a rule that lets tasks stand still, or the branch
differ between devices, shows here in seconds and not in a night.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from pathlib import Path
from random import Random

import msgspec
from msgspec import Struct
from tests.conftest import git

from waggle.git.locate import find
from waggle.git.pack import object_id
from waggle.work.branch import Branch, fold
from waggle.work.differences import File
from waggle.work.laying import Layer, NewCommit, PathChange, write
from waggle.work.model import Attempt, Holder, TaskResult, Work, WorkTask
from waggle.work.schedule import (
    Culprit,
    ScheduledTask,
    TreeToTest,
    ground,
    joinable,
    next_test,
    standings,
    startable,
    stood_on,
)

MINUTE_MS = 60_000
HOURS_MAX = 24
LEASE_MS = 15 * MINUTE_MS
DEVICES = "abc"


class Job(Struct, frozen=True):
    """What a task asks for: a file of its own, and a line in a list that all of them share."""

    name: str
    needs: tuple[str, ...]
    kind: str
    """`number`: the next free one; `list`: a line at the end; `alone`: nothing shared."""


class Entry(Struct, frozen=True):
    """Something that a device wrote."""

    id: str
    at: int
    device: str
    said: TaskResult | Attempt | Holder | str
    """A string is the id of a result that breaks the branch, or of a tree with its outcome."""
    of: str = ""


class Picture(Struct, frozen=True):
    """The branch as a device sees it."""

    work: Work
    branch: Branch
    tips: tuple[str, ...]
    trees: tuple[str, ...]


class Night:
    """One night of one seed."""

    def __init__(self, folder: Path, seed: int, tasks: int = 12) -> None:
        self.random = Random(seed)
        self.seed = seed
        self.now_ms = 1_767_225_600_000
        git(folder, "init", "-q", "-b", "main")
        self.folder = folder
        self.repository = find(str(folder), {})
        self.layer = Layer(self.repository)
        self.jobs = self._jobs(tasks)
        first = {"list": b"list\n", "numbers": b"0 free\n"}
        git(folder, "commit", "-q", "--allow-empty", "-m", "start")
        self.target = self._commit(git(folder, "rev-parse", "HEAD"), first)
        self.landed: dict[str, list[str]] = {self.target: []}
        """The results in the history of each commit that the target had."""
        self.remote: dict[str, Entry] = {}
        self.known: dict[str, dict[str, Entry]] = {one: {} for one in DEVICES}
        self.seen: dict[tuple[str, frozenset[str]], Picture] = {}
        self.started = self.joined = self.count = 0
        self.rejected: dict[str, int] = {}

    def _jobs(self, many: int) -> dict[str, Job]:
        found: dict[str, Job] = {}
        for number in range(many):
            earlier = list(found)[-4:]
            needs = self.random.sample(earlier, min(len(earlier), self.random.choice((0, 0, 1, 2))))
            kind = self.random.choice(("number", "list", "list", "alone"))
            found[f"t{number:02}"] = Job(f"t{number:02}", tuple(sorted(needs)), kind)
        return found

    # --- files -----------------------------------------------------------------------------

    def _commit(self, base: str, files: dict[str, bytes]) -> str:
        changes = tuple(
            PathChange(path=path, file=File("100644", object_id("blob", text)), data=text)
            for path, text in files.items()
        )
        step = NewCommit(
            changes=changes, message="x", name="x", email="x@x", at_s=self.now_ms // 1000
        )
        return write(self.repository, base, [step])[0].commit

    def files(self, commit: str) -> dict[str, str]:
        """Give what a commit holds."""
        empty = git(self.folder, "rev-list", "--max-parents=0", "HEAD")
        found = self.layer.difference(empty, commit)
        assert found is not None
        return {
            path: self.layer.objects.raw(new.blob).decode()
            for path, (_, new) in found.files.items()
            if new is not None
        }

    def passes(self, commit: str, own: str = "") -> bool:
        """Run the project's tests: what stands there fits together, and `own` is there."""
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

    def make(self, job: Job, base: str, how: str) -> str:
        """Give what an agent makes of the files that it finds."""
        files = self.files(base)
        made = {job.name: f"{job.name} {how}\n".encode()}
        if job.kind == "list" and job.name not in files["list"]:
            made["list"] = f"{files['list']}{job.name}\n".encode()
        if job.kind == "number" and job.name not in files["numbers"]:
            free = 1 + max(int(row.split()[0]) for row in files["numbers"].splitlines())
            made["numbers"] = f"{files['numbers']}{free} {job.name}\n".encode()
        return self._commit(base, made)

    # --- logs ------------------------------------------------------------------------------

    def write(self, device: str, said: TaskResult | Attempt | Holder | str, of: str = "") -> str:
        """Let a device append something; others hear of it when both have synced."""
        self.count += 1
        name = f"{self.count:064x}"
        if isinstance(said, TaskResult):
            said = msgspec.structs.replace(said, id=name)
        self.known[device][name] = Entry(name, self.now_ms << 16, device, said, of)
        return name

    def sync(self, device: str) -> None:
        """Exchange what a device and the remote have."""
        self.remote.update(self.known[device])
        self.known[device].update(self.remote)

    def look(self, device: str) -> Picture:
        """Give what a device sees now."""
        entries = sorted(self.known[device].values(), key=lambda one: (one.at, one.id))
        said = [one for one in entries if not isinstance(one.said, Holder)]
        key = self.target, frozenset(one.id for one in said)
        if key not in self.seen:
            self.seen[key] = self._picture(said)
        found = self.seen[key]
        work = msgspec.structs.replace(found.work, holders=self._holders(entries))
        return msgspec.structs.replace(found, work=work)

    def _picture(self, entries: list[Entry]) -> Picture:
        results = {one.id: one.said for one in entries if isinstance(one.said, TaskResult)}
        broken = {one.of for one in entries if one.said == "breaks"}
        results = {
            name: msgspec.structs.replace(
                one, breaks=name in broken, rejected_at=self.rejected.get(name, 0)
            )
            for name, one in results.items()
        }
        attempts: dict[tuple[str, int], Attempt] = {}
        for one in entries:
            if isinstance(one.said, Attempt):
                attempts[one.said.replica, one.said.slot] = one.said
        own = git(self.folder, "rev-parse", f"{self.target}^{{tree}}")
        passing = {one.of for one in entries if one.said == "passes"} | {own}
        work = Work(
            tasks={
                name: WorkTask(id=name, at=place, title=name, depends=job.needs)
                for place, (name, job) in enumerate(self.jobs.items(), 1)
            },
            results=results,
            attempts=tuple(attempts.values()),
            passing=frozenset(passing),
            failing=frozenset(one.of for one in entries if one.said == "fails") - passing,
        )
        branch, _ = fold(self.layer, work, self.target, self.landed[self.target])
        written = write(self.repository, self.target, [one.step for one in branch.placed])
        tips = (self.target, *(one.commit for one in written))
        return Picture(work, branch, tips, (own, *(one.tree for one in written)))

    def _holders(self, entries: list[Entry]) -> dict[str, Holder]:
        """Give who has which task: of those whose claims hold, whoever came first."""
        claims: dict[str, dict[str, Holder]] = {}
        for one in entries:
            if isinstance(one.said, Holder):
                claims.setdefault(one.of, {})[one.device] = one.said
        found = {}
        for task, said in claims.items():
            held = [one for one in said.values() if one.until_ms > self.now_ms]
            assert len(held) <= 2, f"seed {self.seed}: a third agent tries {task}"
            if held:
                first = min(held, key=lambda one: one.since_ms)
                found[task] = msgspec.structs.replace(first, is_joined=len(held) > 1)
        return found

    # --- what devices do -------------------------------------------------------------------

    def worker(self, device: str) -> Iterator[float]:
        """Work as `waggle work` does; gives how many minutes pass until its next step."""
        while True:
            self.sync(device)
            picture = self.look(device)
            todo = next_test(picture.trees, picture.work)
            found = standings(picture.work, picture.branch, self.now_ms)
            ready = startable(picture.work, found, self.now_ms)
            if todo is not None and (not ready or self.random.random() < 0.5):
                yield from self._test(device, picture, todo)
            elif ready:
                yield from self._try(device, self.random.choice(ready))
            elif some := joinable(picture.work, found, self.now_ms):
                self.joined += 1
                yield from self._try(device, self.random.choice(some))
            elif self.is_over(found):
                return
            else:
                yield 2.0
            self._land(device)

    @staticmethod
    def is_over(found: dict[str, ScheduledTask]) -> bool:
        """Tell whether nothing is left to do."""
        return not any(one.state in {"ready", "running"} for one in found.values())

    def _test(self, device: str, picture: Picture, todo: TreeToTest | Culprit) -> Iterator[float]:
        if isinstance(todo, Culprit):
            result = picture.branch.placed[todo.place - 1].result
            assert result is not None, "a tree without what was taken back fails"
            self.write(device, "breaks", result)
            return
        yield 2.0
        passes = self.passes(picture.tips[todo.place])
        self.write(device, "passes" if passes else "fails", picture.trees[todo.place])

    def _claim(self, device: str, task: str, since_ms: int = 0) -> int:
        since_ms = since_ms or self.now_ms
        until_ms = self.now_ms + LEASE_MS
        self.write(device, Holder(f"{device}/worker-1", until_ms, since_ms), task)
        return since_ms

    def _try(self, device: str, standing: ScheduledTask) -> Iterator[float]:
        task = standing.task
        since_ms = self._claim(device, task)
        self.sync(device)
        picture = self.look(device)
        place = ground(picture.trees, picture.branch, picture.work, picture.work.tasks[task])
        found = standings(picture.work, picture.branch, self.now_ms)[task]
        if place is None or found.state not in {"running", "ready"}:
            self.write(device, Holder("", 0), task)
            return
        self.started += 1
        base, on = picture.tips[place], stood_on(picture.branch, picture.work.tasks[task])
        attempt = Attempt(
            task=task, replica=device, slot=self.started, agent="x", vendor="x",
            at=self.now_ms << 16, stood_on=on, refits=standing.refit,
        )  # fmt: skip
        self.write(device, attempt)
        for _ in range(self.random.choice((1, 2, 3, 8))):
            yield 2.5
            self._claim(device, task, since_ms)
            self.sync(device)
            if self.look(device).branch.taken.get(task):  # another one was first
                ended_ms = self.now_ms
                ended = msgspec.structs.replace(attempt, outcome="paused", ended_ms=ended_ms)
                self.write(device, ended)
                self.write(device, Holder("", 0), task)
                return
        how = self.random.choices(("right", "wrong", "killed"), (85, 10, 5))[0]
        if how == "killed":
            yield 16.0  # nobody hears of it any more
            return
        commit = self.make(self.jobs[task], base, how)
        good = self.passes(commit, task)
        result = TaskResult(
            id="", task=task, at=self.now_ms << 16, base=base, commit=commit,
            author=f"{device}/x", accepted=good,
        )  # fmt: skip
        self.write(device, result)
        outcome = "done" if good else "spent"
        ended = msgspec.structs.replace(attempt, outcome=outcome, ended_ms=self.now_ms)
        self.write(device, ended)
        self.write(device, Holder("", 0), task)

    def _land(self, device: str) -> None:
        """Move the target now and then to what was tested."""
        picture = self.look(device)
        passed = picture.trees[-1] in picture.work.passing
        if passed and picture.branch.placed and self.random.random() < 0.1:
            gone = picture.branch.taken_back
            there = [one for one in self.landed[self.target] if one not in gone]
            self.target = picture.tips[-1]
            self.landed[self.target] = [*there, *picture.branch.results]

    def run(self) -> float:
        """Let all devices work until nothing is left; give the hours that it took."""
        start_ms, queue = self.now_ms, []
        for number, device in enumerate(DEVICES):
            queue.append((float(number), device, self.worker(device)))
        heapq.heapify(queue)
        while queue:
            minute, device, worker = heapq.heappop(queue)
            self.now_ms = max(self.now_ms, start_ms + int(minute * MINUTE_MS))
            assert minute < HOURS_MAX * 60, f"seed {self.seed}: it does not come to rest"
            pause = next(worker, None)
            if pause is not None:
                heapq.heappush(queue, (minute + pause + 0.1, device, worker))
        for device in (*DEVICES, *DEVICES):
            self.sync(device)
        return (self.now_ms - start_ms) / MINUTE_MS / 60
