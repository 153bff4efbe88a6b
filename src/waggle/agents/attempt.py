"""One agent's attempt: its folder, its process, its checkpoints, and what came of it."""

from __future__ import annotations

import asyncio
import contextlib
import glob
import math
import os
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from typing import Protocol

import msgspec
from msgspec import Struct

from waggle.agents import clients, conversations, leftover
from waggle.agents.claimed import ClaimsReader
from waggle.agents.events import Event, EventName
from waggle.agents.keeping import Checkpointer, NotSavedError
from waggle.agents.logins import Logins, at_home
from waggle.agents.publish import Claims, Made, publish_commit
from waggle.agents.remarked import EarlierWork, kept_at
from waggle.agents.submission import (
    DeliveryResult,
    Publish,
    Submission,
    describe_unfinished,
    format_exit_status,
)
from waggle.agents.transcript import TranscriptSummary, completed
from waggle.base.errors import WaggleError
from waggle.base.files import read_note, write_private
from waggle.base.words import counted, few
from waggle.box import output, running
from waggle.box.running import ProcessEnd
from waggle.box.starting import ProgramStart
from waggle.choice import candidates
from waggle.exam.exam import TEST_S, TestEnvironment
from waggle.exam.layout import count_removed_tests
from waggle.exam.typed import leave_in
from waggle.git.program import GitFailedError
from waggle.log.entry import Agent
from waggle.sharing import offered
from waggle.space import Draft, LocalSpace
from waggle.state.runs import Ended as Status
from waggle.state.runs import Run, RunEnd
from waggle.state.tasks import Task
from waggle.worktree import commits, folders, homes, reading
from waggle.worktree.folders import Worktree

CHAIN_BYTES_MAX = 1024 * 1024
"""A candidate whose change is larger than this carries a red flag, unless a race says otherwise."""
AGENT_S = 3600.0
"""How long an agent may work where no limit was given."""
SILENCE_S = 300.0
"""How long a client may wait for the first answer of its model."""
LISTEN_S = 0.25
"""How often an agent's output is looked at."""
PORTS = 10
"""So many ports each agent has for servers of its own."""
PROMPT_CHARS_MAX = 30_000
"""A longer prompt does not go into the environment, which has no room for it."""
REPORT = ".waggle-report.json"
"""Where in its home folder an agent may say what it thinks of its result; see `Claims`."""
_PAUSING = frozenset({"limit", "login", "credit", "busy", "lost", "silent"})
"""Troubles that end by themselves or by the user's hand: the agent can go on after them."""


class Options(Struct, frozen=True, kw_only=True):
    """How a race is run on this machine."""

    folder: str
    """Where the folders of runs are made: outside the repository."""
    jobs: int
    checkpoint_s: float = 5.0
    timeout_s: float = AGENT_S
    test_timeout_s: float = TEST_S
    chain_bytes_max: int = CHAIN_BYTES_MAX
    session: str | None = None


class Doors(Protocol):
    """How agents reach waggle from where they work."""

    def open(self, run: Run, by: Agent, tree: str) -> str:
        """Socket for a run."""

    def looked(self, run: Run) -> bool:
        """Tell whether a run has seen its rivals' results."""


class RaceContext(Struct, frozen=True, kw_only=True):
    """What all attempts of a race stand on."""

    test_env: TestEnvironment
    doors: Doors
    logins: Logins


def agent_of(run: Run, session: str | None) -> Agent:
    """Identity of a run's agent, as the user named it.

    Without a model in that its client or program is its family: its runs make the same mistakes.
    What a client prints names one, too, but an agent may print there, and would have its record.
    """
    return Agent(name=run.name, session=session, model=run.model, vendor=run.vendor)


