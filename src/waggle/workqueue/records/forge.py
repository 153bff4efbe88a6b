"""The fold of the forge's entries (forge_entries.py), and the queries on them.

Any device can write these entries, so each query uses only those of the devices that it trusts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import get_args

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.runs import list_trusted_worker_runs
from waggle.base.shared_types import ReviewState
from waggle.base.utils.parsing import decode_json
from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.view.pools import is_enrolled
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables
from waggle.core.state.task_lists import list_issue_tasks
from waggle.workqueue.records.forge_entries import (
    ForgeAccount,
    ForgeFeedback,
    ForgeLink,
    ForgePull,
    ForgeRevision,
    ForgeTask,
)

CI_LABELS = {"pending": "CI running", "passed": "CI passed", "failed": "CI failed"}
"""How the CI states of a `ForgePull` are shown to users."""
_TRUSTED = "replica IN (SELECT value FROM json_each(?1))"
_FoldedBody = ForgeAccount | ForgeLink | ForgePull | ForgeFeedback | ForgeRevision


class ForgeFold:
    """Stores each entry; readers decide whose they trust. See view/folds.py for the contract."""

    name = "forge"
    version = 2
    kinds: tuple[type[Body], ...] = (*get_args(_FoldedBody), ForgeTask)
    """The core stores a `ForgeTask`, as it does any task."""
    schema = """
CREATE TABLE forge_entry(id TEXT PRIMARY KEY, kind TEXT NOT NULL, task TEXT NOT NULL,
  replica TEXT NOT NULL, at INTEGER NOT NULL, body TEXT NOT NULL);
CREATE INDEX forge_entry_task ON forge_entry(kind, task);
"""
    digest_queries_by_table: Mapping[str, str] = {
        "forge_entry": "SELECT * FROM forge_entry ORDER BY id"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        rows = [
            (entry.id, body.KIND, "" if isinstance(body, ForgeAccount) else body.task,
             entry.replica, entry.at, msgspec.json.encode(body).decode())
            for entry in entries
            if isinstance(body := entry.body, _FoldedBody)
        ]  # fmt: skip
        tables.db.executemany("INSERT OR IGNORE INTO forge_entry VALUES(?,?,?,?,?,?)", rows)


FORGE_FOLD = ForgeFold()

SANDBOX_VIEWS_SQL = """
CREATE TEMP VIEW forge_entry AS SELECT * FROM main.forge_entry WHERE kind = 'forge.link';
"""
"""An agent in a race sees nothing about other agents' candidates."""


def _list_rows(
    view: ViewSnapshot, kind: type[Body], task: str | None = None
) -> list[tuple[str, int, str]]:
    """Return the device, time and body of the trusted devices' entries, oldest first."""
    query = f"SELECT replica, at, body FROM forge_entry WHERE kind = ?2 AND {_TRUSTED}"
    values = [view.trusted_json, kind.KIND]
    if task is not None:
        query += " AND task = ?3"
        values.append(task)
    return view.db.execute(f"{query} ORDER BY at, id", values).fetchall()


def list_accounts(view: ViewSnapshot) -> list[ForgeAccount]:
    """Return the accounts as which the trusted devices post, oldest first."""
    rows = _list_rows(view, ForgeAccount)
    return [decode_json(body, ForgeAccount) for _, _, body in rows]


# --- Issues --------------------------------------------------------------------------------------


class TaskIssueLink(Struct, frozen=True, kw_only=True):
    """A task's link to its issue."""

    task: str
    forge: str
    repository: str
    repository_id: str = ""
    number: int
    url: str = ""
    text_hash: str = ""
    approval: str = ""
    hold: str = ""
    generation: int = 0
    duplicate_of: str | None = None
    """The task that represents the issue instead, if there are several."""


