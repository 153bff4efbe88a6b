"""When a worker may finish a task whose agent has only edited shared files."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial

from waggle.agents.records.runs import Run, list_runs
from waggle.agents.reviews.reviewer import ReviewerVote
from waggle.agents.reviews.shared_only_results import finish_shared_only_task
from waggle.agents.runs.edit_offers import FileEdits
from waggle.base.git.locate import Repository
from waggle.core.events import Event
from waggle.core.files.textmerge.merge import Text
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import list_active_claims
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes.verdicts import Verdict
from waggle.isolation.worktree import commits
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.workers.delivery import DeliveryContext
from waggle.workqueue.workers.task_runner import AttemptContext

_VERDICT = Verdict(
    kind="no_code_change",
    reason="The agent changed nothing in the repository, and edited only notes that agents share. "
    "No test fails without a change. Reject this unless the task asks for nothing more.",
)


async def finish_if_shared_only(attempts: AttemptContext, plan: AttemptPlan, claim: str) -> None:
    """Apply that rule after the agents under `claim` have ended, unless more attempts are due."""
    space, tests = attempts.space, attempts.delivery.tests
    if not plan.agent or not space.read_snapshot().has_entries("file_drafts"):
        return
    db = space.refresh_view()
    task = find_task(db, plan.task)
    active = list_active_claims(db, task.id, space.runtime.now_ms())
    if any(other.id != claim and not other.placeholder for other in active):
        return
    if sum(not run.is_pending for run in list_runs(db, task.id)) < task.body.attempts:
        return

    async def run_base_tests(run: Run) -> SuiteRun:
        runner = (await tests.with_extra_commands(task.body.tests)).runner
        return (await runner.test_commit(run.base or plan.base, "base")).suite

    delivery = attempts.delivery
    review = None
    if delivery.defers_reviews or delivery.reviewers.list_suitable([plan.agent]):
        review = partial(_review_edits, delivery, task, plan.base)
    attempts.bases.append(plan.base)  # keeps its environment
    try:
        await finish_shared_only_task(
            space,
            task.id,
            run_base_tests,
            attempts.listen,
            review,
            delivery.policy.requires_approval,
        )
    finally:
        attempts.bases.remove(plan.base)


async def _review_edits(
    delivery: DeliveryContext, task: Task, base: str, run: Run, edits: FileEdits
) -> ReviewerVote | None:
    """Show `edits` to a reviewer as a change between two commits that no ref will ever name."""
    reviewer = delivery.reviewers.select_available([run.command])
    if reviewer is None:
        return None
    space = delivery.space
    old_files = _write_blobs(space, {path: texts[0] for path, texts in edits.items()})
    new_files = _write_blobs(space, {path: texts[1] for path, texts in edits.items()})
    before = await asyncio.to_thread(_commit_files, space.repository, run.base or base, old_files)
    after = await asyncio.to_thread(_commit_files, space.repository, before, new_files)
    started = Event(event="reviewing", task=task.id, slot=run.slot, agent=run.name)
    return await delivery.request_review(reviewer, task, (before, after), _VERDICT, started)


def _write_blobs(space: LocalSpace, texts: Mapping[str, Text]) -> dict[str, str | None]:
    blobs: dict[str, str | None] = dict.fromkeys(texts)
    for path, text in texts.items():
        if text is not None:
            blobs[path] = space.objects.write_blob(text.encode())
    return blobs


def _commit_files(repository: Repository, base: str, blobs: Mapping[str, str | None]) -> str:
    """Commit `blobs` on top of `base`. A path without a blob is removed."""
    entries = "".join(f"100644 blob {oid}\t{path}\0" for path, oid in blobs.items() if oid)
    removed = [path.encode() for path, oid in blobs.items() if oid is None]
    tree = commits.write_modified_tree(repository, base, entries.encode(), removed)
    return commits.commit_tree(repository, tree, base, "Shared files")