class AttemptRunner:
    """Carries out one run. Everything that blocks long happens in threads or processes."""

    def __init__(  # noqa: PLR0913 - each is one fact about the run
        self,
        space: LocalSpace,
        task: Task,
        run: Run,
        options: Options,
        ground: RaceContext,
        listen: Callable[[Event], None],
        prompt: str,
        *,
        publish: Publish | None = None,
        begun: str | None = None,
        earlier: EarlierWork | None = None,
    ) -> None:
        """`publish` takes what came of it; `begun` is a commit with what another run left.

        `earlier` is the result with which it was sent back.
        """
        self.space = space
        self.task = task
        self.earlier = earlier
        self.begun = earlier.commit if earlier else begun
        self._publish = publish or self._propose
        self.prompt = prompt
        self.run = run
        self.options = options
        self.ground = ground
        self.listen = listen
        self.by = agent_of(run, options.session)
        self.base = run.base or task.body.base or ""
        self.folder = os.path.join(options.folder, run.label)
        logs = space.notes(task.id)
        self.log = os.path.join(logs, f"{run.label}.log")
        self.note = os.path.join(logs, f"{run.label}.process")
        self.outcome = os.path.join(logs, f"{run.label}.outcome.json")
        self.command = clients.from_log(run.command)
        self.reader = self._reader(TranscriptSummary())
        box = ground.test_env.box
        self.keeper = Checkpointer(space, task.id, self.base, run.label, self.by, self._saved, box)
        self.left: list[str] = []
        """What its folder holds and no result has."""
        self.kept: str | None = None
        """Why the run's folder has to stay, where it has to."""
        self.halted = False
        """Whether its user has stopped it for good."""
        self._noted: offered.Changes = {}
        """What it wrote in its copies of shared files."""
        self._process: asyncio.subprocess.Process | None = None
        self._talk: str | None = None
        """The conversation that its client was told to continue."""
        self._tokens: int | None = None
        """What that had taken before."""

    def _reader(self, before: TranscriptSummary) -> ClaimsReader:
        top = self.space.repository.work_tree or ""
        return ClaimsReader(self.command.dialect, self._local_time, folder=top, before=before)

    def _local_time(self) -> datetime:
        return datetime.fromtimestamp(self.space.outside.now_ms() / 1000).astimezone()

    # --- before ----------------------------------------------------------------------------

    async def prepare(self) -> Worktree:
        """The run's folder: the one from before, or a new one with the last checkpoint."""
        if running.end_orphans(self.note):
            self._say("took_over", message="ended the agent that a killed race had left")
        repository, commit = self.space.repository, self.keeper.commit
        tree = folders.existing(self.folder, self.base)
        if tree is None:
            await asyncio.to_thread(folders.remove, self.folder)
            tree = await asyncio.to_thread(
                folders.add, repository, self.folder, self.base, content=commit or self.begun
            )
        await asyncio.to_thread(self.ground.test_env.box.lend, tree, self.ground.test_env.prepared)
        if offered.note_lent(self.space, tree) and self.earlier is not None:
            offered.lay(self.space, tree, self.earlier.result)
        return tree

    # --- while it works --------------------------------------------------------------------

    async def halt(self) -> None:
        """Stop it for good: what it has done so far is its result, unless it has ended already."""
        if self._process is None:
            self.halted = True
        elif self._process.returncode is None:  # else its number may be someone else's now
            self.halted = True
            await running.stop(self._process)

    async def carry_out(self, tree: Worktree) -> None:
        """Run the agent to its end and record what came of it."""
        ended = read_note(self.outcome, ProcessEnd)
        try:
            if ended is None and not self.halted:
                ended = await self._work(tree)
            else:  # a race was killed after the agent's end and before that was told
                await self.keeper.last(tree)
                ended = ended or ProcessEnd(exit=0, timed_out=False, duration_ms=0)
        except NotSavedError:  # the folder stays, and a resumed race looks again
            leftover.note_unsaved(self.folder)
            raise
        except WaggleError as error:
            if interrupted(error):
                raise
            self._finish("crashed", ended, f"{error.message}. {error.next_step}")
        else:
            await self._conclude(tree, ended)
        kept = kept_at(self.space, self.task.id, self.run)
        await asyncio.to_thread(conversations.keep, self.command.client, tree, kept)
        if self.kept is None and not leftover.of(self.folder):
            await asyncio.to_thread(folders.remove, self.folder)
        running.forget(self.note)
        running.forget(self.outcome)

    def _note_outcome(self, ended: ProcessEnd) -> ProcessEnd:
        """Remember how the agent ended until the log tells it: a finished one never runs again."""
        write_private(self.outcome, msgspec.json.encode(ended).decode())
        return ended

    async def _work(self, tree: Worktree) -> ProcessEnd:
        """Run the agent; one whose client has lost its conversation begins anew."""
        ended = await self._run_client(tree, anew=False)
        if self._talk and self._said_nothing(ended):
            self._say("warning", message="its client has lost the conversation: it begins anew")
            running.forget(self.outcome)
            ended = await self._run_client(tree, anew=True)
        return ended

    def _said_nothing(self, ended: ProcessEnd) -> bool:
        """Tell whether the client failed before it asked its model, and does not say why."""
        told = self.reader.told
        is_told_why = told.trouble is not None and told.trouble.kind != "failed"
        is_ended = self.halted or ended.timed_out or not ended.exit
        has_worked = self.reader.answered or told.tokens != self._tokens
        return not (has_worked or is_told_why or is_ended)

    async def _run_client(self, tree: Worktree, *, anew: bool) -> ProcessEnd:
        start, stdin = await asyncio.to_thread(self._launch, tree, anew=anew)
        offset = os.path.getsize(self.log) if os.path.exists(self.log) else 0  # noqa: ASYNC240
        started = await running.start(
            start.argv, cwd=start.cwd, env=start.env, stdin=stdin, log=self.log, note=self.note
        )
        self._process = started
        if self.halted:  # since it was asked for, too early to be heard
            await running.stop(started)
        self._say("started", log=self.log)
        ended = asyncio.Event()
        keeping = asyncio.create_task(self.keeper.watch(tree, ended, self.options.checkpoint_s))
        listening = asyncio.create_task(self._hear(offset, ended, started))
        try:
            outcome = await running.wait(started, self.options.timeout_s, self.note, self.log)
            return self._note_outcome(outcome)
        finally:
            # Also when the operator stops the race: what the agent did so far is kept, and a
            # resumed race goes on from it.
            ended.set()
            await asyncio.shield(asyncio.gather(keeping, listening))
            await asyncio.to_thread(self.ground.logins.leave, tree.home)

    def _launch(self, tree: Worktree, *, anew: bool) -> tuple[ProgramStart, bytes]:
        """How the client starts where it works, and its standard input."""
        prompt = self._begin(tree, anew=anew)
        test_env, top = self.ground.test_env, self.space.repository.work_tree
        environ = test_env.environ
        if test_env.box.fenced:  # else it has the user's own home folder
            self.ground.logins.join(self.command.client, tree.home)
            environ = {**at_home(environ), **self.ground.logins.variables(self.command.client)}
        folder, tests = self.task.body.folder or "", self.task.body.tests
        if not os.path.isdir(os.path.join(tree.tree, folder)):
            folder = ""  # the user stood in what git does not have
        launch = clients.launch(
            msgspec.structs.replace(
                self.command, argv=from_folder(self.command.argv, tree.tree, folder)
            ),
            prompt,
            boxed=test_env.box.kind == "box",
            tests=tuple(dict.fromkeys([*tests, *(leave_in(folder, one) for one in tests)])),
            session=self._talk,
        )
        start = test_env.box.enter(
            tree,
            launch.argv,
            {**environ, **launch.env, **self._variables(tree)},
            network=True,
            door=self.ground.doors.open(self.run, self.by, tree.tree),
            shown=named_files(launch.argv, top) if top else (),
            keys=clients.keys(self.command),
            folder=folder,
        )
        return start, launch.stdin

    def _begin(self, tree: Worktree, *, anew: bool) -> str:
        """Find the conversation to go on with, if there is one; give what the agent is told."""
        self._talk, earlier = self._resumed(), self.earlier
        if anew:
            self._talk, self.reader = None, self._reader(TranscriptSummary())
        elif earlier is not None:
            own_home = self.ground.test_env.box.fenced
            self._talk = self._talk or earlier.take_up(tree, own_home=own_home)
        self._tokens = self.reader.told.tokens
        return earlier.remarks if earlier is not None and self._talk else self.prompt

    def _resumed(self) -> str | None:
        """The client's conversation of before, so that it goes on; None for a new one."""
        if not os.path.exists(self.log):
            return None
        output.shorten(self.log)  # a killed race's may be as long as it was printed
        before = self._reader(TranscriptSummary())
        before.replay(self.log)
        self.reader = self._reader(before.told)
        return before.told.session

    def _variables(self, tree: Worktree) -> dict[str, str]:
        ports = own_ports(self.task.id, self.run.slot)
        values = {
            "PORT": str(ports[0]),
            "WAGGLE_PORTS": f"{ports[0]}-{ports[-1]}",
            "WAGGLE_PROMPT": self.prompt if len(self.prompt) < PROMPT_CHARS_MAX else None,
            "WAGGLE_TASK": self.task.id,
            "WAGGLE_SPACE": self.space.name,
            "WAGGLE_AGENT": self.by.name,
            "WAGGLE_RUN": self.run.label,
            "WAGGLE_MODEL": self.by.model,
            "WAGGLE_VENDOR": self.by.vendor,
            "WAGGLE_SESSION": self.by.session,
            "WAGGLE_REPORT": os.path.join(self.ground.test_env.box.home_of(tree), REPORT),
        }
        return {name: value for name, value in values.items() if value is not None}

    async def _hear(
        self, offset: int, ended: asyncio.Event, started: asyncio.subprocess.Process
    ) -> None:
        """Read what the client prints while it works, and tell what it is doing now.

        A client that hears nothing from its model, or nothing but refusals, would try again till
        its time is over: it is ended.
        """
        last, clock = None, asyncio.get_running_loop().time
        patience = clock() + SILENCE_S if self.command.dialect else math.inf
        with open(self.log, "rb") as file:  # noqa: ASYNC230 - a local file, written just now
            file.seek(offset)
            while True:
                over = ended.is_set()  # asked first: what was printed before is read once more
                # In a thread: the loop has to end agents in time, however much they print.
                doing = await asyncio.to_thread(self.reader.catch_up, file)
                if doing and self.command.dialect:
                    waits = self.reader.told.trouble is not None
                    patience = min(patience, clock() + SILENCE_S) if waits else math.inf
                if doing and doing != last:
                    last = doing
                    passed, of = self.reader.passing or (None, None)
                    fails = of - passed if of is not None and passed is not None else None
                    self._say("doing", message=doing, tests=of, fails=fails)
                if over:
                    return
                if clock() > patience:
                    if self.reader.told.trouble is None:
                        what = f"no answer from its model in {SILENCE_S:g} s"
                        self.reader.trouble(what, "silent")
                    await running.stop(started)
                with contextlib.suppress(TimeoutError):  # then it is time to read on
                    await asyncio.wait_for(ended.wait(), LISTEN_S)

    # --- afterwards ------------------------------------------------------------------------

    async def _conclude(self, tree: Worktree, ended: ProcessEnd) -> None:
        told = completed(self.reader.end(ended.exit), self.command.client, tree.home)
        self.reader.told = told
        whole = self.keeper.commit
        await asyncio.to_thread(self._look_for_more, tree, whole)
        if told.trouble is not None and told.trouble.kind in _PAUSING and not self.halted:
            self.kept = "its agent can go on"
            self._finish("paused", ended, told.trouble.words)
            return
        crashed = ended.exit != 0 and not ended.timed_out
        status: Status = "timeout" if ended.timed_out else "crashed" if crashed else "done"
        status = "stopped" if self.halted else status
        if whole is None or not await asyncio.to_thread(self._differs, whole):
            words = f"; it said: {told.last_words}" if told.last_words else ""
            nothing: Status = "empty" if status == "done" else status
            more = f" that a result can have; its folder stays, with {'; '.join(self.left)}"
            self._finish(nothing, ended, f"it changed nothing{more if self.left else words}")
            return
        commit, left_out = await asyncio.to_thread(self._fitting, whole)
        flags = await asyncio.to_thread(self._flags, ended, commit)
        if left_out:
            flags.append(f"lacks what is too large for a candidate: {_listed(left_out)}")
        is_boxed = self.ground.test_env.box.kind == "box"
        is_blind = is_boxed and not self.earlier and not self.ground.doors.looked(self.run)
        try:
            made: Made = "blind" if is_blind else "race"
            submission = Submission(
                commit=commit,
                claims=self._claims(tree, told),
                flags=tuple(flags),
                made=made,
                unfinished=describe_unfinished(status, ended.exit),
            )
            delivered = await self._publish(submission)
        except WaggleError as error:
            if error.code not in {"held", "limit", "invalid"}:
                raise
            why = f"{error.message}.\n{error.next_step}"
            self._finish("held" if error.code == "held" else "limit", ended, why)
            return
        candidate = delivered.candidate or self._published()
        if candidate and self._noted:
            offered.offer(self.space, self._noted, candidate, self.by)
        last_words = {"done": "", "stopped": "its user stopped it"}.get(status, told.last_words)
        why = delivered.note or last_words
        self._finish(status, ended, why, candidate)
        if not left_out:  # else the last checkpoint alone has all
            self.keeper.let_go()

    async def _propose(self, submission: Submission) -> DeliveryResult:
        written = publish_commit(
            self.space,
            self.task,
            submission.commit,
            self.by,
            claims=submission.claims,
            flags=submission.flags,
            made=submission.made,
            key=f"race/{self.task.id[:16]}/{self.run.slot}/candidate/{submission.commit[:12]}",
        )
        return DeliveryResult(written.id if written else None)

    def _differs(self, commit: str) -> bool:
        """Tell whether a commit is another than the run began with, and than its base."""
        before = [self.base, *([self.earlier.commit] if self.earlier else [])]
        trees = [commits.tree_of(self.space.repository, one) for one in (commit, *before)]
        return trees[0] not in trees[1:]

    def _fitting(self, commit: str) -> tuple[str, list[str]]:
        """A commit without what is too large for a candidate, and the names of that.

        Where nothing else would be left, it stays as it is, and is refused.
        """
        repository, limit = self.space.repository, self.space.config.content_bytes_max
        large = commits.oversized(repository, self.base, commit, limit)
        slim = commits.without(repository, self.base, commit, large)
        return (slim, large) if large and self._differs(slim) else (commit, [])

    def _look_for_more(self, tree: Worktree, result: str | None) -> None:
        """Let the folder stay where it holds what the agent's result does not have."""
        noted = glob.glob(os.path.join(glob.escape(os.path.dirname(self.log)), "*.made"))
        box, repository = self.ground.test_env.box, self.space.repository
        whole = commits.file_changes(repository, self.base, result) if result else ()
        self._noted = offered.changed(self.space, tree, {one.path for one in whole})
        self.left = leftover.look(repository, box, tree, result, noted, elsewhere=self._noted)
        if self.left:
            self.kept = f"it holds {'; '.join(self.left)}"

    def _flags(self, ended: ProcessEnd, commit: str) -> list[str]:
        """What a reader should beware of."""
        repository = self.space.repository
        flags = []
        if self.halted:
            flags.append("its user stopped it before its end")
        elif ended.timed_out:
            flags.append(f"ran past its time of {self.options.timeout_s:g} s")
        elif ended.exit:
            flags.append(f"its agent ended with {format_exit_status(ended.exit)}")
        if commit == self.keeper.commit and self.keeper.size > self.options.chain_bytes_max:
            flags.append(f"larger than {self.options.chain_bytes_max} bytes")
        flags += [f"lacks {one}" for one in self.left]
        only_here = reading.only_here(repository, self.base, commit)
        if only_here:
            flags.append(f"has files in git LFS, to be pushed from here: {_listed(only_here)}")
        if gone := count_removed_tests(repository, self.base, commit):
            flags.append(f"removes {counted(gone, 'file')} of tests")
        if self.ground.doors.looked(self.run):
            flags.append("its agent had seen others' results")
        if self.ground.test_env.box.kind != "box":
            flags.append("its agent ran without a box")
        return flags

    def _published(self) -> str | None:
        """Candidate with this very result that the agent published by itself."""
        writer = f"{self.space.replica}/{self.by.name}"
        found = candidates.of_author(self.space.fresh(), self.task.id, writer)
        return found[0][0] if found else None

    def _claims(self, tree: Worktree, told: TranscriptSummary) -> Claims:
        """What the agent reported of itself; a report that cannot be read claims nothing."""
        claims = Claims()
        try:
            report = homes.beginning(tree.home, REPORT, homes.FILE_BYTES_MAX)
            claims = claims if report is None else msgspec.json.decode(report, type=Claims)
        except msgspec.MsgspecError as error:
            self._say("report_ignored", message=f"its report is not of the form: {error}")
        confidence = claims.confidence
        if confidence is not None and not 0 <= confidence <= 100:
            confidence = None
        tokens = claims.tokens if claims.tokens is None or claims.tokens >= 0 else None
        summary = clients.for_others(claims.summary)[:1000] if claims.summary else None
        return Claims(confidence=confidence, tokens=told.tokens or tokens, summary=summary)

    def _finish(
        self, status: Status, ended: ProcessEnd | None, note: str, candidate: str | None = None
    ) -> None:
        told = self.reader.told
        body = RunEnd(
            task=self.task.id,
            slot=self.run.slot,
            status=status,
            exit=ended.exit if ended else None,
            duration_ms=ended.duration_ms if ended else 0,
            candidate=candidate,
            note=clients.for_others(note)[:2000],
            until=told.trouble.until_ms if told.trouble else None,
            tokens=told.tokens,
            cost_microusd=told.cost_microusd,
            model=told.model,
            session=told.session,
        )
        self.space.append(Draft(body=body), self.by)
        self._say(
            "ended",
            status=status,
            candidate=candidate,
            exit=body.exit,
            duration_ms=body.duration_ms,
            message=note or None,
            log=self.log,
        )

    def _saved(self, n: int, size: int) -> None:
        self._say("checkpoint", n=n, size=size)

    def _say(self, event: EventName, **fields: str | int | None) -> None:
        self.listen(
            Event(event=event, task=self.task.id, slot=self.run.slot, agent=self.by.name, **fields)  # type: ignore[arg-type]
        )


