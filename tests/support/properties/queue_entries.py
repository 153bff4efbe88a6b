"""Random entries of the kinds that `waggle.workqueue` declares: trees, landings and forges."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec
from tests.support.properties import task_entries
from tests.support.properties.sample_ids import TESTS, TREES

from waggle.core.log.format.entry import Body
from waggle.workqueue.records.branch import (
    LandingEntry,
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
    FeedbackComment,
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

if TYPE_CHECKING:
    from tests.support.properties.worlds import EntryGenerator


def _forge_task(world: EntryGenerator) -> ForgeTask:
    fields = msgspec.structs.asdict(task_entries.add(world))
    return ForgeTask(**fields, forge="gitea", repository="o/r", number=world.random.randrange(1, 3))


def _forge_account(world: EntryGenerator) -> ForgeAccount:
    return ForgeAccount(repository_id="1@1", login=world.random.choice(("bot", "app[bot]")))


def _forge_link(world: EntryGenerator) -> ForgeLink:
    return ForgeLink(task=world.task(), hold=world.random.choice(("", "its text\nchanged")))


def _forge_pull(world: EntryGenerator) -> ForgePull:
    task, number = world.task(), world.random.randrange(1, 3)
    state: Any = world.random.choice(("open", "merged", "closed"))
    return ForgePull(
        task=task, number=number, branch="b", candidate=world.candidate(task), state=state
    )


def _forge_feedback(world: EntryGenerator) -> ForgeFeedback:
    task = world.task()
    return ForgeFeedback(
        task=task,
        candidate=world.candidate(task),
        pull=1,
        feedback_key=world.random.choice("ab"),
        source="review",
        comments=(FeedbackComment(text="rename this", path="calc.py", line=2),),
    )


def _forge_revision(world: EntryGenerator) -> ForgeRevision:
    task, slot = world.task(), world.random.randrange(1, 3)
    return ForgeRevision(task=task, slot=slot, candidate=world.candidate(task), feedback=("a",))


def _tree_claim(world: EntryGenerator) -> TreeClaim:
    choice = world.random.choice
    return TreeClaim(tree=choice(TREES), tests=choice(TESTS), lease_s=choice((60, 900)))


def _tree_check(world: EntryGenerator) -> TreeCheck:
    choice = world.random.choice
    return TreeCheck(tree=choice(TREES), tests=choice(TESTS), exit=choice((0, 0, 1)), ran=3)


def _breaks(world: EntryGenerator) -> ResultBreaks:
    choice = world.random.choice
    return ResultBreaks(
        candidate=world.candidate(), without=choice(TREES), tree=choice(TREES), failing=("test_a",)
    )


def _merge_review(world: EntryGenerator) -> MergeReview:
    objection = world.random.choice(("", "both set the limit"))
    return MergeReview(
        candidate=world.candidate(), lines="0" * 32, reviewer="agent", objection=objection
    )


def _landing_step(kind: type[LandingEntry], world: EntryGenerator) -> LandingEntry:
    found = (world.candidate(), world.candidate())
    return kind(candidates=found, commit=world.random.choice(TREES), onto=_branch_name(world))


def _branch_name(world: EntryGenerator) -> str:
    return world.random.choice(("", "main", "release/1"))


def _task_target(kind: type[TargetAssign], world: EntryGenerator) -> TargetAssign:
    return kind(task=world.task(), onto=_branch_name(world))


def _target_seen(world: EntryGenerator) -> TargetSeen:
    commit = world.random.choice((None, *TREES))
    return TargetSeen(onto=_branch_name(world), default_at=commit, renamed_from=_branch_name(world))


def _set_add(world: EntryGenerator) -> TaskSetAdd:
    follows = world.random.choice((None, world.task()))
    tasks = (world.task(), world.task())
    return TaskSetAdd(slot=world.random.choice("ab"), tasks=tasks, follows=follows)


def _routine_define(world: EntryGenerator) -> RoutineDefine:
    digest, commit = world.random.choice(("", "ab")), world.random.choice(TREES)
    return RoutineDefine(name="brief", onto="main", commit=commit, digest=digest)


def _routine_period(world: EntryGenerator) -> RoutinePeriod:
    period_ms, task_set = world.random.randrange(3), world.random.choice((None, world.task()))
    return RoutinePeriod(name="brief", period_ms=period_ms, version=world.task(), set=task_set)


def _goal_check(world: EntryGenerator) -> GoalCheck:
    commit, passed = world.random.choice(TREES), world.random.random() < 0.5
    return GoalCheck(question=world.task(), basis="0" * 32, commit=commit, passed=passed)


GENERATORS: Mapping[type[Body], Callable[[EntryGenerator], Body]] = {
    ForgeTask: _forge_task,
    ForgeAccount: _forge_account,
    ForgeLink: _forge_link,
    ForgePull: _forge_pull,
    ForgeFeedback: _forge_feedback,
    ForgeRevision: _forge_revision,
    TreeClaim: _tree_claim,
    TreeCheck: _tree_check,
    ResultBreaks: _breaks,
    MergeReview: _merge_review,
    LandingStarted: partial(_landing_step, LandingStarted),
    LandingRefused: partial(_landing_step, LandingRefused),
    ResultLanded: partial(_landing_step, ResultLanded),
    ResultReoffered: partial(_landing_step, ResultReoffered),
    TargetAssign: partial(_task_target, TargetAssign),
    TargetMove: partial(_task_target, TargetMove),
    TargetSeen: _target_seen,
    TaskSetAdd: _set_add,
    TaskSetWithdraw: lambda world: TaskSetWithdraw(set=world.task()),
    RoutineDefine: _routine_define,
    RoutinePeriod: _routine_period,
    RoutineFailure: lambda world: RoutineFailure(set=world.task(), reason="it failed"),
    GoalRound: lambda world: GoalRound(set=world.task(), question=world.task()),
    GoalCheck: _goal_check,
    GoalEdit: lambda world: GoalEdit(question=world.task(), test=world.random.choice((None, "t"))),
    GoalRun: lambda world: GoalRun(
        question=world.task(), terms="0" * 32, tree=world.random.choice(TREES)
    ),
    GoalReport: lambda world: GoalReport(question=world.task(), state="met"),
    NoticeSent: lambda world: NoticeSent(subject=world.random.choice("ab")),
}
