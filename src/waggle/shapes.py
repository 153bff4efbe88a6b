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
from waggle.audit import Audit, Fork, Problem
from waggle.clients.output.transcript_render import Passage
from waggle.commands.answer_text import AnswerShape, TaskAnswers, VoteShape
from waggle.commands.chain_status import ChainSummary
from waggle.commands.context import Durable
from waggle.commands.device.bug import BugReport
from waggle.commands.device.doctor import DoctorReport, Examined
from waggle.commands.device.init_result import DraftedSettings, Initialised
from waggle.commands.device.services import DeclaredService, ServiceList
from waggle.commands.device.skip_refused import Skipped
from waggle.commands.device.sync import SpaceSynced, Synced
from waggle.commands.effect_status import EffectTask
from waggle.commands.effects.effects import (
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
from waggle.commands.effects.once import Locked, Once
from waggle.commands.facts.facts import (
    FactConflicts,
    FactHistory,
    FactHit,
    FactHits,
    FactShape,
    FactsKnown,
    FactWritten,
    RegisterShape,
)
from waggle.commands.facts.import_export import FactsExported, FactsImported
from waggle.commands.forge.init import ForgeInitialized
from waggle.commands.forge.rounds import ForgeProblem, ForgeStep, ForgeSynced
from waggle.commands.forge_links import ForgeLinks, LinkedIssue, LinkedPullRequest, LinkedTask
from waggle.commands.landing.combine import Combined
from waggle.commands.landing.land import Landed
from waggle.commands.landing.output import (
    BranchShape,
    ExcludedCandidate,
    NotFitting,
    QueuedTaskState,
    TaskStanding,
)
from waggle.commands.landing.risky_changes import RiskyChange
from waggle.commands.log.log import (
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
from waggle.commands.log.stats import FailureRate, Stats
from waggle.commands.members.archive import Archived
from waggle.commands.members.heartbeat import Beaten, HeartbeatRecorded, Joined, Left
from waggle.commands.members.output import AgentShape
from waggle.commands.members.pools import Invited, Revoked
from waggle.commands.members.retirement import Retired
from waggle.commands.members.trust import (
    Decreed,
    DecreeShape,
    MemberList,
    MemberShape,
    PoolShape,
    TrustDecisionRecorded,
    TrustDecisionShape,
)
from waggle.commands.queue_notices import QueueNotice
from waggle.commands.race.clean import Cleaned, LeftShape, RaceLeftovers
from waggle.commands.race.message import SentMessage
from waggle.commands.race.output import RunShape
from waggle.commands.race.stop import StoppedRace
from waggle.commands.race.transcript import Transcript
from waggle.commands.results.apply import AppliedShape, Difference
from waggle.commands.results.approve import Approvals, Decision, Rejected
from waggle.commands.results.check import Checked, CheckShape
from waggle.commands.results.choose import Ruled
from waggle.commands.results.output import CandidateShape, Choice, FailedCheck, PlaceShape
from waggle.commands.results.publish import CheckpointSaved, Published
from waggle.commands.results.question import Asked, QuestionShape, SideShape
from waggle.commands.results.show import (
    CheckpointShape,
    MadeRemark,
    ReviewCommentShape,
    Shown,
    ShownRun,
)
from waggle.commands.results.try_candidates import Tried
from waggle.commands.results.vote import Voted
from waggle.commands.shared_files.share import (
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
from waggle.commands.status.assignments import Assignment
from waggle.commands.status.prime import Prime
from waggle.commands.status.status import CandidateCount, LatestRace, RemoteShape, StatusShape
from waggle.commands.status.token_budget import Section
from waggle.commands.taskfile.import_tasks import Imported
from waggle.commands.taskfile.render import PageShape, Rendered
from waggle.commands.tasks.add import TaskAdded
from waggle.commands.tasks.claims import Released, Taken
from waggle.commands.tasks.edit import TaskList, TaskWritten
from waggle.commands.tasks.given_answers import DependencyAnswer
from waggle.commands.tasks.listing import ClaimShape, TaskDetail, TaskRows
from waggle.commands.tasks.output import (
    ConflictShape,
    Lost,
    LostClaim,
    TaskRow,
    TaskShape,
    WriteShape,
)
from waggle.commands.worker.answer import Answered, ResumedRun
from waggle.commands.worker.cost import CostOf, CostRow, Costs
from waggle.commands.worker.pause import Paused
from waggle.commands.worker.plan import Planned, ProposedShape
from waggle.commands.worker.remark import RevisionResult, SentBack
from waggle.commands.worker.summary import (
    ClientBackoff,
    Morning,
    QueueSummary,
    Resting,
    WaitingTask,
)
from waggle.commands.worker.unreviewed import UnreviewedChange
from waggle.commands.worker.work import QueueRunResult, Worked
from waggle.decisions.answers import AnswerConsequences
from waggle.decisions.review_diffs import ReviewDiff
from waggle.diagnostics.findings import Diagnosis
from waggle.diagnostics.protection import Protection
from waggle.git.remote_errors import RemoteProblem, Trouble
from waggle.log.invitations import Enroll, Invite, Revoke
from waggle.logstore.tips import Finding
from waggle.onboarding.installer import Change
from waggle.project.proposals import ProposedServices, ProposedTests
from waggle.ranking.briefings import Briefing, ChangeReview
from waggle.ranking.candidate_entries import AttachedCommits, Brought, Candidate
from waggle.ranking.checks import Check
from waggle.ranking.comparisons import Comparison
from waggle.ranking.findings import RankingFinding, RivalFailure
from waggle.ranking.question_records import BallotRequest, JudgeAnnouncement
from waggle.ranking.rulings import Rejection, Ruling
from waggle.ranking.tiebreak import Answer, Value
from waggle.ranking.verdicts import Verdict, VerdictRecord
from waggle.ranking.votes import Vote
from waggle.sandbox.base import RejectedBackend
from waggle.state.agent_questions import RunAnswer, RunQuestion
from waggle.state.answers import AnswersUsed
from waggle.state.branch import (
    LandingRefused,
    LandingStarted,
    ResultBreaks,
    ResultChosen,
    ResultLanded,
    ResultReoffered,
    TreeCheck,
    TreeClaim,
)
from waggle.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.state.costs import Cost
from waggle.state.duplicate_titles import Similar
from waggle.state.effects import EffectApproval, EffectEnd, EffectReport, EffectRequest
from waggle.state.fact_lines import BadLine, FactLine
from waggle.state.facts import FactAssert, FactRetract
from waggle.state.file_saves import FileOffer, FileSave
from waggle.state.forge_entries import (
    ForgeAccount,
    ForgeFeedback,
    ForgeLink,
    ForgePull,
    ForgeRevision,
    ForgeTask,
)
from waggle.state.members import Join, Leave
from waggle.state.pauses import WorkPause
from waggle.state.query_costs import AskEnd, ReviewFailure
from waggle.state.remarks import Remark
from waggle.state.retirement import DeviceFinish, DeviceRetire
from waggle.state.runs import Checkpoint, RunEnd, RunPhase, RunPlan, RunUsage
from waggle.state.steering import AgentMessage, AgentStop, MessageReceipt
from waggle.state.targets import TargetAssign, TargetMove, TargetSeen
from waggle.state.task_entries import TaskAdd, TaskBound, TaskEdit, TaskRemove
from waggle.state.task_lists import Counts, Needed, TaskDependency
from waggle.store.unpushed import Waiting, WithheldCandidates
from waggle.sync.archiving import RemoteArchived
from waggle.sync.first_push import First, FirstPush
from waggle.sync.git_sync import Exchanged, Report
from waggle.sync.heartbeats import Carried, HeartbeatsExchanged
from waggle.sync.lfs_upload import LargeContent
from waggle.sync.replication_status import Part
from waggle.taskfile.formats.model import NotRead, UnimportedPart
from waggle.taskfile.writer import PlannedChange
from waggle.testrunner.comparison.cross_tests import BroughtTest, DistinguishingTest
from waggle.view.trust import Admit, AdoptOperator, Distrust, Hear, Trust
from waggle.web.serve import PageClosed, WebUiStopped
from waggle.workqueue.landing.host_notices import HostNotice
from waggle.worktree.diff import Obeyed, SensitiveFile

__all__ = [
    "Admit",
    "AdoptOperator",
    "AgentMessage",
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
    "Cleaned",
    "ClientBackoff",
    "Combined",
    "Comparison",
    "ConcurrentLine",
    "ConflictShape",
    "Cost",
    "CostOf",
    "CostRow",
    "Costs",
    "Counts",
    "Decision",
    "DeclaredService",
    "DecreeShape",
    "Decreed",
    "DependencyAnswer",
    "DeviceFinish",
    "DeviceRetire",
    "Diagnosis",
    "Difference",
    "Digest",
    "DistinguishingTest",
    "Distrust",
    "DoctorReport",
    "DraftedSettings",
    "Durable",
    "EffectApproval",
    "EffectEnd",
    "EffectReport",
    "EffectRequest",
    "EffectRequested",
    "EffectRow",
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
    "Hear",
    "HeartbeatRecorded",
    "HeartbeatsExchanged",
    "HeldList",
    "HeldShape",
    "HostNotice",
    "Imported",
    "Initialised",
    "Invite",
    "Invited",
    "Join",
    "Joined",
    "JudgeAnnouncement",
    "Landed",
    "LandingRefused",
    "LandingStarted",
    "LargeContent",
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
    "MessageReceipt",
    "Morning",
    "Needed",
    "NotFitting",
    "NotRead",
    "Obeyed",
    "Once",
    "PageClosed",
    "PageShape",
    "Part",
    "Passage",
    "Paused",
    "PlaceShape",
    "Planned",
    "PlannedChange",
    "PoolShape",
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
    "RejectedBackend",
    "Rejection",
    "Released",
    "ReleasedEntry",
    "Remark",
    "RemoteArchived",
    "RemoteProblem",
    "RemoteShape",
    "Rendered",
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
    "ReviewCommentShape",
    "ReviewDiff",
    "ReviewFailure",
    "RevisionResult",
    "Revoke",
    "Revoked",
    "RiskyChange",
    "RivalFailure",
    "Ruled",
    "Ruling",
    "RunAnswer",
    "RunEnd",
    "RunPhase",
    "RunPlan",
    "RunQuestion",
    "RunShape",
    "RunUsage",
    "RunningAgent",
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
    "SpaceSynced",
    "Stats",
    "StatusShape",
    "StoppedRace",
    "Synced",
    "Taken",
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
    "TaskShape",
    "TaskStanding",
    "TaskWritten",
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
    "Value",
    "Verdict",
    "VerdictRecord",
    "Verified",
    "Vote",
    "VoteShape",
    "Voted",
    "Waiting",
    "WaitingTask",
    "WebUiStopped",
    "WithheldCandidates",
    "WorkPause",
    "Worked",
    "WriteShape",
]
