"""Written by `make generate` from the commands and entry kinds; do not edit.

Exports the types that API methods return and that `Space.follow` yields. A type that was renamed
also has its released name, here and in its own module, where pickles look for it.

    from waggle import shapes

    def urgent(tasks: list[shapes.TaskRow]) -> list[str]: ...

    async for entry in space.follow():
        match entry.body:
            case shapes.TaskClaim(task=task): ...
"""

from waggle.agents.races.race import Failure
from waggle.agents.races.running import RunningAgent
from waggle.agents.records.agent_questions import RunAnswer, RunQuestion
from waggle.agents.records.costs import Cost
from waggle.agents.records.denials import HostsDenied
from waggle.agents.records.file_drafts import FileCheckpoint, FileDraft
from waggle.agents.records.query_costs import AskEnd, ReviewFailure
from waggle.agents.records.remarks import Remark
from waggle.agents.records.run_entries import Checkpoint, RunEnd, RunPhase, RunPlan, RunUsage
from waggle.agents.records.steering import AgentMessage, AgentStop, MessageReceipt
from waggle.agents.runs.paused_agents import ClientBackoff, Resting
from waggle.agents.tables.table_result import (
    AccuracyEstimate,
    AgentScore,
    ClassScore,
    CostEstimate,
    RowProblem,
    RunCost,
    SpotChecks,
    TableSummary,
    TakenLabel,
)
from waggle.base.actions import TextChoice, TextInput, UserAction
from waggle.base.git.remote_errors import RemoteProblem, Trouble
from waggle.base.shared_types import (
    Change,
    Obeyed,
    OfferedAnswer,
    ProposedServices,
    ProposedTests,
    ReviewDiff,
    SensitiveFile,
)
from waggle.core.files.doubts import FileDoubts, KeptLines, RemovedLines
from waggle.core.log.audit import Audit, Fork, Problem
from waggle.core.log.format.invitations import Enroll, Invite, Revoke
from waggle.core.log.journal.unpushed import Waiting, WithheldCandidates
from waggle.core.log.storage.tips import Finding
from waggle.core.log.view.trust import Admit, AdoptOperator, Distrust, Hear, Trust
from waggle.core.membership.agent_status import AgentShape
from waggle.core.state.answers import AnswersUsed
from waggle.core.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.device_names import DeviceName
from waggle.core.state.duplicate_titles import Similar
from waggle.core.state.effect_shapes import CoveredAnswer, EffectTask
from waggle.core.state.effects import (
    EffectApproval,
    EffectEnd,
    EffectReport,
    EffectRequest,
    EffectResolution,
    EffectStart,
)
from waggle.core.state.fact_lines import BadLine, FactLine
from waggle.core.state.facts import FactAssert, FactRetract
from waggle.core.state.file_modes import FileMode
from waggle.core.state.file_saves import FileOffer, FileSave
from waggle.core.state.members import Join, Leave
from waggle.core.state.pauses import WorkPause
from waggle.core.state.retirement import DeviceFinish, DeviceRetire
from waggle.core.state.sagas import SagaReport
from waggle.core.state.task_entries import TaskAdd, TaskBound, TaskEdit, TaskRemove
from waggle.core.state.task_lists import Counts, Needed, TaskDependency
from waggle.core.sync.archiving import RemoteArchived
from waggle.core.sync.first_push import First, FirstPush
from waggle.core.sync.git_sync import Exchanged, Report
from waggle.core.sync.heartbeats import Carried, HeartbeatsExchanged
from waggle.core.sync.last_sync import LastSync
from waggle.core.sync.replication_status import Part
from waggle.core.sync.upkeep import LargeContent
from waggle.core.votes.briefings import Briefing, ChangeReview
from waggle.core.votes.candidate_entries import AttachedCommits, Brought, Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.findings import RankingFinding, RivalFailure
from waggle.core.votes.question_records import BallotRequest, JudgeAnnouncement
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.skipped_tests import SkippedFile, SkippedTests
from waggle.core.votes.tiebreak import Answer, Value
from waggle.core.votes.verdicts import Verdict, VerdictRecord
from waggle.core.votes.votes import Vote
from waggle.core.winners.answer_decisions import AnswerConsequences
from waggle.core.winners.answer_shapes import AnswerShape, TaskAnswers, VoteShape
from waggle.core.winners.reopened import ReopenedTask
from waggle.interfaces.commands.context import Durable
from waggle.interfaces.commands.device.bug import BugReport
from waggle.interfaces.commands.device.doctor import DoctorReport, Examined
from waggle.interfaces.commands.device.init_result import DraftedSettings, Initialised
from waggle.interfaces.commands.device.services import DeclaredService, ServiceList
from waggle.interfaces.commands.device.skip_refused import Skipped
from waggle.interfaces.commands.device.sync import SpaceSynced, Synced
from waggle.interfaces.commands.effects.effects import (
    Approved,
    AskedFor,
    EffectRequested,
    EffectRow,
    Effects,
    LedgerAt,
    LedgerLocation,
    RequestRow,
    Resolved,
)
from waggle.interfaces.commands.effects.once import Locked, Once
from waggle.interfaces.commands.facts.facts import (
    FactConflicts,
    FactHistory,
    FactHit,
    FactHits,
    FactKey,
    FactShape,
    FactsKnown,
    FactWritten,
    FileHit,
    PartialHit,
    RegisterShape,
)
from waggle.interfaces.commands.facts.import_export import FactsExported, FactsImported
from waggle.interfaces.commands.forge.init import ForgeInitialized
from waggle.interfaces.commands.forge.rounds import ForgeProblem, ForgeStep, ForgeSynced
from waggle.interfaces.commands.landing.combine import Combined
from waggle.interfaces.commands.landing.landed import Landed
from waggle.interfaces.commands.landing.output import (
    BranchShape,
    ExcludedCandidate,
    NotFitting,
    QueuedTaskState,
    TaskStanding,
)
from waggle.interfaces.commands.landing.risky_changes import RiskyChange, WarnedChange
from waggle.interfaces.commands.log.log import (
    Digest,
    EntryList,
    EntryShape,
    HeldList,
    HeldShape,
    LetGo,
    Rebuilt,
    ReleasedEntry,
    SealResult,
    Verified,
)
from waggle.interfaces.commands.log.stats import FailureRate, Stats
from waggle.interfaces.commands.members.archive import Archived
from waggle.interfaces.commands.members.heartbeat import Beaten, HeartbeatRecorded, Joined, Left
from waggle.interfaces.commands.members.pools import Invited, Revoked
from waggle.interfaces.commands.members.retirement import Retired
from waggle.interfaces.commands.members.trust import (
    Decreed,
    DecreeShape,
    MemberList,
    MemberShape,
    PoolShape,
    TrustDecisionRecorded,
    TrustDecisionShape,
)
from waggle.interfaces.commands.race.clean import Cleaned, LeftShape, RaceLeftovers
from waggle.interfaces.commands.race.message import SentMessage
from waggle.interfaces.commands.race.output import RunShape
from waggle.interfaces.commands.race.stop import StoppedRace
from waggle.interfaces.commands.race.transcript import Transcript
from waggle.interfaces.commands.results.apply import AppliedShape, Difference
from waggle.interfaces.commands.results.approve import Approvals, Decision, Rejected
from waggle.interfaces.commands.results.check import Checked, CheckShape
from waggle.interfaces.commands.results.choose import Ruled
from waggle.interfaces.commands.results.output import (
    CandidateShape,
    Choice,
    FailedCheck,
    PlaceShape,
)
from waggle.interfaces.commands.results.publish import CheckpointSaved, Published
from waggle.interfaces.commands.results.question import Asked, QuestionShape, SideShape
from waggle.interfaces.commands.results.show import (
    CheckpointShape,
    MadeRemark,
    ReviewCommentShape,
    Shown,
    ShownRun,
)
from waggle.interfaces.commands.results.try_candidates import Tried
from waggle.interfaces.commands.results.vote import Voted
from waggle.interfaces.commands.shared_files.share import (
    ConcurrentLine,
    FileNews,
    FileRow,
    LineAtOnce,
    RestoredFile,
    SaveList,
    SaveRow,
    SharedFileNotice,
    SharedItems,
    SharedList,
)
from waggle.interfaces.commands.states.forge_links import (
    ForgeLinks,
    LinkedIssue,
    LinkedPullRequest,
    LinkedTask,
)
from waggle.interfaces.commands.status.assignments import Assignment
from waggle.interfaces.commands.status.chain_status import ChainSummary
from waggle.interfaces.commands.status.latest_race import LatestRace
from waggle.interfaces.commands.status.prime import Prime
from waggle.interfaces.commands.status.remotes import RemoteShape
from waggle.interfaces.commands.status.status import CandidateCount, StatusShape
from waggle.interfaces.commands.status.token_budget import Section
from waggle.interfaces.commands.taskfile.import_tasks import Imported
from waggle.interfaces.commands.taskfile.render import PageShape, Rendered
from waggle.interfaces.commands.tasks.add import TaskAdded
from waggle.interfaces.commands.tasks.claims import Released, Taken
from waggle.interfaces.commands.tasks.edit_text import TaskList, TaskWritten
from waggle.interfaces.commands.tasks.given_answers import DependencyAnswer
from waggle.interfaces.commands.tasks.goal_trial import GoalTrial
from waggle.interfaces.commands.tasks.listing import ClaimShape, TaskDetail, TaskRows
from waggle.interfaces.commands.tasks.output import (
    ConflictShape,
    Lost,
    LostClaim,
    TaskRow,
    TaskShape,
    WriteShape,
)
from waggle.interfaces.commands.worker.answer import Answered, ResumedRun
from waggle.interfaces.commands.worker.cost import CostOf, CostRow, Costs
from waggle.interfaces.commands.worker.pause import Paused
from waggle.interfaces.commands.worker.plan import Planned, ProposedShape
from waggle.interfaces.commands.worker.remark import RevisionResult, SentBack
from waggle.interfaces.commands.worker.work import QueueRunResult, Worked
from waggle.interfaces.diagnostics.findings import Diagnosis
from waggle.interfaces.diagnostics.protection import Protection
from waggle.interfaces.web.serve import PageClosed, WebUiStopped
from waggle.isolation.clients.output.transcript_render import Passage
from waggle.testrunner.comparison.cross_tests import BroughtTest, DistinguishingTest
from waggle.workqueue.attention.items import AttentionItem, PossibleAnswer
from waggle.workqueue.attention.next_actors import NextActor
from waggle.workqueue.attention.queue_notices import QueueNotice
from waggle.workqueue.attention.summary_shapes import (
    DeniedAccess,
    Morning,
    QueueSummary,
    WaitingTask,
)
from waggle.workqueue.attention.unreviewed_changes import UnreviewedChange
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.integration.reverts import RevertedChange
from waggle.workqueue.landing.host_notices import HostNotice
from waggle.workqueue.records.branch import (
    LandingRefused,
    LandingStarted,
    MergeReview,
    ResultBreaks,
    ResultLanded,
    ResultReoffered,
    TreeCheck,
    TreeClaim,
)
from waggle.workqueue.records.forge_entries import (
    ForgeAccount,
    ForgeFeedback,
    ForgeLink,
    ForgePull,
    ForgeRevision,
    ForgeTask,
)
from waggle.workqueue.records.goals import GoalCheck, GoalEdit, GoalReport, GoalRound, GoalRun
from waggle.workqueue.records.notices import NoticeSent
from waggle.workqueue.records.routines import RoutineDefine, RoutineFailure, RoutinePeriod
from waggle.workqueue.records.targets import TargetAssign, TargetMove, TargetSeen
from waggle.workqueue.records.task_sets import TaskSetAdd, TaskSetWithdraw
from waggle.workqueue.routines.routine_status import PeriodStatus, RoutineStatus
from waggle.workqueue.taskfile.formats.model import NotRead, UnimportedPart
from waggle.workqueue.taskfile.writer import PlannedChange

