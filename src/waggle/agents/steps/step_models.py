"""The samples that `decide` takes from a model's endpoint."""

from __future__ import annotations

import os

from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.records.charges import build_charged_draft
from waggle.agents.records.query_costs import SAMPLE_QUERY, AskEnd
from waggle.agents.runs.endpoint_calls import EndpointCall
from waggle.agents.runs.instructions import build_endpoint_prompt, get_reply_schema
from waggle.agents.runs.task_text import list_answer_files
from waggle.agents.runs.time_limits import choose_request_timeout_s
from waggle.agents.steps.step_agents import SampleTurn
from waggle.agents.steps.step_origins import format_logged_spec
from waggle.agents.steps.step_request import StepRequest
from waggle.agents.steps.step_samples import SampleRecorder
from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.winners import samples
from waggle.isolation.clients.endpoints.replies import EndpointFailure, EndpointReply
from waggle.isolation.clients.endpoints.requests import list_warnings

_CODES_BY_FAILURE = {"no_model": "not_found", "too_long": "limit", "failed": "invalid"}
"""Any other failure lies with the server or the environment."""


def build_agent_error(spec: str, failure: EndpointFailure) -> WaggleError:
    """Return the error for a `failure` that the next sample of `spec` would only repeat."""
    return WaggleError(
        _CODES_BY_FAILURE.get(failure.kind, "environment"),
        f"{resolve_agent_spec(spec).name} gave no answer: {failure.message}",
        f"{failure.next_step} The answers so far are saved.",
    )


class ModelTurn:
    """One sample of `task` from the endpoint of `turn`."""

    def __init__(self, turn: SampleTurn, task: Task) -> None:
        self._spec = str(turn.agent)
        self._command = resolve_agent_spec(self._spec)
        self._turn = turn
        self._task = task

    def build_call(self, space: LocalSpace, prompt: str, request: StepRequest) -> EndpointCall:
        assert self._command.endpoint  # noqa: S101 - programs run in a race
        for warning in list_warnings(self._command.endpoint):
            request.warn(warning)
        return EndpointCall(
            endpoint=self._command.endpoint,
            prompt=build_endpoint_prompt(self._task, prompt),
            environ=os.environ,
            now_ms=space.runtime.now_ms,
            timeout_s=choose_request_timeout_s(request.timeout_s, request.silence_s),
            attachments=list_answer_files(space, self._task),
            schema=get_reply_schema(self._task),
            number=self._turn.number,
            on_warning=lambda message: request.log_warning(f"{self._command.name}: {message}"),
        )

    def record_reply(
        self,
        space: LocalSpace,
        reply: EndpointReply,
        text_hash: str,
        read_value: samples.ReadValue | None,
        lines: list[PendingLine],
    ) -> WaggleError | None:
        """Add `reply` and its cost to `lines`. Return the error if it is not even a bad sample."""
        by = self._identify_author(reply)
        failure = reply.failure
        if failure and not failure.is_bad_sample:
            if reply.tokens or reply.cost_microusd:
                lines.append(self._prepare_cost(space, reply, by))
            return build_agent_error(self._spec, failure)
        recorder = SampleRecorder(space, self._task, text_hash, read_value, by, lines, reply.tokens)
        try:
            lines.append(self._prepare_cost(space, reply, by))
        finally:
            if failure:
                recorder.record_failure(reply.text, failure.text)
            else:
                recorder.record_reply(reply.text, is_endpoint=True)
        return None

    def _prepare_cost(self, space: LocalSpace, reply: EndpointReply, by: Agent) -> PendingLine:
        body = AskEnd(
            command=format_logged_spec(self._spec),
            name=SAMPLE_QUERY,
            task=self._task.id,
            tokens=reply.tokens,
            cost_microusd=reply.cost_microusd,
            priced_as=reply.priced_as,
        )
        return space.prepare(build_charged_draft(space, body), by)

    def _identify_author(self, reply: EndpointReply) -> Agent:
        model = reply.model or self._command.model
        return Agent(name=self._turn.author, model=model, vendor=self._command.vendor)
