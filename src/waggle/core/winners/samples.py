"""A sample is one reply to a question. This builds its entry, with the conclusion that counts."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b

from msgspec.structs import replace

from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes import answer_schemas, conclusions
from waggle.core.votes.answer_choice import ANSWER_FILE
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.markers import locate_answer

INLINE_ANSWER_BYTES_MAX = 8 * 1024
"""An answer of this size fits into an entry, even if JSON has to escape every character."""
REASON_CHARS_MAX = 500

ReadValue = Callable[[str], object]
"""Returns the JSON value in a conclusion, or raises ValueError if it has the wrong form."""


def build_sample(
    task: Task,
    text: str,
    text_hash: str,
    *,
    is_marked: bool = False,
    read_value: ReadValue | None = None,
) -> Candidate:
    """Return the entry for the answer `text`. `is_marked` says that it followed `ANSWER:`.

    `read_value` takes the place of the task's schema.
    """
    data = text.encode(errors="replace")
    text = data.decode()
    part, is_marked = locate_answer(text, is_marked=is_marked)
    span = conclusions.locate_conclusion(text, part, is_marked=is_marked)
    try:
        key = _build_key(task, text[slice(*span)], read_value)
        body = Candidate(task=task.id, result=_hash_key(key), conclusion=span)
    except ValueError as error:
        body = build_failed_sample(task, str(error) or "it has the wrong form", text_hash)
    body = replace(body, size=len(data), text_hash=text_hash, is_step=bool(task.body.step))
    if len(data) > INLINE_ANSWER_BYTES_MAX:
        return replace(body, files=(ANSWER_FILE,))
    return replace(body, text=text)


def build_failed_sample(task: Task, reason: str, text_hash: str | None) -> Candidate:
    """Return the entry for an attempt at `task` that has given nothing to count."""
    return Candidate(
        task=task.id,
        result=_hash_key(f"\nmalformed: {reason}"),
        malformed=reason[:REASON_CHARS_MAX],
        text_hash=text_hash,
        is_step=bool(task.body.step),
    )


def append_sample(
    space: LocalSpace, body: Candidate, text: str, by: Agent, key: str | None = None
) -> Written:
    """Append the sample `body`, with its `text` attached if that is too long for an entry."""
    if not body.files:
        return space.append(Draft(body=body, key=key), by)
    content = {ANSWER_FILE: text.encode(errors="replace")}
    written = space.append(Draft(body=body, key=key, content=content), by)
    space.commit_journal()  # an attached file can be read only from git
    return written


def _build_key(task: Task, conclusion: str, read_value: ReadValue | None) -> str:
    if not conclusion.strip():
        raise ValueError("it has no conclusion")
    if read_value:
        return conclusions.normalize_value(read_value(conclusion))
    if task.body.schema:
        return conclusions.normalize_value(answer_schemas.read_value(conclusion, task.body.schema))
    return conclusions.normalize_conclusion(conclusion)


def _hash_key(key: str) -> str:
    """Hash `key` as older versions hash a whole text, so that their short answers agree with it."""
    return blake2b(key.encode(errors="surrogatepass"), digest_size=20).hexdigest()


def extract_conclusion(answer: BallotCandidate, text: str) -> str:
    """Return the conclusion of `answer`, whose whole text is `text`, as its author wrote it."""
    if answer.conclusion is None:
        return text.strip()
    return text[slice(*answer.conclusion)]


def format_conclusion(task: Task, answer: BallotCandidate, text: str) -> str:
    """Return the conclusion of `answer` as a check gets it: plain text, or JSON under a schema.

    Raise ValueError if it does not fit the schema of `task`.
    """
    conclusion = extract_conclusion(answer, text)
    if not task.body.schema:
        return conclusions.remove_decoration(conclusion)
    value = answer_schemas.read_value(conclusion, task.body.schema)
    if isinstance(value, str):
        return value
    return conclusions.encode_json(value)
