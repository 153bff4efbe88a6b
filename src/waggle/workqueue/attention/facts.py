"""What this device has observed, as far as it decides what needs a person and who acts next."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Literal

from msgspec import Struct

from waggle.core.files.doubts import FileDoubts
from waggle.core.state.ignored_decisions import IgnoredOperator

if TYPE_CHECKING:
    from waggle.agents.races.running import RunningAgent
    from waggle.base.actions import UserAction
    from waggle.core.ledger.effect_doubts import EffectDoubt
    from waggle.core.ledger.stopped_sagas import StoppedSaga
    from waggle.core.log.journal.quarantine import QuarantinedEntry
    from waggle.core.log.view.last_word import RecordedDecision
    from waggle.core.membership.agent_status import AgentShape
    from waggle.core.state.claims import Claim
    from waggle.core.state.effect_shapes import EffectTask
    from waggle.core.state.effects import RecordedRequest
    from waggle.core.state.facts import Fact
    from waggle.core.state.fields import Fields
    from waggle.core.state.registers import Register
    from waggle.core.state.start_gate import StartBlock
    from waggle.core.state.task_lists import TaskDependency
    from waggle.core.state.tasks import Task
    from waggle.core.sync.replication_status import RemoteStatus
    from waggle.core.votes.briefings import Briefing
    from waggle.core.votes.findings import RankingFinding
    from waggle.core.votes.outcome import Outcome
    from waggle.workqueue.attention.items import AttentionItem, PossibleAnswer
    from waggle.workqueue.attention.queue_notices import QueueNotice
    from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
    from waggle.workqueue.goals.goal_state import GoalStatus
    from waggle.workqueue.integration.worker_notes import WorkerNote, WorkerPlans
    from waggle.workqueue.integration.worker_records import WorkerRecord
    from waggle.workqueue.routines.routine_status import RoutineStatus


class Activity(Struct, frozen=True):
    """When a task was added or last got a result, and on which device."""

    at_ms: int
    device: str


class OpenRace(Struct, frozen=True, kw_only=True):
    """A finished race whose task is still open."""

    title: str
    outcome: Outcome
    finding: RankingFinding
    briefing: Briefing
    has_ruling: bool = False
    is_raced: bool = True
    """False if agents have published the candidates on their own."""
    is_local: bool = True
    """Whether it ran on this device. Only then does applying a candidate finish its task."""
    has_queue: bool = False
    """Whether the project uses the merge queue, which takes an approved candidate."""
    objections: Sequence[tuple[str, str]] = ()
    """Who has voted against the winner, and why."""
    call: str = ""
    """A call on which tied candidates differ, unless a person has said which is right."""
    options: tuple[PossibleAnswer, ...] = ()


class StuckTask(Struct, frozen=True):
    """An open task with the dependencies that nobody can work on."""

    task: Task
    gone: Sequence[TaskDependency]
    since_ms: int = 0
    gone_title: str = ""
    """The title of the first of `gone`, if this device knows that task."""
    has_change: bool = False
    """Whether it has a change that would be used, so that it would not start again."""


class TaskStop(Struct, frozen=True):
    """The last stop of a task that is stopped."""

    at_ms: int
    is_by_user: bool


class BlockedYes(Struct, frozen=True, kw_only=True):
    """A person's yes that does not count, because its device had not received someone's no."""

    id: str
    text: str
    title: str
    """The title of its task or the key of its effect; empty for a pause."""
    yes: RecordedDecision
    no: RecordedDecision
    task: str = ""
    actions: tuple[UserAction, ...] = ()
    """How to confirm the no, and how to override it. Empty if another item is enough."""


LandedFate = Literal["stays", "reverting", "gone"]


class LateNo(Struct, frozen=True, kw_only=True):
    """A person's no that was not synced in time to stop a landing or an effect."""

    no: RecordedDecision
    title: str
    task: str | None
    change: str = ""
    """The candidate that has landed, if this is about one."""
    fate: LandedFate = "stays"
    """What has become of that candidate on its branch since."""
    request: str = ""
    """Otherwise, a request for the effect that has started."""


class TaskConflict(Struct, frozen=True):
    """A task whose `fields` have conflicting values."""

    task: Task
    fields: Fields
    at_ms: int


class InvalidLog(Struct, frozen=True):
    """A log with a part that failed verification."""

    accepted: int
    """How many of its entries are accepted."""
    refs: Sequence[str]
    """The refs that keep the rejected parts for inspection."""


