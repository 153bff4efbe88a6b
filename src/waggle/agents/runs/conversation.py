"""Tracking a client's session with its model: resuming it and following its output."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Mapping
from datetime import datetime

from msgspec.structs import replace

from waggle.agents.agent_prices import find_agent_model, price_transcript
from waggle.agents.command_lines import AgentCommand
from waggle.agents.records.charges import build_charged_draft
from waggle.agents.records.runs import Run, RunUsage
from waggle.agents.runs.budget_shares import BudgetShare
from waggle.agents.runs.session_files import read_session_files
from waggle.agents.runs.sessions import EarlierWork, subtract_billed
from waggle.agents.runs.spending import SPENDING_POLL_S, peek_at_usage
from waggle.agents.runs.steering import RunBriefing
from waggle.base.errors import WaggleError
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import LocalSpace
from waggle.isolation.clients.output.client_errors import ClientFailure
from waggle.isolation.clients.output.transcript_parser import (
    RESTART_LINE,
    TranscriptReader,
    TranscriptSummary,
)
from waggle.isolation.clients.pricing import RunPrice
from waggle.isolation.sandbox import capped_log, process
from waggle.isolation.worktree.run_dirs import Worktree

OUTPUT_POLL_S = 0.25
"""How often an agent's output is read."""
USAGE_INTERVAL_S = 30.0
"""The shortest interval at which a running agent's usage is logged."""


