"""Binds a form to what its page showed, so that it does nothing once that has changed.

Most forms name something that cannot change, such as a candidate or a request. The others name a
task, a branch or a key, and have a `shown` field with a digest of what the page showed for it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

import msgspec

from waggle.agents.races.open_questions import select_answerable_questions
from waggle.base.errors import NotFoundError, WaggleError
from waggle.core.ledger import requests
from waggle.core.ledger.effect_doubts import reread_ledger
from waggle.core.log.format.device_labels import format_device
from waggle.core.state.effect_tasks import list_current_reports
from waggle.core.state.tasks import find_task
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.interfaces.commands.landing.land import REVERT_MARK, describe_landing
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.effects.deployments import list_started_effects

if TYPE_CHECKING:
    from waggle.agents.records.agent_questions import AgentQuestion
    from waggle.core.log.space import LocalSpace
    from waggle.interfaces.commands.context import Context

_SUBJECTS = {
    "answer": "the request for input",
    "approve": "the question",
    "approve several": "one of these changes",
    "change": "this task",
    "effects approve": "this request",
    "effects resolve": "this effect",
    "land": "the merge queue",
    "question": "the tie-break",
    "resume": "the pause",
    "stop": "this goal",
    "task edit": "this task",
}


def digest_subject(subject: Iterable[str]) -> str:
    """Return the `shown` field for a `subject`, as a command passes it to `require_shown`."""
    return hashlib.sha256(msgspec.json.encode(list(subject))).hexdigest()


def digest_landing(candidates: Iterable[str], reverted: Iterable[str]) -> str:
    """Return the `shown` field for landing `candidates`, and reverting those in `reverted`."""
    return digest_subject(describe_landing(candidates, reverted))


def digest_item_landing(item: AttentionItem) -> str:
    """Return the `shown` field for the landing of `item`, which does not name what it reverts."""
    subject = describe_landing(item.to_land, ())
    if item.has_revert:
        subject.append(REVERT_MARK)
    return digest_subject(subject)


def digest_item(item: AttentionItem) -> str:
    """Return a value that changes with anything on which a decision about `item` is based."""
    texts = [item.id, item.cause, str(item.since_ms), item.action]
    return digest_subject([*texts, *item.to_land, digest_tie_break(item)])


def digest_tie_break(item: AttentionItem) -> str:
    """Return the `shown` field for the question and the answers of the tie-break `item`."""
    return digest_subject([item.call, *(option.value or "" for option in item.options)])


def digest_row(space: LocalSpace, task_id: str) -> str:
    """Return the `shown` field for a table's row: its text, and the answer that was approved.

    More samples leave it unchanged, because a form names the very answer that it accepts.
    """
    task = find_task(space.refresh_view(), task_id)
    decision = AnswerReader(space).read_decision(task)
    approved = decision.chosen.id if decision.chosen and decision.approved_ms else ""
    return digest_subject([task.id, task.prompt, approved])


def require_shown_row(space: LocalSpace, task: str, fields: Mapping[str, Sequence[str]]) -> None:
    """Raise `busy` unless the row `task` is as shown, or an old page could undo a decision."""
    shown = fields.get("shown", [""])[0]
    if shown and digest_row(space, task) != shown:
        raise WaggleError(
            "busy",
            "your answer was not saved, because the row has changed since the page showed it",
            "Load the row again to see it as it is now.",
        )


def list_answerable_questions(space: LocalSpace, task: str) -> list[AgentQuestion]:
    """Return the questions to which `waggle answer` would reply for `task`."""
    try:
        return select_answerable_questions(space, find_task(space.refresh_view(), task), None)
    except WaggleError:  # the command explains why there are none
        return []


def list_later_questions(space: LocalSpace, item: AttentionItem) -> list[AgentQuestion]:
    """Return the questions that a reply to `item` would also answer, and that it does not quote."""
    offered = {answer.text for answer in item.offered_answers}
    later = []
    for question in list_answerable_questions(space, item.task) if item.task else ():
        is_offered = question.is_answer and question.offered_text in offered
        if not is_offered and question.text not in item.cause:
            later.append(question)
    return later


def bind_to_shown(context: Context, command: str, fields: Mapping[str, Sequence[str]]) -> None:
    """Make `command` raise `busy` in `context` unless it acts on what the form's page showed."""
    shown = fields.get("shown", [""])[0]

    def require_shown(subject: Sequence[str]) -> None:
        if command == "land" and "item" in fields and REVERT_MARK in subject:
            subject = subject[: subject.index(REVERT_MARK) + 1]  # as in `digest_item_landing`
        if shown and digest_subject(subject) != shown:
            raise build_changed_error(command)

    if command == "approve" and "table" in fields:
        return  # `require_shown_row` has checked it
    context.require_shown = require_shown
    if command in {"effects resolve", "resume"} and shown:
        require_shown_item(context, command, shown)
    elif command == "effects approve" and "item" not in fields:
        request = fields.get("request", [""])[0]
        is_denial = list(fields.get("refuse", ())) == ["true"]
        if not (is_denial and can_withdraw_approval(context.space, request)):
            _require_unstarted_request(context.space, request)
            _require_undecided_request(context, request)
    elif command == "approve" and shown and "of" in fields:
        _require_shown_reviews(context, fields["of"], fields["shown"])


