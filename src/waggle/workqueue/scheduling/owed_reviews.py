"""Why a task waits for the reviewer, and how a person can end the wait. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.agents.records.query_costs import FailedReview
from waggle.base.actions import Reason, TextChoice, TextInput, UserAction
from waggle.base.utils.text import shorten_id
from waggle.core.task_actions import TaskNotice, build_approve_action, build_choose_action
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.model import QueueState


def explain_owed_review(queue_state: QueueState, branch: Branch, task: str) -> TaskNotice | None:
    """Return which comparison or review `task` waits for, if any."""
    if task in queue_state.uncompared:
        candidates = queue_state.uncompared[task]
        failures = queue_state.list_failed_comparisons(task, candidates)
        return TaskNotice(_explain_due_comparison(task, candidates, failures))
    if due := branch.due_reviews.get(task):
        reason = explain_due_review(due, queue_state.list_failed_reviews(due))
        return TaskNotice(reason, candidate=due)
    return None


def explain_due_review(candidate: str, failures: Sequence[FailedReview] = ()) -> Reason:
    """Return that `candidate` waits for the reviewer."""
    name = shorten_id(candidate)
    cause = f"the reviewer has not seen {name} yet"
    if failures:
        cause = f"the review of {name} is still owed ({_describe_failures(failures)})"
    approve = build_approve_action(candidate, "Approve unreviewed", "accepts it without a review")
    return Reason(cause, (approve, _build_work_action("with a reviewer has it reviewed")))


def _explain_due_comparison(
    task: str, candidates: Sequence[str], failures: Sequence[FailedReview]
) -> Reason:
    cause = "its candidates have not been compared yet"
    work = _build_work_action("compares them")
    if failures:
        cause = "the reviewer still owes the comparison of its candidates"
        cause += f" ({_describe_failures(failures)})"
        work = _build_work_action("with a reviewer asks again")
    names = map(shorten_id, candidates)
    choices = tuple(TextChoice(value=name, label=f"Take {name}") for name in names)
    approve = UserAction(
        label="Approve",
        command="approve",
        text=TextInput(caption="Candidate", placeholder="CANDIDATE", choices=choices),
        outcome="takes one without a comparison",
    )
    return Reason(cause, (approve, work, build_choose_action(task, "lists them")))


def _build_work_action(outcome: str) -> UserAction:
    return UserAction(label="Start a worker that has a reviewer", command="work", outcome=outcome)


def _describe_failures(failures: Sequence[FailedReview]) -> str:
    """Return the latest reason of each agent among `failures`."""
    latest = {failure.command: failure.reason for failure in failures}
    return "; ".join(latest.values())
