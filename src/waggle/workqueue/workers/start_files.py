"""The earlier work that an attempt's files start with, and what its prompt says about them."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.runs.rebases import adds_conflict_markers, apply_change
from waggle.base.git.locate import Repository
from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.scheduling.other_work import describe_rebase_start

_REJECTED_CHANGE_PROMPT = """\


Your files already contain the rejected change of an earlier attempt, uncommitted. Correct it or
replace it. Whatever you keep of it becomes part of your change."""
_FRESH_START_PROMPT = "\n\nYou start afresh: your files contain nothing of the earlier attempts."


def prepare_start_commit(
    repository: Repository, base: str, plan: AttemptPlan
) -> tuple[str | None, AttemptPlan]:
    """Return the commit with earlier work to start from, if any, and `plan` adjusted to it.

    Only the merge onto `base` shows what the files will hold, so the planner cannot say it.
    """
    rebased = None
    if plan.rebased_change:
        if command_lines.is_client(plan.agent):  # a plain command may just repeat its change
            rebased = apply_change(repository, plan.rebased_change, base)
        request = describe_rebase_start(repository, plan.rebased_change, rebased)
        plan = replace(plan, extra_prompt=plan.extra_prompt + request)
    if rebased:
        plan = replace(plan, unmerged=rebased.unmerged)
    progress = plan.initial_change and apply_change(repository, plan.initial_change, base)
    if progress and progress.commit != base and not (progress.marked or progress.unmarked):
        if plan.continues_rejected:
            plan = replace(plan, extra_prompt=plan.extra_prompt + _REJECTED_CHANGE_PROMPT)
        if not rebased and adds_conflict_markers(repository, base, progress.commit):
            # A rebase left them. Unless they are staged, `--theirs` drops the task's side.
            plan = replace(plan, unmerged=())
        return progress.commit, plan
    if rebased:
        return rebased.commit, replace(plan, initial_change=None)
    if plan.follows_failure:
        plan = replace(plan, extra_prompt=plan.extra_prompt + _FRESH_START_PROMPT)
    return None, plan
