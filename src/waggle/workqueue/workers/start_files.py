"""The earlier work that an attempt's files start with, and what its prompt says about them."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.runs.rebases import adds_conflict_markers, apply_change
from waggle.base.git.locate import Repository
from waggle.isolation.worktree.diff import format_diff_for_prompt
from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.scheduling.other_work import describe_rebase_start

_REJECTED_CHANGE_PROMPT = """\


Your files already contain the rejected change of an earlier attempt, uncommitted. Correct it or
replace it. Whatever you keep of it becomes part of your change."""
_INTERRUPTED_PROMPT = """\


An earlier attempt at this task was interrupted, and its changes may already be in your directory.
Check what is there, and do only what is missing."""
_CONFLICTING_PROGRESS_PROMPT = """\


The work of the last attempt is not in your files, because it conflicts with later changes. Reuse
what still fits of it:

{}"""
_FRESH_START_PROMPT = "\n\nYou start afresh: your files contain nothing of the earlier attempts."


def prepare_start_commit(
    repository: Repository, base: str, plan: AttemptPlan
) -> tuple[str | None, AttemptPlan]:
    """Return the commit with earlier work to start from, if any, and `plan` adjusted to it.

    Only the merge onto `base` shows what the files will hold, so the planner cannot say it.
    """
    rebased = None
    if plan.rebased_change:
        # A plain command may just repeat its change, but not what people have added to that.
        if command_lines.is_client(plan.agent) or plan.shared_commit:
            rebased = apply_change(repository, plan.rebased_change, base)
        plan = _add_text(plan, describe_rebase_start(repository, plan.rebased_change, rebased))
    if rebased:
        plan = replace(plan, unmerged=rebased.unmerged)
    change = plan.initial_change
    progress = change and apply_change(repository, change, base)
    if change and progress and (progress.marked or progress.unmarked):
        plan = _drop_conflicting_progress(plan, format_diff_for_prompt(repository, *change))
    elif progress and progress.commit != base:
        if not rebased and adds_conflict_markers(repository, base, progress.commit):
            # A rebase left them. Unless they are staged, `--theirs` drops the task's side.
            plan = replace(plan, unmerged=())
        return progress.commit, _describe_applied_progress(plan)
    if rebased:
        return rebased.commit, replace(plan, initial_change=None)
    if plan.follows_failure:
        plan = _add_text(plan, _FRESH_START_PROMPT)
    return None, plan


def _describe_applied_progress(plan: AttemptPlan) -> AttemptPlan:
    if plan.follows_interruption:
        return _add_text(plan, _INTERRUPTED_PROMPT)
    if plan.continues_rejected:
        return _add_text(plan, _REJECTED_CHANGE_PROMPT)
    return plan


def _drop_conflicting_progress(plan: AttemptPlan, diff: str) -> AttemptPlan:
    """Return `plan` with its change to continue, whose `diff` is given, only in its prompt."""
    if diff not in plan.extra_prompt:  # the prompt already shows a change that is out of date
        plan = _add_text(plan, _CONFLICTING_PROGRESS_PROMPT.format(diff))
    return replace(plan, initial_change=None, has_conflicting_progress=True)


def _add_text(plan: AttemptPlan, text: str) -> AttemptPlan:
    return replace(plan, extra_prompt=plan.extra_prompt + text)
