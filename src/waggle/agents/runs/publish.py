"""Publishing a commit as a candidate, after checks for secrets and size."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import asdict, replace

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.core.log.format.entry import Agent, encode_canonical
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.answers import AnswersUsed
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes import candidates
from waggle.core.votes.candidate_entries import FOLLOW_UP_CHARS_MAX, split_candidates
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.verdicts import Verdict
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.publishing import (
    AuthorKind,
    Claims,
    find_authors_latest_candidate,
    hash_task_prompt,
)
from waggle.isolation.clients.output.final_message import CUT_MARK, truncate_middle
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.diff import measure_change

_BODY_BYTES_MAX = ENTRY_BYTES_MAX - 4096
"""Leaves room for the fields that every entry has."""


class WorkerReport(Struct, frozen=True, kw_only=True):
    """What a worker reports about a candidate for the integration branch (see workqueue/).

    Its fields are copied by name into the `Candidate` entry, which documents them.
    """

    base: str
    """The commit that the candidate is based on."""
    on: tuple[str, ...]
    passed: bool
    rivals: bool = False
    review: str | None = None
    verdict: Verdict | None = None
    held_for: tuple[str, ...] = ()
    repeats: str | None = None


def publish_commit(  # noqa: PLR0913 - the arguments are independent
    space: LocalSpace,
    task: Task,
    commit: str,
    by: Agent,
    *,
    claims: Claims,
    flags: Sequence[str] = (),
    denied_hosts: Sequence[str] = (),
    key: str | None = None,
    origin: AuthorKind = "freely",
    worker_report: WorkerReport | None = None,
    text_hash: str | None = None,
) -> Written | None:
    """Publish `commit` as a candidate. Return None if it equals this author's previous one.

    `text_hash` identifies the text that it was made for, by default the prompt of `task`.
    Raises `limit` (a file is too large), `held` (a secret is suspected) or `invalid` (no change).
    """
    repository = space.repository
    base = worker_report.base if worker_report else task.body.base
    tree = commits.get_tree_id(repository, commit)
    if base is not None:
        _require_publishable_change(space, base, commit, tree)
    raced, text_hash = origin != "freely", text_hash or hash_task_prompt(space, task)
    db = space.refresh_view()
    hashes = candidates.read_text_hashes(db, task.id)
    previous = find_authors_latest_candidate(
        space, task.id, f"{space.replica}/{by.name}", raced=raced
    )
    # What an agent has published by itself lacks the worker's verdict, so it is superseded.
    if (
        previous is not None
        and (previous[1], hashes.get(previous[0], text_hash)) == (tree, text_hash)
        and (worker_report is None or candidates.get_origin(db, previous[0]).is_from_worker)
    ):
        return None
    diff = commits.build_contextless_diff(repository, base, commit)
    _, lines_added, lines_removed = measure_change(repository, base, commit)
    body = Candidate(
        task=task.id,
        commit=commit,
        base=base,
        result=tree,
        size=len(diff.encode()),
        lines_added=lines_added,
        lines_removed=lines_removed,
        supersedes=previous[0] if previous else None,
        flags=tuple(flags),
        denied_hosts=tuple(denied_hosts),
        raced=raced,
        blind=origin == "blind",
        person=_read_git_identity(repository),
        text_hash=text_hash,
        **asdict(claims),
    )
    if worker_report is not None:
        body = replace(body, **asdict(worker_report))
    body = _shorten_report_to_fit(body)
    # A worker's base consists of other candidates, which every device has, so including its history
    # publishes nothing unintended.
    draft = Draft(
        body=body, key=key, commits=(commit,), diff=diff, with_past=worker_report is not None
    )
    with space.lift_view_filter():
        _record_used_answers(space, task, text_hash, by)
    written = space.append(draft, by)
    space.commit_journal()
    return written


def _shorten_report_to_fit(body: Candidate) -> Candidate:
    """Return `body` with as much of its report as its other fields leave room for in an entry."""
    while (body.report or body.follow_ups) and len(encode_canonical(body)) > _BODY_BYTES_MAX:
        if len(body.report) <= FOLLOW_UP_CHARS_MAX:
            return replace(body, report=CUT_MARK.strip(), follow_ups=())
        body = replace(body, report=truncate_middle(body.report, len(body.report) // 2))
    return body


def _record_used_answers(space: LocalSpace, task: Task, text_hash: str, by: Agent) -> None:
    """Record the answers behind the text `text_hash` of `task`, unless it is out of date."""
    reader = AnswerReader(space)
    answers = reader.list_underlying_answers(task)
    if not answers:
        return
    edited = find_task(space.refresh_view(), task.id)
    if text_hash in reader.read_text_version(edited).list_valid_hashes():
        for group in split_candidates(answers):
            body = AnswersUsed(task=task.id, candidates=group, text_hash=text_hash)
            space.append(Draft(body=body), by)


def _read_git_identity(repository: Repository) -> str | None:
    """Return the user's git identity as `Name <address>`, which a candidate lands under."""
    git = commits.open_common_git(repository)
    name, email = (
        git.read_config_value(key).replace("<", "").replace(">", "").strip()
        for key in ("user.name", "user.email")
    )
    return f"{name or email} <{email}>"[:1024] if name or email else None


def _require_publishable_change(space: LocalSpace, base: str, commit: str, tree: str) -> None:
    repository = space.repository
    if tree == commits.get_tree_id(repository, base):
        raise WaggleError(
            "invalid",
            "the candidate has no changes compared with the task's base",
            "Make a change, or vote for another candidate.",
        )
    oversized = commits.find_oversized_files(
        repository, base, commit, space.config.content_bytes_max
    )
    if oversized:
        raise WaggleError(
            "limit",
            f"too large for a candidate: {', '.join(map(commits.to_display_path, oversized[:5]))}",
            "Add these files to .gitignore, or raise content_bytes_max in config.toml.",
        )
