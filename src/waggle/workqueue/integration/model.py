"""The queue's state as plain values: tasks, candidates and attempts.

All scheduling decisions are based on these values. loader.py reads them from the view, and tests
build them directly to simulate queue runs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Literal

from msgspec import Struct

from waggle.agents.records.agent_questions import AgentQuestion
from waggle.agents.records.query_costs import AgentOutage, FailedReview
from waggle.agents.runs.endpoint_faults import RunResponse
from waggle.base.git.scratch import UnmergedEntry
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.ids import get_writer_name
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.task_actions import TaskNotice
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.briefings import Risk
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.core.votes.verdicts import Verdict
from waggle.isolation.merge.kept_insertions import KeptBoth, find_kept_both
from waggle.isolation.merge.three_way import PathChange
from waggle.workqueue.records.branch import Blame, ReviewedMerge
from waggle.workqueue.records.forge_entries import ForgeFeedback

AttemptOutcome = Literal["running", "done", "spent", "paused", "asked"]
"""The state of an attempt. `spent` counts against the task; `paused` and `asked` do not."""
LEASE_S = 900
"""How long a worker keeps a task without renewing its claim."""
GATE_VERSION = 3
"""The version of the rules for accepting a tree. Test results of other versions are ignored."""
NEWER_GATE = "it needs a newer version of waggle"
"""The `review` reason that keeps older versions from judging a candidate; this one ignores it."""
NEWER_RANKING = "it needs a newer version of waggle to compare it with the other candidates"
"""Like `NEWER_GATE`, for the candidates of a race, which older versions land despite a dispute."""
NEWER_TARGETS = "it needs a newer version of waggle, which knows the branch that it is for"
"""Like `NEWER_GATE`, in a project with several targets, which older versions do not keep apart."""
NEWER_EXCUSES = "it needs a newer version of waggle, because failing tests could not check it"
"""Like `NEWER_GATE`, for a candidate with `unexcused_failures`, which older versions ignore."""
NEWER_REVIEW = "it needs a newer version of waggle, which knows whether the reviewer has seen it"
"""Like `NEWER_GATE`, for a candidate that is published before its review."""
UNCOMPARED_REASON = (
    "This task's candidates have not been compared yet. To have a worker compare them, run "
    "`waggle work`."
)


class QueuedTask(Struct, frozen=True, kw_only=True, gc=False):
    """A task, as workers and the merge queue see it."""

    id: str
    at: int
    title: str
    priority: int = 5
    depends: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    assignee: str | None = None
    dropped: bool = False
    """Whether it was dropped or removed. Its candidates are ignored, and its dependents wait."""
    done_manually: bool = False
    """Whether someone marked it as done, in which case it needs no candidate."""
    is_done_by_reply: bool = False
    """Whether it was marked as done with a text in place of a change."""
    edited_at: int = 0
    """When its requirements last changed. Earlier attempts do not count against it."""
    is_trusted: bool = True
    """Whether this device or a trusted one added it, so that it may run locally."""
    untrusted_device: str = ""
    """The device that added or reworded it, if it is not trusted."""
    is_from_forge: bool = False
    """Whether it was made from an issue, so that it lands only through a pull request."""
    hold: str = ""
    """Why it may not start although its dependencies may be done, or ""."""
    is_stopped: bool = False
    """Whether a person has stopped it, so that no agent starts on it."""
    closed_pulls: int = 0
    """How many of its pull requests people have closed without merging since `edited_at`."""
    requires_review: bool = False
    parent: str = ""
    """The task whose agent added it, or ""."""
    pinned_base: str = ""
    """The commit that its author wants agents to start from, or ""."""
    attempts: int = 1
    """How many independent attempts it asks for."""
    wants_answer: bool = False
    needs_checkout: bool = False
    """Whether only an agent that can read the repository may answer it."""
    answer: str = ""
    """Its chosen answer, or "". A task that has one is `done_manually`."""
    given_answers: frozenset[str] = frozenset()
    """The chosen answers of its dependencies."""
    is_for_effect: bool = False
    """Whether it has a `hold` only because it is assigned to an effect."""
    onto: str = ""
    """Its target, or "". This field and those below are set for the queue of one target."""
    is_for_other_target: bool = False
    is_withheld: bool = False
    """Whether none of its candidates may be merged."""
    notice: TaskNotice | None = None
    """Its `hold`, if that lasts until a person acts."""


class QueuedCandidate(Struct, frozen=True, kw_only=True, gc=False):
    """A candidate, as the merge queue sees it."""

    id: str
    task: str
    at: int
    base: str
    """The commit that it is based on."""
    commit: str
    author: str
    """`replica/agent`."""
    person: str = ""
    """The git identity of the user whose device made it, as `Name <address>`."""
    is_from_invited: bool = False
    """Whether an invited worker made it, so that `review` has to be checked."""
    accepted: bool = False
    """Whether a worker's tests passed, or it was chosen in a race."""
    chosen: bool = False
    """Whether it won its race."""
    awaits_choice: bool = False
    """Whether it passed in a race that has not chosen a winner, and so is not accepted yet."""
    review: str = ""
    """Why a person must approve it first, or "" if no approval is needed."""
    is_review_owed: bool = False
    """Whether it was published before its review, and no reviewer has decided since."""
    risk: Risk | None = None
    """The highest grade that a reviewer gave it."""
    approved_at: int = 0
    rejected_at: int = 0
    """The time of the operator's latest decision in milliseconds, or 0 if there is none."""
    breaks: bool = False
    """Whether the branch's tests fail with it and pass without it."""
    blame: Blame | None = None
    """The latest record of that, which may no longer apply; see blame.py."""
    merge_reviews: tuple[ReviewedMerge, ...] = ()
    """What reviewers made of its merges that kept two insertions at one place, oldest first."""
    rejection: str = ""
    """The operator's reason for rejecting it. The next agent's prompt quotes it."""
    verdict: Verdict | None = None
    """None for candidates of older versions, and for those that nobody tested."""
    promised_tests: int | None = 0
    """How many tests it adds under the queue's commands; None if that is unknown."""
    message: str = ""
    """The commit message that its author wrote."""
    held_for: tuple[str, ...] = ()
    """Tasks in review that its base contains although its task does not depend on them."""
    repeats: str | None = None
    """The candidate that it was asked to rebase, if it makes exactly the same change."""
    is_superseded: bool = False
    """Whether a revision has replaced it, or it lacks what people wrote on a pull request."""
    outdated_text: str = ""
    """The hash of the text that it was made for, if that changed before it landed."""
    is_declined: bool = False
    """Whether it is rejected only because its pull request was closed, which reverts nothing."""
    closed_pull: int = 0
    """The number of that pull request."""
    merged_as: str | None = None
    """The commit that merged its pull request; "" if that is unknown, None if it is not merged."""
    merged_at: int = 0
    """When that merge was recorded, in milliseconds."""
    is_merged_by_invited: bool = False
    """Whether an invited worker recorded it."""
    published_change: tuple[str, str] | None = None
    """Its own base and commit, if those above include what others pushed to its pull request."""
    former_shared_change: tuple[str, str] | None = None
    """A base and a commit with it and what others pushed, if its open pull request has moved on."""

    @property
    def needs_approval(self) -> bool:
        """Whether it lands only with the operator's approval."""
        return not self.accepted or bool(self.review)

    @property
    def lacks_agent_review(self) -> bool:
        """Whether it may go nowhere until a reviewer decides. The operator can overrule that."""
        return self.is_review_owed and not self.approved

    @property
    def is_acceptable(self) -> bool:
        """Whether it was accepted or approved, and has not been rejected since."""
        return (self.accepted or self.approved) and not self.rejected

    @property
    def is_outdated(self) -> bool:
        """Whether it was made for another text than its task has now."""
        return bool(self.outdated_text)

    @property
    def is_approved_after_blame(self) -> bool:
        """Whether the operator approved it although the branch's tests had failed with it."""
        return (
            self.blame is not None
            and self.approved
            and self.approved_at > timestamp_to_millis(self.blame.at)
        )

    @property
    def was_blamed(self) -> bool:
        """Whether the branch's tests have failed with it, and no approval has overruled that."""
        return self.blame is not None and not self.is_approved_after_blame

    @property
    def merge_objection(self) -> ReviewedMerge | None:
        """The latest objection to one of its merges, unless an approval has overruled that."""
        for review in reversed(self.merge_reviews):
            is_overruled = self.approved and self.approved_at > timestamp_to_millis(review.at)
            if review.objection and not is_overruled:
                return review
        return None

    def lacks_merge_review(self, merge: KeptBoth) -> bool:
        """Return whether its `merge` has kept two insertions that no reviewer has seen together."""
        is_reviewed = any(review.lines == merge.digest for review in self.merge_reviews)
        return bool(merge.paths) and not is_reviewed

    @property
    def awaits_review(self) -> bool:
        """Whether it would be accepted if the operator approved it."""
        is_decided = self.approved or self.rejected or self.is_superseded or self.is_outdated
        return self.accepted and bool(self.review) and not is_decided

    @property
    def approved(self) -> bool:
        """Whether the operator's latest decision was to approve it."""
        return self.approved_at > self.rejected_at

    @property
    def rejected(self) -> bool:
        """Whether the operator's latest decision was to reject it."""
        return self.rejected_at > 0 and self.rejected_at >= self.approved_at

    @property
    def must_be_reverted(self) -> bool:
        """Whether it may not stay on a target on which it has landed."""
        return self.rejected and not self.is_declined

    @property
    def is_eligible_for_branch(self) -> bool:
        """Whether it may be on the integration branch, ignoring conflicts and dependencies."""
        if self.rejected or self.is_superseded or self.is_outdated:
            return False
        return self.approved or (self.accepted and not self.review)