class AttentionFacts(Struct, frozen=True, kw_only=True):
    """The input of `list_attention_items` and `assign_next_actors`."""

    now_ms: int
    replica: str
    user_name: str = ""
    """The name under which the person on this device writes."""

    unfinished: Mapping[str, Sequence[str]] = {}
    """For each task that is not finished, the tasks that it waits for."""
    holders: Mapping[str, str] = {}
    """Who has claimed each task, as `replica/agent`."""
    assignees: Mapping[str, str] = {}
    shared_steps: Mapping[str, str] = {}
    """The title of each open step that its program leaves to others too, by task."""
    offered_effects: Sequence[str] = ()
    """The effects that this device offers. They are read only if some task has an assignee."""
    start_times_ms: Mapping[str, int] = {}
    """When the queue tries each task again that is backing off."""
    suggested_remote: str = ""
    """If the log's remote was removed or renamed, the git remote that could take its place."""
    budget_pauses: Mapping[str, str] = {}
    """For each task whose last run a budget has paused, which budget, and how to raise it."""
    activity: Mapping[str, Activity] = {}
    """For the tasks that wait for something other than a worker or a dependency."""
    unknown: Mapping[str, str] = {}
    """Why this device cannot work out the state of a task, by task."""
    queue_failures: Mapping[str, str] = {}
    """Why it cannot work out the queue of a target, by the target's selector."""
    running: Sequence[RunningAgent] = ()
    has_worker: bool = False
    """Whether `waggle work` is running in this clone."""
    workers: Sequence[WorkerNote] = ()
    """What those workers say about themselves."""
    worker_records: Sequence[WorkerRecord] = ()
    worker_claims: Sequence[Claim] = ()
    """The last claim of each worker on another device that holds or has left an unfinished task."""
    synced_ms: int = 0
    """When this device last received everything that a remote or a connected device had."""
    has_up: bool = False
    """Whether `waggle up` is running in this clone."""
    is_landing: bool = False
    """Whether a landing was under way in this clone while the queues were read."""

    block: StartBlock | None = None
    queue: QueueSummary | None = None
    """The primary target's."""
    other_queues: Sequence[QueueSummary] = ()
    notices: tuple[QueueNotice, ...] = ()
    stuck_tasks: Sequence[StuckTask] = ()
    stops: Mapping[str, TaskStop] = {}
    race_questions: Sequence[WaitingTask] = ()
    races: Sequence[OpenRace] = ()
    interrupted_races: Mapping[str, str] = {}
    """The titles of their tasks, by id."""
    effects: tuple[EffectTask, ...] = ()
    requests: Sequence[RecordedRequest] = ()
    """The undecided requests for effects that belong to no task."""
    stopped_sagas: Sequence[StoppedSaga] = ()
    doubts: Sequence[EffectDoubt] = ()
    goals: tuple[GoalStatus, ...] = ()
    routines: tuple[RoutineStatus, ...] = ()
    forge_items: Sequence[AttentionItem] = ()
    """What the forge and its pull requests need from a person."""
    blocked_yeses: Mapping[str, BlockedYes] = {}
    """By the id of the candidate, request or task, or "" for the pause."""
    late_noes: Sequence[LateNo] = ()
    denials: Mapping[str, RecordedDecision] = {}
    """The standing denial of the effect of each of `requests` that has one, by request."""
    ignored_decisions: Mapping[str, str] = {}
    """What people who are not operators have decided on what waits for approval, by its id."""

    fact_conflicts: Sequence[Register[Fact]] = ()
    task_conflicts: Sequence[TaskConflict] = ()
    files: FileDoubts = FileDoubts()
    file_arguments: Mapping[str, str] = {}
    """The path of each of those files from the caller's directory."""
    agents: Sequence[AgentShape] = ()
    forks: Mapping[str, str] = {}
    """For each device whose log has an unresolved fork, the last entry of its longest history."""
    invalid_logs: Mapping[str, InvalidLog] = {}
    """By device, unless the operator has distrusted it."""
    untrusted_questions: dict[str, int] = {}
    """For each untrusted device, how many of its open questions for a person are not items."""
    untrusted: dict[str, int] = {}
    """The number of passing candidates that are ignored, by the device that made them."""
    ignored_operators: Sequence[IgnoredOperator] = ()
    """The passed-on operators who have decided more than answers."""
    quarantined: Sequence[QuarantinedEntry] = ()
    quarantined_count: int = 0
    """It includes those that cannot be read."""
    unpushed: Collection[str] = ()
    """The refs of the candidates whose files are not sent."""
    remotes: Mapping[str, RemoteStatus] = {}
    older_devices: tuple[str, ...] = ()

    @property
    def plans(self) -> list[WorkerPlans]:
        """The plans of the workers in this clone that are not exiting."""
        return [note.plans for note in self.workers if not note.plans.is_exiting]

    @property
    def queues(self) -> list[QueueSummary]:
        """The queues of all targets."""
        return [queue for queue in (self.queue, *self.other_queues) if queue]
