"""Publishing: a commit, files or a text becomes a candidate, scanned, sized and sealed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import Literal

from msgspec import Struct
from msgspec.structs import asdict, replace

from waggle.base.errors import WaggleError
from waggle.choice import candidates
from waggle.choice.candidates import Candidate
from waggle.choice.verdicts import Verdict
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state.tasks import Task
from waggle.store.journal import Written
from waggle.worktree import commits

Made = Literal["freely", "race", "blind"]
"""By whoever calls itself so; by an agent that a race started; by one that saw no rival's work."""


class WorkerReport(Struct, frozen=True, kw_only=True):
    """What a worker says of a result, so that it can stand on the branch (see work/)."""

    base: str
    """The commit that it was made on."""
    on: tuple[str, ...]
    passed: bool
    rivals: bool = False
    person: str | None = None
    review: str | None = None
    verdict: Verdict | None = None
    held_for: tuple[str, ...] = ()
    repeats: str | None = None


class Claims(Struct, frozen=True, kw_only=True):
    """What an author says of its candidate; an agent may write it as JSON to WAGGLE_REPORT."""

    confidence: int | None = None
    tokens: int | None = None
    summary: str | None = None
    message: str | None = None
    """The commit message that it should land with."""


def _previous(space: LocalSpace, task: str, writer: str, *, raced: bool) -> tuple[str, str] | None:
    """(id, result) of this author's latest candidate for the task.

    What a race's agent made is its own, and not of whoever takes its name elsewhere.
    """
    found = candidates.of_author(space.fresh(), task, writer)
    return next(((entry, result) for entry, result, in_race in found if in_race is raced), None)


def publish_commit(  # noqa: PLR0913 - each is one fact about the result
    space: LocalSpace,
    task: Task,
    commit: str,
    by: Agent,
    *,
    claims: Claims,
    flags: Sequence[str] = (),
    key: str | None = None,
    made: Made = "freely",
    worked: WorkerReport | None = None,
) -> Written | None:
    """Publish a commit as a candidate; None where this author published the same result before.

    Raises `limit` (a file is too large), `held` (a secret is suspected), `invalid` (no change).
    """
    repository = space.repository
    base = worked.base if worked else task.body.base
    tree = commits.tree_of(repository, commit)
    if base is not None:
        if tree == commits.tree_of(repository, base):
            raise WaggleError(
                "invalid",
                "the candidate changes nothing against the task's base",
                "Change something, or vote for another candidate.",
            )
        large = commits.oversized(repository, base, commit, space.config.content_bytes_max)
        if large:
            raise WaggleError(
                "limit",
                f"too large for a candidate: {', '.join(map(commits.readable, large[:5]))}",
                "Leave these files out (.gitignore), or raise content_bytes_max in config.toml.",
            )
    raced = made != "freely"
    previous = _previous(space, task.id, f"{space.replica}/{by.name}", raced=raced)
    if previous is not None and previous[1] == tree:
        return None
    diff = commits.difference(repository, base, commit)
    body = Candidate(
        task=task.id,
        commit=commit,
        base=base,
        result=tree,
        size=len(diff.encode()),
        tokens=claims.tokens,
        confidence=claims.confidence,
        supersedes=previous[0] if previous else None,
        flags=tuple(flags),
        summary=claims.summary,
        message=claims.message,
        raced=raced,
        blind=made == "blind",
    )
    if worked is not None:
        body = replace(body, **asdict(worked))
    # A worker's base is made of other results, which every device has: nothing unasked goes along.
    draft = Draft(body=body, key=key, commits=(commit,), diff=diff, with_past=worked is not None)
    written = space.append(draft, by)
    space.seal()
    return written


def result_of(text: str | None, files: Mapping[str, bytes]) -> str:
    """What tells whether two texts with their files are the same result."""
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
    """Publish a text, or files by their paths, as a candidate."""
    previous = _previous(space, task.id, f"{space.replica}/{by.name}", raced=raced)
    body = Candidate(
        task=task.id,
        files=tuple(sorted(files)),
        text=text,
        result=result_of(text, files),
        size=sum(map(len, files.values())) + len((text or "").encode(errors="surrogatepass")),
        tokens=claims.tokens,
        confidence=claims.confidence,
        supersedes=previous[0] if previous else None,
        summary=claims.summary,
        raced=raced,
    )
    written = space.append(Draft(body=body, key=key, content=dict(files)), by)
    space.seal()
    return written
