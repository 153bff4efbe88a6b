"""Issues, pull requests, checks and reviews as plain values that are the same for every forge.

Users are login names, and times are milliseconds since 1970 on the forge's clock. All text was
written by other people and is returned unchanged, so callers must treat it as untrusted.
"""

from __future__ import annotations

from datetime import datetime
from typing import Literal, TypeAlias

from waggle.base.utils.model import Model
from waggle.forge.traits import ForgeTraits, load_traits
from waggle.isolation.catalog.forges import ForgeKind

CheckState: TypeAlias = Literal["pending", "success", "failure"]
BOT_SUFFIX = "[bot]"
"""Ends the login of an app."""


class ForgeLocation(Model, frozen=True, kw_only=True):
    """A repository on a forge."""

    kind: ForgeKind
    url: str
    """The forge's home page without a trailing slash, such as `https://example.com/git`."""
    repository: str
    """`owner/name`, or `group/subgroup/name` on GitLab."""

    @property
    def traits(self) -> ForgeTraits:
        return load_traits(self.kind)

    @property
    def api_url(self) -> str:
        """The root of the REST API, without a trailing slash."""
        return self.traits.build_api_url(self.url)


def format_repository_id(number: int, created: datetime | None) -> str:
    """Return a repository's identity. Its number alone recurs on every self-hosted server."""
    return f"{number}@{int(created.timestamp()) if created else 0}"


class Access(Model, frozen=True, kw_only=True):
    """What a token may do in a repository."""

    login: str
    """The token's user, or "" if the forge does not tell this token."""
    can_write: bool
    default_branch: str
    url: str
    """The repository's web page."""
    repository: str = ""
    """Its current name, which differs from the requested one after a rename or a transfer."""


class Issue(Model, frozen=True, kw_only=True):
    """An issue, which is never a pull request."""

    number: int
    title: str
    body: str = ""
    author: str = ""
    url: str = ""
    is_open: bool = True
    labels: tuple[str, ...] = ()
    updated_ms: int = 0
    comment_count: int | None = None
    """A hint that saves the driver a request, or None if the forge does not report it."""
    blocker_count: int | None = None
    """The same kind of hint, for open and closed blockers."""
    sub_issue_count: int | None = None
    """The same kind of hint, for open and closed sub-issues."""


class IssueLink(Model, frozen=True, kw_only=True):
    """Another issue that an issue waits for."""

    kind: Literal["blocker", "sub_issue"]
    number: int
    is_open: bool
    repository: str = ""
    """The other issue's repository, or "" if it is the same one."""
    url: str = ""


class LabelEvent(Model, frozen=True, kw_only=True):
    """The most recent time that someone put a label on an issue."""

    id: str
    """Changes when the label is removed and applied again."""
    actor: str
    created_ms: int
    edited_since: Literal["no", "yes", "unknown"]
    """Whether the title or body changed afterwards, or in the same second. `unknown` means that
    the title did not, and that the forge does not show when the body was edited."""
    editors: tuple[str, ...] = ()
    """Everyone who made those edits. It is empty unless the forge accounts for all of them."""


class Comment(Model, frozen=True, kw_only=True):
    """A comment on an issue or in the conversation of a pull request."""

    id: int
    author: str
    body: str
    created_ms: int = 0
    url: str = ""


class PullRequest(Model, frozen=True, kw_only=True):
    """A pull request, or a merge request on GitLab."""

    number: int
    title: str
    """The title without the prefix that marks a draft on Gitea and GitLab."""
    body: str = ""
    author: str = ""
    url: str = ""
    state: Literal["open", "merged", "closed"] = "open"
    is_draft: bool = False
    branch: str
    """The source branch. The name remains after the branch is deleted."""
    base: str
    head: str
    """The commit at the tip of the source branch. It can lag behind a push for a moment."""
    is_from_fork: bool = False
    merge_commit: str = ""
    """The commit on the base branch, once the pull request is merged."""
    merged_ms: int = 0
    labels: tuple[str, ...] = ()
    updated_ms: int = 0


class CiCheck(Model, frozen=True, kw_only=True):
    """The latest result of one CI job or commit status. A skipped job counts as a success."""

    name: str
    state: CheckState
    description: str = ""
    url: str = ""
    log_id: str = ""
    """The driver's handle for the job's log, or "" if the forge has no log."""
    needs_person: bool = False
    """Whether it stays pending until a person acts, like an approval gate or a job behind one."""
    is_cancelled: bool = False


class CommitStatus(Model, frozen=True, kw_only=True):
    """A status that waggle sets on a commit. It is then listed as a `CiCheck` of the same name."""

    name: str
    state: CheckState
    description: str
    """At most `STATUS_DESCRIPTION_CHARS_MAX` characters."""


STATUS_DESCRIPTION_CHARS_MAX = 140
"""GitHub's limit, which is the lowest."""


class ReviewComment(Model, frozen=True, kw_only=True):
    """A reviewer's comment on a file."""

    body: str
    path: str = ""
    line: int | None = None
    """The last line that it is about."""
    start_line: int | None = None
    """The first line, if there are several."""
    side: Literal["new", "old"] = "new"
    """Whether the lines are those of the changed file, or of the file before the change."""
    id: str = ""
    is_resolved: bool = False


class Review(Model, frozen=True, kw_only=True):
    """A submitted review, other than a request for changes that someone has dismissed.

    A single comment on a line, and a reply in a thread, are reviews in the state `commented`.
    """

    id: str
    author: str
    state: Literal["approved", "changes_requested", "commented"]
    body: str = ""
    is_official: bool = True
    """Whether the author has write access or is trusted. Anyone may review a public repository."""
    is_dismissed: bool = False
    """Whether it is an approval that no longer counts. What it says and settles still does."""
    comments: tuple[ReviewComment, ...] = ()
    """The comments on files. They are only loaded for official reviews."""
    created_ms: int = 0
