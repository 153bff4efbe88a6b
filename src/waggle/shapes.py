"""The types of what methods give, and of what `Space.follow` brings.

    from waggle import shapes

    def urgent(tasks: list[shapes.TaskRow]) -> list[str]: ...

    async for entry in space.follow():
        match entry.body:
            case shapes.TaskClaim(task=task): ...

Written by `make docs` from the operations and the kinds of entries; do not edit.
"""

from waggle.agents.race import Failure
from waggle.agents.retelling import Passage
from waggle.choice.candidates import Brought, Candidate
from waggle.choice.checks import Check
from waggle.choice.question import Answer, Value
from waggle.choice.rulings import Rejection, Ruling
from waggle.choice.verdicts import Verdict, VerdictRecord
from waggle.choice.votes import Vote
from waggle.exam.final_checks import BroughtTest
from waggle.faces.web.serve import PageClosed
from waggle.git.trouble import Trouble
from waggle.history.tips import Finding
from waggle.onboarding.plan import Change
from waggle.ops.branch.combining import Combined
from waggle.ops.branch.landing import Landed
from waggle.ops.branch.shapes import BranchShape, NotFitting, TaskStanding
from waggle.ops.call import Durable
from waggle.ops.choice.applying import AppliedShape, Difference
from waggle.ops.choice.approving import Approvals, Decision, Rejected
from waggle.ops.choice.checking import Checked, CheckShape
from waggle.ops.choice.choosing import CheckpointShape, MadeRemark, Ruled, Shown, ShownRun
from waggle.ops.choice.publishing import CheckpointSaved, Published
from waggle.ops.choice.question import Asked, QuestionShape, SideShape
from waggle.ops.choice.review_diff import ReviewDiff
from waggle.ops.choice.shapes import CandidateShape, Choice, FailedCheck, PlaceShape
from waggle.ops.choice.voting import Voted
from waggle.ops.device.bug import BugReport
from waggle.ops.device.checkup import Diagnosis
from waggle.ops.device.doctor import Examined
from waggle.ops.device.large import LargeContent
from waggle.ops.device.setup import Initialised
from waggle.ops.device.sync import SpaceSynced, Synced
from waggle.ops.fact.facts import (
    FactConflicts,
    FactHistory,
    FactHit,
    FactHits,
    FactShape,
    FactsKnown,
    FactWritten,
    RegisterShape,
)
from waggle.ops.fact.files import BadLine, FactLine, FactsExported, FactsImported
from waggle.ops.files.files import (
    FileNews,
    FileRow,
    LineAtOnce,
    RestoredFile,
    SaveList,
    SaveRow,
    SharedItems,
    SharedList,
)
from waggle.ops.log.log import (
    Digest,
    EntryList,
    EntryShape,
    HeldList,
    HeldShape,
    LetGo,
    Rebuilt,
    SealResult,
    Verified,
)
from waggle.ops.log.stats import FailureRate, Stats
from waggle.ops.log.verify import Audit, Fork, Problem
from waggle.ops.member.agents import AgentShape
from waggle.ops.member.beats import Beaten, Joined, Left
from waggle.ops.member.members import Decreed, DecreeShape, MemberList, MemberShape
from waggle.ops.once.effects import (
    Approved,
    AskedFor,
    EffectRow,
    Effects,
    LedgerAt,
    RequestRow,
    Resolved,
)
from waggle.ops.once.once import Locked, Once
from waggle.ops.overview.prime import Prime, Section
from waggle.ops.overview.status import CandidateCount, LatestRace, RemoteShape, StatusShape
from waggle.ops.pages.queue_import import Imported, NotRead
from waggle.ops.pages.render import PageShape, Rendered
from waggle.ops.race.clean import Cleaned, LeftShape
from waggle.ops.race.result import RunShape
from waggle.ops.race.stopping import StoppedRace
from waggle.ops.race.transcript import Transcript
from waggle.ops.task.claims import Released, Taken
from waggle.ops.task.lists import ClaimShape, TaskDetail, TaskRows
from waggle.ops.task.shapes import ConflictShape, Lost, TaskRow, TaskShape, WriteShape
from waggle.ops.task.tasks import TaskAdded, TaskList, TaskWritten
from waggle.ops.work.answering import Answered, ResumedRun
from waggle.ops.work.cost import CostOf, Costs
from waggle.ops.work.morning import Morning, Resting, WaitingTask
from waggle.ops.work.pausing import Paused
from waggle.ops.work.plan import Planned, ProposedShape
from waggle.ops.work.remarking import SentBack
from waggle.ops.work.work import Worked
from waggle.state.agent_questions import RunAnswer, RunQuestion
from waggle.state.asks import AskEnd
from waggle.state.branch import ResultBreaks, ResultChosen, ResultLanded, TreeCheck, TreeClaim
from waggle.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.state.costs import Cost
from waggle.state.effects import EffectApproval, EffectEnd, EffectRequest
from waggle.state.facts import FactAssert, FactRetract
from waggle.state.members import Join, Leave
from waggle.state.pauses import WorkPause
from waggle.state.remarks import Remark
from waggle.state.runs import Checkpoint, RunEnd, RunPlan
from waggle.state.shared_texts import FileOffer, FileSave
from waggle.state.similar import Similar
from waggle.state.task_kinds import TaskAdd, TaskBound, TaskEdit, TaskRemove
from waggle.state.task_lists import Counts, Needed
from waggle.store.unpushed import Waiting
from waggle.sync.beats import Carried
from waggle.sync.exchange import Exchanged, First, Report
from waggle.sync.spread import Part
from waggle.view.trust import Admit, Distrust, Hear, Trust
from waggle.worktree.change import Obeyed

