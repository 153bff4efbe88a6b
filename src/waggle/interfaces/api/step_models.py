"""The samples that `decide` takes from a model's endpoint."""

from __future__ import annotations

import logging
import os

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.command_lines import abbreviate_home, resolve_agent_spec
from waggle.agents.records.query_costs import AskEnd
from waggle.agents.runs.endpoint_calls import EndpointCall
from waggle.agents.runs.instructions import build_endpoint_prompt
from waggle.agents.runs.run_answers import parse_reply
from waggle.agents.runs.task_text import list_answer_files
from waggle.agents.runs.time_limits import SILENCE_TIMEOUT_S
from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.candidates import Candidate
from waggle.core.winners import samples
from waggle.interfaces.api.step_agents import SampleTurn
from waggle.isolation.clients.endpoints.replies import EndpointReply
from waggle.isolation.clients.output.reply import ReplyMessage, clean_reply

_LOG = logging.getLogger("waggle")
_CODES_BY_FAILURE = {"no_model": "not_found", "too_long": "limit", "failed": "invalid"}
"""Any other failure lies with the server or the environment."""


class ModelSample(Struct, frozen=True):
    """A sample that is ready to be appended."""

    body: Candidate
    text: str
    by: Agent


class ModelTurn:
    """One sample of `task` from the endpoint of `turn`."""

    def __init__(self, turn: SampleTurn, task: Task) -> None:
        self._spec = str(turn.agent)
        self._command = resolve_agent_spec(self._spec)
        self._turn = turn
        self._task = task

    def build_call(self, space: LocalSpace, prompt: str, silence_s: float | None) -> EndpointCall:
        assert self._command.endpoint  # noqa: S101 - programs run in a race
        return EndpointCall(
            endpoint=self._command.endpoint,
            prompt=build_endpoint_prompt(self._task, prompt),
            environ=os.environ,
            now_ms=space.runtime.now_ms,
            timeout_s=silence_s or SILENCE_TIMEOUT_S,
            attachments=list_answer_files(space, self._task),
            schema=self._task.body.schema,
            number=self._turn.number,
            on_warning=lambda message: _LOG.warning("%s: %s", self._command.name, message),
        )

    def record_cost(self, space: LocalSpace, reply: EndpointReply) -> None:
        """Record the tokens of `reply`, which are spent whether or not it counts."""
        if reply.tokens:
            command = abbreviate_home(self._spec)
            body = AskEnd(command=command, name="sample", task=self._task.id, tokens=reply.tokens)
            space.append(Draft(body=body), self._identify_author(reply))

    def build_sample(
        self, reply: EndpointReply, text_hash: str, read_value: samples.ReadValue | None
    ) -> ModelSample:
        """Return the sample in `reply`, or raise a failure that the next one would only repeat."""
        failure = reply.failure
        by = self._identify_author(reply)
        if failure is None:
            message = ReplyMessage(whole=clean_reply(reply.text) or "")
            answer = parse_reply(message, self._task.body.schema)
            body = samples.build_sample(
                self._task,
                answer.text,
                text_hash,
                is_marked=answer.is_marked,
                read_value=read_value,
            )
            return ModelSample(replace(body, tokens=reply.tokens), answer.text, by)
        if failure.is_bad_sample:
            body = samples.build_failed_sample(self._task, failure.text, text_hash)
            return ModelSample(body, "", by)
        raise WaggleError(
            _CODES_BY_FAILURE.get(failure.kind, "environment"),
            f"{self._command.name} gave no answer: {failure.message}",
            f"{failure.next_step} The samples so far are kept.",
        )

    def _identify_author(self, reply: EndpointReply) -> Agent:
        model = reply.model or self._command.model
        return Agent(name=self._turn.author, model=model, vendor=self._command.vendor)
