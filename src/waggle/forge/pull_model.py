"""What a round observes about waggle's branches and their pull requests, as plain values."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct

from waggle.base.actions import Reason, UserAction, format_reason
from waggle.forge.model import CiCheck, CommitStatus, PullRequest, Review
from waggle.workqueue.attention.forge_waits import ForgeWait
from waggle.workqueue.records.forge_entries import ForgeFeedback, ForgePull

BRANCH_PREFIX = "waggle/"
BATCH_BRANCH = f"{BRANCH_PREFIX}batch"
STATUS_NAME = "waggle/queue"
"""The name of waggle's commit status, which never counts as CI."""


def format_issue_branch(number: int) -> str:
    """Return the branch for an issue. Every device derives the same name."""
    return f"{BRANCH_PREFIX}issue-{number}"


def format_pull_subject(number: int) -> str:
    """Return the subject of the actions that concern a pull request."""
    return f"pull request #{number}"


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
    shared: tuple[str, str] | None = None
    """If others have changed its contents: where it leaves the target, and one commit on that."""


class ObservedPull(Struct, frozen=True, kw_only=True):
    """A pull request with its contents. Checks are read only while it is open."""

    pull: PullRequest
    head: BranchHead
    checks: tuple[CiCheck, ...] = ()
    reviews: tuple[Review, ...] = ()
    """The reviews and comments that count, oldest first, with cleaned text."""
    is_reviewed: bool = False
    """Whether anyone at all has reviewed it, or a maintainer has commented."""
    markers: Collection[str] = ()
    """Those of waggle's own comments."""
    reason: str = ""
    """If it is closed: what maintainers wrote on it."""
    has_old_evidence: bool = False
    """Whether its text describes evidence that has changed since."""
    ci_log: str = ""
    """The cleaned failure in the failing checks' logs, if an agent may be sent it."""
    can_set_status: bool = True
    paths_by_task: Mapping[str, frozenset[str]] = {}
    """The files that each task changes, if there are several tasks."""
    is_review_answered: bool = False
    """Whether changes were requested, and the head has a revision for every such review."""


class Notice(Struct, frozen=True):
    """A comment in Markdown that is posted once for each `key`."""

    key: str
    summary: str
    """A clause that names the action of posting it, such as `the candidate is rejected`."""
    text: str
    remedies: tuple[UserAction, ...] = ()
    """If nothing goes on until a person acts, what they can do."""
    task: str | None = None
    """The task that is held up until then."""
    candidate: str | None = None
    """The candidate on which they are to decide."""
    cause: str = ""
    """Whole sentences for the terminal and the inbox, if the notice is also shown there."""

    def format_note(self, subject: str) -> str:
        """Return the line that a round reports for this notice about `subject`."""
        return f"{subject}: {format_reason(Reason(self.cause, self.remedies))}"

    def build_wait(self, subject: str, url: str = "", *, is_posted: bool) -> ForgeWait:
        """Return the wait that this notice about `subject` announces. It must have remedies."""
        return ForgeWait(
            subject=subject,
            key=self.key,
            reason=Reason(self.cause, self.remedies),
            task=self.task,
            candidate=self.candidate,
            url=url,
            was_announced=is_posted,
        )


class FailedRevision(Struct, frozen=True, kw_only=True):
    """Why no agent tries again to answer a piece of feedback."""

    candidate: str
    """The candidate that was to be revised."""
    at: int
    """When the last attempt started."""
    reason: str
    changed_nothing: bool = False
    """Whether the agent found that no change is needed, which may answer a question."""
    details: str = ""
    """The agent's last words, or the output of a hook that refused its work, as Markdown."""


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
    is_released: bool = False
    """Whether that is because a person took the label off the open issue, to take the work over."""
    rejections: int = 0
    """How many pull requests people have closed since the task's text last changed."""
    overlap: tuple[str, ...] = ()
    """The files in which the offer conflicts with what others have pushed to the branch."""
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

    def needs_push(self, offer: Offer) -> bool:
        """Return whether the branch lacks `offer`, or cannot be merged as it is."""
        head = self.remote_head
        if head is None or head.has_conflicts:
            return True
        return {*head.changes, *head.reverted} != {*offer.changes, *offer.reverted}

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
    pending_keys: Collection[str] = ()
    """The keys of the feedback that an agent has yet to answer."""
    failed_revisions: Mapping[str, FailedRevision] = {}
    """By the key of the feedback."""
    issue_by_task: Mapping[str, int] = {}
    unobserved_count: int = 0
    """The open pull requests of lanes that could not be read. They count against the limit."""
