"""Devices that answer questions with real stores, and whose programs are scripted."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

from tests.conftest import World
from tests.support.git.memory import MemoryRepo

from waggle.agents import command_lines
from waggle.agents.reviews.answer_jury import AnswerJury, Judges
from waggle.agents.runs.query import ClientAnswer
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent, Body, Entry
from waggle.core.log.journal import config
from waggle.core.log.journal.journal import PendingLine, Written
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.interfaces.api.space import Space
from waggle.isolation.clients.output.transcript_parser import TranscriptSummary
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.testrunner.setup.environments import EnvironmentCache

PERSON = Agent(name="pat")
JUDGE_HABITS = ("prefers 42", "prefers 41", "approves", "rejects", "first", "crashes", "rambles")


class KilledError(BaseException):
    """The simulated process has ended. No handler in waggle may catch this."""


class Device:
    """A store that remembers what it has written, and that can be killed before any write."""

    def __init__(self, world: World, name: str, operator: str, space: str = "main") -> None:
        """Open `space` in the store `name`. Histories share stores, which are slow to create."""
        if (world.directory / name).exists():
            repository = find_repository(str(world.directory / name), {})
        else:
            repository = world.create_store(name)
            config.save_config(repository.store_dir, config.Config(operators=(operator,)))
        self.space = world.open_memory_space(repository, space)
        self.replica = self.space.replica
        self.writes: list[list[Entry]] = []
        """The entries of each acknowledged transaction."""
        self.received: dict[Device, int] = {}
        """How many writes of each other device have arrived."""
        self.writes_until_kill: int | None = None
        self.before_write: Callable[[Device, Entry], None] = lambda _device, _entry: None
        self.after_write: Callable[[Device, Entry], None] = lambda _device, _entry: None
        self._directory = str(world.directory / f"{name}-runs")
        self._tips: list[str] = []
        self._append_all = self.space.append_all
        self.space.append_all = self._append_unless_killed  # type: ignore[method-assign]
        self._prepared: dict[PendingLine, tuple[Draft, Agent]] = {}
        self._prepare = self.space.prepare
        self.space.prepare = self._remember_draft  # type: ignore[method-assign]
        self._write = self.space.write
        self.space.write = self._write_singly  # type: ignore[method-assign]

    def _remember_draft(self, draft: Draft, by: Agent) -> PendingLine:
        line = self._prepare(draft, by)
        self._prepared[line] = draft, by
        return line

    def _write_singly(self, lines: Sequence[PendingLine]) -> list[Written]:
        """Write each prepared line by itself. A sync can end within a transaction, too."""
        if not lines or lines[0] not in self._prepared:
            return self._write(lines)
        drafts = [self._prepared.pop(line) for line in lines]
        return [self._append_unless_killed([draft], by)[0] for draft, by in drafts]

    def _append_unless_killed(self, drafts: Sequence[Draft], by: Agent) -> list[Written]:
        if self.writes_until_kill == 0:
            raise KilledError(drafts[0].body)
        if self.writes_until_kill:
            self.writes_until_kill -= 1
        for draft in drafts:
            self.before_write(self, self._build_entry(draft, by, Written(0, "", 0)))
        written = self._append_all(drafts, by)
        pairs = zip(drafts, written, strict=True)
        self.writes.append([self._build_entry(draft, by, item) for draft, item in pairs])
        # A segment for each write lets a sync end between any two of them.
        self.space.commit_journal()
        self._tips.append(self.space.objects.refs.get(self._get_log_ref()) or "")
        for entry in self.writes[-1]:
            self.after_write(self, entry)
        return written

    def _build_entry(self, draft: Draft, by: Agent, written: Written) -> Entry:
        return Entry(
            id=written.id,
            replica=self.replica,
            seq=written.seq,
            at=written.at,
            by=by,
            body=draft.body,
        )

    def _get_log_ref(self) -> str:
        return format_log_ref(self.space.name, self.replica)

    def append(self, *bodies: Body, by: Agent = PERSON) -> str:
        """Write `bodies` in one transaction, and return the id of the first."""
        return self.space.append_all([Draft(body=body) for body in bodies], by)[0].id

    def receive(self, source: Device, count: int | None = None) -> None:
        """Fetch and verify the first `count` writes of `source`, or all of them."""
        count = len(source.writes) if count is None else count
        if source is self or count <= self.received.get(source, 0):
            return
        theirs = cast("MemoryRepo", source.space.objects)
        ours = self.space.objects
        known = [source._tips[self.received[source] - 1]] if source in self.received else []
        for oid in theirs.find_reachable([source._tips[count - 1]], known):
            ours.write_object(*theirs.read_object(oid))
        ours.refs.set_ref(source._get_log_ref(), source._tips[count - 1])
        assert not self.space.discover_logs()
        self.received[source] = count

    def list_entries(self) -> list[Entry]:
        """Return every entry that this device has written or received."""
        writes = list(self.writes)
        for source, count in self.received.items():
            writes += source.writes[:count]
        return [entry for write in writes for entry in write]

    def list_tasks(self, ids: Sequence[str]) -> list[Task]:
        """Return those of the tasks `ids` that have arrived, in that order."""
        found = {task.id: task for task in list_tasks_by_id(self.space.refresh_view(), ids)}
        return [found[task] for task in ids if task in found]

    def build_jury(self, task: str, judges: Judges) -> AnswerJury:
        """Return what decides `task` in a worker on this device."""
        return AnswerJury(
            space=self.space,
            task=task,
            judges=judges,
            by=Agent(name="jury"),
            base="0" * 40,
            environments=cast("EnvironmentCache", _NoEnvironments()),
            directory=self._directory,
            check_timeout_s=1,
            report=lambda _event, _message: None,
        )


class _NoEnvironments:
    async def prepare(self, _base: str) -> None:
        """Prepare nothing, because no program runs."""


class DeviceApi(Space):
    """The Python API on the store of a `Device`. Its races only call the jury."""

    def __init__(self, device: Device, judges: Judges) -> None:
        self._device = device
        self._judges = judges
        super().__init__(device.space.repository, device.space.name, device.space.runtime)

    @contextmanager
    def _borrow_local_space(self) -> Iterator[LocalSpace]:
        yield self._device.space

    async def _race_step(
        self, options: Mapping[str, Any], task: Task, programs: Sequence[str], attempts: int
    ) -> list[str]:
        del options, programs, attempts
        await self._device.build_jury(task.id, self._judges).decide()
        return []


def build_judge_reply(habit: str, spec: str, prompt: str) -> ClientAnswer:
    """Return what a judge with one of the JUDGE_HABITS replies to the ballot in `prompt`."""
    ballot = prompt[prompt.index("# Answer 1\n") :]
    lines = []
    for number, conclusion in enumerate(re.findall(r"^> ANSWER: (\w+)", ballot, re.MULTILINE), 1):
        is_first = habit == "first" and number == 1
        approves = is_first or habit in {"approves", f"prefers {conclusion}"}
        lines.append(f"VOTE {number}: {'UP' if approves else 'DOWN'} - I looked at it")
    message = "It is hard to say." if habit == "rambles" else "\n".join(lines)
    return ClientAnswer(
        spec=spec,
        command=command_lines.resolve_agent_spec(spec),
        summary=TranscriptSummary(),
        process_end=ProcessEnd(exit=int(habit == "crashes"), timed_out=False, duration_ms=1),
        text=message,
        final_message=message,
    )


def end_check(status: int | None, log: str) -> ProcessEnd:
    """Return the end of a check that exits with `status`, or that times out for None."""
    Path(log).parent.mkdir(parents=True, exist_ok=True)
    Path(log).touch()
    return ProcessEnd(exit=1 if status is None else status, timed_out=status is None, duration_ms=1)
