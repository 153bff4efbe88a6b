"""One agent's attempt at a task: its directory, process, checkpoints and outcome."""

from __future__ import annotations

import asyncio
import glob
import os
from collections.abc import Callable

import msgspec

from waggle.agents import command_lines
from waggle.agents.events import Event, EventName
from waggle.agents.runs import reports, sessions, uncaptured_files
from waggle.agents.runs.change_warnings import iter_change_warnings
from waggle.agents.runs.checkpointer import Checkpointer, NotSavedError
from waggle.agents.runs.conversation import Conversation
from waggle.agents.runs.denied_hosts import DeniedHosts
from waggle.agents.runs.launcher import build_program_start_and_stdin, build_run_env_vars
from waggle.agents.runs.publish import AuthorKind, Claims, publish_commit
from waggle.agents.runs.reports import AgentReport
from waggle.agents.runs.run_context import RunContext, RunOptions, build_agent_identity
from waggle.agents.runs.sessions import EarlierWork, get_session_dir
from waggle.agents.runs.steering import Briefing, Steering, is_run_stopped
from waggle.agents.runs.submission import (
    NOTE_CHARS_MAX,
    REFUSAL_CODES,
    DeliveryResult,
    Publish,
    Submission,
    format_exit_status,
    format_unfinished_reason,
)
from waggle.clients.output import final_message
from waggle.errors import WaggleError
from waggle.git.subprocess_git import GitFailedError
from waggle.ranking import candidates
from waggle.sandbox import process
from waggle.sandbox.base import ProgramStart
from waggle.sandbox.network.gateway import NetworkGateway
from waggle.sandbox.process import ProcessEnd
from waggle.sandbox.service_spec import ServiceError
from waggle.sandbox.services.run import ServiceRun
from waggle.shared_files import agent_edits
from waggle.space import Draft, LocalSpace
from waggle.state.runs import EndStatus, Run, RunEnd
from waggle.state.tasks import Task
from waggle.utils.files import read_cache_file, write_private_file
from waggle.worktree import commits, run_dirs
from waggle.worktree.commits import format_paths
from waggle.worktree.messages import read_agent_message
from waggle.worktree.run_dirs import Worktree

_PAUSING_ERROR_KINDS = frozenset({"limit", "login", "credit", "busy", "lost", "silent"})
"""Errors that clear by themselves or that the user can fix, after which the agent can resume."""
_SUCCESS = ProcessEnd(exit=0, timed_out=False, duration_ms=0)