class Attempt(Struct, frozen=True, kw_only=True, gc=False):
    """One agent's attempt at a task."""

    task: str
    replica: str
    slot: int
    agent: str
    """Its name in the race of its task."""
    vendor: str
    """Its client's vendor, or the command's name for an unknown client."""
    at: int
    command: str = ""
    """Its client's name or command line."""
    based_on: frozenset[str] = frozenset()
    """The candidates of its task's dependencies that its base contained."""
    outcome: AttemptOutcome = "running"
    is_delivering: bool = False
    """Whether it is running although its agent has finished: its change is being judged."""
    ended_ms: int = 0
    ended_early: bool = False
    """Whether it ended within a minute without changes, as clients do at a usage limit."""
    prompt_too_long: bool = False
    """Whether it failed because of its task's size."""
    request: RunResponse | None = None
    """If its agent is an endpoint, whether the server has served it."""
    note: str = ""
    """Why it has failed or was paused. The next agent's prompt quotes that of a failure."""
    explanation: str = ""
    """What people read in place of `note`, if the log does not have that text."""
    at_limit: bool = False
    """Whether it was paused because its client was unavailable, such as at a usage limit."""
    until_ms: int = 0
    """When its agent is available again, if that is known."""
    rebases: str | None = None
    """The candidate that it was asked to rebase onto the branch."""
    checkpoint: str | None = None
    """The commit with its progress so far."""
    edits_checkpoint: str | None = None
    """The commit with its edits to shared files so far."""
    question: AgentQuestion | None = None
    no_change_reply: str | None = None
    """Its agent's reply that no change is needed, if that is a result and not a `question`."""
    is_unfinished: bool = False
    """Whether its agent crashed or ran out of time."""
    is_rejected: bool = False
    """Whether it is spent because the operator, a reviewer or a hook rejected its candidate."""
    candidate: str | None = None
    """The candidate that it produced."""
    changed_nothing: bool = False
    """Whether its agent finished normally without a change."""
    revises: str | None = None
    """The candidate that it was asked to revise."""
    feedback: tuple[str, ...] = ()
    """The keys of the feedback that it responds to."""
    shared_commit: str | None = None
    """The commit that it started from, if that includes what others pushed to the pull request."""

    @property
    def is_interrupted(self) -> bool:
        """Whether it has no outcome, so that another agent can continue from its checkpoint."""
        return self.outcome in {"paused", "running"}

    def is_for(self, task: QueuedTask, based_on: frozenset[str]) -> bool:
        """Return whether it began with the text of `task` and these results of its dependencies."""
        return self.at > task.edited_at and self.based_on == based_on


