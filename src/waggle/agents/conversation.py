"""Tracking a client's session with its model: resuming it and following its output."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
from collections.abc import Callable
from datetime import datetime

from waggle.agents.self_reported_tests import PassCountReader
from waggle.agents.sessions import EarlierWork
from waggle.agents.transcript_parser import TranscriptSummary
from waggle.sandbox import capped_log, process
from waggle.space import LocalSpace
from waggle.worktree.run_dirs import Worktree

SILENCE_TIMEOUT_S = 300.0
"""How long a client may wait for its model's first response."""
OUTPUT_POLL_S = 0.25
"""How often an agent's output is read."""


class Conversation:
    """Tracks one run's conversation through the log of its client's output."""

    def __init__(
        self,
        space: LocalSpace,
        output_format: str | None,
        log_path: str,
        earlier: EarlierWork | None,
    ) -> None:
        self._space = space
        self._output_format = output_format
        self._log_path = log_path
        self._earlier = earlier
        self.reader = self._create_reader(TranscriptSummary())
        self.session_id: str | None = None
        """The conversation that the client was asked to resume."""
        self.billed = TranscriptSummary()
        """The part of the reader's totals that earlier runs of the conversation recorded."""
        self._tokens_at_start: int | None = None
        """The tokens that this conversation had used when the client started."""

    def prepare(self, tree: Worktree, prompt: str, *, restart: bool, own_home: bool) -> str:
        """Find the conversation to resume, if there is one, and return the prompt to send.

        `restart` begins a new conversation with `prompt`. `own_home` says whether the agent has its
        own home directory.
        """
        before = TranscriptSummary() if restart else self.build_reader_from_log().summary
        self.session_id, earlier = before.session, self._earlier
        if restart:
            self.billed = before
        elif earlier is not None and self.session_id is None:
            self.session_id = earlier.restore_conversation(tree, own_home=own_home)
            if self.session_id:
                before = self.billed = earlier.billed
        self.reader, self._tokens_at_start = self._create_reader(before), before.tokens
        return earlier.message if earlier is not None and self.session_id else prompt

    def build_reader_from_log(self) -> PassCountReader:
        """Return a reader that has read what this run printed before it was paused or killed."""
        reader, earlier = self._create_reader(TranscriptSummary()), self._earlier
        if os.path.exists(self._log_path):
            # The log of a killed race may not have been truncated yet.
            capped_log.truncate_middle(self._log_path)
            reader.replay_log(self._log_path)
        if earlier and earlier.session and reader.summary.session == earlier.session:
            self.billed = earlier.billed
            reader = self._create_reader(self.billed)
            reader.replay_log(self._log_path)
        return reader

    def has_failed_to_resume(self) -> bool:
        """Return whether a client that has failed was unable to resume the conversation.

        That is assumed if it never reached its model and gave no known reason.
        """
        summary = self.reader.summary
        has_known_cause = summary.error is not None and summary.error.kind != "failed"
        has_worked = self.reader.has_model_replied or summary.tokens != self._tokens_at_start
        return bool(self.session_id) and not (has_worked or has_known_cause)

    async def follow_output(
        self,
        offset: int,
        exited: asyncio.Event,
        agent_process: asyncio.subprocess.Process,
        on_activity: Callable[[str], None],
    ) -> None:
        """Read the client's output while it runs, and pass its activity to `on_activity`.

        A client that gets no response from its model, or only errors, would retry until its time
        limit, so it is stopped.
        """
        last_activity, clock = None, asyncio.get_running_loop().time
        deadline = clock() + SILENCE_TIMEOUT_S if self._output_format else math.inf
        with open(self._log_path, "rb") as file:  # noqa: ASYNC230 - a local file that was just written
            file.seek(offset)
            while True:
                has_exited = exited.is_set()  # check first, so that the last output is still read
                # Use a thread: the event loop must enforce time limits however much agents print.
                activity = await asyncio.to_thread(self.reader.read_new_output, file)
                if activity and self._output_format:
                    is_retrying = self.reader.summary.error is not None
                    deadline = (
                        min(deadline, clock() + SILENCE_TIMEOUT_S) if is_retrying else math.inf
                    )
                if activity and activity != last_activity:
                    last_activity = activity
                    on_activity(activity)
                if has_exited:
                    return
                if clock() > deadline:
                    if self.reader.summary.error is None:
                        message = f"no response from the model for {SILENCE_TIMEOUT_S:g} s"
                        self.reader.record_error(message, "silent")
                    await process.stop_process(agent_process)
                with contextlib.suppress(TimeoutError):  # time to read again
                    await asyncio.wait_for(exited.wait(), OUTPUT_POLL_S)

    def _create_reader(self, previous: TranscriptSummary) -> PassCountReader:
        repo_root = self._space.repository.work_tree or ""
        return PassCountReader(
            self._output_format, self._get_local_time, directory=repo_root, previous=previous
        )

    def _get_local_time(self) -> datetime:
        return datetime.fromtimestamp(self._space.runtime.now_ms() / 1000).astimezone()
