"""An endpoint's attempt at a question: one call from this process, without a checkout."""

from __future__ import annotations

import asyncio
import os

from waggle.agents import command_lines
from waggle.agents.budget import BudgetUsedError
from waggle.agents.records.runs import Run, list_agent_runs
from waggle.agents.runs import run_answers
from waggle.agents.runs.attempt import AttemptRunner
from waggle.agents.runs.endpoint_faults import EndpointHistory, FailureCause, read_outcome
from waggle.agents.runs.instructions import build_endpoint_prompt
from waggle.agents.runs.reports import AgentReport
from waggle.agents.runs.steering import RunBriefing, is_run_stopped
from waggle.agents.runs.time_limits import choose_request_timeout_s
from waggle.core.events import EndStatus
from waggle.isolation.clients.endpoints.replies import EndpointFailure, EndpointReply
from waggle.isolation.sandbox.process import ProcessEnd

_DEVICE_DIGITS = 7
"""How much of a replica's id goes into the seeds of its samples."""


class EndpointAttempt(AttemptRunner):
    """Asks a model, publishes its answer, and records how the run ended."""

    async def answer_question(self) -> None:
        """Run the attempt to its end, in place of `execute`."""
        try:
            await self._answer_within_budget()
        except BudgetUsedError as error:
            self._pause_for_budget(error)
        finally:
            self.share.release()

    async def _answer_within_budget(self) -> None:
        os.makedirs(os.path.dirname(self.log_path), exist_ok=True)
        self.conversation.reader = self.conversation.build_reader_from_log()
        self.is_stopped |= is_run_stopped(self.space, self.run)
        clock = asyncio.get_running_loop().time
        started_s = clock()
        failure = None
        # A kill may have come between the answer and the end of the run.
        if not run_answers.find_published_answer(self):
            if not self.is_stopped:
                await self._take_share()
            try:
                async with asyncio.timeout(self.options.timeout_s):
                    failure = await self._ask_until_current()
            except TimeoutError:  # the run's end says so
                failure = self._explain_timeout()
                self._record_reply(EndpointReply(failure=failure))
        duration_ms = round((clock() - started_s) * 1000)
        self._end_run(failure, ProcessEnd(exit=0, timed_out=False, duration_ms=duration_ms))

    async def _ask_until_current(self) -> EndpointFailure | None:
        """Ask again whenever the task is edited or gets a message; return the last failure."""
        while not self.is_stopped:
            briefing = self.steering.build_briefing(self._planned_prompt)
            self.prompt = briefing.prompt
            self.steering.record_offer(briefing, self.log_path)
            self._emit("started", log=self.log_path, message="; ".join(briefing.summary) or None)
            reply = await self._call_unless_interrupted(briefing)
            if reply is not None and (reply.failure or not self.steering.has_news()):
                return reply.failure
        return None

    async def _call_unless_interrupted(self, briefing: RunBriefing) -> EndpointReply | None:
        from waggle.agents.runs import endpoint_calls  # httpx is slow to load

        assert self.command.endpoint  # noqa: S101 - see `get_attempt_class`
        call = endpoint_calls.EndpointCall(
            endpoint=self.command.endpoint,
            prompt=build_endpoint_prompt(self.task, briefing.prompt),
            environ=self.run_context.test_env.environ,
            now_ms=self.space.runtime.now_ms,
            timeout_s=choose_request_timeout_s(self.options.timeout_s, self.options.silence_s),
            attachments=briefing.attachments,
            schema=self.schema,
            # Slots repeat on other devices, whose samples must not be copies of this one.
            number=int(self.space.replica[:_DEVICE_DIGITS], 16) + self.run.slot,
            on_warning=lambda message: self._emit("warning", message=message),
        )
        has_ended = asyncio.Event()
        request = asyncio.create_task(endpoint_calls.call_endpoint(call))
        request.add_done_callback(lambda _task: has_ended.set())
        try:
            action = await self.steering.wait_for_action(briefing, has_ended, lambda: True)
        finally:
            request.cancel()
            await asyncio.wait({request})
        self.is_stopped = action == "stop"
        if request.cancelled():
            return None
        reply = request.result()
        self._record_reply(reply)
        return reply

    def _record_reply(self, reply: EndpointReply) -> None:
        from waggle.agents.runs import endpoint_calls  # httpx is slow to load

        reader = self.conversation.reader
        reader.reply.forget()  # an earlier reply was to an earlier text
        reader.feed(endpoint_calls.append_to_transcript(self.log_path, reply))

    def _explain_timeout(self) -> EndpointFailure:
        return EndpointFailure(
            kind="silent",
            message=f"no reply within the time limit of {self.options.timeout_s:g} s",
            next_step="For a slow model, raise --timeout.",
        )

    def _end_run(self, failure: EndpointFailure | None, end: ProcessEnd) -> None:
        if self.is_stopped:
            self._record_run_end("stopped", end, "stopped by the user")
        elif failure is None:
            said = self.conversation.reader.read_reply()
            self._end_with_answer(AgentReport(), said, "done", end)
        else:
            self._end_with_failure(failure, end)

    def _end_with_failure(self, failure: EndpointFailure, end: ProcessEnd) -> None:
        fault = self._attribute_failure(failure)
        if fault is FailureCause.ENDPOINT:
            self._record_run_end("paused", end, failure.text, request_error=failure.kind)
            return
        note = failure.text
        if fault is FailureCause.TASK:
            note = f"this task failed again, although the model has answered another: {note}"
        run_answers.record_failed_sample(self, note)
        status: EndStatus = "empty" if failure.is_bad_sample else "crashed"
        self._record_run_end(
            status, end, note, request_error=failure.kind, task_at_fault=fault is FailureCause.TASK
        )

    def _attribute_failure(self, failure: EndpointFailure) -> FailureCause:
        runs = list_agent_runs(self.space.refresh_view(), self.space.replica, self.run.command)
        history = EndpointHistory(filter(None, map(read_outcome, runs)))
        wait_ms = max(0, (failure.until_ms or 0) - self.space.runtime.now_ms())
        return history.attribute_failure(self.task.id, failure.kind, wait_ms)


def get_attempt_class(run: Run) -> type[AttemptRunner]:
    """Return the class that executes `run`."""
    return EndpointAttempt if command_lines.is_endpoint(run.command) else AttemptRunner
