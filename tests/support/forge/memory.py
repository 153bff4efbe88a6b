"""A forge in memory, with a real bare repository, for tests that run many rounds.

Like Gitea, it does not say who edited an issue, unless `knows_editors` is set. Like Forgejo,
it does not say whether anyone did if `shows_edits` is cleared.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from msgspec.structs import replace
from tests.support.forge.bare_repository import BareRepository
from tests.support.forge.world import BOT, LABEL, OUTSIDER, OWNER, REVIEWER, ReviewState, TokenKind

from waggle.forge.errors import ForgeError, ForgeFailure, make_missing_label_error
from waggle.forge.model import (
    Access,
    CheckState,
    CiCheck,
    Comment,
    CommitStatus,
    ForgeLocation,
    Issue,
    IssueLink,
    LabelEvent,
    PullRequest,
    Review,
    ReviewComment,
)
from waggle.forge.tokens import Token

LOCATION = ForgeLocation(kind="gitea", url="https://forge.invalid", repository="owner/project")
_HOME = f"{LOCATION.url}/{LOCATION.repository}"


@dataclass
class ForgeState:
    """Everything except the repository. Issues and pull requests share their numbers."""

    now_ms: int = 1_700_000_000_000
    writers: set[str] = field(default_factory=lambda: {OWNER, REVIEWER, BOT})
    labels: set[str] = field(default_factory=lambda: {LABEL})
    last_number: int = 0
    issues: dict[int, Issue] = field(default_factory=dict)
    pulls: dict[int, PullRequest] = field(default_factory=dict)
    links: dict[int, list[IssueLink]] = field(default_factory=dict)
    label_events: dict[tuple[int, str], LabelEvent] = field(default_factory=dict)
    edits: dict[int, list[tuple[int, str]]] = field(default_factory=dict)
    comments: dict[int, list[Comment]] = field(default_factory=dict)
    reviews: dict[int, list[Review]] = field(default_factory=dict)
    checks: dict[str, dict[str, CiCheck]] = field(default_factory=dict)
    logs: dict[str, str] = field(default_factory=dict)
    reopened_ms: dict[int, int] = field(default_factory=dict)
    requested_reviewers: dict[int, list[str]] = field(default_factory=dict)


def make_error(failure: ForgeFailure) -> ForgeError:
    return ForgeError(failure, f"the forge answered: {failure}", "Try again.")


class MemoryForge:
    """A `ForgeWorld` whose repository is created at `path`."""

    def __init__(self, path: Path, *, knows_editors: bool = False) -> None:
        self.location = LOCATION
        self.repository_id = "1@1"
        self.former_names: set[str] = set()
        self.state = ForgeState()
        self.shows_edits = True
        self.knows_editors = knows_editors
        self.repository = BareRepository(path)
        self.repository.commit("main", {"README.md": "# Project\n"})
        self.clone_url = str(path)

    def get_token(self, kind: TokenKind = "valid") -> str:
        return f"token-{kind}-in-memory"

    def open_driver(
        self,
        token: TokenKind = "valid",  # noqa: S107 - the kind of token
        *,
        repository: str = "",
        page_size: int = 0,
    ) -> MemoryDriver:
        del page_size
        return MemoryDriver(self, token, repository or self.location.repository)

    def rename(self, name: str) -> None:
        self.former_names.add(self.location.repository)
        self.location = replace(self.location, repository=name)

    def tick(self) -> int:
        """Advance the forge's clock and return it."""
        self.state.now_ms += 2000
        return self.state.now_ms

    def update(self, number: int, **changes: object) -> None:
        """Change fields of an issue or a pull request, and its time of update."""
        issues, pulls = self.state.issues, self.state.pulls
        if number in issues:
            issues[number] = replace(issues[number], updated_ms=self.tick(), **changes)
        else:
            pulls[number] = replace(pulls[number], updated_ms=self.tick(), **changes)

    def _get_labels(self, number: int) -> tuple[str, ...]:
        return (self.state.issues.get(number) or self.state.pulls[number]).labels

    # --- issues ----------------------------------------------------------------------------------

    def create_issue(
        self, title: str, body: str = "", *, author: str = OWNER, labels: Sequence[str] = (LABEL,)
    ) -> int:
        number = self.state.last_number = self.state.last_number + 1
        self.state.issues[number] = Issue(
            number=number, title=title, body=body, author=author, url=f"{_HOME}/issues/{number}",
            updated_ms=self.tick(),
        )  # fmt: skip
        for label in labels:
            self.label_issue(number, label)
        return number

    def edit_issue(
        self, number: int, *, title: str | None = None, body: str | None = None, actor: str = OWNER
    ) -> None:
        changes = {"title": title, "body": body}
        self.update(number, **{name: text for name, text in changes.items() if text is not None})
        self.state.edits.setdefault(number, []).append((self.state.now_ms, actor))

    def label_issue(self, number: int, label: str = LABEL, *, actor: str = OWNER) -> None:
        self.state.labels.add(label)
        if label not in self._get_labels(number):
            self.update(number, labels=(*self._get_labels(number), label))
            now_ms = self.state.now_ms
            self.state.label_events[number, label] = LabelEvent(
                id=str(now_ms), actor=actor, created_ms=now_ms, edited_since="no"
            )

    def unlabel_issue(self, number: int, label: str = LABEL) -> None:
        self.update(
            number, labels=tuple(name for name in self._get_labels(number) if name != label)
        )

    def close_issue(self, number: int) -> None:
        self.update(number, is_open=False)

    def reopen_issue(self, number: int) -> None:
        self.update(number, is_open=True)
        self.state.reopened_ms[number] = self.state.now_ms

    def delete_issue(self, number: int) -> None:
        del self.state.issues[number]

    def add_blocker(self, number: int, blocker: int, *, repository: str = "") -> None:
        self._add_link(number, "blocker", blocker, repository)

    def add_sub_issue(self, number: int, child: int) -> None:
        self._add_link(number, "sub_issue", child, "")

    def _add_link(
        self, number: int, kind: Literal["blocker", "sub_issue"], other: int, repository: str
    ) -> None:
        link = IssueLink(kind=kind, number=other, is_open=True, repository=repository)
        self.state.links.setdefault(number, []).append(link)
        self.update(number)

    def remove_links(self, number: int) -> None:
        self.state.links.pop(number, None)
        self.update(number)

    def comment_on_issue(self, number: int, body: str, *, author: str = OWNER) -> None:
        self.update(number)
        now_ms = self.state.now_ms
        comment = Comment(
            id=now_ms, author=author, body=body, created_ms=now_ms, url=f"{_HOME}#{now_ms}"
        )
        self.state.comments.setdefault(number, []).append(comment)

    # --- pull requests ---------------------------------------------------------------------------

    def push_commit(self, branch: str, path: str, text: str) -> str:
        return self.repository.commit(branch, {path: text})

    def delete_branch(self, branch: str) -> None:
        for pull in self.list_current_pulls():
            if pull.branch == branch and pull.state == "open" and not pull.is_from_fork:
                self.close_pull_request(pull.number)
        self.repository.delete_branch(branch)

    def list_current_pulls(self) -> list[PullRequest]:
        """Return all pull requests, after the open ones have followed their branches."""
        for number, pull in list(self.state.pulls.items()):
            if pull.state == "open" and not pull.is_from_fork:
                head = self.repository.resolve(pull.branch)
                if head != pull.head:
                    self.update(number, **({"head": head} if head else {"state": "closed"}))
        return list(self.state.pulls.values())

    def add_pull_request(self, pull: PullRequest) -> PullRequest:
        """Store `pull` under a new number."""
        number = self.state.last_number = self.state.last_number + 1
        self.state.pulls[number] = replace(
            pull, number=number, url=f"{_HOME}/pulls/{number}", updated_ms=self.tick()
        )
        return self.state.pulls[number]

    def open_fork_pull_request(self, branch: str) -> int:
        pull = PullRequest(
            number=0, title="From a fork", author=OUTSIDER, branch=branch, base="main",
            head="f" * 40, is_from_fork=True,
        )  # fmt: skip
        return self.add_pull_request(pull).number

    def comment_on_pull_request(self, number: int, body: str, *, author: str = OWNER) -> None:
        self.comment_on_issue(number, body, author=author)

    def submit_review(
        self,
        number: int,
        state: ReviewState,
        body: str = "",
        *,
        author: str = REVIEWER,
        comments: Sequence[ReviewComment] = (),
    ) -> None:
        self.list_current_pulls()
        self.update(number)
        now_ms = self.state.now_ms
        review = Review(
            id=str(now_ms), author=author, state=state, body=body, created_ms=now_ms,
            comments=tuple(replace(item, id=str(self.tick())) for item in comments),
        )  # fmt: skip
        self.state.reviews.setdefault(number, []).append(review)
        if author in self.list_requested_reviewers(number):
            self.state.requested_reviewers[number].remove(author)

    def reply_to_review_comment(
        self, number: int, comment_id: str, body: str, *, author: str = REVIEWER
    ) -> None:
        comments = (item for review in self.state.reviews[number] for item in review.comments)
        reply = replace(next(item for item in comments if item.id == comment_id), body=body)
        self.submit_review(number, "commented", author=author, comments=[reply])

    def resolve_review_comment(self, number: int, comment_id: str) -> None:
        def resolve(comment: ReviewComment) -> ReviewComment:
            return replace(comment, is_resolved=True) if comment.id == comment_id else comment

        self.state.reviews[number] = [
            replace(review, comments=tuple(map(resolve, review.comments)))
            for review in self.state.reviews[number]
        ]

    def list_requested_reviewers(self, number: int) -> list[str]:
        return list(self.state.requested_reviewers.get(number, ()))

    def change_base(self, number: int, base: str) -> None:
        self.update(number, base=base)

    def report_check(
        self, commit: str, name: str, state: CheckState, *, description: str = "", log: str = ""
    ) -> None:
        log_id = str(self.tick()) if log else ""
        self.state.logs[log_id] = log
        check = CiCheck(name=name, state=state, description=description, log_id=log_id)
        self.state.checks.setdefault(commit, {})[name] = check

    def merge_pull_request(self, number: int) -> None:
        self.list_current_pulls()
        pull = self.state.pulls[number]
        commit = self.repository.merge(pull.base, pull.head, pull.title, squash=True)
        self.update(number, state="merged", merge_commit=commit, merged_ms=self.tick())
        for issue in self.state.issues:
            if f"Closes #{issue}" in map(str.strip, pull.body.replace(".", "").splitlines()):
                self.close_issue(issue)

    def close_pull_request(self, number: int) -> None:
        self.list_current_pulls()
        self.update(number, state="closed")

    def reopen_pull_request(self, number: int) -> None:
        self.update(number, state="open")


