"""One agent's attempt: its folder, its process, its checkpoints, and what came of it."""

from __future__ import annotations

import asyncio
import contextlib
import glob
import math
import os
from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Protocol

import msgspec
from msgspec import Struct

from waggle.agents import clients, conversations, final_message, leftover, reports
from waggle.agents.claimed import ClaimsReader
from waggle.agents.conversations import EarlierWork, kept_at, subtract_billed
from waggle.agents.events import Event, EventName
from waggle.agents.keeping import Checkpointer, NotSavedError
from waggle.agents.launching import build_start, build_variables
from waggle.agents.logins import Logins
from waggle.agents.publish import Claims, Made, publish_commit
from waggle.agents.reports import AgentReport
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
from waggle.git.program import GitFailedError
from waggle.log.entry import Agent
from waggle.sharing import offered
from waggle.space import Draft, LocalSpace
from waggle.state.runs import Ended as Status
from waggle.state.runs import Run, RunEnd
from waggle.state.tasks import Task
from waggle.worktree import commits, folders, reading
from waggle.worktree.folders import Worktree
from waggle.worktree.messages import read_agent_message

CHAIN_BYTES_MAX = 1024 * 1024
"""A candidate whose change is larger than this carries a red flag, unless a race says otherwise."""
AGENT_S = 3600.0
"""How long an agent may work where no limit was given."""
SILENCE_S = 300.0
"""How long a client may wait for the first answer of its model."""
LISTEN_S = 0.25
"""How often an agent's output is looked at."""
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

        `earlier` is what it continues after remarks or an answer.
        """
        self.space = space
        self.task = task
        self.earlier = earlier
        self.begun = (earlier and earlier.commit) or begun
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
        self._billed = TranscriptSummary()
        """The part of the reader's totals that earlier runs of the conversation recorded."""
        self._question = ""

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
        if offered.note_lent(self.space, tree) and self.earlier and self.earlier.result:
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
                if ended is not None:
                    self.reader = await asyncio.to_thread(self._replay_log)
                ended = ended or ProcessEnd(exit=0, timed_out=False, duration_ms=0)
        except NotSavedError:  # the folder stays, and a resumed race looks again
            leftover.note_unsaved(self.folder)
            raise
        except WaggleError as error:
            if interrupted(error):
                raise
            self._finish("crashed", ended, f"{error.message}. {error.next_step}")
            await self._keep_conversation(tree)
        else:
            await self._keep_conversation(tree)  # first: an answer may follow the question at once
            await self._conclude(tree, ended)
        if self.kept is None and not leftover.of(self.folder):
            await asyncio.to_thread(folders.remove, self.folder)
        running.forget(self.note)
        running.forget(self.outcome)

    async def _keep_conversation(self, tree: Worktree) -> None:
        kept = kept_at(self.space, self.task.id, self.run)
        await asyncio.to_thread(conversations.keep, self.command.client, tree, kept)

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
        test_env = self.ground.test_env
        home = test_env.box.home_of(tree)
        return build_start(
            test_env,
            self.ground.logins,
            tree,
            self.command,
            self.task,
            prompt=prompt,
            session=self._talk,
            variables=build_variables(self.space.name, self.run, self.by, self.prompt, home),
            door=self.ground.doors.open(self.run, self.by, tree.tree),
        )

    def _begin(self, tree: Worktree, *, anew: bool) -> str:
        """Find the conversation to go on with, if there is one; give what the agent is told."""
        before = TranscriptSummary() if anew else self._replay_log().told
        self._talk, earlier = before.session, self.earlier
        if anew:
            self._billed = before
        elif earlier is not None and self._talk is None:
            self._talk = earlier.take_up(tree, own_home=self.ground.test_env.box.fenced)
            if self._talk:
                before = self._billed = earlier.billed
        self.reader, self._tokens = self._reader(before), before.tokens
        return earlier.message if earlier is not None and self._talk else self.prompt

    def _replay_log(self) -> ClaimsReader:
        """Return a reader that has read what this run printed before it was paused or killed."""
        reader = self._reader(TranscriptSummary())
        if os.path.exists(self.log):
            output.shorten(self.log)  # a killed race's may be as long as it was printed
            reader.replay(self.log)
        if self.earlier and self.earlier.session and reader.told.session == self.earlier.session:
            self._billed = self.earlier.billed
            reader = self._reader(self._billed)
            reader.replay(self.log)
        return reader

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
        report = self._read_report(tree)
        if question := await asyncio.to_thread(self._find_question, report, status, whole):
            self._question = reports.record_question(self.space, self.run, question, self.by)
        if whole is None or not await asyncio.to_thread(self._differs, whole):
            words = f"; it said: {told.last_words}" if told.last_words else ""
            nothing: Status = "empty" if status == "done" else status
            more = f" that a result can have; its folder stays, with {'; '.join(self.left)}"
            self._finish(nothing, ended, f"it changed nothing{more if self.left else words}")
            return
        await self._submit(
            whole, await asyncio.to_thread(self._claims, tree, report), status, ended
        )

    async def _submit(self, whole: str, claims: Claims, status: Status, ended: ProcessEnd) -> None:
        """Publish the commit `whole`, without files that are too large, and end the run."""
        told = self.reader.told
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
                claims=claims,
                flags=tuple(flags),
                made=made,
                unfinished=describe_unfinished(status, ended.exit),
                question=self._question,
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
        sent_back = self.earlier.commit if self.earlier and self.earlier.must_change else None
        return not self._has_same_tree(commit, self.base, sent_back)

    def _has_same_tree(self, commit: str, *others: str | None) -> bool:
        trees = [commits.tree_of(self.space.repository, one) for one in (commit, *others) if one]
        return trees[0] in trees[1:]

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

    def _read_report(self, tree: Worktree) -> AgentReport:
        """Return what the agent wrote to $WAGGLE_REPORT; a malformed report claims nothing."""
        try:
            return reports.read_report(tree.home)
        except ValueError as error:
            self._say("report_ignored", message=f"its report is not of the form: {error}")
            return AgentReport()

    def _read_final_message(self) -> str:
        message = self.reader.final_message.text
        if self.command.dialect is None:
            return final_message.drop_echoed_lines(message, self.prompt)
        return message

    def _find_question(self, report: AgentReport, status: Status, commit: str | None) -> str:
        """Return what the agent asked before it ended with `status` and `commit`, or ""."""
        if status == "stopped":
            return ""
        message = self._read_final_message()
        question = final_message.clean_text(report.question or "")
        question = question or final_message.find_marked_question(message)
        if question or status != "done":
            return question
        if commit is not None and not self._has_same_tree(commit, self.base, self.begun):
            return ""
        has_work = commit is not None and self._differs(commit)
        return message if final_message.asks_something(message, has_work=has_work) else ""

    def _claims(self, tree: Worktree, report: AgentReport) -> Claims:
        """Return what the agent reported of its change, with its commit message."""
        text = (report.message or "").strip()
        text = text or final_message.find_commit_message(self._read_final_message())
        text = text or read_agent_message(self.space.repository, tree, self.base)
        message = reports.prepare_commit_message(self.space, text) if text else ""
        if message is None:
            self._say("warning", message="its commit message may hold a secret and was dropped")
        tokens = subtract_billed(self.reader.told.tokens, self._billed.tokens)
        return reports.build_claims(report, tokens, message or None)

    def _finish(
        self, status: Status, ended: ProcessEnd | None, note: str, candidate: str | None = None
    ) -> None:
        told = self.reader.told
        if self._question:
            asks = reports.format_question_note(self.task.id, self._question)
            note = f"{note}\n{asks}" if status in {"held", "limit"} else asks
        body = RunEnd(
            task=self.task.id,
            slot=self.run.slot,
            status=status,
            exit=ended.exit if ended else None,
            duration_ms=ended.duration_ms if ended else 0,
            candidate=candidate,
            note=clients.for_others(note)[:2000],
            until=told.trouble.until_ms if told.trouble else None,
            tokens=subtract_billed(told.tokens, self._billed.tokens),
            cost_microusd=subtract_billed(told.cost_microusd, self._billed.cost_microusd),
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
            question=self._question or None,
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