class AttemptRunner:
    """Executes one run. Anything that blocks for long runs in a thread or a process."""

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
        self._publish = publish or self._publish_candidate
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
        self._denied = DeniedHosts(log_dir, run, lambda text: self._emit("warning", message=text))
        self.command = command_lines.resolve_logged_spec(run.command)
        self.conversation = Conversation(space, run, self.by, self.command, self.log_path, earlier)
        sandbox = run_context.test_env.sandbox
        self.checkpointer = Checkpointer(
            space, task.id, self.base, run.label, self.by, self._emit_checkpoint, sandbox
        )
        self.uncaptured: list[str] = []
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
        self.shared_file_edits: agent_edits.FileEdits = {}
        """The agent's edits to its copies of shared files."""
        self._question = ""
        self._spent_ms = 0
        """How long the agent ran before its last start. One time limit covers all its starts."""

    # --- Preparation -----------------------------------------------------------------------------

    async def get_or_create_worktree(self) -> Worktree:
        """Return the run's existing worktree, or create one from the last checkpoint."""
        if process.kill_orphans(self.pid_file):
            self._emit(
                "took_over", message="stopped an agent that was left running by a killed race"
            )
        repository, commit = self.space.repository, self.checkpointer.commit
        tree = run_dirs.reopen_worktree(self.directory, self.base)
        if tree is None:
            await asyncio.to_thread(run_dirs.remove_run_dir, self.directory)
            tree = await asyncio.to_thread(
                run_dirs.create_worktree,
                repository,
                self.directory,
                self.base,
                content=commit or self.start_commit,
            )
        await asyncio.to_thread(
            self.run_context.test_env.sandbox.provision_worktree,
            tree,
            self.run_context.test_env.prepared,
        )
        if (
            agent_edits.save_base_copies(self.space, tree)
            and self.earlier
            and self.earlier.candidate
        ):
            agent_edits.merge_edits_into_run(self.space, tree, self.earlier.candidate)
        return tree

    # --- Running the agent -----------------------------------------------------------------------

    async def execute(self, tree: Worktree) -> None:
        """Run the agent to completion and record the outcome."""
        process_end = read_cache_file(self.outcome_path, ProcessEnd)
        self.is_stopped |= process_end is None and is_run_stopped(self.space, self.run)
        try:
            if process_end is None and not self.is_stopped:
                process_end = await self._run_agent(tree)
            else:  # the race was killed after the agent exited and before that was logged
                await self.checkpointer.save_final(tree)
                if process_end is not None:
                    self.conversation.reader = await asyncio.to_thread(
                        self.conversation.build_reader_from_log
                    )
                process_end = process_end or _SUCCESS
        except NotSavedError:  # keep the directory so that a resumed race can try again
            uncaptured_files.mark_unsaved(self.directory)
            raise
        except WaggleError as error:
            # A terminal sends Ctrl-C to both git and the race.
            was_git_killed = isinstance(error, GitFailedError) and error.status < 0
            if was_git_killed or isinstance(error, ServiceError):
                raise
            self._record_run_end("crashed", process_end, f"{error.message}. {error.next_step}")
            await self._save_session(tree)
        else:
            await self._save_session(tree)  # first, since an answer may follow immediately
            await self._collect_work_and_end_run(tree, process_end)
        if self.keep_reason is None and not uncaptured_files.read_uncaptured_work(self.directory):
            await asyncio.to_thread(self.run_context.test_env.sandbox.remove_run, tree)
        process.remove_pid_file(self.pid_file)
        process.remove_pid_file(self.outcome_path)

    async def _save_session(self, tree: Worktree) -> None:
        session_dir = get_session_dir(self.space, self.task.id, self.run)
        await asyncio.to_thread(sessions.save_session, self.command.client, tree, session_dir)

    def save_process_end(self, process_end: ProcessEnd = _SUCCESS) -> ProcessEnd:
        """Save how the agent exited until the log records it, so that it never runs twice."""
        write_private_file(self.outcome_path, msgspec.json.encode(process_end).decode())
        return process_end

    async def _run_agent(self, tree: Worktree) -> ProcessEnd:
        """Run the agent until it ends by itself or is stopped, and resume it with any news.

        Start over if its client cannot resume the conversation.
        """
        restart = False
        while True:
            self._is_redirected = False
            process_end = await self._run_with_services(tree, restart=restart)
            self._spent_ms += process_end.duration_ms
            was_ended = self.is_stopped or self._is_redirected or process_end.timed_out
            has_failed = bool(process_end.exit) and not was_ended
            restart = has_failed and not restart and self.conversation.has_failed_to_resume()
            has_late_news = not (process_end.exit or was_ended) and self.steering.has_news()
            if restart:
                message = "the client could not resume the conversation; starting a new one"
                self._emit("warning", message=message)
            elif self.is_stopped or not (self._is_redirected or has_late_news):
                return msgspec.structs.replace(process_end, duration_ms=self._spent_ms)
            process.remove_pid_file(self.outcome_path)

    async def _watch_log(
        self, agent_process: asyncio.subprocess.Process, briefing: Briefing, exited: asyncio.Event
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
            with self._denied.create_gateway() as gateway:
                process_end = await self._run_client(tree, gateway, services, restart=restart)
            await asyncio.to_thread(gateway.record_refused_ports, self.log_path)
            return process_end

    async def _run_client(
        self, tree: Worktree, gateway: NetworkGateway, services: ServiceRun, *, restart: bool
    ) -> ProcessEnd:
        briefing = self.steering.build_briefing(self._planned_prompt)
        self.prompt = briefing.prompt
        start, stdin = await asyncio.to_thread(
            self._build_start_and_stdin, tree, gateway, services, briefing, restart=restart
        )
        self.steering.record_offer(briefing, self.log_path)
        for warning in self.run_context.logins.take_warnings():
            self._emit("warning", message=warning)
        offset = os.path.getsize(self.log_path) if os.path.exists(self.log_path) else 0  # noqa: ASYNC240
        agent_process = await process.start_program(start, stdin, self.log_path, self.pid_file)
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
            outcome = await process.wait_for_process(
                agent_process, limit_s, self.pid_file, self.log_path
            )
            if process.has_succeeded_by_itself(agent_process):  # perhaps before the watcher looked
                self.steering.record_delivery(briefing)
            if self._is_redirected or (self.is_stopped and not self.submits_when_stopped):
                return outcome  # The run is not over, so a worker that takes it over resumes it.
            if not self.is_stopped:
                services.raise_for_failure(self.log_path, was_stopped=outcome.timed_out)
            return self.save_process_end(outcome)
        except asyncio.CancelledError:
            if process.has_succeeded_by_itself(agent_process):  # while its children were killed
                self.save_process_end()
            raise
        finally:
            # This also runs when the operator stops the race: the agent's work so far is saved, and
            # a resumed race continues from it.
            exited.set()
            # Unlike `gather`, `wait` leaves them running if this task is cancelled a second time.
            for finished in (await asyncio.wait((watch_task, checkpoint_task, output_task)))[0]:
                finished.result()
            await asyncio.to_thread(self.run_context.logins.sync_and_untrack_home, tree.home)

    def _build_start_and_stdin(
        self,
        tree: Worktree,
        gateway: NetworkGateway,
        services: ServiceRun,
        briefing: Briefing,
        *,
        restart: bool,
    ) -> tuple[ProgramStart, bytes]:
        """Return how to start the client in `tree`, and its standard input."""
        test_env = self.run_context.test_env
        prompt = self.conversation.prepare(
            tree, briefing, restart=restart, own_home=test_env.sandbox.capabilities.has_own_home
        )
        home = test_env.sandbox.get_home_dir(tree)
        return build_program_start_and_stdin(
            test_env,
            self.run_context.logins,
            tree,
            self.command,
            self.task,
            prompt=prompt,
            session=self.conversation.session_id,
            variables=build_run_env_vars(self.space.name, self.run, self.by, self.prompt, home),
            broker=self.run_context.brokers.open(self.run, self.by, tree.tree),
            gateway=gateway,
            services=services,
        )

    # --- Finishing the run -----------------------------------------------------------------------

    async def _collect_work_and_end_run(self, tree: Worktree, process_end: ProcessEnd) -> None:
        summary = self.conversation.finish(process_end.exit, tree.home)
        full_commit = self.checkpointer.commit
        await asyncio.to_thread(self._record_uncaptured_work, tree, full_commit)
        if (
            summary.error is not None
            and summary.error.kind in _PAUSING_ERROR_KINDS
            and not self.is_stopped
        ):
            self.keep_reason = "the agent can be resumed"
            self.run_context.logins.record_pause(tree.home, summary.error.kind)
            self._record_run_end("paused", process_end, summary.error.message)
            return
        if self.is_stopped and not self.submits_when_stopped:
            self.keep_reason = "the agent can be resumed"
            self._record_run_end("stopped", process_end, "stopped by the user")
            return
        crashed = process_end.exit != 0 and not process_end.timed_out
        status: EndStatus = "timeout" if process_end.timed_out else "crashed" if crashed else "done"
        status = "stopped" if self.is_stopped else status
        report = self._read_report(tree)
        if question := await asyncio.to_thread(self._find_question, report, status, full_commit):
            self._question = reports.record_question(self.space, self.run, question, self.by)
        if full_commit is None or not await asyncio.to_thread(self._has_changes, full_commit):
            message_suffix = (
                f"; last message: {summary.last_message}" if summary.last_message else ""
            )
            empty_status: EndStatus = "empty" if status == "done" else status
            uncaptured_suffix = (
                " that a candidate can include; its directory is kept because it has "
                f"{'; '.join(self.uncaptured)}"
            )
            self._record_run_end(
                empty_status,
                process_end,
                f"made no changes{uncaptured_suffix if self.uncaptured else message_suffix}",
            )
            return
        await self._publish_and_end_run(
            full_commit,
            await asyncio.to_thread(self._build_claims, tree, report),
            status,
            process_end,
        )

    async def _publish_and_end_run(
        self, full_commit: str, claims: Claims, status: EndStatus, process_end: ProcessEnd
    ) -> None:
        """Publish `full_commit` without its oversized files, and finish the run."""
        commit, oversized = await asyncio.to_thread(self._drop_oversized_files, full_commit)
        flags = await asyncio.to_thread(self._build_warning_flags, process_end, commit)
        if oversized:
            flags.append(
                f"omits files that are too large for a candidate: {format_paths(oversized)}"
            )
        hides_other_runs = self.run_context.test_env.sandbox.capabilities.hides_waggle_files
        is_blind = (
            hides_other_runs
            and not self.earlier
            and not self.run_context.brokers.has_seen_candidates(self.run)
        )
        try:
            origin: AuthorKind = "blind" if is_blind else "race"
            submission = Submission(
                commit=commit,
                claims=claims,
                flags=tuple(flags),
                origin=origin,
                unfinished=format_unfinished_reason(status, process_end.exit),
                question=self._question,
                denied_hosts=self._denied.hosts,
                text_hash=self.steering.text_hash,
            )
            delivered = await self._publish(submission)
        except WaggleError as error:
            if error.code not in REFUSAL_CODES:
                raise
            note = f"{error.message}.\n{error.next_step}"
            self._record_run_end("held" if error.code == "held" else "limit", process_end, note)
            return
        candidate = delivered.candidate or self._find_self_published_candidate()
        if candidate and self.shared_file_edits:
            agent_edits.publish_edits(self.space, self.shared_file_edits, candidate, self.by)
        last = self.conversation.reader.summary.last_message
        last = "" if self.space.scan_for_secrets(last, place="note") else last
        ending = {"done": "", "stopped": "stopped by the user"}.get(status, last)
        self._record_run_end(status, process_end, f"{delivered.note}\n{ending}".strip(), candidate)
        if not oversized:  # otherwise only the last checkpoint has all the files
            self.checkpointer.drop_checkpoint()

    async def _publish_candidate(self, submission: Submission) -> DeliveryResult:
        written = publish_commit(
            self.space,
            self.task,
            submission.commit,
            self.by,
            claims=submission.claims,
            flags=submission.flags,
            denied_hosts=submission.denied_hosts,
            origin=submission.origin,
            text_hash=submission.text_hash,
            key=f"race/{self.task.id[:16]}/{self.run.slot}/candidate/{submission.commit[:12]}",
        )
        return DeliveryResult(written.id if written else None)

    def _has_changes(self, commit: str) -> bool:
        """Return whether `commit` differs from the base and from a candidate that was sent back."""
        returned_commit = self.earlier.commit if self.earlier and self.earlier.must_change else None
        return not self._has_same_tree(commit, self.base, returned_commit)

    def _has_same_tree(self, commit: str, *others: str | None) -> bool:
        trees = [
            commits.get_tree_id(self.space.repository, revision)
            for revision in (commit, *others)
            if revision
        ]
        return trees[0] in trees[1:]

    def _drop_oversized_files(self, commit: str) -> tuple[str, list[str]]:
        """Return `commit` without the files that are too large for a candidate, and their paths.

        If no change would be left, return the commit as it is. Publishing then rejects it.
        """
        repository, limit = self.space.repository, self.space.config.content_bytes_max
        oversized = commits.find_oversized_files(repository, self.base, commit, limit)
        reduced_commit = commits.commit_with_paths_reverted(
            repository, self.base, commit, oversized
        )
        return (
            (reduced_commit, oversized)
            if oversized and self._has_changes(reduced_commit)
            else (commit, [])
        )

    def _record_uncaptured_work(self, tree: Worktree, commit: str | None) -> None:
        """Mark the run directory to be kept if it has work that `commit` lacks."""
        artifact_lists = glob.glob(
            os.path.join(glob.escape(os.path.dirname(self.log_path)), "*.made")
        )
        sandbox, repository = self.run_context.test_env.sandbox, self.space.repository
        changes = commits.list_file_changes(repository, self.base, commit) if commit else ()
        self.shared_file_edits = agent_edits.collect_edits(
            self.space, tree, {change.path for change in changes}
        )
        self.uncaptured = uncaptured_files.record_uncaptured_work(
            repository,
            sandbox,
            tree,
            commit,
            artifact_lists,
            captured_paths=self.shared_file_edits,
        )
        if self.uncaptured:
            self.keep_reason = f"it has {'; '.join(self.uncaptured)}"

    def _build_warning_flags(self, process_end: ProcessEnd, commit: str) -> list[str]:
        """Return the warnings to show with the candidate."""
        flags = self.conversation.reader.refusals.build_flags()
        if self.is_stopped:
            flags.append("stopped by the user before it finished")
        elif process_end.timed_out:
            flags.append(f"exceeded the time limit of {self.options.timeout_s:g} s")
        elif process_end.exit:
            flags.append(f"the agent ended with {format_exit_status(process_end.exit)}")
        if (
            commit == self.checkpointer.commit
            and self.checkpointer.size > self.options.chain_bytes_max
        ):
            flags.append(f"larger than {self.options.chain_bytes_max} bytes")
        flags += [f"does not include {description}" for description in self.uncaptured]
        flags += iter_change_warnings(self.space.repository, self.base, commit, self.task)
        if self.run_context.brokers.has_seen_candidates(self.run):
            flags.append("the agent saw other candidates")
        if self.run_context.test_env.sandbox.fallback_reason:
            flags.append("the agent ran without a sandbox")
        return flags

    def _find_self_published_candidate(self) -> str | None:
        """Return the latest candidate that the agent published by itself, if any."""
        writer = f"{self.space.replica}/{self.by.name}"
        own_candidates = candidates.list_by_author(self.space.refresh_view(), self.task.id, writer)
        return own_candidates[0][0] if own_candidates else None

    def _read_report(self, tree: Worktree) -> AgentReport:
        """Return what the agent wrote to $WAGGLE_REPORT; a malformed report claims nothing."""
        try:
            return reports.read_report(tree.home)
        except ValueError as error:
            self._emit("report_ignored", message=f"ignored a malformed report: {error}")
            return AgentReport()

    def _read_final_message(self) -> str:
        message = self.conversation.reader.final_message.text
        if self.command.output_format is None:
            return final_message.drop_echoed_lines(message, self.prompt)
        return message

    def _find_question(self, report: AgentReport, status: EndStatus, commit: str | None) -> str:
        """Return what the agent asked before it ended with `status` and `commit`, or ""."""
        if status == "stopped":
            return ""
        message = self._read_final_message()
        question = final_message.strip_terminal_controls(report.question or "")
        question = question or final_message.find_marked_question(message)
        if question or status != "done":
            return question
        if commit is not None and not self._has_same_tree(commit, self.base, self.start_commit):
            return ""
        has_work = commit is not None and self._has_changes(commit)
        return message if final_message.contains_question(message, has_work=has_work) else ""

    def _build_claims(self, tree: Worktree, report: AgentReport) -> Claims:
        """Return what the agent reported about its change, including its commit message."""
        report = reports.complete_report(self.space, report, self._read_final_message())
        text = report.message or read_agent_message(self.space.repository, tree, self.base)
        message = reports.sanitize_commit_message(self.space, text) if text else ""
        if message is None:
            self._emit(
                "warning", message="dropped the commit message because it may contain a secret"
            )
        return reports.build_claims(report, self.conversation.tokens, message or None)

    def _record_run_end(
        self,
        status: EndStatus,
        process_end: ProcessEnd | None,
        note: str,
        candidate: str | None = None,
    ) -> None:
        summary = self.conversation.reader.summary
        if self._question:
            question_note = reports.format_question_note(self.task.id, self._question)
            note = f"{note}\n{question_note}" if status in {"held", "limit"} else question_note
        note = note if candidate else self._denied.append_to_note(note)
        body = RunEnd(
            task=self.task.id,
            slot=self.run.slot,
            status=status,
            exit=process_end.exit if process_end else None,
            duration_ms=process_end.duration_ms if process_end else 0,
            candidate=candidate,
            note=command_lines.abbreviate_home(note)[:NOTE_CHARS_MAX],
            until=summary.error.until_ms if summary.error else None,
            tokens=self.conversation.tokens,
            cost_microusd=self.conversation.cost_microusd,
            model=summary.model,
            session=summary.session,
            text_hash=self.steering.text_hash,
        )
        self.space.append(Draft(body=body), self.by)
        self._emit(
            "ended",
            status=status,
            candidate=candidate,
            exit=body.exit,
            duration_ms=body.duration_ms,
            message=note or None,
            question=self._question or None,
            log=self.log_path,
        )

    def _emit_activity(self, activity: str) -> None:
        passed, total = self.conversation.reader.pass_count or (None, None)
        fails = total - passed if total is not None and passed is not None else None
        tokens, cost = self.conversation.tokens, self.conversation.cost_microusd
        self._emit(
            "doing", message=activity, tests=total, fails=fails, tokens=tokens, cost_microusd=cost
        )

    def _emit_checkpoint(self, n: int, size: int) -> None:
        self._emit("checkpoint", n=n, size=size)

    def _emit(self, event: EventName, **fields: str | int | None) -> None:
        self.on_event(
            Event(event=event, task=self.task.id, slot=self.run.slot, agent=self.by.name, **fields)  # type: ignore[arg-type]
        )
