"""The options of `plan` that make the plan a goal, which is checked after each round."""

from __future__ import annotations

from typing import Annotated

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.clock import GOAL_ROUNDS_MAX
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import opt
from waggle.interfaces.commands.tasks import goal_trial
from waggle.interfaces.commands.tasks.goal_trial import GoalTrial
from waggle.workqueue.goals.rounds import DEFAULT_ROUNDS, GoalTerms
from waggle.workqueue.integration.goal_chains import GoalTest
from waggle.workqueue.settings.suite_config import TestOptions

RoundsOpt = Annotated[
    int | None,
    opt(
        "after the tasks are done, check whether the goal is met and add tasks for what is "
        "missing, for at most N rounds in all",
        "N",
        minimum=1,
        maximum=GOAL_ROUNDS_MAX,
    ),
]
GoalTestOpt = Annotated[str | None, opt("a command that must pass for the goal to be met", "CMD")]
GoalWorkOpt = Annotated[
    tuple[str, ...],
    opt(
        "files whose changes by agents the goal's test should use, although it would normally "
        "ignore them",
        "GLOB",
    ),
]
GoalProtectOpt = Annotated[
    tuple[str, ...],
    opt("further files whose changes by agents the goal's test should ignore", "GLOB"),
]


class GoalRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The goal and those options, as the user gave them."""

    text: str
    rounds: int | None
    test: str | None
    work: tuple[str, ...]
    protect: tuple[str, ...]


def build_terms(
    context: Context, request: GoalRequest, access: TestOptions
) -> tuple[GoalTerms | None, GoalTrial | None]:
    """Return how the goal is checked, if it is, and how its test does before the work."""
    if not request.text.strip():
        raise WaggleError(
            "usage", "the goal is empty", "Describe what you want to achieve. Nothing was started."
        )
    if request.test is None and (request.work or request.protect):
        raise WaggleError(
            "usage",
            "nothing was started, because --work and --protect apply to a goal's test, and you "
            "gave no --goal-test",
            "Add --goal-test CMD, or omit them.",
        )
    if request.rounds is None and request.test is None:
        return None, None
    goal_trial.refuse_secrets(context, request.text)
    terms = GoalTerms(
        text=request.text,
        rounds_max=request.rounds or DEFAULT_ROUNDS,
        work=context.make_globs_root_relative(request.work),
        protect=context.make_globs_root_relative(request.protect),
        readable=access.readable,
    )
    if request.test is None:
        return terms, None
    command = goal_trial.prepare_command(context, request.test)
    test = GoalTest(command=command, work=terms.work, protect=terms.protect)
    head = resolve_head_commit(context.cwd_repository)
    run, trial = goal_trial.try_goal_test(context, test, head, access)
    return msgspec.structs.replace(terms, test=command, first_run=run), trial


def confirm_doubtful_test(context: Context, trial: GoalTrial) -> None:
    """Let a user at a terminal stop before the planner is paid for a test that shows nothing."""
    if not (context.interactive and trial.is_doubtful):
        return
    if not context.confirm("Plan the goal with this test anyway?"):
        raise WaggleError(
            "failed",
            "no agent was started, because you declined to plan with this test",
            "Correct and commit the test, and run the command again.",
        )