def read_issue_links(view: ViewSnapshot) -> dict[str, TaskIssueLink]:
    """Return the link of each task that a trusted device made from an issue, oldest first.

    Of several tasks for one issue, the one that has come furthest represents it, so that no work is
    lost: one that was merged, else the first with a pull request, with a candidate or with a run,
    else the oldest. A reopened issue has one such task for each generation, and the latest is last.
    """
    rows = list_issue_tasks(view, ForgeTask)
    if not rows:
        return {}
    history = [decode_json(body, ForgeLink) for _, _, body in _list_rows(view, ForgeLink)]
    updates = {update.task: update for update in history}
    later_ids = {update.task: update.repository_id for update in history if update.repository_id}
    pulls = list_pulls(view)
    merged = {pull.body.task for pull in pulls if pull.body.state == "merged"}
    first_pull = {pull.body.task: pull.body.number for pull in reversed(pulls)}
    runs = list_trusted_worker_runs(view)[::-1]
    first_run = {run.task: run.at for run in runs}
    first_candidate = {run.task: run.at for run in runs if run.candidate}
    links, ranks = {}, {}
    for task, added in sorted(rows, key=lambda row: row[1].generation):
        current = updates.get(task, added)
        links[task] = TaskIssueLink(
            task=task,
            forge=added.forge,
            repository=added.repository,
            repository_id=added.repository_id or later_ids.get(task, ""),
            number=added.number,
            url=current.url,
            text_hash=current.text_hash,
            approval=current.approval,
            hold=current.hold,
            generation=added.generation,
        )
        milestones = (first_pull.get(task), first_candidate.get(task), first_run.get(task))
        ranks[task] = (task not in merged, [(value is None, value or 0) for value in milestones])
    originals: dict[tuple[str, str, int, int], str] = {}
    for task in sorted(links, key=ranks.__getitem__):
        link = links[task]
        repository = link.repository_id or link.repository.lower()
        original = originals.setdefault(
            (link.forge, repository, link.number, link.generation), task
        )
        if original != task:
            links[task] = replace(link, duplicate_of=original)
    return links


# --- Pull requests -------------------------------------------------------------------------------


class StoredPull(Struct, frozen=True):
    """The current state of one pull request of one task."""

    body: ForgePull
    at: int
    """When its `state` was first recorded, or recorded again after a different one."""
    is_from_invited: bool = False
    """Whether an invited worker recorded it, whose word approves nothing."""
    changed_at: int = 0
    """When others last changed its contents, or undid their changes."""
    stopped_at: int = 0
    """When it was last left to a person, if it is now."""
    shared_changes: Mapping[str, tuple[str, str]] = {}
    """The last `base` and `commit` of each candidate that others changed while it held that."""


def format_review_label(review: ReviewState, *, is_answered: bool) -> str:
    """Return how the state of a pull request's reviews is shown to users, or "" for none."""
    if review == "changes_requested":
        return "revised, awaiting review" if is_answered else "changes requested"
    return "approved" if review == "approved" else ""


def list_pulls(view: ViewSnapshot, task: str | None = None) -> list[StoredPull]:
    """Return the current state of every pull request of `task` or of all, by ascending number."""
    pulls: dict[tuple[int, str], StoredPull] = {}
    for replica, at, text in _list_rows(view, ForgePull, task):
        body = decode_json(text, ForgePull)
        key = body.number, body.task
        previous = pulls.get(key) or StoredPull(replace(body, commit=None, needs_human=""), at)
        shared = dict(previous.shared_changes)
        shared.pop(body.candidate, None)
        if body.base and body.commit:
            shared[body.candidate] = body.base, body.commit
        if previous.body.state != "merged" or body.state == "merged":
            pulls[key] = StoredPull(
                body,
                previous.at if previous.body.state == body.state else at,
                is_enrolled(view.db, replica),
                previous.changed_at if previous.body.commit == body.commit else at,
                previous.stopped_at if previous.body.needs_human else at,
                shared,
            )
    return [pulls[key] for key in sorted(pulls)]


def read_current_pulls(view: ViewSnapshot) -> dict[str, ForgePull]:
    """Return each task's pull request: the merged one, else an open one, else the newest."""
    order = {"closed": 0, "open": 1, "merged": 2}
    pulls = sorted(list_pulls(view), key=lambda pull: order[pull.body.state])
    return {pull.body.task: pull.body for pull in pulls}


# --- Feedback ------------------------------------------------------------------------------------


def list_feedback(view: ViewSnapshot) -> list[ForgeFeedback]:
    """Return the feedback on all tasks, oldest first, with one entry for each task and key."""
    feedback: dict[tuple[str, str], ForgeFeedback] = {}
    for _, _, text in _list_rows(view, ForgeFeedback):
        body = decode_json(text, ForgeFeedback)
        feedback.setdefault((body.task, body.feedback_key), body)
    return list(feedback.values())


def read_revision_runs(view: ViewSnapshot) -> dict[tuple[str, str, int], ForgeRevision]:
    """Return what each run that responds to feedback revises, by task, device and slot."""
    revisions: dict[tuple[str, str, int], ForgeRevision] = {}
    for replica, _, text in _list_rows(view, ForgeRevision):
        body = decode_json(text, ForgeRevision)
        revisions.setdefault((body.task, replica, body.slot), body)
    return revisions