class AttemptPlan(Struct, frozen=True, kw_only=True):
    """The agent, base and instructions for an attempt that is about to start."""

    task: str
    agent: str
    """Its client's name or command line; "" if the task's candidates only have to be compared."""
    base: str
    reviews: str | None = None
    """The candidate that only has to be reviewed, in a plan without an agent."""
    resting_agents: tuple[str, ...] = ()
    """The worker's agents that are at a usage limit, in a plan that decides a question."""
    may_pay_judges: bool = True
    """Whether the budgets allow such a plan to ask judges that cost money."""
    based_on: tuple[str, ...] = ()
    """The candidates of the task's dependencies that the base contains."""
    initial_change: tuple[str, str] | None = None
    """A change to continue from, as the commits before and after it."""
    continues: str | None = None
    """The candidate that this change comes from, if that is known."""
    continues_unfinished: bool = False
    """Whether that change is what an agent left when it crashed or ran out of time."""
    continues_rejected: bool = False
    """Whether that change is a candidate that has failed."""
    follows_interruption: bool = False
    """Whether that change is the checkpoint of an attempt that was stopped or killed."""
    has_conflicting_progress: bool = False
    """Whether there was a change to continue, which conflicts with the base."""
    follows_failure: bool = False
    """Whether its prompt describes failed attempts, whose work the agent may look for."""
    unmerged: tuple[UnmergedEntry, ...] | None = None
    """The conflicts in the agent's index, or None if the earlier work is not staged."""
    extra_prompt: str = ""
    """Text that is appended to the task in the agent's prompt."""
    other_tasks: str = ""
    """The paragraph that names the other tasks in progress."""
    rebases: str | None = None
    refused_changes: tuple[tuple[str, str], ...] = ()
    """The base and commit of each candidate for the task that was rejected or sent back."""
    doubts: tuple[Doubt, ...] = ()
    """The doubts about the candidate that it `rebases`, which a rebase does not settle."""
    rebased_change: tuple[str, str] | None = None
    """The base and commit of the candidate that it `rebases`."""
    was_approved: bool = False
    """Whether a reviewer or the operator approved that candidate."""
    is_race: bool = False
    """Whether other agents attempt the same task, so that a winner must be chosen."""
    is_independent: bool = False
    """Whether it is one attempt of a round, and so gets nothing of the others."""
    joins_agent: str = ""
    """The agent that is already running on the task, if this attempt joins it."""
    held_for: tuple[str, ...] = ()
    """Tasks in review that the base contains although the task does not depend on them."""
    broken_tests: frozenset[str] = frozenset()
    """The tests whose earlier version was seen to fail with a candidate that the base contains."""
    message: str = ""
    """The earlier commit message. A rebase keeps it, and other runs do if they write none."""
    promised_tests: int | None = None
    """How many tests that candidate adds."""
    answered: AgentQuestion | None = None
    """The question whose answer this attempt continues from."""
    revises: str | None = None
    """The candidate that it revises in response to `feedback`."""
    feedback: tuple[ForgeFeedback, ...] = ()
    shared_commit: str | None = None
    """The commit that a revision or rebase starts from, if it has what others have pushed."""


