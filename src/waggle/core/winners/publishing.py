"""Publish an answer, a text or files as a candidate."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import blake2b
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.parsing import format_byte_limit
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.core.votes.candidates import Candidate
from waggle.core.winners import samples
from waggle.core.winners.chosen_answers import AnswerReader

AuthorKind = Literal["freely", "race", "blind"]
"""Who made a candidate: any caller, an agent in a race, or one that saw no other candidates."""


class Claims(Struct, frozen=True, kw_only=True):
    """What an author reports about its candidate. The fields are those of `Candidate`."""

    confidence: int | None = None
    tokens: int | None = None
    summary: str | None = None
    message: str | None = None
    """The commit message that it should land with."""
    report: str = ""
    follow_ups: tuple[str, ...] = ()


def find_authors_latest_candidate(
    space: LocalSpace, task: str, writer: str, *, raced: bool
) -> tuple[str, str] | None:
    """Return the ID and content ID of this author's latest candidate for `task`.

    Candidates from a race are kept apart from those of anyone who uses the same name outside it.
    """
    authored = candidates.list_by_author(space.refresh_view(), task, writer)
    return next(
        ((entry, content_id) for entry, content_id, in_race in authored if in_race is raced), None
    )


def hash_task_prompt(space: LocalSpace, task: Task) -> str:
    with space.lift_view_filter():
        return AnswerReader(space).read_text_version(task).hash_without_note()


def hash_content(text: str | None, files: Mapping[str, bytes]) -> str:
    """Return a hash that identifies a candidate made of `text` and `files`."""
    hasher = blake2b(digest_size=20)
    for path, data in sorted(files.items()):
        hasher.update(f"{path}\0{len(data)}\0".encode())
        hasher.update(data)
    hasher.update((text or "").encode(errors="surrogatepass"))
    return hasher.hexdigest()


def publish_content(
    space: LocalSpace,
    task: Task,
    by: Agent,
    *,
    text: str | None,
    files: Mapping[str, bytes],
    claims: Claims,
    key: str | None = None,
    raced: bool = False,
) -> Written:
    """Publish `text` or `files` (content by path) as a candidate."""
    body = Candidate(
        task=task.id,
        files=tuple(sorted(files)),
        text=text,
        result=hash_content(text, files),
        size=sum(map(len, files.values())) + len((text or "").encode(errors="surrogatepass")),
        text_hash=hash_task_prompt(space, task),
    )
    body = _add_authorship(space, body, by, claims, "race" if raced else "freely")
    written = space.append(Draft(body=body, key=key, content=dict(files)), by)
    space.commit_journal()
    return written


def _add_authorship(
    space: LocalSpace, body: Candidate, by: Agent, claims: Claims, origin: AuthorKind
) -> Candidate:
    """Return the text or files `body` with its author's claims, as its latest candidate."""
    raced = origin != "freely"
    writer = f"{space.replica}/{by.name}"
    previous = find_authors_latest_candidate(space, body.task, writer, raced=raced)
    return replace(
        body,
        tokens=claims.tokens,
        confidence=claims.confidence,
        summary=claims.summary,
        supersedes=previous[0] if previous else None,
        raced=raced,
        blind=origin == "blind",
    )


def publish_answer(  # noqa: PLR0913 - the arguments are independent
    space: LocalSpace,
    task: Task,
    by: Agent,
    text: str,
    *,
    claims: Claims,
    key: str | None = None,
    origin: AuthorKind = "freely",
    text_hash: str | None = None,
    is_marked: bool = False,
) -> Written:
    """Publish `text` as a sample, which is kept even if it is malformed.

    `is_marked` says that `ANSWER:` was removed from its start. Raises `invalid` (it is blank),
    `limit` (it is too large) or `held` (a secret is suspected).
    """
    if not text.strip():
        raise WaggleError(
            "invalid",
            "the answer is empty, so it was not published",
            "Try again with the text of your answer.",
        )
    require_answer_size(len(text.encode(errors="replace")), space.config.content_bytes_max)
    text_hash = text_hash or hash_task_prompt(space, task)
    body = samples.build_sample(task, text, text_hash, is_marked=is_marked)
    return samples.append_sample(
        space, _add_authorship(space, body, by, claims, origin), text, by, key
    )


def require_answer_size(size: int, bytes_max: int) -> None:
    """Raise `limit` if an answer of `size` bytes is too large to be kept whole."""
    if size > bytes_max:
        raise WaggleError(
            "limit",
            "the answer was not published, because it is larger than the limit of "
            f"{format_byte_limit(bytes_max)}",
            "Give a shorter answer.",
        )
