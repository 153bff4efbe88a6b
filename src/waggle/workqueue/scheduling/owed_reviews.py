"""Why a task waits for the reviewer, and how a person can end the wait. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.agents.records.query_costs import FailedReview
from waggle.base.actions import Reason, TextChoice, TextInput, UserAction
from waggle.base.utils.text import join_sentences, shorten_id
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
    cause = f"The reviewer has not reviewed candidate {name} yet, so it cannot land."
    if failures:
        cause = join_sentences(
            f"The reviewer could not review candidate {name}, so it cannot land yet.",
            _describe_failures(failures),
        )
    outcome = "accept the change without a review"
    approve = build_approve_action(candidate, "Approve unreviewed", outcome)
    work = _build_review_action("try the review again" if failures else "have the change reviewed")
    return Reason(cause, (approve, work))


def _explain_due_comparison(
    task: str, candidates: Sequence[str], failures: Sequence[FailedReview]
) -> Reason:
    cause = "This task's candidates have not been compared yet, so none of them can land."
    work = _build_work_action("have a worker compare them")
    if failures:
        cause = join_sentences(
            "The reviewer could not compare this task's candidates, so none of them can land yet.",
            _describe_failures(failures),
        )
        work = _build_review_action("try the comparison again")
    names = map(shorten_id, candidates)
    choices = tuple(TextChoice(value=name, label=f"Take {name}") for name in names)
    approve = UserAction(
        label="Approve",
        command="approve",
        text=TextInput(caption="Candidate", placeholder="CANDIDATE", choices=choices),
        outcome="pick one of the candidates yourself, without waiting for the comparison",
    )
    return Reason(cause, (approve, work, build_choose_action(task, "list the candidates")))


def _build_work_action(outcome: str) -> UserAction:
    return UserAction(label="Start a worker that has a reviewer", command="work", outcome=outcome)


def _build_review_action(outcome: str) -> UserAction:
    reviewer = TextInput(caption="The reviewing agent", option="reviewer", placeholder="AGENT")
    return replace(_build_work_action(outcome), text=reviewer)


def _describe_failures(failures: Sequence[FailedReview]) -> str:
    """Return the latest reason of each agent among `failures`."""
    latest = {failure.command: failure.reason for failure in failures}
    return join_sentences(*latest.values())
