"""What the fake GitHub stores, and the rules that apply to people and to the API alike."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from tests.support.forge.bare_repository import BareRepository
from tests.support.forge.world import BOT, OWNER, REVIEWER

Json = dict[str, Any]

REPOSITORY = f"{OWNER}/project"
START = datetime(2026, 1, 1, tzinfo=UTC)


def render_user(login: str) -> Json:
    return {"login": login, "type": "Bot" if login.endswith("[bot]") else "User"}


@dataclass(kw_only=True)
class Item:
    """An issue, or a pull request if it has a branch. They share one series of numbers."""

    number: int
    title: str
    body: str
    author: str
    updated_at: str
    is_open: bool = True
    gone_status: int = 0
    """301 after a transfer and 410 after a deletion."""
    edits: list[Json] = field(default_factory=list)
    """The changes to the body, newest first."""
    labels: list[str] = field(default_factory=list)
    events: list[Json] = field(default_factory=list)
    comments: list[Json] = field(default_factory=list)
    blockers: list[Item] = field(default_factory=list)
    sub_issues: list[Item] = field(default_factory=list)
    repository: str = REPOSITORY
    """The repository of the issue, or of the pull request's branch."""
    branch: str = ""
    base: str = "main"
    head: str = ""
    is_draft: bool = False
    merge_commit: str = ""
    reviews: list[Json] = field(default_factory=list)
    review_comments: list[Json] = field(default_factory=list)
    resolved_threads: set[int] = field(default_factory=set)
    """The first comment of each. The REST API shows nothing of this."""
    requested_reviewers: list[str] = field(default_factory=list)


@dataclass(kw_only=True)
class Suite:
    """The check runs that one app made for a commit. For Actions, this is a workflow run."""

    id: int
    commit: str
    workflow: str = "CI"
    app: str = "github-actions"
    conclusion: str | None = None
    """The result of a workflow run that has no jobs."""
    runs: list[Json] = field(default_factory=list)
    replaced_runs: list[Json] = field(default_factory=list)
    """The earlier attempts of jobs that were run again."""
    has_uncreated_jobs: bool = False
    """A job with `needs` has no check run until some time after those jobs have ended."""
    reports: list[Json] = field(default_factory=list)
    """The check runs that any workflow made through the API. They do not affect this one."""


class GitHubState:
    """One repository. Its clock advances by two seconds with every change."""

    def __init__(self, git: BareRepository) -> None:
        self.git = git
        self.items: dict[int, Item] = {}
        self.labels: list[str] = []
        self.roles = {OWNER: "admin", REVIEWER: "write", BOT: "write"}
        self.statuses: dict[str, dict[str, Json]] = {}
        self.suites: list[Suite] = []
        self.logs: dict[int, str] = {}
        self.ids = itertools.count(1000)
        self._seconds = itertools.count(step=2)

    def advance_clock(self) -> str:
        return f"{START + timedelta(seconds=next(self._seconds)):%Y-%m-%dT%H:%M:%SZ}"

    def touch(self, item: Item) -> str:
        item.updated_at = self.advance_clock()
        return item.updated_at

    def add_item(self, title: str, body: str, author: str, **fields: Any) -> Item:
        number = len(self.items) + 1
        self.items[number] = Item(
            number=number, title=title, body=body, author=author,
            updated_at=self.advance_clock(), **fields,
        )  # fmt: skip
        return self.items[number]

    def add_event(self, item: Item, event: str, actor: str, **fields: object) -> None:
        item.events.append({
            "id": next(self.ids), "event": event, "actor": render_user(actor),
            "created_at": self.touch(item), **fields,
        })  # fmt: skip

    def find_label(self, name: str) -> str | None:
        return next((label for label in self.labels if label.lower() == name.lower()), None)

    def add_label(self, item: Item, name: str, actor: str) -> None:
        label = self.find_label(name)
        if label is None:
            self.labels.append(label := name)
        if label not in item.labels:
            item.labels.append(label)
            self.add_event(item, "labeled", actor, label={"name": label})

    def remove_label(self, item: Item, label: str, actor: str) -> None:
        item.labels.remove(label)
        self.add_event(item, "unlabeled", actor, label={"name": label})

    def edit_item(self, item: Item, title: str | None, body: str | None, actor: str) -> None:
        """Change the text. As on GitHub, only a new title leaves an event."""
        if title not in {None, item.title}:
            self.add_event(item, "renamed", actor, rename={"from": item.title, "to": title})
            item.title = str(title)
        if body not in {None, item.body}:
            editor = {
                "__typename": render_user(actor)["type"],
                "login": actor.removesuffix("[bot]"),
            }
            item.edits.insert(0, {"editedAt": self.touch(item), "editor": editor})
            item.body = str(body)

    def set_open(self, item: Item, *, is_open: bool) -> None:
        if item.is_open != is_open:
            item.is_open = is_open
            self.add_event(item, "reopened" if is_open else "closed", OWNER)

    def add_comment(self, item: Item, body: str, author: str) -> Json:
        now = self.touch(item)
        item.comments.append({
            "id": next(self.ids), "body": body, "user": render_user(author), "created_at": now,
            "updated_at": now,
        })  # fmt: skip
        return item.comments[-1]

    def set_status(self, commit: str, context: str, state: str, description: str) -> Json:
        status = {
            "id": next(self.ids), "context": context, "state": state, "description": description,
        }  # fmt: skip
        self.statuses.setdefault(commit, {})[context.lower()] = status
        return status

    def follow_branches(self) -> None:
        """Move each open pull request to the tip of its branch, or close it if that is gone."""
        for item in self.items.values():
            if item.branch and item.is_open and item.repository == REPOSITORY:
                head = self.git.resolve(item.branch)
                if head != item.head:
                    item.head, item.is_open = head or item.head, head is not None
                    self.touch(item)