class BranchPrefix(Struct, frozen=True, kw_only=True):
    """Commits on top of the target whose last tree is to be tested."""

    onto: str
    tip: str
    candidates: tuple[QueuedCandidate, ...]
    revert: str | None = None
    """The first commit, if it reverts landed candidates."""
    has_failed: bool = False
    """Whether the tree has failed on some device, so that an earlier pass is no answer."""
    due_goals: tuple[str, ...] = ()
    """The questions of the met goals whose tests the tree has yet to pass."""


class PendingMerge(Struct, frozen=True, kw_only=True):
    """A candidate's merge that has kept two insertions at one place, for a reviewer to see."""

    candidate: str
    task: str
    title: str
    commit: str
    """The commit that the merge has given."""
    changes: tuple[PathChange, ...]

    def is_among(self, reviews: Iterable[ReviewedMerge]) -> bool:
        """Return whether one of `reviews` is about the lines of this merge."""
        digest = find_kept_both(self.changes).digest
        return any(review.lines == digest for review in reviews)


class GoalClaims(Struct, frozen=True, kw_only=True):
    """What the test of one goal asks of the other changes in the queue."""

    question: str
    tasks: frozenset[str]
    is_open: bool = True
    """Whether it is still wanted, and its work has not all reached the target."""
    frozen: tuple[str, ...] = ()
    """Globs of the programs and data of its test."""
    failing: tuple[str, ...] = ()
    """The tests that failed before the work."""
    work: tuple[str, ...] = ()
    protect: tuple[str, ...] = ()
    is_met: bool = False
    borrowed: frozenset[str] = frozenset()
    """The other tasks whose changes it was checked with."""
    failures: Mapping[str, str] = {}
    """Once it is met, why its test has failed on each tree. A tree that has passed has ""."""


