"""The interface that every forge implements."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Protocol

from waggle.forge.model import (
    Access,
    CiCheck,
    Comment,
    CommitStatus,
    ForgeLocation,
    Issue,
    IssueLink,
    LabelEvent,
    PullRequest,
    Review,
)

CHECK_LOG_BYTES_MAX = 16 * 1024 * 1024
"""How much of the end of a CI log a driver returns."""


class ForgeDriver(Protocol):
    """One repository on a forge. Open a driver for each round, and use it from one thread.

    Every method may raise `ForgeError`. Lists are complete, however many pages they have. Methods
    that read details take the `Issue` or `PullRequest` that was just listed, which lets the driver
    skip the request if nothing changed. A write is never repeated if its outcome is unknown.
    """

    @property
    def location(self) -> ForgeLocation: ...

    def close(self) -> None:
        """Close the connections."""

    # --- access and labels -----------------------------------------------------------------------

    def get_access(self) -> Access:
        """Check that the token can read the repository, its issues and its pull requests."""

    def get_login(self) -> str:
        """Return the account that the token posts as, or "" if the forge does not tell it."""

    def get_repository_id(self) -> str:
        """Return a value that survives a rename or transfer, and that no other repository has."""

    def find_repository_id(self, name: str) -> str | None:
        """Return that value for the repository that has or had `name`, or None if none is seen."""

    def redact_token(self, text: str) -> str:
        """Return `text` without the token, and without its start or end if a cut left those."""

    def can_write(self, login: str) -> bool:
        """Return whether a user has write access. An unknown or deleted user has none."""

    def has_label(self, name: str) -> bool:
        """Return whether the repository, or its organization, defines a label."""

    def create_label(self, name: str, color: str, description: str) -> None:
        """Define a label unless it exists. `color` has the form `#rrggbb`."""

    def add_label(self, item: Issue | PullRequest, name: str) -> None:
        """Put a label on an issue or a pull request. Call `create_label` first."""

    def remove_label(self, item: Issue | PullRequest, name: str) -> None:
        """Take a label off an issue or a pull request, if it has it."""

    # --- issues ----------------------------------------------------------------------------------

    def list_issues(self, label: str) -> list[Issue]:
        """Return the open issues that have `label`, lowest number first.

        Raise `missing_label` if the label is not defined. An issue can be missed if the list
        changes between two pages, so confirm its absence with `get_issue`.
        """

    def get_issue(self, number: int) -> Issue | None:
        """Return an open or closed issue, or None if it was deleted or moved."""

    def list_links(self, issue: Issue) -> list[IssueLink]:
        """Return the open and closed issues that block `issue` or are its sub-issues."""

    def get_label_event(self, issue: Issue, label: str) -> LabelEvent | None:
        """Return who last applied `label`, or None if the forge has no record of it."""

    def find_reopening_ms(self, issue: Issue) -> int:
        """Return when `issue` was last reopened; 0 if never, or if the forge does not tell."""

    def list_comments(self, item: Issue | PullRequest) -> list[Comment]:
        """Return everyone's comments, oldest first, without the forge's own notes."""

    def create_comment(self, item: Issue | PullRequest, body: str) -> Comment:
        """Post a comment."""

    def delete_comment(self, item: Issue | PullRequest, comment: Comment) -> None:
        """Delete a comment that this token has posted."""

    def close_issue(self, issue: Issue) -> None:
        """Close an issue as completed."""

    # --- pull requests ---------------------------------------------------------------------------

    def list_pull_requests(self, branch_prefix: str) -> list[PullRequest]:
        """Return the open pull requests whose branch has a prefix, lowest number first.

        Those from forks are left out, because anyone can give a fork's branch any name.
        """

    def get_pull_request(self, number: int) -> PullRequest | None:
        """Return a pull request in any state, or None if it was deleted."""

    def find_pull_requests(self, branch: str, base: str) -> list[PullRequest]:
        """Return the pull requests of `branch` into `base` in any state, lowest number first.

        Those from forks are left out. This can be slow, so an idle poll must not call it.
        """

    def create_pull_request(
        self, *, branch: str, base: str, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        """Open a pull request, or return the open one for `branch` and `base` unchanged.

        Raise `rejected` if the branch does not exist.
        """

    def update_pull_request(
        self, pull: PullRequest, *, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        """Replace the title, the text and the draft state."""

    def close_pull_request(self, pull: PullRequest) -> None:
        """Close a pull request without merging it."""

    def list_reviews(self, pull: PullRequest, trusted: Collection[str] = ()) -> list[Review]:
        """Return everyone's reviews, oldest first. Those of the `trusted` logins are official."""

    def request_review(self, pull: PullRequest, logins: Sequence[str]) -> None:
        """Ask users who have reviewed `pull` to review it again."""

    # --- CI --------------------------------------------------------------------------------------

    def list_checks(self, pull: PullRequest) -> list[CiCheck]:
        """Return the checks of `pull.head` by name, including waggle's own statuses."""

    def read_check_log(self, check: CiCheck) -> str:
        """Return the end of a check's log, or "" if there is none or it has expired."""

    def can_set_status(self, pull: PullRequest) -> bool:
        """Return whether `set_status` would have an effect.

        On GitLab it has none until CI has a job for `pull.head`. After `list_checks`, this makes no
        request.
        """

    def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        """Set a status on `pull.head`, replacing an earlier one of the same name."""