class Conversation:
    """Tracks one run's conversation through the log of its client's output."""

    def __init__(
        self,
        space: LocalSpace,
        run: Run,
        by: Agent,
        command: AgentCommand,
        log_path: str,
        earlier: EarlierWork | None,
        share: BudgetShare,
        environ: Mapping[str, str],
    ) -> None:
        self._share = share
        self._model = find_agent_model(command, environ)
        self._peek: TranscriptReader | None = None
        """The usage in the session files of the running client, when they were last read."""
        self.latest_price = RunPrice()
        """The cost when the client's output was last read."""
        self.is_over_share = False
        """Whether the client's latest start was ended because the budget does not cover more."""
        self._space = space
        self._by = by
        self._command = command
        self._log_path = log_path
        self._earlier = earlier
        self.reader = self._create_reader(TranscriptSummary())
        self.session_id: str | None = None
        """The conversation that the client was asked to resume."""
        self._billed = TranscriptSummary()
        """The part of the reader's totals that earlier runs of the conversation recorded."""
        self._logged_usage = RunUsage(task=run.task, slot=run.slot)
        self._usage_due = self._peek_due = 0.0
        self._tokens_at_start: int | None = None
        """The tokens that this conversation had used when the client started."""

    @property
    def tokens(self) -> int | None:
        """The tokens that this run has used, including before it was resumed."""
        return subtract_billed(self._get_usage_reader().summary.tokens, self._billed.tokens)

    def compute_price(self) -> RunPrice:
        """Return the cost of this run, including before it was resumed."""
        reader, billed = self._get_usage_reader(), self._billed.cost_microusd
        reported = subtract_billed(reader.summary.cost_microusd, billed)
        if billed and not reported:  # the reader has only the cost that it started from
            reported = None
        own = TranscriptSummary(tokens=self.tokens, cost_microusd=reported)
        return price_transcript(self._command, self._model, reader, own)

    def _get_usage_reader(self) -> TranscriptReader:
        if self._peek and (self._peek.summary.tokens or 0) > (self.reader.summary.tokens or 0):
            return self._peek
        return self.reader

    def prepare(
        self, tree: Worktree, briefing: RunBriefing, *, restart: bool, own_home: bool
    ) -> str:
        """Find the conversation to resume, if there is one, and return the prompt to send.

        `restart` begins a new conversation. `own_home` says whether the agent has its own home
        directory.
        """
        earlier = self._earlier
        if not restart:
            self.reader = self.build_reader_from_log()
            self.reader.has_final_usage = False  # any of its earlier starts may have been killed
            read_session_files(self.reader, self._command.client, tree.home)
        before, usage = self.reader.summary, self.reader.usage
        self.session_id = None if restart else before.session
        is_own_session = self.session_id is not None
        if self.session_id is None:
            usage.close_conversation()
        if earlier is not None and self.session_id is None and not restart:
            self.session_id = earlier.restore_conversation(tree, own_home=own_home)
            if self.session_id:
                before = self._billed = earlier.billed
                usage = self._create_reader(before).usage
        self.reader = self._create_reader(replace(before, session=self.session_id))
        self.reader.usage, self._tokens_at_start = usage, before.tokens
        self.reader.directories.insert(0, tree.tree)  # only some sandboxes move it to the original
        if self.session_id is None:
            return briefing.prompt
        if is_own_session and briefing.news:
            return briefing.news
        return f"{earlier.message}\n\n{briefing.news}".strip() if earlier else briefing.task_prompt

    def mark_restart(self) -> None:
        """Note in the log that a client starts again, so that a replay drops its earlier reply."""
        if self._command.output_format is not None and os.path.exists(self._log_path):
            with open(self._log_path, "ab") as log:
                log.write(b"\n%b\n" % RESTART_LINE)

    def build_reader_from_log(self) -> TranscriptReader:
        """Return a reader that has read what this run printed before it was paused or killed."""
        reader, earlier = self._create_reader(TranscriptSummary()), self._earlier
        if os.path.exists(self._log_path):
            # The log of a killed race may not have been truncated yet.
            capped_log.truncate_middle(self._log_path)
            reader.replay_log(self._log_path)
        if earlier and earlier.session and reader.summary.session == earlier.session:
            self._billed = earlier.billed
            reader = self._create_reader(self._billed)
            reader.replay_log(self._log_path)
        return reader

    def finish(self, exit_status: int, home: str) -> TranscriptSummary:
        """Return the summary after the client has exited. `home` is its home directory."""
        self.reader.finish(exit_status)
        read_session_files(self.reader, self._command.client, home)
        return self.reader.summary

    def _log_usage(self, price: RunPrice, *, has_exited: bool = False) -> bool:
        """Log the run's usage if it has changed, so that it counts even if the run never ends."""
        body = replace(
            self._logged_usage,
            tokens=self.tokens or None,
            cost_microusd=price.microusd,
            priced_as=price.priced_as,
            unpriced_tokens=price.unpriced_tokens,
            share_microusd=0 if has_exited else self._share.compute_rest(price.microusd),
        )
        if body == self._logged_usage:
            return False
        with contextlib.suppress(WaggleError):  # on a full disk, supervising the agent matters more
            self._space.append(build_charged_draft(self._space, body), self._by)
            self._logged_usage = body
            self._share.note_logged(price.microusd)
        return True

    async def _watch_spending(self, agent_process: asyncio.subprocess.Process, home: str) -> None:
        """Log the running client's usage if that is due, and stop the client at its share."""
        now = asyncio.get_running_loop().time()
        if now >= self._peek_due:
            interval_s = SPENDING_POLL_S if self._share.is_limited else USAGE_INTERVAL_S
            self._peek_due = now + interval_s
            self._peek = await asyncio.to_thread(peek_at_usage, self.reader, self._command, home)
        # The list of prices is slow to load.
        price = self.latest_price = await asyncio.to_thread(self.compute_price)
        if now >= self._usage_due and self._log_usage(price):
            self._usage_due = now + USAGE_INTERVAL_S
        is_ending = self.reader.has_final_usage or agent_process.returncode is not None
        if not (is_ending or self._share.covers(price.microusd)):
            self.is_over_share = True
            await process.stop_process(agent_process)

    def has_failed_to_resume(self) -> bool:
        """Return whether a client that has failed was unable to resume the conversation.

        That is assumed if it never reached its model and gave no known reason.
        """
        summary = self.reader.summary
        # A new conversation may fit where the old one has become too long.
        has_known_cause = summary.error and summary.error.kind not in {"failed", "too_long"}
        has_worked = self.reader.has_model_replied or summary.tokens != self._tokens_at_start
        return bool(self.session_id) and not (has_worked or has_known_cause)

    async def follow_output(
        self,
        offset: int,
        exited: asyncio.Event,
        agent_process: asyncio.subprocess.Process,
        on_activity: Callable[[str], None],
        *,
        on_warning: Callable[[str], None],
        silence_s: float,
        home: str,
    ) -> None:
        """Read the client's output while it runs, and pass its activity to `on_activity`.

        A client that gets no response from its model, or only errors, would retry until its time
        limit, so it is stopped after `silence_s`. `home` is its home directory.
        """
        last_activity, stop_reason, clock = None, None, asyncio.get_running_loop().time
        waiting_since = self._usage_due = self._peek_due = clock()
        self.is_over_share = False
        with open(self._log_path, "rb") as file:  # noqa: ASYNC230 - a local file that was just written
            file.seek(offset)
            while True:
                has_exited = exited.is_set()  # check first, so that the last output is still read
                # Use a thread: the event loop must enforce time limits however much agents print.
                activity = await asyncio.to_thread(self.reader.read_new_output, file)
                if self._command.output_format:
                    await self._watch_spending(agent_process, home)
                if activity and activity != last_activity:
                    last_activity = activity
                    on_activity(activity)
                for warning in self.reader.refusals.take_warnings(self._by.name):
                    on_warning(warning)
                if has_exited:
                    break
                if not self._is_waiting_for_model():
                    waiting_since = clock()
                elif clock() - waiting_since > silence_s and agent_process.returncode is None:
                    stop_reason = self._explain_silence(silence_s)
                    await process.stop_process(agent_process)
                await wait_at_most(exited.wait(), OUTPUT_POLL_S)
        if stop_reason is not None:  # whatever the client printed while it was being stopped
            self.reader.record_error(stop_reason.message, stop_reason.kind, stop_reason.until_ms)
        client = self._command.client
        for warning in await asyncio.to_thread(read_session_files, self.reader, client, home):
            on_warning(warning)
        self._peek = None
        self._log_usage(await asyncio.to_thread(self.compute_price), has_exited=True)

    def _explain_silence(self, silence_s: float) -> ClientFailure:
        """Return why a client is stopped after waiting for its model, as a reason to pause."""
        error = self.reader.summary.error
        if error is not None:
            return replace(error, kind="lost") if error.kind in {"failed", "refused"} else error
        message = f"no response from the model for {silence_s:g} s (see --silence-timeout)"
        return ClientFailure(kind="silent", message=message)

    def _is_waiting_for_model(self) -> bool:
        """Return whether the client is known to have no response from its model, or an error."""
        # A client with the user's own arguments may print nothing while it works.
        reports_progress = self._command.preset or self._command.acp or self.reader.has_events
        has_response = self.reader.has_model_replied and self.reader.summary.error is None
        return reports_progress and not has_response

    def _create_reader(self, previous: TranscriptSummary) -> TranscriptReader:
        repo_root = self._space.repository.work_tree or ""
        return TranscriptReader(
            self._command.output_format,
            self._get_local_time,
            directory=repo_root,
            previous=previous,
        )

    def _get_local_time(self) -> datetime:
        """Return a naive time, because a fixed offset is wrong after a daylight-saving change."""
        return datetime.fromtimestamp(self._space.runtime.now_ms() / 1000)  # noqa: DTZ006
