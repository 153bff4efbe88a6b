"""Run a question's check for a command, outside a race or a worker."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.agents.reviews.answer_check import CheckRun, ConclusionChecker
from waggle.base.errors import WaggleError
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.text import shorten_id
from waggle.core.state.tasks import Task
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.workqueue.settings.task_suite import build_task_suite


def check_conclusions(
    context: Context, task: Task, answers: Sequence[BallotCandidate], timeout_s: float | None = None
) -> list[CheckRun]:
    """Run the check of `task` on `answers`, and record each outcome.

    Raise `not_allowed` for another device's task, and `environment` if the check gives no verdict.
    """
    if not context.is_task_from_this_device(task):
        raise WaggleError(
            "not_allowed",
            "the task's check was not run, because the task was added on another device, and "
            "waggle does not run another device's commands unless you ask",
            "If you trust that device, run the check with `waggle race --resume --task "
            f"{shorten_id(task.id)}`.",
        )
    leaderboard.require_base_commit(context.space, task)
    base = task.body.base or resolve_head_commit(context.cwd_repository)
    with ScratchDir(context.worktrees_dir).use_temporarily() as directory:
        suite = build_task_suite(
            context.checkout, context.space, task, directory, timeout_s=timeout_s
        )
        checker = ConclusionChecker(
            space=context.space,
            task=task,
            base=base,
            environments=suite.environments,
            directory=directory,
            timeout_s=suite.settings.timeout_s,
        )

        async def check_all() -> list[CheckRun]:
            return [await checker.check(answer) for answer in answers]

        return context.run_async(check_all())
