"""The exact texts of answers, which can differ among those that count together. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

import msgspec
from msgspec.structs import replace

from waggle.core.votes import conclusions
from waggle.core.votes.ballot import BallotCandidate


def identify_wording(answer: BallotCandidate) -> str:
    """Return a key that two answers share only if they are known to deliver the same text."""
    if not answer.content.startswith('"'):  # its text is in a file
        return f"answer {answer.id}"
    return _read_inline_wording(answer.content, answer.conclusion)


@lru_cache(maxsize=256)
def _read_inline_wording(content: str, span: conclusions.Span | None) -> str:
    text: str = msgspec.json.decode(content)
    if span is not None:
        text = text[slice(*span)]
    return f"text {conclusions.read_wording(text)}"


def adopt_conclusions(answers: Sequence[BallotCandidate]) -> list[BallotCandidate]:
    """Return `answers` so that those with the same wording have the digest of the oldest.

    Their authors can state different digests: versions differ in the normal form, and only the
    caller of `decide` knows its type. Versions up to 0.7.1 state no conclusion at all.
    """
    newest_first = sorted(answers, key=lambda answer: (answer.at, answer.id), reverse=True)
    located = [item for item in newest_first if item.conclusion and item.content.startswith('"')]
    by_content = {item.content: item for item in located}
    digests = {identify_wording(item): item.result for item in located if _has_own_digest(item)}
    adopted = []
    for answer in answers:
        source = answer
        if answer.conclusion is None:
            source = by_content.get(answer.content, answer)
        digest = source.result
        if source.conclusion and _has_own_digest(source):
            digest = digests.get(identify_wording(source), digest)
        adopted.append(replace(answer, result=digest, conclusion=source.conclusion))
    return adopted


def _has_own_digest(answer: BallotCandidate) -> bool:
    """Return False for an untrusted answer, to which the ballot gives its id as a digest."""
    return answer.result != answer.id
