"""The parts of Gitea's responses that waggle reads, and their conversion to the shared values."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Any

from msgspec import Struct, field

from waggle.forge import model

DRAFT_PREFIX = "WIP: "
_DRAFT_PATTERN = re.compile(r"^(?:WIP:|\[WIP\]) ?", re.IGNORECASE)
"""Gitea's default `WORK_IN_PROGRESS_PREFIXES`. The title is its only way to mark a draft."""
_ACTIONS_JOB_PATTERN = re.compile(r"/actions/runs/\d+/jobs/\d+$")
_CANCELLED_DESCRIPTION = "Has been cancelled"
"""Actions reports a cancelled job as a failure with this text, which is never translated."""
_CHECK_STATES: dict[str, model.CheckState] = {
    "success": "success", "skipped": "success", "failure": "failure", "error": "failure",
    "warning": "failure",  # it blocks a merge in the same way
}  # fmt: skip


def to_ms(moment: datetime | None) -> int:
    return int(moment.timestamp() * 1000) if moment else 0


class User(Struct):
    """An account. Deleted users appear as `Ghost`, whose id is negative."""

    login: str = ""


def get_login(user: User | None) -> str:
    return user.login if user else ""


class Permissions(Struct):
    """What the token's user may do in a repository."""

    push: bool = False
    admin: bool = False


class Repository(Struct):
    """A repository. The one inside an issue has only `id` and `full_name`."""

    id: int
    full_name: str = ""
    created_at: datetime | None = None
    default_branch: str = ""
    html_url: str = ""
    private: bool = False
    archived: bool = False
    empty: bool = False
    """Whether it has no commits. Its list of pull requests then answers with 404."""
    has_issues: bool = True
    has_pull_requests: bool = True
    permissions: Permissions = field(default_factory=Permissions)


class Team(Struct):
    """A team of an organization, with its access to each part of a repository."""

    name: str
    permission: str = ""
    units_map: dict[str, str] | None = None

    @property
    def is_assignable_without_write_access(self) -> bool:
        units = self.units_map or {}
        if {self.permission, units.get("repo.code")} & {"write", "admin", "owner"}:
            return False
        return units.get("repo.pulls", "none") != "none" or "write" in units.values()


class CollaboratorPermission(Struct):
    """The access of one user to a repository."""

    permission: str


class Label(Struct):
    """A label of a repository or an organization."""

    id: int
    name: str


class Issue(Struct):
    """An issue, or a pull request if `pull_request` is set."""

    number: int
    title: str
    state: str
    body: str = ""
    user: User | None = None
    html_url: str = ""
    labels: list[Label] | None = None
    comments: int | None = None
    updated_at: datetime | None = None
    pull_request: dict[str, object] | None = None
    repository: Repository | None = None

    def convert(self) -> model.Issue:
        return model.Issue(
            number=self.number,
            title=self.title,
            body=self.body,
            author=get_login(self.user),
            url=self.html_url,
            is_open=self.state == "open",
            labels=tuple(label.name for label in self.labels or ()),
            updated_ms=to_ms(self.updated_at),
            comment_count=self.comments,
        )


class Comment(Struct):
    """A comment, or any other event in an issue's timeline."""

    id: int
    body: str = ""
    """For a `label` event, "1" if the label was added."""
    user: User | None = None
    html_url: str = ""
    created_at: datetime | None = None
    type: str = "comment"
    label: Label | None = None

    def convert(self) -> model.Comment:
        return model.Comment(
            id=self.id,
            author=get_login(self.user),
            body=self.body,
            created_ms=to_ms(self.created_at),
            url=self.html_url,
        )


Timeline: Any = list[Comment] | None
"""An empty timeline is encoded as null."""
OptionalLabelEvent: Any = model.LabelEvent | None


class Branch(Struct):
    """One side of a pull request."""

    label: str
    """The branch's name. Unlike `ref`, it remains after the branch is deleted."""
    sha: str = ""
    repo_id: int = 0


class PullRequest(Struct):
    """A pull request."""

    number: int
    title: str
    state: str
    head: Branch
    base: Branch
    body: str = ""
    user: User | None = None
    html_url: str = ""
    labels: list[Label] | None = None
    merged: bool = False
    merge_commit_sha: str | None = None
    merged_at: datetime | None = None
    updated_at: datetime | None = None

    def convert(self) -> model.PullRequest:
        title, prefix_count = _DRAFT_PATTERN.subn("", self.title)
        return model.PullRequest(
            number=self.number,
            title=title,
            body=self.body,
            author=get_login(self.user),
            url=self.html_url,
            state="merged" if self.merged else "open" if self.state == "open" else "closed",
            is_draft=bool(prefix_count),
            branch=self.head.label,
            base=self.base.label,
            head=self.head.sha,
            is_from_fork=self.head.repo_id != self.base.repo_id,
            merge_commit=(self.merge_commit_sha or "") if self.merged else "",
            merged_ms=to_ms(self.merged_at),
            labels=tuple(label.name for label in self.labels or ()),
            updated_ms=to_ms(self.updated_at),
        )


def format_title(title: str, *, is_draft: bool) -> str:
    """Return the title to send, such that Gitea sees a draft exactly if `is_draft`."""
    if is_draft:
        return DRAFT_PREFIX + title
    while _DRAFT_PATTERN.match(title):
        title = _DRAFT_PATTERN.sub("", title).lstrip()
    return title or "Untitled"


class Review(Struct):
    """A review, a request for one, or the token's own unsubmitted review."""

    id: int
    state: str
    user: User | None = None
    body: str = ""
    dismissed: bool = False
    comments_count: int = 0
    submitted_at: datetime | None = None
    updated_at: datetime | None = None

    def is_withdrawn(self, reviews: Sequence[Review]) -> bool:
        """Return whether it is dismissed, and no later verdict among `reviews` explains that."""
        return self.dismissed and not any(
            other.id > self.id and other.user == self.user and other.state != "COMMENT"
            for other in reviews
            if not other.dismissed
        )


class ReviewComment(Struct):
    """A comment on a line. Only one of the positions is set, depending on the side of the diff."""

    id: int
    body: str = ""
    user: User | None = None
    path: str = ""
    position: int = 0
    original_position: int = 0
    created_at: datetime | None = None
    resolver: User | None = None
    """Who resolved the thread. Only its first comment has this."""

    @property
    def thread(self) -> tuple[str, int, int]:
        return self.path, self.position, self.original_position

    def convert(self, first: ReviewComment) -> model.ReviewComment:
        """Return the shared value. `first` is the comment that started the thread."""
        return model.ReviewComment(
            id=str(self.id),
            body=self.body,
            path=self.path,
            line=self.position or self.original_position or None,
            side="old" if self.original_position else "new",
            is_resolved=first.resolver is not None,
        )


class Status(Struct):
    """A commit status, which is also how Gitea Actions reports a job."""

    id: int
    context: str
    status: str
    description: str = ""
    target_url: str = ""

    def convert(self, commit: str) -> model.CiCheck:
        job = _ACTIONS_JOB_PATTERN.search(self.target_url)
        return model.CiCheck(
            name=self.context,
            state=_CHECK_STATES.get(self.status, "pending"),
            description=self.description,
            url=self.target_url,
            log_id=f"{commit}{job[0]}" if job else "",
            is_cancelled=bool(job) and self.description == _CANCELLED_DESCRIPTION,
        )


class ActionsItem(Struct):
    """A run of a workflow, or one of its jobs."""

    id: int
    html_url: str = ""
