"""One agent's attempt at a task, which ends with a change, an answer or a question."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Collection

from waggle.agents.budget import BudgetUsedError
from waggle.agents.records.runs import Run
from waggle.agents.runs import (
    author_reports,
    edit_checkpoints,
    edit_offers,
    reports,
    run_answers,
    sandbox_hints,
    uncaptured_files,
)
from waggle.agents.runs.agent_run import SUCCESS, AgentRun
from waggle.agents.runs.availability import find_outage
from waggle.agents.runs.change_warnings import iter_change_warnings
from waggle.agents.runs.checkpointer import NotSavedError
from waggle.agents.runs.publish import publish_commit
from waggle.agents.runs.reports import AgentReport
from waggle.agents.runs.steering import is_run_stopped
from waggle.agents.runs.streams import read_stream_end
from waggle.agents.runs.submission import (
    REFUSAL_CODES,
    DeliveryResult,
    Submission,
    format_exit_status,
    format_unfinished_reason,
)
from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import GitFailedError
from waggle.base.utils.clock import OUTPUT_BYTES_MAX
from waggle.base.utils.files import read_cache_file, remove_if_present, write_private_file
from waggle.base.utils.text import shorten_id
from waggle.base.utils.waiting import finish_despite_cancellation
from waggle.core.events import EndStatus
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates
from waggle.core.votes.doubts import OMISSION_START
from waggle.core.votes.warning_list import list_omissions, read_flags
from waggle.core.winners.publishing import AuthorKind, Claims, hash_task_prompt
from waggle.isolation.clients.files import ClientWarning
from waggle.isolation.clients.output import answer_reader, answer_text, final_message
from waggle.isolation.clients.output.reply import ModelReply
from waggle.isolation.clients.output.transcript_parser import MESSAGE_CHARS_MAX, flatten_output
from waggle.isolation.sandbox import process, split_output
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.sandbox.service_spec import ServiceError
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.commits import format_paths
from waggle.isolation.worktree.messages import read_agent_message
from waggle.isolation.worktree.run_dirs import Worktree


class AttemptRunner(AgentRun):
    """Runs an agent, publishes what it leaves, and records how the run ended."""

    async def execute(self, tree: Worktree) -> None:
        """Run the agent to completion and record the outcome."""
        process_end = read_cache_file(self.outcome_path, ProcessEnd)
        self.is_stopped |= process_end is None and is_run_stopped(self.space, self.run)
        try:
            if process_end is None and not self.is_stopped:
                process_end = await self._run_agent(tree)
            else:  # the race was killed after the agent exited and before that was logged
                await finish_despite_cancellation(self.checkpointer.save_final(tree))
                if process_end is not None:
                    self.conversation.reader = await asyncio.to_thread(
                        self.conversation.build_reader_from_log
                    )
                process_end = process_end or SUCCESS
        except NotSavedError:  # keep the directory so that a resumed race can try again
            uncaptured_files.mark_unsaved(self.directory)
            raise
        except BudgetUsedError as error:
            self._keep_for_later_budget(tree, error)
        except WaggleError as error:
            # A terminal sends Ctrl-C to both git and the race.
            was_git_killed = isinstance(error, GitFailedError) and error.status < 0
            if was_git_killed or isinstance(error, ServiceError):
                raise
            run_answers.record_failed_sample(self, "the agent could not be run")
            self._record_run_end("crashed", process_end, f"{error.message}. {error.next_step}")
            await self._save_session(tree)
        else:
            await self._save_session(tree)  # first, since an answer may follow immediately
            await self._collect_work_and_end_run(tree, process_end)
        if self.keep_reason is None and not uncaptured_files.read_uncaptured_work(self.directory):
            await asyncio.to_thread(self.run_context.test_env.sandbox.remove_run, tree)
        process.remove_pid_file(self.pid_file)
        process.remove_pid_file(self.outcome_path)
        if self.stdout_path:
            split_output.remove_streams(self.stdout_path)

    def _keep_for_later_budget(self, tree: Worktree, error: BudgetUsedError) -> None:
        self.keep_reason = "the agent can be resumed"
        if self.conversation.tokens is None:  # an earlier process may have run it
            self.conversation.reader = self.conversation.build_reader_from_log()
        self.conversation.finish(0, tree.home)
        self._pause_for_budget(error)

    async def _collect_work_and_end_run(self, tree: Worktree, process_end: ProcessEnd) -> None:
        summary = self.conversation.finish(process_end.exit, tree.home)
        full_commit = self.checkpointer.commit
        if self.task.body.wants_answer:
            self._collect_shared_edits(tree, ())
        else:
            full_commit = await self._divide_work(tree, full_commit)
        for loss in self.shared_file_losses:
            self._warn(f"waggle did not keep all of the agent's edits to shared files. {loss}")
        outage = find_outage(summary.error)
        if outage and not self.is_stopped:
            self.keep_reason = "the agent can be resumed"
            self.run_context.logins.record_pause(tree.home, outage.kind)
            self._record_run_end("paused", process_end, outage.message, request_error=outage.kind)
            return
        if self.is_stopped and not self.submits_when_stopped:
            self.keep_reason = "the agent can be resumed"
            self._record_run_end("stopped", process_end, "stopped by the user")
            return
        crashed = process_end.exit != 0 and not process_end.timed_out
        status: EndStatus = "timeout" if process_end.timed_out else "crashed" if crashed else "done"
        status = "stopped" if self.is_stopped else status
        report = self._read_report(tree)
        said = await asyncio.to_thread(run_answers.load_model_reply, self)
        if self.task.body.wants_answer:
            self._end_with_answer(report, said, status, process_end)
            self._explain_failure(tree, process_end, has_changes=False)
            self._drop_checkpoints()
            return
        has_changes = await asyncio.to_thread(self._has_changes, full_commit or self.base)
        is_unchanged = not (
            has_changes or await self._corrects_only_message(tree, full_commit, report, said)
        )
        message = self._drop_echo(said.select(answer_text.find_author_mark).text)
        if (
            is_unchanged
            and status == "done"
            and (text := _find_unrequested_answer(report, message))
        ):
            await self._end_with_unrequested_answer(text, report, process_end)
            return
        question = await asyncio.to_thread(
            self._find_question, report, message, status, full_commit
        )
        if question:
            self._question = reports.record_question(self.space, self.run, question, self.by)
        if full_commit is None or is_unchanged:
            self._end_without_changes(status, process_end)
            self._explain_failure(tree, process_end, has_changes=False)
            return
        claims = await asyncio.to_thread(self._build_claims, tree, report, said)
        if self.continued_candidate:
            claims = author_reports.inherit_report(
                self.space, claims, self.continued_candidate, is_rebase=self.is_rebase
            )
        await self._publish_and_end_run(full_commit, claims, status, process_end)
        self._explain_failure(tree, process_end, has_changes=True)

    async def _corrects_only_message(
        self, tree: Worktree, commit: str | None, report: AgentReport, said: ModelReply
    ) -> bool:
        """Return whether a candidate that was sent back in a race has a new commit message.

        That may be all that a commit hook asks for. The queue would retry such a change by itself.
        """
        if self.run.base is not None or commit is None or self.continued_candidate is None:
            return False
        if await asyncio.to_thread(self._has_same_tree, commit, self.base):
            return False
        earlier = candidates.get_origin(self.space.refresh_view(), self.continued_candidate)
        claims = await asyncio.to_thread(self._build_claims, tree, report, said)
        return claims.message not in {None, earlier.commit_message}

    def _explain_failure(
        self, tree: Worktree, process_end: ProcessEnd, *, has_changes: bool
    ) -> None:
        """Say what the sandbox hides from the agent, if it has failed for an unknown reason."""
        reader, sandbox = self.conversation.reader, self.run_context.test_env.sandbox
        if self.is_stopped or self._question or self._denied.hosts:
            return
        if not sandbox_hints.has_failed_unexplained(process_end, reader.summary):
            return
        has_worked = has_changes or bool(self.shared_file_edits) or reader.has_model_replied
        hint = sandbox_hints.explain_failure(
            sandbox, self.command, tree, self.log_path, has_worked=has_worked
        )
        if hint:
            self.run_context.logins.add_warnings([ClientWarning(hint)])
            self._emit_new_sandbox_warnings()
            # After a night's work, `waggle status` leads its reader to the transcript.
            with open(self.log_path, "a", encoding="utf-8", errors="replace") as log:
                log.write(f"\nwaggle: {hint}\n")

    def _end_without_changes(self, status: EndStatus, process_end: ProcessEnd) -> None:
        note = "made no changes"
        if self.uncaptured.kept:
            note += " that a candidate can include; its directory is kept because it has "
            note += "; ".join(self.uncaptured.kept)
        elif self.shared_file_edits:
            paths = edit_offers.format_edited_paths(list(self.shared_file_edits))
            note += f" to the repository, and edited only shared files: {paths}"
            self.is_shared_only = status == "done" and not self._question
            if self.is_shared_only:
                text_hash = self.steering.text_hash or hash_task_prompt(self.space, self.task)
                write_private_file(_get_mark_path(self.space, self.run), f'"{text_hash}"')
        elif status == "done" and not self.earlier:
            note += f" (for a question, use --answer){self._describe_last_message()}"
        else:
            note += self._describe_last_message()
        self._record_failure("empty" if status == "done" else status, process_end, note)
        self._drop_spent_edits()

    def _end_with_answer(
        self, report: AgentReport, said: ModelReply, status: EndStatus, process_end: ProcessEnd
    ) -> None:
        """End a run on a task that asks for an answer."""
        if unfinished := format_unfinished_reason(status, process_end.exit):
            if status != "stopped":
                run_answers.record_failed_sample(self, unfinished)
            note = f"gave no answer: {unfinished}{self._describe_last_message()}"
            self._record_failure(status, process_end, note)
            return
        try:
            reply = run_answers.read_reply(self, report, said)
            if reply.text:
                candidate = run_answers.publish_reply(self, reply, report, self._classify_origin())
                self._offer_shared_edits(candidate)
                note = run_answers.describe_malformed_answer(self, candidate)
                self._record_run_end("done", process_end, note, candidate)
                return
        except WaggleError as error:
            if error.code in REFUSAL_CODES:
                run_answers.record_failed_sample(self, "the agent's answer could not be published")
            self._end_after_refusal(error, process_end)
            return
        if reply.question:
            self._question = reports.record_question(self.space, self.run, reply.question, self.by)
        else:
            run_answers.record_failed_sample(self, "the agent's output was empty")
        self._record_failure("empty", process_end, "gave no answer: its output was empty")

    async def _end_with_unrequested_answer(
        self, text: str, report: AgentReport, process_end: ProcessEnd
    ) -> None:
        """Offer `text` to the person, because another attempt would only repeat it."""
        if self.check_no_change and (objection := await self.check_no_change()):
            self._record_failure("empty", process_end, f"made no changes, but {objection}")
            return
        candidate = None
        if self.run.base is not None:  # in a race, a candidate would compete with the changes
            try:
                reply = answer_reader.Reply(text)
                candidate = run_answers.publish_reply(self, reply, report, self._classify_origin())
                self._offer_shared_edits(candidate)
            except WaggleError as error:
                self._end_after_refusal(error, process_end)
                return
        text = final_message.strip_terminal_controls(text)
        self._question = reports.record_offered_answer(
            self.space, self.run, text, candidate, self.by
        )
        self._record_run_end("empty", process_end, "")

    def _end_after_refusal(self, error: WaggleError, process_end: ProcessEnd) -> None:
        """End the run if `error` is the log's refusal of its candidate, and otherwise raise it."""
        if error.code not in REFUSAL_CODES:
            raise error
        note = f"{error.message}.\n{error.next_step}"
        self._record_run_end("held" if error.code == "held" else "limit", process_end, note)

    def _record_failure(
        self, status: EndStatus, process_end: ProcessEnd, note: str, candidate: str | None = None
    ) -> None:
        """End a run that its standard error may explain, which is shown but never synced."""
        stderr = ""
        if self.stdout_path and not self._question:
            stderr = read_stream_end(split_output.get_stderr_path(self.stdout_path))
        if stderr:
            message = f"The standard error of {self.by.name} ends with:\n{stderr}"
            self._emit("warning", message=message)
        if stderr and status == "crashed":
            command = f"waggle transcript {shorten_id(self.task.id)}"
            note = f"{note}\nto see its error, run `{command}` where it ran".strip()
        self._record_run_end(status, process_end, note, candidate)

    def _read_last_message(self) -> str:
        """Return the end of the agent's output for the log, or "" if it may hold a secret."""
        reader = self.conversation.reader
        if not self.stdout_path:
            last = reader.summary.last_message
        elif reader.summary.error:  # only a known client has one
            last = reader.summary.error.message
        elif reader.has_events:
            last = flatten_output(reader.read_reply().select().text, MESSAGE_CHARS_MAX)
        else:
            last = read_stream_end(self.stdout_path)
        return "" if self.space.scan_for_secrets(last, place="note") else last

    def _describe_last_message(self) -> str:
        last = self._read_last_message()
        return f"; last message: {last}" if last else ""

    def _classify_origin(self) -> AuthorKind:
        hides_other_runs = self.run_context.test_env.sandbox.capabilities.hides_waggle_files
        has_seen_others = self.earlier or self.run_context.brokers.has_seen_candidates(self.run)
        return "blind" if hides_other_runs and not has_seen_others else "race"

    async def _publish_and_end_run(
        self, full_commit: str, claims: Claims, status: EndStatus, process_end: ProcessEnd
    ) -> None:
        """Publish `full_commit` without its oversized files, and finish the run."""
        commit, oversized = await asyncio.to_thread(self._drop_oversized_files, full_commit)
        flags = await asyncio.to_thread(self._build_warning_flags, process_end, commit)
        if oversized:
            names = format_paths(oversized)
            flags.append(f"{OMISSION_START}files that are too large for a candidate: {names}.")
        flags += self._list_inherited_omissions()
        try:
            submission = Submission(
                commit=commit,
                claims=claims,
                flags=tuple(dict.fromkeys(flags)),
                origin=self._classify_origin(),
                unfinished=format_unfinished_reason(status, process_end.exit),
                question=self._question,
                denied_hosts=self._denied.hosts,
                text_hash=self.steering.text_hash,
            )
            delivered = await (self._publish or self._publish_candidate)(submission)
        except WaggleError as error:
            self._end_after_refusal(error, process_end)
            return
        candidate = delivered.candidate or self._find_self_published_candidate()
        if candidate:
            self._offer_shared_edits(candidate)
        if status in {"done", "stopped"}:
            ending = "stopped by the user" if status == "stopped" else ""
            note = f"{delivered.note}\n{ending}".strip()
            self._record_run_end(status, process_end, note, candidate)
        else:
            note = f"{delivered.note}\n{self._read_last_message()}".strip()
            self._record_failure(status, process_end, note, candidate)
        if not oversized:  # otherwise only the last checkpoint has all the files
            self._drop_checkpoints()

    def _list_inherited_omissions(self) -> list[str]:
        """Return the flags about work that the files which this run started with already lacked."""
        view = self.space.read_snapshot()
        sources = [self.continued_candidate]
        if self.start_commit and not self.continued_candidate:
            # A checkpoint does not say which candidate its own run had continued.
            sources = [*candidates.get_ids_by_number(view.db, self.task.id).values()]
        return [flag for source in sources for flag in list_omissions(read_flags(view, source))]

    def _drop_checkpoints(self) -> None:
        self.checkpointer.drop_checkpoint()
        self._drop_spent_edits()

    def _drop_spent_edits(self) -> None:
        # The run that gets an answer continues the edits, and a note may yet finish its task.
        if not (self._question or self.is_shared_only):
            edit_checkpoints.drop_run_edits(self.space, self.task.id, self.run.label)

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

    def _offer_shared_edits(self, candidate: str) -> None:
        if not self.shared_file_edits:
            return
        try:
            edit_offers.publish_edits(self.space, self.shared_file_edits, candidate, self.by)
        except WaggleError as error:
            if error.code not in REFUSAL_CODES:
                raise
            self._warn(f"waggle did not keep the agent's edits to shared files: {error.message}.")

    def _collect_shared_edits(self, tree: Worktree, committed: Collection[str]) -> frozenset[str]:
        """Set `shared_file_edits`, and return the shared files that hold no other work."""
        collected = self.shared_copies.collect(tree, committed)
        self.shared_file_edits = collected.edits
        self.shared_file_losses = collected.losses
        return collected.handled_paths

    async def _divide_work(self, tree: Worktree, commit: str | None) -> str | None:
        """Return `commit` without shared files. Keep the run directory if it has work besides."""
        sandbox, repository = self.run_context.test_env.sandbox, self.space.repository
        committed = set[str]()
        if commit:
            remove_shared_files = self.shared_copies.remove_from_commit
            commit = await asyncio.to_thread(remove_shared_files, self.base, commit)
            changes = await asyncio.to_thread(
                commits.list_file_changes, repository, self.base, commit
            )
            committed = {change.path for change in changes}
        # This reads the space, which the other runs use too, so it must not move to a thread.
        shared_paths = self._collect_shared_edits(tree, committed)
        artifact_lists = await asyncio.to_thread(
            uncaptured_files.find_artifact_lists, os.path.dirname(self.log_path)
        )
        self.uncaptured = await asyncio.to_thread(
            uncaptured_files.record_uncaptured_work,
            repository,
            sandbox,
            tree,
            commit,
            artifact_lists,
            captured_paths=shared_paths,
        )
        if self.uncaptured.kept:
            self.keep_reason = f"it has {'; '.join(self.uncaptured.kept)}"
            if self.uncaptured.missed or self.uncaptured.notes:
                self._warn(f"The work that the change lacks is kept in {tree.run_dir}.")
        return commit

    def _build_warning_flags(self, process_end: ProcessEnd, commit: str) -> list[str]:
        """Return the warnings to show with the candidate."""
        flags = self.conversation.reader.refusals.build_flags()
        if self.is_stopped:
            flags.append(
                "The change may be incomplete, because a person stopped the agent before it "
                "finished."
            )
        elif process_end.timed_out:
            flags.append(
                "The change may be incomplete, because the agent exceeded the time limit of "
                f"{self.options.timeout_s:g} s (--timeout)."
            )
        elif process_end.exit:
            flags.append(
                "The change may be incomplete, because the agent ended with "
                f"{format_exit_status(process_end.exit)}."
            )
        if (
            commit == self.checkpointer.commit
            and self.checkpointer.size > self.options.chain_bytes_max
        ):
            flags.append(
                f"The change is unusually large (over {self.options.chain_bytes_max} bytes). "
                "Check it for generated files."
            )
        flags += [f"{OMISSION_START}{description}." for description in self.uncaptured.missed]
        if notes := self.uncaptured.notes:
            flags.append(f"The agent also wrote notes that are left out as ignored files: {notes}.")
        flags += iter_change_warnings(self.space.repository, self.base, commit, self.task)
        if self.run_context.brokers.has_seen_candidates(self.run):
            flags.append(
                "The agent saw other candidates while it worked, so it may have copied from them."
            )
        if self.run_context.test_env.sandbox.is_disabled:
            flags.append(
                "The agent ran without a sandbox, so it could read and possibly change files "
                "outside its own copy of the project."
            )
        return flags

    def _find_self_published_candidate(self) -> str | None:
        """Return the latest candidate that the agent published by itself, if any."""
        writer = f"{self.space.replica}/{self.by.name}"
        own_candidates = candidates.list_by_author(self.space.refresh_view(), self.task.id, writer)
        return own_candidates[0][0] if own_candidates else None

    def _read_report(self, tree: Worktree) -> AgentReport:
        """Return what the agent wrote to $WAGGLE_REPORT; a malformed report claims nothing."""
        try:
            if self.task.body.wants_answer:
                return reports.read_report(tree.home, OUTPUT_BYTES_MAX)
            return reports.read_report(tree.home)
        except ValueError as error:
            self._emit(
                "report_ignored",
                message=(
                    "waggle ignored the report that the agent wrote to $WAGGLE_REPORT, because it "
                    f"is malformed: {error}. The agent's other work is not affected."
                ),
            )
            return AgentReport()

    def _drop_echo(self, message: str) -> str:
        if self.command.output_format is None:
            return final_message.drop_echoed_lines(message, self.prompt)
        return message

    def _find_question(
        self, report: AgentReport, message: str, status: EndStatus, commit: str | None
    ) -> str:
        """Return what the agent asked before it ended with `status` and `commit`, or ""."""
        if status == "stopped":
            return ""
        message = final_message.remove_follow_ups(message)
        question = final_message.strip_terminal_controls(report.question or "")
        question = question or final_message.find_marked_question(message)
        if question or status != "done":
            return question
        if commit is not None and not self._has_same_tree(commit, self.base, self.start_commit):
            return ""
        has_work = commit is not None and self._has_changes(commit)
        return message if final_message.contains_question(message, has_work=has_work) else ""

    def _build_claims(self, tree: Worktree, report: AgentReport, said: ModelReply) -> Claims:
        """Return what the agent reported about its change, including its commit message."""
        closing_texts = said.list_closing_texts(final_message.find_commit_message)
        messages = [self._drop_echo(text) for text in closing_texts]
        echoed_prompt = self.prompt if self.command.output_format is None else ""
        for closing in reversed(closing_texts):
            report = reports.complete_report(self.space, report, closing, echoed_prompt)
        text = report.message or read_agent_message(self.space.repository, tree, self.base)
        text, committed_follow_ups = final_message.split_follow_ups(text or "")
        message = reports.sanitize_commit_message(self.space, text) if text else ""
        if message is None:
            self._emit(
                "warning",
                message=(
                    "waggle dropped the agent's commit message, because it may contain a secret. "
                    "The change itself is not affected."
                ),
            )
        claims = reports.build_claims(report, self.conversation.tokens, message or None)
        if isinstance(report.report, str):
            messages = [final_message.strip_terminal_controls(report.report)]
        prose, follow_ups = final_message.join_reports(messages)
        return author_reports.add_report(
            self.space, claims, prose, follow_ups + committed_follow_ups
        )


def read_shared_only_mark(space: LocalSpace, run: Run) -> str | None:
    """Return the hash of the text for which the local `run` only edited shared files, if it did."""
    return read_cache_file(_get_mark_path(space, run), str)


def remove_shared_only_mark(space: LocalSpace, run: Run) -> None:
    """Keep the edits of the local `run` from finishing its task."""
    remove_if_present(_get_mark_path(space, run))


def _get_mark_path(space: LocalSpace, run: Run) -> str:
    return space.get_run_path(run.task, f"{run.label}.shared-only.json")


def _find_unrequested_answer(report: AgentReport, message: str) -> str:
    """Return what an agent explicitly answered to a task that asks for a change, or ""."""
    if report.question or final_message.find_marked_question(message):
        return ""
    marked = answer_text.find_marked_answer(message)
    if marked and answer_text.has_several_answers(message):
        marked = message
    return (report.answer or marked).strip()