class MemoryDriver:
    """The `ForgeDriver` of a `MemoryForge`, which acts as `login`."""

    def __init__(
        self, forge: MemoryForge, token: TokenKind, repository: str, login: str = BOT
    ) -> None:
        self._login = login
        self._forge = forge
        self._access = token
        self.location = replace(LOCATION, repository=repository)

    def _authorize(self, *, is_write: bool = False) -> ForgeState:
        if self._access == "wrong":
            raise make_error("bad_token")
        if self.location != self._forge.location:
            raise make_error("missing_repository")
        if self._access == "no_issue_scope" or (is_write and self._access == "read_only"):
            raise make_error("missing_scope")
        return self._forge.state

    def _select_pulls(self, accepts: Callable[[PullRequest], bool]) -> list[PullRequest]:
        self._authorize()
        pulls = self._forge.list_current_pulls()
        return [pull for pull in pulls if not pull.is_from_fork and accepts(pull)]

    def close(self) -> None:
        pass

    def get_access(self) -> Access:
        self._authorize()
        can_write = self._access != "read_only"
        return Access(
            login=self._login,
            can_write=can_write,
            default_branch="main",
            url=_HOME,
            repository=self.location.repository,
        )

    def get_login(self) -> str:
        self._authorize()
        return self._login

    def get_repository_id(self) -> str:
        self._authorize()
        return self._forge.repository_id

    def find_repository_id(self, name: str) -> str | None:
        is_known = name in {self.location.repository, *self._forge.former_names}
        return self.get_repository_id() if is_known else None

    def redact_token(self, text: str) -> str:
        return Token(self._forge.get_token(self._access)).redact(text)

    def can_write(self, login: str) -> bool:
        return login in self._authorize().writers

    def has_label(self, name: str) -> bool:
        return name in self._authorize().labels

    def create_label(self, name: str, color: str, description: str) -> None:
        del color, description
        self._authorize(is_write=True).labels.add(name)

    def add_label(self, item: Issue | PullRequest, name: str) -> None:
        self._authorize(is_write=True)
        self._forge.label_issue(item.number, name, actor=self._login)

    def remove_label(self, item: Issue | PullRequest, name: str) -> None:
        self._authorize(is_write=True)
        self._forge.unlabel_issue(item.number, name)

    def find_reopening_ms(self, issue: Issue) -> int:
        return self._authorize().reopened_ms.get(issue.number, 0)

    def list_issues(self, label: str) -> list[Issue]:
        state = self._authorize()
        if label not in state.labels:
            raise make_missing_label_error(LOCATION.repository, label)
        return [issue for issue in state.issues.values() if issue.is_open and label in issue.labels]

    def get_issue(self, number: int) -> Issue | None:
        return self._authorize().issues.get(number)

    def list_links(self, issue: Issue) -> list[IssueLink]:
        state = self._authorize()
        return [
            link if link.repository else replace(link, is_open=state.issues[link.number].is_open)
            for link in state.links.get(issue.number, ())
            if link.repository or link.number in state.issues
        ]

    def get_label_event(self, issue: Issue, label: str) -> LabelEvent | None:
        state = self._authorize()
        event = state.label_events.get((issue.number, label))
        if event is None:
            return None
        if not self._forge.shows_edits:
            return replace(event, edited_since="unknown")
        edits = state.edits.get(issue.number, ())
        editors = tuple(dict.fromkeys(actor for at, actor in edits if at > event.created_ms))
        named = editors if self._forge.knows_editors else ()
        return replace(event, edited_since="yes" if editors else "no", editors=named)

    def list_comments(self, item: Issue | PullRequest) -> list[Comment]:
        return list(self._authorize().comments.get(item.number, ()))

    def create_comment(self, item: Issue | PullRequest, body: str) -> Comment:
        state = self._authorize(is_write=True)
        self._forge.comment_on_issue(item.number, body, author=self._login)
        return state.comments[item.number][-1]

    def delete_comment(self, item: Issue | PullRequest, comment: Comment) -> None:
        self._authorize(is_write=True).comments[item.number].remove(comment)

    def close_issue(self, issue: Issue) -> None:
        self._authorize(is_write=True)
        self._forge.close_issue(issue.number)

    def list_pull_requests(self, branch_prefix: str) -> list[PullRequest]:
        return self._select_pulls(
            lambda pull: pull.state == "open" and pull.branch.startswith(branch_prefix)
        )

    def get_pull_request(self, number: int) -> PullRequest | None:
        state = self._authorize()
        self._forge.list_current_pulls()
        return state.pulls.get(number)

    def find_pull_requests(self, branch: str, base: str) -> list[PullRequest]:
        return self._select_pulls(lambda pull: (pull.branch, pull.base) == (branch, base))

    def create_pull_request(
        self, *, branch: str, base: str, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        self._authorize(is_write=True)
        for existing in self.find_pull_requests(branch, base):
            if existing.state == "open":
                return existing
        head = self._forge.repository.resolve(branch)
        if head is None:
            raise make_error("rejected")
        pull = PullRequest(
            number=0, title=title, body=body, author=self._login, is_draft=is_draft, branch=branch,
            base=base, head=head,
        )  # fmt: skip
        return self._forge.add_pull_request(pull)

    def update_pull_request(
        self, pull: PullRequest, *, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        state = self._authorize(is_write=True)
        self._forge.list_current_pulls()
        self._forge.update(pull.number, title=title, body=body, is_draft=is_draft)
        return state.pulls[pull.number]

    def close_pull_request(self, pull: PullRequest) -> None:
        self._authorize(is_write=True)
        self._forge.close_pull_request(pull.number)

    def list_reviews(self, pull: PullRequest, trusted: Collection[str] = ()) -> list[Review]:
        state = self._authorize()
        return [
            review
            if review.author in {*state.writers, *trusted}
            else replace(review, is_official=False, comments=())
            for review in state.reviews.get(pull.number, ())
        ]

    def request_review(self, pull: PullRequest, logins: Sequence[str]) -> None:
        requested = self._authorize(is_write=True).requested_reviewers.setdefault(pull.number, [])
        requested += [login for login in logins if login not in requested]

    def list_checks(self, pull: PullRequest) -> list[CiCheck]:
        checks = self._authorize().checks.get(pull.head, {})
        return [checks[name] for name in sorted(checks)]

    def read_check_log(self, check: CiCheck) -> str:
        return self._authorize().logs.get(check.log_id, "")

    def can_set_status(self, pull: PullRequest) -> bool:
        del pull
        return True

    def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        self._authorize(is_write=True)
        self._forge.report_check(
            pull.head, status.name, status.state, description=status.description
        )
