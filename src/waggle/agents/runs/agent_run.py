"""An agent's process during one run: its directory, conversation, checkpoints and events."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence
from types import MappingProxyType

import msgspec

from waggle.agents import agent_prices, command_lines
from waggle.agents.budget import BudgetUsedError, ShareRequest
from waggle.agents.records.charges import build_charged_draft
from waggle.agents.records.run_entries import BUDGET_PAUSE
from waggle.agents.records.runs import Run, RunEnd
from waggle.agents.runs import agent_edits, reports, schema_options, sessions
from waggle.agents.runs.budget_shares import BudgetShare
from waggle.agents.runs.checkpointer import Checkpointer
from waggle.agents.runs.conversation import Conversation
from waggle.agents.runs.denied_hosts import DeniedHosts
from waggle.agents.runs.edit_offers import FileEdits
from waggle.agents.runs.inherited_edits import ContinuedWork, read_inherited_edits
from waggle.agents.runs.instructions import describe_failed_setup, get_reply_schema
from waggle.agents.runs.launcher import build_program_start_and_stdin, build_run_env_vars
from waggle.agents.runs.memory_note import SharedMemory, find_shared_memory
from waggle.agents.runs.run_context import RunContext, RunOptions, build_agent_identity
from waggle.agents.runs.sessions import EarlierWork, get_session_dir
from waggle.agents.runs.spending import excuse_cost_limit
from waggle.agents.runs.steering import RunBriefing, Steering, is_run_stopped
from waggle.agents.runs.submission import (
    NOTE_CHARS_MAX,
    Publish,
)
from waggle.agents.runs.uncaptured_files import UncapturedWork
from waggle.base.errors import WaggleError
from waggle.base.git.scratch import UnmergedEntry
from waggle.base.utils.files import write_private_file
from waggle.base.utils.waiting import finish_despite_cancellation
from waggle.core.events import EndStatus, Event, EventName
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.isolation.clients.files import ClientWarning
from waggle.isolation.clients.pricing import RunPrice
from waggle.isolation.sandbox import mounts, process
from waggle.isolation.sandbox.base import ProgramStart
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.sandbox.services.run import ServiceRun
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.setup.environments import SetupError

SUCCESS = ProcessEnd(exit=0, timed_out=False, duration_ms=0)
_CONTEXT_EXCEEDED = (
    "the task is too large for its model's context: the prompt has {:,} characters. Use a model "
    "with a larger context, or split or shorten the task and the answers that it depends on."
)


def _streams_replies(command: command_lines.AgentCommand) -> bool:
    return command.output_format is not None and command.output_format.replies_on_stdout


def _choose_stdout_path(command: command_lines.AgentCommand, log_dir: str, run: Run) -> str:
    if (command.preset or command.acp) and not _streams_replies(command):
        return ""  # the order of their events and their notices matters
    return os.path.join(log_dir, f"{run.label}.stdout")


class AgentRun:
    """Supervises an agent. Anything that blocks for long runs in a thread or a process."""

    on_finished: Callable[[], None] | None = None
    """Called when the agent has exited and has no news to get, before its final checkpoint."""
    check_no_change: Callable[[], Awaitable[str]] | None = None
    """Set if a reply that no change is needed completes the task. Returns any objection to it."""
    _memory = SharedMemory()
    """The facts and shared files that there were when the agent last started."""
    continued_work = ContinuedWork()
    shared_file_edits: FileEdits = MappingProxyType({})
    """The agent's edits to its copies of shared files."""
    other_tasks = ""
    """The paragraph that names the other tasks in progress."""
    is_rebase = False
    unmerged: Sequence[UnmergedEntry] | None = None
    """The conflicts in its index, or None if the earlier work in its files is not staged."""
    _setup_note = ""
    """What the agent is told if its environment does not fit its files."""
    is_shared_only = False
    """Whether the agent has finished with edits to shared files, and with nothing else."""
    shared_file_losses: tuple[str, ...] = ()
    """Why some of its edits to shared files are not kept."""
    _limit_args: tuple[str, ...] = ()
    """The arguments with which the client's latest start was told its share of the budget."""

    def __init__(  # noqa: PLR0913 - the arguments are independent
        self,
        space: LocalSpace,
        task: Task,
        run: Run,
        options: RunOptions,
        run_context: RunContext,
        on_event: Callable[[Event], None],
        prompt: str,
        *,
        publish: Publish | None = None,
        start_commit: str | None = None,
        earlier: EarlierWork | None = None,
    ) -> None:
        """Set up the run without starting it.

        `publish` receives the submission. `start_commit` holds the work of another run to start
        from. `earlier` is the work to continue after review comments or an answer.
        """
        self.space = space
        self.task = task
        self.earlier = earlier
        self.start_commit = (earlier and earlier.commit) or start_commit
        self._publish = publish
        self.prompt = self._planned_prompt = prompt
        self.run = run
        self.options = options
        self.run_context = run_context
        self.on_event = on_event
        self.by = build_agent_identity(run, options.session)
        self.base = run.base or task.body.base or ""
        self.directory = os.path.join(options.directory, run.label)
        log_dir = space.get_run_path(task.id)
        self.log_path = os.path.join(log_dir, f"{run.label}.log")
        self.pid_file = os.path.join(log_dir, f"{run.label}.process")
        self.outcome_path = os.path.join(log_dir, f"{run.label}.outcome.json")
        self._denied = DeniedHosts(log_dir, run, self._warn)
        self.command = command_lines.resolve_logged_spec(run.command)
        self.stdout_path = _choose_stdout_path(self.command, log_dir, run)
        """Where a command line's standard output is kept apart from its standard error, or ""."""
        self.schema = schema_options.select_schema(self.command, get_reply_schema(task))
        """The schema of its reply, as long as the client gets it in an option."""
        self.share, self.conversation = self._create_share_and_conversation()
        sandbox = run_context.test_env.sandbox
        self.checkpointer = Checkpointer(
            space, task.id, self.base, run.label, self.by, self._emit_checkpoint, sandbox
        )
        self.uncaptured = UncapturedWork()
        """Descriptions of the work in the run directory that no candidate contains."""
        self.keep_reason: str | None = None
        """The reason why the run directory must be kept, if there is one."""
        self.steering = Steering(space, task, run, self.by, earlier)
        self.is_stopped = False
        """Whether the user has stopped the run."""
        self.submits_when_stopped = True
        """Whether a stopped run's work becomes a candidate, as opposed to staying a checkpoint."""
        self._is_redirected = False
        """Whether the agent was interrupted so that it can be told something."""
        self.shared_copies = agent_edits.RunCopies(
            space=space, task=task.id, run=run.label, by=self.by, warn=self._warn
        )
        self.checkpointer.save_other_work = self.shared_copies.record_progress
        self.continued_candidate = earlier.candidate if earlier else None
        """The candidate that the agent rebases or revises, whose report the new one keeps."""
        self._question = ""
        self._exceeds_argument_limit = False
        """Whether the agent could not start because its prompt is too long for an argument."""
        self._spent_ms = 0
        """How long the agent ran before its last start. One time limit covers all its starts."""

    def _create_share_and_conversation(self) -> tuple[BudgetShare, Conversation]:
        space, run, test_env = self.space, self.run, self.run_context.test_env
        request = ShareRequest(agent=run.command, task=run.task, jobs=self.options.jobs)
        share = BudgetShare(space, test_env.budget, request)
        return share, Conversation(
            space, run, self.by, self.command, self.log_path, self.earlier, share, test_env.environ
        )

    # --- Preparation -----------------------------------------------------------------------------

    async def get_or_create_worktree(self) -> Worktree:
        """Return the run's existing worktree, or create one from the last checkpoint."""
        if process.kill_orphans(self.pid_file):
            self._emit(
                "took_over",
                message=(
                    "An agent was still running from an earlier run of waggle that was killed. "
                    "waggle has stopped that agent."
                ),
            )
        content = self.checkpointer.commit or self.start_commit
        tree = run_dirs.reopen_worktree(self.directory, self.base)
        if tree is None:
            await asyncio.to_thread(run_dirs.remove_run_dir, self.directory)
            tree = await asyncio.to_thread(
                run_dirs.create_worktree,
                self.space.repository,
                self.directory,
                self.base,
                content=content,
                unmerged=self.unmerged,
                target=self.run_context.test_env.target.for_author(),
            )
        provisions = mounts.read_provisions(tree)
        is_fresh = provisions is None
        if provisions is None:
            await self._use_environment_of(content)
        elif provisions.prepared is not None:  # a resumed run keeps what it has
            await self._use_environment_of(provisions.prepared.base)
        test_env = self.run_context.test_env
        try:
            await asyncio.to_thread(test_env.sandbox.provision_worktree, tree, test_env.prepared)
        except mounts.SandboxChangedError:
            return await self._replace_worktree(tree)
        self.shared_copies.provide(
            tree, self._read_inherited_edits(), test_env.sandbox, is_fresh=is_fresh
        )
        return tree

    async def _replace_worktree(self, tree: Worktree) -> Worktree:
        """Move the agent's work from `tree` into a new worktree, which suits today's sandbox."""
        self.shared_copies.provide(tree, {}, self.run_context.test_env.sandbox, is_fresh=False)
        await self.checkpointer.save_final(tree)  # a killed waggle has not saved the latest work
        await asyncio.to_thread(run_dirs.remove_run_dir, self.directory)
        self._warn(
            "The kind of sandbox, or its access to your secrets, has changed since this agent "
            "started, so it continues from its saved work in a new directory. That directory lacks "
            "any files that the agent created and git ignores."
        )
        return await self.get_or_create_worktree()

    async def _use_environment_of(self, commit: str | None) -> None:
        """Replace the base's environment, since `commit` may declare other dependencies."""
        prepare = self.run_context.prepare_environment
        if prepare is None or commit is None or commit == self.base:
            return
        try:
            test_env = await prepare(commit)
        except SetupError as error:
            self._setup_note = describe_failed_setup(error.message)
        else:
            self.run_context = msgspec.structs.replace(self.run_context, test_env=test_env)

    def _read_inherited_edits(self) -> FileEdits:
        try:
            return read_inherited_edits(
                self.space, self.run, self.continued_candidate, self.continued_work
            )
        except WaggleError as error:
            self._warn(
                "The agent starts without the earlier attempt's edits to shared files, because "
                f"{error.message}."
            )
            return {}

    # --- Running the agent -----------------------------------------------------------------------

    async def _save_session(self, tree: Worktree) -> None:
        session_dir = get_session_dir(self.space, self.task.id, self.run)
        await asyncio.to_thread(sessions.save_session, self.command.client, tree, session_dir)

    def save_process_end(self, process_end: ProcessEnd = SUCCESS) -> ProcessEnd:
        """Save how the agent exited until the log records it, so that it never runs twice."""
        write_private_file(self.outcome_path, msgspec.json.encode(process_end).decode())
        return process_end

    async def _run_agent(self, tree: Worktree) -> ProcessEnd:
        """Run the agent until it ends by itself or is stopped, and resume it with any news.

        Start over if its client refuses the schema, or cannot resume the conversation. Resume it
        with a new share if it has used one up. Raise BudgetUsedError if there is none.
        """
        restart = False
        while True:
            self._is_redirected = False
            try:
                await self._take_share()
                if self.is_stopped:
                    return msgspec.structs.replace(SUCCESS, duration_ms=self._spent_ms)
                process_end = await self._run_with_services(tree, restart=restart)
            finally:
                self.share.release()
            self._spent_ms += process_end.duration_ms
            if self.conversation.is_over_share and not (self.is_stopped or process_end.timed_out):
                restart = False
                process.remove_pid_file(self.outcome_path)
                continue
            was_ended = self.is_stopped or self._is_redirected or process_end.timed_out
            has_failed = bool(process_end.exit) and not was_ended
            if has_failed and self._has_refused_schema():
                self.schema = None
                message = (
                    "The agent refused the option that passes it the schema. waggle starts it "
                    "again with the schema only in the prompt, and still checks the answer "
                    "against the schema."
                )
                self._emit("warning", message=message)
                process.remove_pid_file(self.outcome_path)
                continue
            restart = has_failed and not restart and self.conversation.has_failed_to_resume()
            has_late_news = not (process_end.exit or was_ended) and self.steering.has_news()
            if restart:
                message = (
                    "The agent could not resume its earlier conversation, so waggle starts it "
                    "again with a new one. Its files are kept."
                )
                self._emit("warning", message=message)
            elif self.is_stopped or not (self._is_redirected or has_late_news):
                return msgspec.structs.replace(process_end, duration_ms=self._spent_ms)
            process.remove_pid_file(self.outcome_path)

    async def _take_share(self) -> None:
        """Take a share of the budget, unless a person stops the run while it waits for one."""

        def is_wanted() -> bool:
            self.is_stopped |= is_run_stopped(self.space, self.run)
            return not self.is_stopped

        await self.share.take(self.run_context.test_env.environ, is_wanted)

    def _apply_cost_limit(self, outcome: ProcessEnd) -> ProcessEnd:
        """Note if the client has stopped by itself at its share, and return how it has ended."""
        conversation = self.conversation
        if not conversation.reader.has_reached_cost_limit:
            return outcome
        finished = excuse_cost_limit(conversation.reader, outcome)
        conversation.is_over_share = finished is None
        return finished or outcome

    def _has_refused_schema(self) -> bool:
        """Return whether a client that has failed did so because of the option for its schema.

        An old version lacks the option, and a new one refuses some valid schemas.
        """
        reader = self.conversation.reader
        if self.schema is None or reader.has_model_replied:
            return False
        error = reader.summary.error
        if error is None:
            return not reader.has_events
        return "schema" in error.message.lower()

    async def _watch_log(
        self,
        agent_process: asyncio.subprocess.Process,
        briefing: RunBriefing,
        exited: asyncio.Event,
    ) -> None:
        """Interrupt the agent if there is a stop or news for it."""
        is_client = self.command.output_format is not None
        action = await self.steering.wait_for_action(
            briefing, exited, lambda: not is_client or self.conversation.reader.has_events
        )
        if action and agent_process.returncode is None:  # otherwise its PID may have been reused
            self.is_stopped, self._is_redirected = action == "stop", action == "redirect"
            await process.stop_process(agent_process)

    async def _run_with_services(self, tree: Worktree, *, restart: bool) -> ProcessEnd:
        async with ServiceRun(
            "agent", lambda text: self._emit("warning", message=text)
        ) as services:
            with self._denied.create_gateway(self.run_context.test_env.on_denied) as gateway:
                process_end = await self._run_client(tree, gateway, services, restart=restart)
            await asyncio.to_thread(gateway.record_refused_ports, self.log_path)
            return process_end

    async def _run_client(
        self, tree: Worktree, gateway: NetworkGateway, services: ServiceRun, *, restart: bool
    ) -> ProcessEnd:
        briefing = self.steering.build_briefing(self._planned_prompt)
        self.prompt = briefing.prompt + self._setup_note
        self._memory = find_shared_memory(self.space, self.run, tree)
        try:
            start, stdin = await asyncio.to_thread(
                self._build_start_and_stdin, tree, gateway, services, briefing, restart=restart
            )
        except command_lines.PromptTooLongError:
            self._exceeds_argument_limit = True
            raise
        self.conversation.mark_restart()
        self.steering.record_offer(briefing, self.log_path)
        self._emit_new_sandbox_warnings()
        offset = os.path.getsize(self.log_path) if os.path.exists(self.log_path) else 0  # noqa: ASYNC240
        agent_process = await process.start_program(
            start, stdin, self.log_path, self.pid_file, self.stdout_path
        )
        self._emit("started", log=self.log_path, message="; ".join(briefing.summary) or None)
        exited = asyncio.Event()
        watch_task = asyncio.create_task(self._watch_log(agent_process, briefing, exited))
        checkpoint_task = asyncio.create_task(
            self.checkpointer.save_periodically(tree, exited, self.options.checkpoint_s)
        )
        output_task = asyncio.create_task(
            self.conversation.follow_output(
                offset,
                exited,
                agent_process,
                self._emit_activity,
                on_warning=lambda warning: self._emit("warning", message=warning),
                silence_s=self.options.silence_s,
                home=tree.home,
            )
        )
        limit_s = self.options.timeout_s and self.options.timeout_s - self._spent_ms / 1000
        try:
            # A slow model may need minutes for its first line, and must not seem silent.
            async with process.copy_streams_to_log(
                self.stdout_path, self.log_path, is_streamed=_streams_replies(self.command)
            ):
                outcome = await process.wait_for_process(
                    agent_process, limit_s, self.pid_file, self.log_path
                )
            if process.has_succeeded_by_itself(agent_process):  # perhaps before the watcher looked
                self.steering.record_delivery(briefing)
                self.conversation.is_over_share = False
            elif self._limit_args:  # only its last output says why it ended
                exited.set()
                await asyncio.wait({output_task})
                outcome = self._apply_cost_limit(outcome)
            is_interrupted = self._is_redirected or self.conversation.is_over_share
            if is_interrupted or (self.is_stopped and not self.submits_when_stopped):
                return outcome  # The run is not over, so a worker that takes it over resumes it.
            if not self.is_stopped:
                services.raise_for_failure(self.log_path, was_stopped=outcome.timed_out)
            return self._save_and_announce_end(outcome)
        except asyncio.CancelledError:
            if process.has_succeeded_by_itself(agent_process):  # while its children were killed
                self.save_process_end()
            raise
        finally:
            # This also runs when the operator stops the race: the agent's work so far is saved, and
            # a resumed race continues from it.
            exited.set()
            # A scheduler's signal can reach the agent first, so the stop may arrive only now.
            followers = (watch_task, checkpoint_task, output_task)
            await finish_despite_cancellation(self._save_work_and_login(tree, followers))

    def _save_and_announce_end(self, process_end: ProcessEnd) -> ProcessEnd:
        self.save_process_end(process_end)
        if self.on_finished and not self.steering.has_news():
            self.on_finished()
        return process_end

    async def _save_work_and_login(
        self, tree: Worktree, followers: Sequence[asyncio.Task[None]]
    ) -> None:
        """Wait for the `followers` of an exited agent, and keep a login that it has renewed."""
        await asyncio.wait(followers)  # unlike `gather`, this outlasts the first error
        for follower in followers:
            follower.result()
        await asyncio.to_thread(self.run_context.logins.sync_and_untrack_home, tree.home)

    def _build_start_and_stdin(
        self,
        tree: Worktree,
        gateway: NetworkGateway,
        services: ServiceRun,
        briefing: RunBriefing,
        *,
        restart: bool,
    ) -> tuple[ProgramStart, bytes]:
        """Return how to start the client in `tree`, and its standard input."""
        test_env = self.run_context.test_env
        prompt = self.conversation.prepare(
            tree, briefing, restart=restart, own_home=test_env.sandbox.capabilities.has_own_home
        )
        home = test_env.sandbox.get_home_dir(tree)
        self.share.count_from(self.conversation.compute_price().microusd)
        self._limit_args = self.share.limit_args
        return build_program_start_and_stdin(
            test_env,
            self.run_context.logins,
            tree,
            msgspec.structs.replace(self.command, argv=(*self.command.argv, *self._limit_args)),
            self.task,
            prompt=prompt + self._setup_note,
            session=self.conversation.session_id,
            variables=build_run_env_vars(self.space.name, self.run, self.by, self.prompt, home),
            memory=self._memory,
            users_text=f"{briefing.text.text}\n{briefing.news}",
            other_tasks=self.other_tasks,
            schema=self.schema,
            attachments=briefing.attachments,
            broker=self.run_context.brokers.open(self.run, self.by, tree.tree),
            gateway=gateway,
            services=services,
        )

    # --- Reporting -------------------------------------------------------------------------------

    def _record_run_end(
        self,
        status: EndStatus,
        process_end: ProcessEnd | None,
        note: str,
        candidate: str | None = None,
        *,
        request_error: str = "",
        task_at_fault: bool = False,
    ) -> None:
        summary = self.conversation.reader.summary
        error_kind = summary.error.kind if summary.error else None
        exceeds_context = error_kind == "too_long" and candidate is None
        if exceeds_context:  # this comes first, so that truncation cannot hide it
            note = f"{_CONTEXT_EXCEEDED.format(len(self.prompt))}\n{note}"
        offered = reports.find_offered_answer(self.space, self.run) if self._question else None
        if offered and self.check_no_change:
            note = f"found nothing to change: {' '.join(offered.offered_text.split())}"
        elif offered:
            note = reports.format_answer_note(offered)
        elif self._question:
            question_note = reports.format_question_note(self.task.id, self._question)
            note = f"{note}\n{question_note}" if status in {"held", "limit"} else question_note
        note = note if candidate else self._denied.append_to_note(note)
        price = self.conversation.compute_price()
        if request_error == BUDGET_PAUSE and not os.path.exists(self.log_path):
            price = RunPrice(0)  # its agent has never started
        self._announce_list_price(price.priced_as)
        body = RunEnd(
            task=self.task.id,
            slot=self.run.slot,
            status=status,
            exit=process_end.exit if process_end else None,
            duration_ms=process_end.duration_ms if process_end else 0,
            candidate=candidate,
            note=command_lines.abbreviate_home(note)[:NOTE_CHARS_MAX],
            until=summary.error.until_ms
            if summary.error and request_error != BUDGET_PAUSE
            else None,
            tokens=self.conversation.tokens,
            cost_microusd=price.microusd,
            priced_as=price.priced_as,
            model=summary.model,
            session=summary.session,
            text_hash=self.steering.text_hash,
            prompt_too_long=exceeds_context or self._exceeds_argument_limit,
            error_kind=request_error,
            task_at_fault=task_at_fault,
        )
        self.space.append(build_charged_draft(self.space, body), self.by)
        self._emit(
            "ended",
            status=status,
            candidate=candidate,
            exit=body.exit,
            duration_ms=body.duration_ms,
            message=note or None,
            question=self._question or None,
            is_answer=offered is not None,
            log=self.log_path,
            is_shared_only=self.is_shared_only,
        )

    def _pause_for_budget(self, error: BudgetUsedError) -> None:
        """End the run so that it continues when there is budget again."""
        end = ProcessEnd(exit=0, timed_out=False, duration_ms=self._spent_ms)
        note = f"{error.message}. {error.next_step}"
        self._record_run_end("paused", end, note, request_error=BUDGET_PAUSE)

    def _announce_list_price(self, label: str | None) -> None:
        """Name the list price that was used, unless the command did so before the agent started."""
        spec, environ = self.run.command, self.run_context.test_env.environ
        if label and label != agent_prices.find_expected_list_price(spec, environ):
            notice = ClientWarning(agent_prices.describe_list_price(spec, label))
            self.run_context.logins.add_warnings([notice])
            self._emit_new_sandbox_warnings()

    def _emit_activity(self, activity: str) -> None:
        passed, total = self.conversation.reader.pass_count or (None, None)
        fails = total - passed if total is not None and passed is not None else None
        tokens, cost = self.conversation.tokens, self.conversation.latest_price.microusd
        self._emit(
            "doing", message=activity, tests=total, fails=fails, tokens=tokens, cost_microusd=cost
        )

    def _warn(self, message: str) -> None:
        self._emit("warning", message=message)

    def _emit_new_sandbox_warnings(self) -> None:
        """Emit what agents lack in the sandbox. A race or a worker says each thing only once."""
        for warning in self.run_context.logins.take_access_warnings():
            if self.run.base is None:
                self._emit("warning", message=warning.text)
            else:  # a worker's runs share these warnings, so one may concern another task
                self.on_event(Event(event="warning", task="", message=warning.text))

    def _emit_checkpoint(self, n: int, size: int) -> None:
        self._emit("checkpoint", n=n, size=size)

    def _emit(self, event: EventName, **fields: str | int | None) -> None:
        self.on_event(
            Event(event=event, task=self.task.id, slot=self.run.slot, agent=self.by.name, **fields)  # type: ignore[arg-type]
        )