__all__ = [
    "AccuracyEstimate",
    "Admit",
    "AdoptOperator",
    "AgentMessage",
    "AgentScore",
    "AgentShape",
    "AgentStop",
    "Answer",
    "AnswerConsequences",
    "AnswerShape",
    "Answered",
    "AnswersUsed",
    "AppliedShape",
    "Approvals",
    "Approved",
    "Archived",
    "AskEnd",
    "Asked",
    "AskedFor",
    "Assignment",
    "AttachedCommits",
    "AttentionItem",
    "Audit",
    "BadLine",
    "BallotRequest",
    "Beaten",
    "BranchShape",
    "Briefing",
    "Brought",
    "BroughtTest",
    "BugReport",
    "Candidate",
    "CandidateCount",
    "CandidateShape",
    "Carried",
    "ChainSummary",
    "Change",
    "ChangeReview",
    "Check",
    "CheckShape",
    "Checked",
    "Checkpoint",
    "CheckpointSaved",
    "CheckpointShape",
    "Choice",
    "ClaimShape",
    "ClassScore",
    "Cleaned",
    "ClientBackoff",
    "Combined",
    "Comparison",
    "ConcurrentLine",
    "ConflictShape",
    "Cost",
    "CostEstimate",
    "CostOf",
    "CostRow",
    "Costs",
    "Counts",
    "CoveredAnswer",
    "Decision",
    "DeclaredService",
    "DecreeShape",
    "Decreed",
    "DeniedAccess",
    "DependencyAnswer",
    "DeviceFinish",
    "DeviceName",
    "DeviceRetire",
    "Diagnosis",
    "Difference",
    "Digest",
    "DistinguishingTest",
    "Distrust",
    "DoctorReport",
    "Doubt",
    "DraftedSettings",
    "Durable",
    "EffectApproval",
    "EffectEnd",
    "EffectReport",
    "EffectRequest",
    "EffectRequested",
    "EffectResolution",
    "EffectRow",
    "EffectStart",
    "EffectTask",
    "Effects",
    "Enroll",
    "EntryList",
    "EntryShape",
    "Examined",
    "Exchanged",
    "ExcludedCandidate",
    "FactAssert",
    "FactConflicts",
    "FactHistory",
    "FactHit",
    "FactHits",
    "FactKey",
    "FactLine",
    "FactRetract",
    "FactShape",
    "FactWritten",
    "FactsExported",
    "FactsImported",
    "FactsKnown",
    "FailedCheck",
    "Failure",
    "FailureRate",
    "FileCheckpoint",
    "FileDoubts",
    "FileDraft",
    "FileHit",
    "FileMode",
    "FileNews",
    "FileOffer",
    "FileRow",
    "FileSave",
    "Finding",
    "First",
    "FirstPush",
    "ForgeAccount",
    "ForgeFeedback",
    "ForgeInitialized",
    "ForgeLink",
    "ForgeLinks",
    "ForgeProblem",
    "ForgePull",
    "ForgeRevision",
    "ForgeStep",
    "ForgeSynced",
    "ForgeTask",
    "Fork",
    "GoalCheck",
    "GoalEdit",
    "GoalReport",
    "GoalRound",
    "GoalRun",
    "GoalStatus",
    "GoalTrial",
    "Hear",
    "HeartbeatRecorded",
    "HeartbeatsExchanged",
    "HeldList",
    "HeldShape",
    "HostNotice",
    "HostsDenied",
    "Imported",
    "Initialised",
    "Invite",
    "Invited",
    "Join",
    "Joined",
    "JudgeAnnouncement",
    "KeptLines",
    "Landed",
    "LandingRefused",
    "LandingStarted",
    "LargeContent",
    "LastSync",
    "LatestRace",
    "Leave",
    "LedgerAt",
    "LedgerLocation",
    "Left",
    "LeftShape",
    "LetGo",
    "LineAtOnce",
    "LinkedIssue",
    "LinkedPullRequest",
    "LinkedTask",
    "Locked",
    "Lost",
    "LostClaim",
    "MadeRemark",
    "MemberList",
    "MemberShape",
    "MergeReview",
    "MessageReceipt",
    "Morning",
    "Needed",
    "NextActor",
    "NotFitting",
    "NotRead",
    "NoticeSent",
    "Obeyed",
    "OfferedAnswer",
    "Once",
    "PageClosed",
    "PageShape",
    "Part",
    "PartialHit",
    "Passage",
    "Paused",
    "PeriodStatus",
    "PlaceShape",
    "Planned",
    "PlannedChange",
    "PoolShape",
    "PossibleAnswer",
    "Prime",
    "Problem",
    "ProposedServices",
    "ProposedShape",
    "ProposedTests",
    "Protection",
    "Published",
    "QuestionShape",
    "QueueNotice",
    "QueueRunResult",
    "QueueSummary",
    "QueuedTaskState",
    "RaceLeftovers",
    "RankingFinding",
    "Rebuilt",
    "RegisterShape",
    "Rejected",
    "Rejection",
    "Released",
    "ReleasedEntry",
    "Remark",
    "RemoteArchived",
    "RemoteProblem",
    "RemoteShape",
    "RemovedLines",
    "Rendered",
    "ReopenedTask",
    "Report",
    "RequestRow",
    "Resolved",
    "Resting",
    "RestoredFile",
    "ResultBreaks",
    "ResultChosen",
    "ResultLanded",
    "ResultReoffered",
    "ResumedRun",
    "Retired",
    "RevertedChange",
    "ReviewCommentShape",
    "ReviewDiff",
    "ReviewFailure",
    "RevisionResult",
    "Revoke",
    "Revoked",
    "RiskyChange",
    "RivalFailure",
    "RoutineDefine",
    "RoutineFailure",
    "RoutinePeriod",
    "RoutineStatus",
    "RowProblem",
    "Ruled",
    "Ruling",
    "RunAnswer",
    "RunCost",
    "RunEnd",
    "RunPhase",
    "RunPlan",
    "RunQuestion",
    "RunShape",
    "RunUsage",
    "RunningAgent",
    "SagaReport",
    "SaveList",
    "SaveRow",
    "SealResult",
    "Section",
    "SensitiveFile",
    "SentBack",
    "SentMessage",
    "ServiceList",
    "SharedFileNotice",
    "SharedItems",
    "SharedList",
    "Shown",
    "ShownRun",
    "SideShape",
    "Similar",
    "Skipped",
    "SkippedFile",
    "SkippedTests",
    "SpaceSynced",
    "SpotChecks",
    "Stats",
    "StatusShape",
    "StoppedRace",
    "Synced",
    "TableSummary",
    "Taken",
    "TakenLabel",
    "TargetAssign",
    "TargetMove",
    "TargetSeen",
    "TaskAdd",
    "TaskAdded",
    "TaskAnswers",
    "TaskBound",
    "TaskClaim",
    "TaskDependency",
    "TaskDetail",
    "TaskEdit",
    "TaskList",
    "TaskRelease",
    "TaskRemove",
    "TaskRenew",
    "TaskRow",
    "TaskRows",
    "TaskSetAdd",
    "TaskSetWithdraw",
    "TaskShape",
    "TaskStanding",
    "TaskWritten",
    "TextChoice",
    "TextInput",
    "Transcript",
    "TreeCheck",
    "TreeClaim",
    "Tried",
    "Trouble",
    "Trust",
    "TrustDecisionRecorded",
    "TrustDecisionShape",
    "UnimportedPart",
    "UnreviewedChange",
    "UserAction",
    "Value",
    "Verdict",
    "VerdictRecord",
    "Verified",
    "Vote",
    "VoteShape",
    "Voted",
    "Waiting",
    "WaitingTask",
    "WarnedChange",
    "WebUiStopped",
    "WithheldCandidates",
    "WorkPause",
    "Worked",
    "WriteShape",
]
