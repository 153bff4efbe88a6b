"""The entries for what a function or an endpoint has replied to a step."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.conclusions import find_conclusion
from waggle.core.winners import malformed_reasons, samples
from waggle.core.winners.publishing import require_answer_size
from waggle.isolation.clients.output.answer_reader import Reply, parse_reply
from waggle.isolation.clients.output.answer_text import isolate_confidence
from waggle.isolation.clients.output.reply import ReplyMessage, clean_reply


class SampleRecorder(Struct, frozen=True):
    """Adds one sample of `task`, whose text had the hash `text_hash`, to `lines`."""

    space: LocalSpace
    task: Task
    text_hash: str
    read_value: samples.ReadValue | None
    by: Agent
    lines: list[PendingLine]
    """The caller must write them even after an error, because the reply is paid for."""
    tokens: int | None = None

    def record_reply(self, text: str, *, is_endpoint: bool) -> None:
        """Record the reply `text`, even if it cannot count."""
        said = clean_reply(text)
        if said is None:
            self.record_failure(text, malformed_reasons.ENDED_IN_REASONING)
            return
        body = self.task.body
        if body.wants_confidence:
            said = isolate_confidence(said)
        reply = parse_reply(ReplyMessage(whole=said), body if is_endpoint and body.schema else None)
        if reply.question:
            self.record_failure(said, malformed_reasons.ASKED_FOR_INPUT)
            return
        if not is_endpoint and _concludes_equally(said, reply):
            reply = Reply(said, reply.confidence)  # a caller gets back what it has returned
        self._record_answer(reply)

    def record_failure(self, text: str, reason: str) -> None:
        """Record that the reply `text` has used an attempt, and cannot count for `reason`."""
        body = samples.build_failed_sample(self.task, reason, self.text_hash, text or None)
        self._append(body, text)

    def _record_answer(self, reply: Reply) -> None:
        try:
            body = self._build_sample(reply, self.read_value)
        except Exception:
            # The caller's type has a faulty validator. The reply is paid for, so it is kept.
            self._append(self._build_sample(reply, None), reply.text)
            raise
        self._append(body, reply.text)

    def _build_sample(self, reply: Reply, read_value: samples.ReadValue | None) -> Candidate:
        body = samples.build_sample(
            self.task, reply.text, self.text_hash, is_marked=reply.is_marked, read_value=read_value
        )
        if self.task.body.wants_confidence:
            return replace(body, confidence=reply.confidence)
        return body

    def _append(self, body: Candidate, text: str) -> None:
        require_answer_size(body.size, self.space.config.content_bytes_max)
        body = replace(body, raced=True, blind=True, tokens=self.tokens)
        self.lines.append(self.space.prepare(samples.build_sample_draft(body, text), self.by))


def _concludes_equally(text: str, reply: Reply) -> bool:
    expected = find_conclusion(reply.text, is_marked=reply.is_marked)
    return find_conclusion(text, is_marked=False) == expected