class ClaimHolder(Struct, frozen=True):
    """Who has claimed a task, and until when."""

    writer: str
    until_ms: int
    since_ms: int = 0
    is_joined: bool = False
    """Whether someone else has claimed it too."""
    worker_claims: Mapping[str, str] = {}
    """The writer of each worker's claim or taken place in force, by its id, earliest first."""
    has_place: bool = False
    """Whether the holder has taken only one of a question's attempts."""

    @property
    def is_worker(self) -> bool:
        """Whether the holder is a worker rather than an agent that a person started."""
        return get_writer_name(self.writer).startswith(WORKER_NAME_PREFIX)

    def blocks_workers(self, now_ms: int) -> bool:
        """Return whether workers must leave the task to this holder."""
        return self.until_ms > now_ms


class LandingDoubt(Struct, frozen=True):
    """Why it is unknown whether a candidate has landed before."""

    reason: str
    started_at: int = 0
    """The timestamp of the landing that has no outcome, if there is one."""
    started_on: str = ""
    """The device that has started it."""


class QueueState(Struct, frozen=True, kw_only=True):
    """Everything that the log records about the queue."""

    tasks: Mapping[str, QueuedTask]
    candidates: Mapping[str, QueuedCandidate]
    attempts: tuple[Attempt, ...] = ()
    holders: Mapping[str, ClaimHolder] = {}
    passing: frozenset[str] = frozenset()
    """Trees that passed the tests."""
    failing: frozenset[str] = frozenset()
    """Trees that failed the tests on some device, and have not passed them here since."""
    passed_on: Mapping[str, tuple[str, ...]] = {}
    """The devices on which each passing tree passed."""
    unconfirmed: frozenset[str] = frozenset()
    """Passing trees that only invited workers have tested. They must pass here to land."""
    flaky_tests: tuple[str, ...] = ()
    """The tests that were recently reported as flaky, latest first."""
    test_duration_ms: int = 0
    """How long a test of the branch is expected to take."""
    failures_since_ms: int = 0
    """Earlier failures are ignored, because the operator then approved a blamed candidate."""
    test_counts: Mapping[str, Mapping[str, int]] = {}
    """How many tests ran on each passing tree, by device."""
    excused: Mapping[str, tuple[str, ...]] = {}
    """The tests that fail on each passing tree, as they do on the target."""
    failed_tests: Mapping[str, tuple[str, ...]] = {}
    """The tests that failed in the last failing run on each tree."""
    skipped_tests: Mapping[str, SkippedTests] = {}
    """The tests that were skipped on each passing tree that has any."""
    missing_ci_steps: Doubt | None = None
    """The steps of CI that this device's test commands leave out."""
    shortfalls: Mapping[str, str] = {}
    """Trees of the branch that fail although the project's tests pass, with the reason."""
    goals: tuple[GoalClaims, ...] = ()
    due_goals: Mapping[str, tuple[str, ...]] = {}
    """Trees of the branch that wait for the tests of met goals, with those goals' questions."""
    revisions: Mapping[str, tuple[ForgeFeedback, ...]] = {}
    """The feedback that awaits a revision, for each candidate that has any."""
    uncompared: Mapping[str, tuple[str, ...]] = {}
    """The passing candidates of each task that waits for their comparison."""
    findings: Mapping[str, RankingFinding] = {}
    """The findings that need a person, by task."""
    paused: str | None = None
    """The reason that the operator paused all work, or None if it is not paused."""
    absent: frozenset[str] = frozenset()
    """The candidates that have landed but that the target lacks."""
    in_doubt: Mapping[str, LandingDoubt] = {}
    """The candidates that may have landed before, which only a person lands."""
    answers: Mapping[str, AnswerDecision] = {}
    """The answers to each task that asks for one."""
    failed_reviews: Mapping[str, Sequence[FailedReview]] = {}
    """The reviews of each task that ended without a decision, oldest first."""
    outages: Sequence[AgentOutage] = ()
    """The recent queries whose agents were unavailable."""
    duplicates: frozenset[str] = frozenset()
    """The tasks that give way to another device's, even those that were not loaded."""
    expected_failures: tuple[str, ...] = ()
    """The tests and test files that fail on the target because a goal is still open."""

    def list_failed_reviews(self, candidate: str) -> list[FailedReview]:
        """Return the reviews of `candidate` that ended without a decision, oldest first."""
        queued = self.candidates[candidate]
        failures = self.failed_reviews.get(queued.task, ())
        return [failure for failure in failures if failure.commit == queued.commit]

    def list_failed_comparisons(self, task: str, rivals: Iterable[str]) -> list[FailedReview]:
        """Return the reviewer's failures to compare the candidates `rivals` of `task`."""
        complete_at = max((self.candidates[rival].at for rival in rivals), default=0)
        failures = self.failed_reviews.get(task, ())
        return [failure for failure in failures if not failure.commit and failure.at > complete_at]

    def find_due_review(self, leader: str, finding: RankingFinding | None) -> str | None:
        """Return the next candidate to review before `leader` may represent its task, if any.

        That is the leader itself, and then each one that the `finding` puts before a person.
        """
        disputed = finding.candidates if finding and finding.needs_person else ()
        needed = (leader, *disputed)
        return next((item for item in needed if self.candidates[item].lacks_agent_review), None)

    def list_unreviewed_merges(
        self, merged: Iterable[tuple[str | None, str, tuple[PathChange, ...]]]
    ) -> tuple[PendingMerge, ...]:
        """Return the merges that a reviewer has yet to see.

        Each of `merged` is a candidate (None for a revert), its commit, and what that changes.
        """
        pending = []
        for candidate, commit, changes in merged:
            queued = self.candidates.get(candidate or "")
            if queued and queued.lacks_merge_review(find_kept_both(changes)):
                title = self.tasks[queued.task].title
                pending.append(
                    PendingMerge(
                        candidate=queued.id,
                        task=queued.task,
                        title=title,
                        commit=commit,
                        changes=changes,
                    )
                )
        return tuple(pending)

    def awaits_only_goal_tests(self, tree: str) -> bool:
        """Return whether `tree` has passed the project's tests, and not yet those of met goals."""
        return tree in self.due_goals and tree in self.passed_on and tree not in self.failing

    def is_cleared_to_land(self, tree: str) -> bool:
        """Return whether `tree` may land from this device without another test run."""
        return tree in self.passing and tree not in self.unconfirmed
