"""Finish a task whose agent has only edited shared files, unless the task needs more.

A note can also be an agent's excuse for work that it has not done. So it finishes a task only after
all attempts have ended, if none of them has changed the repository and no test fails without that.
Where changes are reviewed, so are these edits.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from waggle.agents.records.charges import build_charged_draft
from waggle.agents.records.runs import Run, RunEnd, list_runs
from waggle.agents.reviews import hidden_tests
from waggle.agents.reviews.reviewer import ReviewerVote
from waggle.agents.runs import edit_checkpoints, edit_offers, reports
from waggle.agents.runs.attempt import read_shared_only_mark, remove_shared_only_mark
from waggle.agents.runs.edit_offers import FileEdits
from waggle.agents.runs.run_context import build_agent_identity
from waggle.base.errors import NotFoundError
from waggle.base.utils.text import format_test_names, join_sentences, shorten_id
from waggle.core.events import Event
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.task_lists import is_forge_task
from waggle.core.state.tasks import Task, find_task, read_task_fields
from waggle.core.votes.ballot import read_ballot
from waggle.core.votes.briefings import Risk
from waggle.core.winners.chosen_answers import list_current_hashes
from waggle.core.winners.publishing import Claims, publish_content
from waggle.testrunner.suites.suite_run import SuiteRun

_BOOKKEEPER = Agent(name="waggle")
EditReview = Callable[[Run, FileEdits], Awaitable[ReviewerVote | None]]
"""Returns a reviewer's vote on the edits of a run, or None if a person has to decide instead."""
ApprovalRule = Callable[[Iterable[str], Risk | None], bool]
"""Returns whether the project wants a person to approve a change to these paths with this grade."""


async def finish_shared_only_task(
    space: LocalSpace,
    task_id: str,
    run_base_tests: Callable[[Run], Awaitable[SuiteRun]],
    on_event: Callable[[Event], None],
    review: EditReview | None,
    requires_approval: ApprovalRule,
) -> None:
    """Mark a task as done if the rule allows it, or say why not. No agent may be working on it.

    `run_base_tests` runs the task's tests on the commit that a run started from. `review` is None
    if a change would not be reviewed either.
    """
    run = _find_shared_only_run(space, task_id)
    if run is None:
        return
    try:
        edits = edit_checkpoints.read_run_edits(space, task_id, run.label, space.replica)
    except NotFoundError as error:
        message = (
            f"{run.name}'s edits to shared files were not applied, because waggle could not read "
            f"them: {error.message}."
        )
        on_event(Event(event="warning", task=task_id, message=message))
        return
    if not edits:
        return
    task = find_task(space.refresh_view(), task_id)
    refusal = _explain_need_for_change(space, task) or _explain_failures(await run_base_tests(run))
    vote = None
    if review and not refusal:
        vote = await review(run, edits)
    if vote and vote.rejects:
        refusal = f"The reviewer {vote.by.name} rejected them, and said: {vote.reason}"
        remove_shared_only_mark(space, run)  # a second review must not overrule this one
    elif _find_shared_only_run(space, task_id) != run:  # the task has changed in the meantime
        return
    task = find_task(space.refresh_view(), task_id)
    paths = edit_offers.format_edited_paths(list(edits))
    if refusal := refusal or _explain_need_for_change(space, task):
        message = join_sentences(
            f"{run.name} edited only shared files ({paths}), and waggle did not apply those edits.",
            refusal,
        )
        on_event(Event(event="warning", task=task.id, message=message))
        return
    is_unreviewed = review is not None and vote is None
    is_from_outside = space.is_enrolled or is_forge_task(space.refresh_view(), task.id)
    is_held = requires_approval(edits, vote.risk if vote else None)
    needs_person = task.body.review or is_unreviewed or is_from_outside or is_held
    _publish_result(space, task, run, edits, on_event, needs_person=bool(needs_person))


def _publish_result(
    space: LocalSpace,
    task: Task,
    run: Run,
    edits: FileEdits,
    on_event: Callable[[Event], None],
    *,
    needs_person: bool,
) -> None:
    """Publish `edits` as a candidate, and close `task` with it unless it `needs_person`."""
    paths = edit_offers.format_edited_paths(list(edits))
    summary = f"made no changes to the repository, and edited only shared files: {paths}"
    author = build_agent_identity(run, None)
    key = f"race/{task.id[:16]}/{run.slot}/shared"
    candidate = publish_content(
        space, task, author, text=summary, files={}, claims=Claims(), key=key, raced=True
    ).id
    edit_offers.publish_edits(space, edits, candidate, author)
    if needs_person:
        accept = f"waggle task done {shorten_id(task.id)} --result {shorten_id(candidate)}"
        question = (
            f"The agent {summary}. To accept those edits as the task's result, run `{accept}`."
        )
        # Another attempt would repeat it. The stored question also goes into later prompts.
        stored = f"The agent {summary}. `{accept}` accepts that."
        reports.record_question(space, run, stored, author)
        on_event(Event(event="notice", task=task.id, message=question))
        return
    heads = read_task_fields(space.refresh_view(), task.id, "state")["state"].heads
    over = tuple(head.id for head in heads)
    done = TaskEdit(task=task.id, over=over, state="done", result=candidate)
    end = build_charged_draft(space, _build_run_end(run, candidate))
    space.append_all([Draft(body=done), end], _BOOKKEEPER)
    edit_checkpoints.drop_run_edits(space, task.id, run.label)
    on_event(
        Event(event="notice", task=task.id, message=f"The task is done. {run.name} {summary}.")
    )


def _find_shared_only_run(space: LocalSpace, task_id: str) -> Run | None:
    """Return the last local run that only edited shared files for an open task's current text."""
    db = space.refresh_view()
    for run in reversed(list_runs(db, task_id, space.replica)):
        if run.status != "empty":
            continue
        text_hash = read_shared_only_mark(space, run)
        if text_hash is None:
            continue
        task = find_task(db, task_id)
        if task.state == "open" and text_hash in list_current_hashes(space, task):
            return run
    return None


def _explain_need_for_change(space: LocalSpace, task: Task) -> str:
    """Return what shows that `task` asks for a change to the repository, or ""."""
    view = space.read_snapshot()
    for candidate in read_ballot(view, task.id, with_track_records=False).candidates:
        if candidate.commit and view.trusts(candidate.author):
            return (
                "Another attempt at the task changes the repository, so those edits alone do not "
                "complete it."
            )
    has_hidden_tests = hidden_tests.load_hidden_tests(space, task.id) is not None
    if has_hidden_tests or hidden_tests.were_run_for_task(space, task.id):
        return "The task has hidden tests, which only a change to the repository can pass."
    return ""


def _explain_failures(base: SuiteRun) -> str:
    if base.setup_error:
        return "The task's tests could not run, so waggle cannot tell whether the task is done."
    if any(result.timed_out for result in base.commands.values()):
        return "The task's tests timed out, so waggle cannot tell whether the task is done."
    failed = [command for command, result in base.commands.items() if result.exit]
    if failing := sorted(base.failing) or failed:
        return f"The task is not done while these tests fail: {format_test_names(failing, 3)}."
    return ""


def _build_run_end(run: Run, candidate: str) -> RunEnd:
    """Return the end of `run` again, now that it has a result and is no failed attempt."""
    return RunEnd(
        task=run.task,
        slot=run.slot,
        status="done",
        exit=run.exit,
        duration_ms=run.duration_ms,
        candidate=candidate,
        note=run.note,
        tokens=run.tokens,
        cost_microusd=run.cost_microusd,
        model=run.used_model,
        session=run.session,
    )
