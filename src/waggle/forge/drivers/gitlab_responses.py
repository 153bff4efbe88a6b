"""The parts of GitLab's responses that waggle reads, and their conversion to forge values."""

from __future__ import annotations

from datetime import datetime
from typing import Literal

from msgspec import Struct

from waggle.forge.drivers.gitlab_text import parse_title, unescape_quick_actions
from waggle.forge.model import Comment, Issue, IssueLink, PullRequest

_DEVELOPER_ACCESS_LEVEL = 30
"""The lowest role that may push. Reporters and Planners can label issues, but cannot push."""
_PULL_STATES: dict[str, Literal["merged", "closed"]] = {"merged": "merged", "closed": "closed"}
"""The others are `opened`, and `locked` while a merge is in progress."""


def convert_time(time: datetime) -> int:
    return round(time.timestamp() * 1000)


class User(Struct):
    """The author of something."""

    username: str


def get_login(user: User | None) -> str:
    """Return the name of `user`, or "" for one that was deleted."""
    return user.username if user else ""


class Member(Struct):
    """A user's highest role in a project, whether direct or inherited."""

    username: str
    access_level: int
    state: str
    membership_state: str = "active"

    @property
    def can_write(self) -> bool:
        is_active = self.state == self.membership_state == "active"
        return is_active and self.access_level >= _DEVELOPER_ACCESS_LEVEL


class AccessToken(Struct):
    """A personal, project or group access token."""

    scopes: list[str]


class Project(Struct):
    """A repository. An empty one has no default branch."""

    id: int
    web_url: str
    path_with_namespace: str = ""
    created_at: datetime | None = None
    default_branch: str | None = None
    archived: bool = False


class Label(Struct):
    """A label of the project or of a group above it."""

    name: str


class ResourceLabelEvent(Struct):
    """A label that was added or removed. A user or label that was deleted since is None."""

    id: int
    action: str
    created_at: datetime
    user: User | None = None
    label: Label | None = None


class ResourceStateEvent(Struct):
    """A closing or a reopening."""

    state: str
    created_at: datetime


class ProjectIssue(Struct):
    """An issue, a task or an incident."""

    iid: int
    title: str
    state: str
    web_url: str
    updated_at: datetime
    labels: list[str]
    description: str | None = None
    author: User | None = None
    confidential: bool = False
    moved_to_id: int | None = None
    user_notes_count: int | None = None

    def to_issue(self, hints: WorkItem | None = None) -> Issue:
        return Issue(
            number=self.iid,
            title=self.title,
            body=self.description or "",
            author=get_login(self.author),
            url=self.web_url,
            is_open=self.state == "opened",
            labels=tuple(self.labels),
            updated_ms=convert_time(self.updated_at),
            comment_count=self.user_notes_count,
            blocker_count=0 if hints and not hints.has_blockers else None,
            sub_issue_count=0 if hints and not hints.has_children else None,
        )


class References(Struct):
    """The ways to refer to an issue."""

    full: str
    """Such as `group/project#12`."""


class LinkedIssue(Struct):
    """An issue at the other end of a link. Only paid tiers have links that block."""

    iid: int
    state: str
    web_url: str
    references: References
    link_type: str = "relates_to"

    def to_blocker(self, repository: str) -> IssueLink:
        path = self.references.full.rpartition("#")[0]
        return IssueLink(
            kind="blocker",
            number=self.iid,
            is_open=self.state == "opened",
            repository="" if path.casefold() == repository.casefold() else path,
            url=self.web_url,
        )


class DiffLine(Struct):
    """A line of a diff. A deleted line has no new number, and an added one has no old number."""

    new_line: int | None = None
    old_line: int | None = None


class LineRange(Struct):
    """The lines that a reviewer selected. The last one is the note's position."""

    start: DiffLine | None = None


class Position(DiffLine):
    """The place in a diff that a note is about."""

    new_path: str | None = None
    old_path: str | None = None
    line_range: LineRange | None = None


class Note(Struct):
    """A comment, or with `system` set, GitLab's own record of an event."""

    id: int
    body: str
    created_at: datetime
    system: bool
    author: User | None = None
    internal: bool | None = None
    confidential: bool | None = None
    resolved: bool | None = None
    position: Position | None = None

    @property
    def is_public_comment(self) -> bool:
        """Whether a person wrote the note for everyone who can read the project."""
        return not (self.system or self.internal or self.confidential)

    def to_comment(self, page_url: str) -> Comment:
        return Comment(
            id=self.id,
            author=get_login(self.author),
            body=unescape_quick_actions(self.body),
            created_ms=convert_time(self.created_at),
            url=f"{page_url}#note_{self.id}",
        )