def _require_shown_reviews(
    context: Context, candidates: Sequence[str], digests: Sequence[str]
) -> None:
    """Raise `busy` unless all `candidates` wait as shown, or an old page could undo a rejection."""
    items = read_attention(context).items
    unchanged = {item.subject for item in items if digest_item(item) in digests}
    if not unchanged.issuperset(filter(None, candidates)):
        raise build_changed_error("approve several")


def require_shown_item(context: Context, command: str, digest: str) -> AttentionItem:
    """Return the item that has `digest`. Raise `busy` if it has changed or no longer waits."""
    if command == "effects resolve":
        reread_ledger(context.space)
    for item in read_attention(context).items:
        if digest_item(item) == digest:
            return item
    # An item can ask to approve a change as well as an answer.
    raise build_changed_error("item" if command == "approve" else command)


def can_withdraw_approval(space: LocalSpace, request: str) -> bool:
    """Return whether `request` is approved, and every report on its task says that it waits."""
    is_open = any(other.id == request for other in requests.iter_open_requests(space))
    if not is_open or not requests.is_approved(space, request):
        return False
    reports = [report.body for report in list_current_reports(space.read_snapshot())]
    tasks = {report.task for report in reports if report.request == request}
    states = {report.state for report in reports if report.task in tasks}
    # A device that has not seen the approval yet still reports the state before it.
    return bool(states) and states <= {"waiting", "needs approval", "refused"}


def _require_unstarted_request(space: LocalSpace, request: str) -> None:
    """Raise `busy` if the log shows a start under `request`, which no decision takes back."""
    for start, is_done in list_started_effects(space):
        if start.body.request == request:
            event = "has already run" if is_done else "was already started"
            detail = f". The effect {event} on device {format_device(start.replica)}"
            raise build_changed_error("effects approve", detail)


def _require_undecided_request(context: Context, name: str) -> None:
    """Raise `busy` unless the request `name` still waits. One for another text has another id."""
    try:
        request = requests.find_open_request(context.space, name)
    except NotFoundError as error:
        raise build_changed_error(
            "effects approve", ". The request for approval was replaced or has ended"
        ) from error
    # A later decision overrides an earlier one, so an old page could undo a denial.
    is_approved = requests.is_approved(context.space, request.id)
    if is_approved is not None:
        decision = "approved" if is_approved else "denied"
        raise build_changed_error("effects approve", f". The request was already {decision}")


def build_changed_error(command: str, detail: str = "") -> WaggleError:
    """Return the error for a form of `command` whose page is out of date."""
    subject = _SUBJECTS.get(command, "this item")
    return WaggleError(
        "busy",
        f"nothing was done, because {subject} has changed since the page showed it{detail}",
        "Read the latest version before you decide.",
    )
