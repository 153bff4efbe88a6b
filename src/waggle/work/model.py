"""What the log says of tasks, their results and the attempts at them: what all decisions rest on.

Plain values, read from the view by reading.py and made up by simulated nights in tests.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

from msgspec import Struct

from waggle.base.clock import millis
from waggle.choice.verdicts import Verdict
from waggle.state.agent_questions import AgentQuestion
from waggle.state.branch import Blame

Outcome = Literal["running", "done", "spent", "paused", "asked"]
"""How an attempt stands: `spent` counts against the task; `paused` and `asked` do not."""
GATE_VERSION = 2
"""The version of the rules for accepting a tree. Test results of other versions are ignored."""
NEWER_GATE = "it needs a newer version of waggle"
"""The `review` reason that keeps older versions from judging a candidate; this one ignores it."""
WORKER = "worker-"
"""Begins the names of workers."""


class WorkTask(Struct, frozen=True, kw_only=True):
    """A task, as workers and the branch see it."""

    id: str
    at: int
    title: str
    priority: int = 5
    depends: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    assignee: str | None = None
    dropped: bool = False
    """Dropped or removed: no result of it counts, and what depends on it waits."""
    done_by_hand: bool = False
    """Somebody said that it is done; then no result is needed."""
    edited_at: int = 0
    """When what it asks for changed last: attempts before that do not count against it."""
    ours: bool = True
    """Whether it was added on this device or on one that is trusted, so that it may run here."""


class TaskResult(Struct, frozen=True, kw_only=True):
    """A result of a task, as the branch sees it."""

    id: str
    task: str
    at: int
    base: str
    """The commit that it was made on; what changed since is the result."""
    commit: str
    author: str
    """`replica/agent`."""
    person: str = ""
    """Whose device made it, as git names them: `Name <address>`."""
    accepted: bool = False
    """Whether a worker's tests passed, or a race's result was chosen."""
    chosen: bool = False
    """Whether its race ended with it."""
    review: str = ""
    """Why a person has to approve it first; empty where nobody has to."""
    approved_at: int = 0
    rejected_at: int = 0
    """The operator's last word, in milliseconds; 0 where there was none."""
    breaks: bool = False
    """Whether the branch's tests fail with it and pass without it."""
    blame: Blame | None = None
    """The latest record of that, which may no longer apply; see blame.py."""
    rejection: str = ""
    """The operator's reason for rejecting it."""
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

    @property
    def needs_approval(self) -> bool:
        """Whether it lands only with the operator's approval."""
        return not self.accepted or bool(self.review)

    @property
    def approved_after_blame(self) -> bool:
        """Whether the operator approved it although the branch's tests had failed with it."""
        return self.blame is not None and self.approved and self.approved_at > millis(self.blame.at)

    @property
    def awaits_review(self) -> bool:
        """Whether it would be accepted if the operator approved it."""
        return self.accepted and bool(self.review) and not self.approved and not self.rejected

    @property
    def approved(self) -> bool:
        """Whether the operator's last word was for it."""
        return self.approved_at > self.rejected_at

    @property
    def rejected(self) -> bool:
        """Whether the operator's last word was against it."""
        return self.rejected_at > 0 and self.rejected_at >= self.approved_at

    @property
    def counts(self) -> bool:
        """Whether it may stand on the branch, as far as it goes by itself."""
        if self.rejected:
            return False
        return self.approved or (self.accepted and not self.review)


class Attempt(Struct, frozen=True, kw_only=True):
    """One agent's attempt at a task."""

    task: str
    replica: str
    slot: int
    agent: str
    """Its name in the race of its task."""
    vendor: str
    """Whose limits it meets: the client's name, or the command's where it is no known client."""
    at: int
    stood_on: frozenset[str] = frozenset()
    """The results of the tasks that its task depends on, as it was given them."""
    outcome: Outcome = "running"
    ended_ms: int = 0
    fruitless: bool = False
    """Whether it ended within a minute and had changed nothing, as clients at a limit do."""
    note: str = ""
    at_limit: bool = False
    """Whether it was paused since its client could not work: at a usage limit, say."""
    until_ms: int = 0
    """When its vendor works again, where that is known."""
    refits: str | None = None
    """The result that it was to fit into the branch."""
    checkpoint: str | None = None
    """The commit with what it had done so far."""
    worked_ms: int = 0
    """How long it had worked until then."""
    question: AgentQuestion | None = None
    is_unfinished: bool = False
    """Whether its agent crashed or ran out of time."""
    is_rejected: bool = False
    """Whether it is spent because the operator, a reviewer or a hook rejected its candidate."""


class AttemptPlan(Struct, frozen=True, kw_only=True):
    """What an agent is to be started on."""

    task: str
    agent: str
    """Its client's name or command line."""
    base: str
    on: tuple[str, ...] = ()
    """The results that the base has of what the task depends on."""
    begun: tuple[str, str] | None = None
    """A change to go on with: the commits before and after it."""
    continues_unfinished: bool = False
    """Whether that change is what an agent left when it crashed or ran out of time."""
    told: str = ""
    """What it is told besides the task."""
    refits: str | None = None
    rivals: bool = False
    """Whether others try the same, so that one has to be chosen."""
    beside: str = ""
    """The agent that is at work on the same task already, where this one joins it."""
    held_for: tuple[str, ...] = ()
    """Tasks in review that the base contains although the task does not depend on them."""
    message: str = ""
    """The commit message of the candidate that it rebases, for an agent that leaves none."""
    promised_tests: int | None = None
    """How many tests that candidate adds."""
    answered: AgentQuestion | None = None
    """The question whose answer this attempt continues from."""


class Holder(Struct, frozen=True):
    """Who has a task, and until when."""

    writer: str
    until_ms: int
    since_ms: int = 0
    is_joined: bool = False
    """Whether somebody else has it, too."""

    @property
    def is_worker(self) -> bool:
        """Whether it is no person's agent."""
        return self.writer.partition("/")[2].startswith(WORKER)

    def keeps_off(self, task: WorkTask, now_ms: int) -> bool:
        """Tell whether workers leave a task to it.

        A queue's line that names an agent claims the task for that, and workers start that agent.
        """
        return self.until_ms > now_ms and self.writer.partition("/")[2] != task.assignee


class Work(Struct, frozen=True, kw_only=True):
    """All of it."""

    tasks: Mapping[str, WorkTask]
    results: Mapping[str, TaskResult]
    attempts: tuple[Attempt, ...] = ()
    holders: Mapping[str, Holder] = {}
    passing: frozenset[str] = frozenset()
    """Trees that passed the tests."""
    failing: frozenset[str] = frozenset()
    """Trees that failed them, and passed nowhere."""
    failures_since_ms: int = 0
    """Earlier failures are ignored, because the operator then approved a blamed candidate."""
    test_counts: Mapping[str, Mapping[str, int]] = {}
    """How many tests ran on each passing tree, by device."""
    excused: Mapping[str, tuple[str, ...]] = {}
    """The tests that fail on each passing tree, as they do on the target."""
    shortfalls: Mapping[str, str] = {}
    """Trees of the branch that fail because they run too few tests, with a description."""
    paused: str | None = None
    """Why all work is paused, where the operator said so."""