class Pipeline(Struct):
    """One run of CI for a commit."""

    id: int
    sha: str
    ref: str
    status: str
    project_id: int
    web_url: str = ""
    yaml_errors: str | None = None


class MergeRequest(Struct):
    """A merge request. Lists leave out `head_pipeline`."""

    iid: int
    title: str
    state: str
    web_url: str
    updated_at: datetime
    source_branch: str
    target_branch: str
    target_project_id: int
    labels: list[str]
    draft: bool
    source_project_id: int | None = None
    description: str | None = None
    author: User | None = None
    sha: str | None = None
    merge_commit_sha: str | None = None
    squash_commit_sha: str | None = None
    merged_at: datetime | None = None
    head_pipeline: Pipeline | None = None

    def to_pull_request(self, default_head: str = "") -> PullRequest:
        # A fast-forward merge makes no merge commit.
        merge_commit = self.merge_commit_sha or self.squash_commit_sha or self.sha or ""
        return PullRequest(
            number=self.iid,
            title=parse_title(self.title),
            body=unescape_quick_actions(self.description or ""),
            author=get_login(self.author),
            url=self.web_url,
            state=_PULL_STATES.get(self.state, "open"),
            is_draft=self.draft,
            branch=self.source_branch,
            base=self.target_branch,
            head=self.sha or default_head,
            is_from_fork=self.source_project_id != self.target_project_id,
            merge_commit=merge_commit if self.state == "merged" else "",
            merged_ms=convert_time(self.merged_at) if self.merged_at else 0,
            labels=tuple(self.labels),
            updated_ms=convert_time(self.updated_at),
        )


class Approval(Struct):
    """One user's approval."""

    user: User


class Approvals(Struct):
    """The approvals that a merge request has now."""

    approved_by: list[Approval] = []


class Commit(Struct):
    """A commit and its parents."""

    id: str
    parent_ids: list[str] = []


class Branch(Struct):
    """A branch and its head."""

    commit: Commit


class Job(Struct):
    """A CI job, a job that triggers another pipeline, or an external commit status."""

    id: int
    name: str
    status: str
    allow_failure: bool | None = None
    description: str | None = None
    failure_reason: str | None = None
    web_url: str | None = None
    target_url: str | None = None
    pipeline_id: int | None = None
    downstream_pipeline: Pipeline | None = None


# --- GraphQL, which is the only API for child items ----------------------------------------------


class PageInfo(Struct, rename="camel"):
    """Where the next page of a connection starts."""

    has_next_page: bool = False
    end_cursor: str | None = None


class Connection[T](Struct, rename="camel"):
    """One page of a list."""

    nodes: list[T]
    page_info: PageInfo | None = None


class Namespace(Struct, rename="camel"):
    """The project that a work item belongs to."""

    full_path: str


class ChildItem(Struct, rename="camel"):
    """A task below an issue."""

    iid: str
    state: str
    web_url: str
    namespace: Namespace

    def to_sub_issue(self, repository: str) -> IssueLink:
        path = self.namespace.full_path
        return IssueLink(
            kind="sub_issue",
            number=int(self.iid),
            is_open=self.state == "OPEN",
            repository="" if path.casefold() == repository.casefold() else path,
            url=self.web_url,
        )


class LinkedItem(Struct, rename="camel"):
    """A link between two work items."""

    link_type: str


class Widget(Struct, rename="camel"):
    """One feature of a work item. Those that a query does not select are empty."""

    has_children: bool = False
    children: Connection[ChildItem] | None = None
    linked_items: Connection[LinkedItem] | None = None


class WorkItem(Struct):
    """An issue as GraphQL presents it."""

    iid: str
    widgets: list[Widget]

    @property
    def has_children(self) -> bool:
        return any(widget.has_children for widget in self.widgets)

    @property
    def has_blockers(self) -> bool:
        return any(
            link.link_type == "is_blocked_by"
            for widget in self.widgets
            if widget.linked_items
            for link in widget.linked_items.nodes
        )


class WorkItemProject(Struct, rename="camel"):
    """The work items that a query selected."""

    work_items: Connection[WorkItem] | None = None


class QueryData(Struct):
    """The root of a result. A project that the token cannot see is None."""

    project: WorkItemProject | None = None


class QueryProblem(Struct):
    """An error in a query or in a part of its result."""

    message: str


class QueryResult(Struct):
    """The response to a query."""

    data: QueryData | None = None
    errors: list[QueryProblem] = []