__all__ = [
    "Admit",
    "AgentShape",
    "Answer",
    "Answered",
    "AppliedShape",
    "Approvals",
    "Approved",
    "AskEnd",
    "Asked",
    "AskedFor",
    "Audit",
    "BadLine",
    "Beaten",
    "BranchShape",
    "Brought",
    "BroughtTest",
    "BugReport",
    "Candidate",
    "CandidateCount",
    "CandidateShape",
    "Carried",
    "Change",
    "Check",
    "CheckShape",
    "Checked",
    "Checkpoint",
    "CheckpointSaved",
    "CheckpointShape",
    "Choice",
    "ClaimShape",
    "Cleaned",
    "Combined",
    "ConflictShape",
    "Cost",
    "CostOf",
    "Costs",
    "Counts",
    "Decision",
    "DecreeShape",
    "Decreed",
    "Diagnosis",
    "Difference",
    "Digest",
    "Distrust",
    "Durable",
    "EffectApproval",
    "EffectEnd",
    "EffectRequest",
    "EffectRow",
    "Effects",
    "EntryList",
    "EntryShape",
    "Examined",
    "Exchanged",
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
    "Fork",
    "Hear",
    "HeldList",
    "HeldShape",
    "Imported",
    "Initialised",
    "Join",
    "Joined",
    "Landed",
    "LargeContent",
    "LatestRace",
    "Leave",
    "LedgerAt",
    "Left",
    "LeftShape",
    "LetGo",
    "LineAtOnce",
    "Locked",
    "Lost",
    "MadeRemark",
    "MemberList",
    "MemberShape",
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
    "Prime",
    "Problem",
    "ProposedShape",
    "Published",
    "QuestionShape",
    "Rebuilt",
    "RegisterShape",
    "Rejected",
    "Rejection",
    "Released",
    "Remark",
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
    "ResumedRun",
    "ReviewDiff",
    "Ruled",
    "Ruling",
    "RunAnswer",
    "RunEnd",
    "RunPlan",
    "RunQuestion",
    "RunShape",
    "SaveList",
    "SaveRow",
    "SealResult",
    "Section",
    "SentBack",
    "SharedItems",
    "SharedList",
    "Shown",
    "ShownRun",
    "SideShape",
    "Similar",
    "SpaceSynced",
    "Stats",
    "StatusShape",
    "StoppedRace",
    "Synced",
    "Taken",
    "TaskAdd",
    "TaskAdded",
    "TaskBound",
    "TaskClaim",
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
    "Trouble",
    "Trust",
    "Value",
    "Verdict",
    "VerdictRecord",
    "Verified",
    "Vote",
    "Voted",
    "Waiting",
    "WaitingTask",
    "WorkPause",
    "Worked",
    "WriteShape",
]