def interrupted(error: WaggleError) -> bool:
    """Tell whether a signal ended git: a terminal sends its Ctrl-C to git and race alike."""
    return isinstance(error, GitFailedError) and error.status < 0


def _listed(paths: Iterable[str]) -> str:
    return few(list(map(commits.readable, paths)), 5)


def own_ports(task: str, slot: int) -> range:
    """Ports for the servers that a run starts: agents share this machine's network.

    Below those that systems hand out by themselves, and apart for all runs of a race.
    """
    first = 20_000 + (int(task[:8], 16) + slot) % 1_000 * PORTS
    return range(first, first + PORTS)


def from_folder(argv: tuple[str, ...], top: str, folder: str) -> tuple[str, ...]:
    """A command line whose files are named from the top, as it is called in a folder."""
    if not folder:
        return argv
    return tuple(
        os.path.relpath(word, folder)
        if (place or os.sep in word)
        and not os.path.isabs(word)
        and os.path.isfile(os.path.join(top, word))
        else word
        for place, word in enumerate(argv)
    )


def named_files(argv: Sequence[str], top: str) -> list[str]:
    """Files and folders that a command line names: an agent is to find itself."""
    words = [word.partition("=")[2] if word.startswith("-") else word for word in argv]
    paths = [os.path.join(top, word) for word in words if os.sep in word]
    return [path for path in paths if os.path.exists(path)]
