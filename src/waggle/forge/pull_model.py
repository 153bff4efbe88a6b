"""What a round observes about waggle's branches and their pull requests, as plain values."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from waggle.forge.model import CiCheck, CommitStatus, PullRequest, Review
from waggle.state.forge_entries import ForgeFeedback, ForgePull

BRANCH_PREFIX = "waggle/"
BATCH_BRANCH = f"{BRANCH_PREFIX}batch"
STATUS_NAME = "waggle/queue"
"""The name of waggle's commit status, which never counts as CI."""


def format_issue_branch(number: int) -> str:
    """Return the branch for an issue. Every device derives the same name."""
    return f"{BRANCH_PREFIX}issue-{number}"


class BranchChange(Struct, frozen=True):
    """A task with the candidate that a branch contains for it."""

    task: str
    candidate: str


class Offer(Struct, frozen=True, kw_only=True):
    """What a branch should contain. It merges cleanly into the target."""

    changes: tuple[BranchChange, ...]
    reverted: tuple[str, ...] = ()
    """Landed candidates that the batch reverts."""
    is_draft: bool = False


class OutdatedOffer(Offer, frozen=True, kw_only=True):
    """What a branch still contains while an edit of its task is being worked on.

    A field of `Offer` would change the digest in the text of every open pull request.
    """

    is_outdated: bool = True


class BranchHead(Struct, frozen=True, kw_only=True):
    """The commit at the tip of a branch, and what it contains."""

    commit: str
    changes: tuple[BranchChange, ...] = ()
    reverted: tuple[str, ...] = ()
    is_own: bool = True
    """Whether it consists of candidates only, so that overwriting it loses nobody's work."""
    has_conflicts: bool = False
    """Whether git cannot merge it into the target."""


class ObservedPull(Struct, frozen=True, kw_only=True):
    """A pull request with its contents. Checks and reviews are read only while it is open."""

    pull: PullRequest
    head: BranchHead
    checks: tuple[CiCheck, ...] = ()
    reviews: tuple[Review, ...] = ()
    """The reviews of people with write access, oldest first, with cleaned text."""
    ci_log: str = ""
    """The cleaned end of the failing checks' logs, if that failure is new."""
    can_set_status: bool = True
    paths_by_task: Mapping[str, frozenset[str]] = {}
    """The files that each task changes, if there are several tasks."""
    is_review_answered: bool = False
    """Whether changes were requested, and the head has a revision for every such review."""


class Notice(Struct, frozen=True):
    """A comment in Markdown that is posted once for each `key`."""

    key: str
    summary: str
    """A clause for the terminal, such as `the candidate is rejected`."""
    text: str


class Lane(Struct, frozen=True, kw_only=True):
    """One of waggle's branches: what the queue offers for it, and what the log and the forge say.

    A lane has at most one open pull request, and any number of closed ones.
    """

    branch: str
    repository_id: str = ""
    issue: int | None = None
    """None for the batch."""
    offer: Offer | None = None
    """None while there is nothing to push, in which case an open pull request stays as it is."""
    withdrawal: str = ""
    """Why no pull request is wanted any more, such as `the task was dropped`."""
    notice: Notice | None = None
    """Why nothing is offered, if a person has to know."""
    is_notice_posted: bool = False
    remote_head: BranchHead | None = None
    """None if the remote has no such branch."""
    pulls: tuple[ObservedPull, ...] = ()
    """The open pull request, and others whose state may have changed."""
    records: tuple[ForgePull, ...] = ()
    """The log's state of all its pull requests, by ascending number."""
    status: CommitStatus | None = None
    """What the queue knows about the open pull request's candidates."""
    was_refused: bool = False
    """Whether this device failed to push the branch."""

    @property
    def name(self) -> str:
        """The subject of its actions while it has no pull request."""
        return "the batch" if self.issue is None else f"issue #{self.issue}"

    @property
    def open_pull(self) -> ObservedPull | None:
        """The pull request that is open on the forge."""
        return next((item for item in self.pulls if item.pull.state == "open"), None)

    def list_records(self, number: int) -> list[ForgePull]:
        """Return the records of the tasks that pull request `number` contains or ended with."""
        records = [record for record in self.records if record.number == number]
        return [record for record in records if record.state != "closed"] or records


class PullsState(Struct, frozen=True, kw_only=True):
    """The input of the planner."""

    target: str
    """The name of the branch that pull requests are merged into."""
    lanes: tuple[Lane, ...]
    """In the order in which they get a pull request."""
    feedback: tuple[ForgeFeedback, ...] = ()
    failed_revisions: Mapping[str, str] = {}
    """The candidates that their agent could not revise, with the reasons."""
    hook_quotes: Mapping[str, str] = {}
    """For those candidates, the output of the hook that refused the last revision, as Markdown."""
    issue_by_task: Mapping[str, int] = {}
    unobserved_count: int = 0
    """The open pull requests of lanes that could not be read. They count against the limit."""
