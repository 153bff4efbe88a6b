"""The people around a forge, through whom tests act on any forge in the same way."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, Protocol, TypeAlias

from waggle.forge.driver import ForgeDriver
from waggle.forge.model import CheckState, ForgeLocation, ReviewComment

OWNER, REVIEWER, BOT, OUTSIDER = "owner", "reviewer", "bot", "outsider"
"""Login names. All but the outsider have write access, and waggle uses the bot's token."""
LABEL = "waggle"

TokenKind: TypeAlias = Literal["valid", "wrong", "no_issue_scope", "read_only"]
"""`no_issue_scope` cannot read issues. `read_only` can read everything and write nothing."""
ReviewState: TypeAlias = Literal["approved", "changes_requested", "commented"]


class ForgeWorld(Protocol):
    """A public repository that has a protected branch `main`, the label `LABEL` and no issues.

    Each method returns once a driver can see its effect.
    """

    @property
    def location(self) -> ForgeLocation: ...

    def get_token(self, kind: TokenKind = "valid") -> str:
        """Return one of the bot's tokens."""

    def open_driver(
        self, kind: TokenKind = "valid", *, repository: str = "", page_size: int = 0
    ) -> ForgeDriver:
        """Return a new driver that the world closes. All of a world's drivers share one cache.

        `repository` and `page_size` replace the defaults.
        """

    def create_issue(
        self, title: str, body: str = "", *, author: str = OWNER, labels: Sequence[str] = (LABEL,)
    ) -> int:
        """Open an issue, let the owner apply `labels`, and return its number."""

    def edit_issue(
        self, number: int, *, title: str | None = None, body: str | None = None, actor: str = OWNER
    ) -> None:
        """Change an issue's text. A label that is applied afterwards is measurably later."""

    def label_issue(self, number: int, label: str = LABEL, *, actor: str = OWNER) -> None: ...

    def unlabel_issue(self, number: int, label: str = LABEL) -> None: ...

    def close_issue(self, number: int) -> None: ...

    def reopen_issue(self, number: int) -> None: ...

    def add_blocker(self, number: int, blocker: int) -> None:
        """Record that issue `number` is blocked by issue `blocker`."""

    def comment_on_issue(self, number: int, body: str, *, author: str = OWNER) -> None: ...

    def push_commit(self, branch: str, path: str, text: str) -> str:
        """Commit a file as the owner and return the commit. A new branch starts from `main`."""

    def delete_branch(self, branch: str) -> None:
        """Delete a branch, which closes its open pull request."""

    def open_fork_pull_request(self, branch: str) -> int:
        """Open a pull request from a branch of the outsider's fork, and return its number."""

    def comment_on_pull_request(self, number: int, body: str, *, author: str = OWNER) -> None: ...

    def submit_review(
        self,
        number: int,
        state: ReviewState,
        body: str = "",
        *,
        author: str = REVIEWER,
        comments: Sequence[ReviewComment] = (),
    ) -> None:
        """Submit a review. In the state `commented` and without a body, it is a line comment."""

    def reply_to_review_comment(
        self, number: int, comment_id: str, body: str, *, author: str = REVIEWER
    ) -> None:
        """Reply in the thread that the `ReviewComment` with `comment_id` started."""

    def resolve_review_comment(self, number: int, comment_id: str) -> None:
        """Resolve the thread that the `ReviewComment` with `comment_id` started."""

    def list_requested_reviewers(self, number: int) -> list[str]:
        """Return the users who have been asked for a review since their last one."""

    def change_base(self, number: int, base: str) -> None:
        """Point a pull request at another branch that exists."""

    def report_check(
        self, commit: str, name: str, state: CheckState, *, description: str = "", log: str = ""
    ) -> None:
        """Report a CI result. A forge that keeps no logs ignores `log`."""

    def merge_pull_request(self, number: int) -> None:
        """Squash and merge a pull request as the owner."""

    def close_pull_request(self, number: int) -> None: ...
