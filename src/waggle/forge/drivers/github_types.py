"""The parts of GitHub's REST responses that waggle reads, named as in its API description."""

from __future__ import annotations

from datetime import datetime

from waggle.base.utils.model import Model


def to_ms(time: datetime | None) -> int:
    return int(time.timestamp() * 1000) if time else 0


class User(Model, frozen=True):
    """A user or an app."""

    login: str = ""


def get_login(user: User | None) -> str:
    """Return the login of `user`, or "" if the account was deleted."""
    return user.login if user else ""


class Label(Model, frozen=True):
    """A label. Names that differ only in case are the same label."""

    name: str = ""


class Permissions(Model, frozen=True):
    """The role of the token's user, which the token itself may fall short of."""

    push: bool = False


class Repository(Model, frozen=True):
    """A repository under its current name."""

    full_name: str
    id: int = 0
    created_at: datetime | None = None
    html_url: str = ""
    default_branch: str = ""
    has_issues: bool = True
    permissions: Permissions = Permissions()


class CollaboratorPermission(Model, frozen=True):
    """A user's base role. `maintain` is reported as `write`, and `triage` as `read`."""

    permission: str


class DependenciesSummary(Model, frozen=True):
    """The number of open and closed blockers."""

    total_blocked_by: int


class SubIssuesSummary(Model, frozen=True):
    """The number of open and closed sub-issues."""

    total: int


class Item(Model, frozen=True, kw_only=True):
    """What issues and pull requests have in common."""

    number: int
    title: str
    state: str
    html_url: str
    updated_at: datetime
    user: User | None
    labels: tuple[Label | str, ...]
    body: str | None = None

    def list_label_names(self) -> tuple[str, ...]:
        return tuple(label if isinstance(label, str) else label.name for label in self.labels)


class Issue(Item, frozen=True):
    """An issue, or a pull request if it has `pull_request`."""

    repository_url: str
    comments: int
    pull_request: dict[str, object] | None = None
    issue_dependencies_summary: DependenciesSummary | None = None
    sub_issues_summary: SubIssuesSummary | None = None


class Dismissal(Model, frozen=True):
    """The verdict that a dismissed review had, and the reason if a person gave one."""

    review_id: int
    state: str
    dismissal_message: str | None


class IssueEvent(Model, frozen=True):
    """An event in the history of an issue. Edits of the body are not among them."""

    id: int
    event: str
    created_at: datetime
    actor: User | None
    label: Label | None = None
    dismissed_review: Dismissal | None = None


class Comment(Model, frozen=True):
    """A comment on an issue or in the conversation of a pull request."""

    id: int
    user: User | None
    created_at: datetime
    html_url: str
    body: str | None = None


class Branch(Model, frozen=True):
    """One side of a pull request. `repo` is None if it was a fork that has been deleted."""

    ref: str
    sha: str
    repo: Repository | None


class PullRequest(Item, frozen=True):
    """A pull request."""

    node_id: str
    head: Branch
    base: Branch
    merged_at: datetime | None
    merge_commit_sha: str | None = None
    draft: bool = False


class Review(Model, frozen=True):
    """A review in any state, including pending and dismissed."""

    id: int
    user: User | None
    state: str
    body: str | None
    submitted_at: datetime | None = None


class ReviewComment(Model, frozen=True):
    """A comment on a file. It loses its `line` when a later push changes that line."""

    pull_request_review_id: int | None
    body: str
    path: str
    id: int = 0
    in_reply_to_id: int | None = None
    """The first comment of the thread."""
    line: int | None = None
    start_line: int | None = None
    original_line: int | None = None
    original_start_line: int | None = None
    side: str | None = None
    start_side: str | None = None
    subject_type: str | None = None


class Status(Model, frozen=True):
    """The latest commit status of one context."""

    context: str
    state: str
    description: str | None
    target_url: str | None


class CheckOutput(Model, frozen=True):
    """What an app reports about its check run."""

    title: str | None = None
    summary: str | None = None
    text: str | None = None


class CheckSuite(Model, frozen=True):
    """The check runs of one app, or of one workflow run."""

    id: int


class App(Model, frozen=True):
    """The app that made a check run."""

    slug: str = ""


class Run(Model, frozen=True, kw_only=True):
    """What check runs and workflow runs have in common."""

    id: int
    conclusion: str | None
    html_url: str | None
    status: str | None = None


class CheckRun(Run, frozen=True):
    """A check run, or a job of GitHub Actions, which has the ID of its check run."""

    name: str
    output: CheckOutput = CheckOutput()
    check_suite: CheckSuite | None = None
    app: App | None = None


class WorkflowRun(Run, frozen=True):
    """One run of a workflow of GitHub Actions."""

    path: str
    event: str
    name: str | None = None
    check_suite_id: int | None = None
