"""The rules for people's decisions that have crossed between devices. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction
from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.state.decision_text import add_reason, describe_no
from waggle.core.state.pauses import PAUSE_SUBJECT
from waggle.core.task_actions import (
    build_approve_action,
    build_reject_action,
    build_remove_action,
    build_reopen_action,
)
from waggle.workqueue.attention.facts import AttentionFacts, LateNo
from waggle.workqueue.attention.items import AttentionItem, build_item, build_item_id
from waggle.workqueue.effects.obstacles import list_request_actions

_WHY_LATE = (
    "The device that did it had not synced that decision yet, or does not trust its author as an "
    "operator."
)


def add_blocked_yeses(items: Sequence[AttentionItem], facts: AttentionFacts) -> list[AttentionItem]:
    """Return `items` with each blocked yes, as a part of its subject's item or as a new one."""
    marked = [_add_blocked_yes(item, facts) for item in items]
    listed = {item.notice_id for item in marked}
    for subject, blocked in facts.blocked_yeses.items():
        if blocked.actions and blocked.id not in listed:
            listed.add(blocked.id)
            reason = Reason(add_reason(blocked.text, blocked.no), blocked.actions)
            item = build_item("decision conflict", subject, blocked.title, reason)
            since_ms = max(blocked.yes.made_ms, blocked.no.made_ms)
            marked.append(replace(item, task=blocked.task or None, since_ms=since_ms))
    return marked


def _add_blocked_yes(item: AttentionItem, facts: AttentionFacts) -> AttentionItem:
    """Return `item` as news, if someone believes that their yes has settled it."""
    for subject in _list_subjects(item):
        if blocked := facts.blocked_yeses.get(subject):
            text = blocked.text
            if blocked.no.reason not in item.cause:
                text = add_reason(text, blocked.no)
            return replace(_extend_cause(item, text), notice_id=blocked.id, is_own_decision=False)
    return item


def add_ignored_decisions(item: AttentionItem, facts: AttentionFacts) -> AttentionItem:
    """Return `item` with what a colleague has decided on it, since that would stop nothing."""
    if item.kind in {"review", "effect"}:
        for subject in _list_subjects(item):
            if text := facts.ignored_decisions.get(subject):
                return _extend_cause(item, text)
    return item


def _list_subjects(item: AttentionItem) -> list[str]:
    if item.kind == "paused":
        return [PAUSE_SUBJECT]
    request = item.effect.request if item.effect else None
    return list(filter(None, (item.candidate, request, item.subject, item.task)))


def _extend_cause(item: AttentionItem, text: str) -> AttentionItem:
    cause = join_sentences(item.cause, text)
    return replace(item, cause=cause, summary=join_sentences(cause, item.action))


def list_change_choices(change: str, task: str, *, is_withdrawn: bool) -> tuple[UserAction, ...]:
    """Return the actions that confirm a no to `change`, and that override it."""
    confirm = replace(build_reject_action(change), outcome="confirm the no")
    if is_withdrawn:
        return confirm, build_reopen_action(task)
    return confirm, build_approve_action(change, outcome="approve the change after all")


def list_request_choices(request: str, task: str, *, is_withdrawn: bool) -> tuple[UserAction, ...]:
    """Do as `list_change_choices` for the effect of `request`."""
    approve, deny = list_request_actions(request, "let it run after all")
    confirm = replace(deny, outcome="confirm the no")
    if is_withdrawn:
        return confirm, build_reopen_action(task)
    return confirm, approve


def list_task_choices(task: str) -> tuple[UserAction, ...]:
    """Do as `list_change_choices` for a task that an edit has kept."""
    return build_remove_action(task, "Remove", "remove the task after all"), build_reopen_action(
        task
    )


def build_late_item(late: LateNo, replica: str) -> AttentionItem:
    """Return the item for a no that came too late, as the device `replica` shows it."""
    if late.change:
        subject, reason = late.change, _explain_landed_change(late, replica)
    else:
        subject, reason = late.request, _explain_started_effect(late, replica)
    item = build_item("too late", subject, late.title, reason)
    return replace(
        item,
        id=build_item_id(item.kind, subject, late.no.id),
        since_ms=late.no.made_ms,
        task=late.task,
        candidate=late.change or None,
    )


def _explain_landed_change(late: LateNo, replica: str) -> Reason:
    event = describe_no(late.no, f"change {shorten_id(late.change)}", replica)
    cause = (
        f"A decision arrived too late: {event}, but the change has landed all the same. {_WHY_LATE}"
    )
    reject = build_reject_action(late.change)
    keep = build_approve_action(late.change, "Keep it", "keep the change")
    if late.fate == "reverting":
        fate = "The next landing will revert the change."
        reject = replace(reject, label="Confirm", outcome="confirm the rejection")
    elif late.fate == "gone":
        fate = "The change is no longer on its branch, but check whether anything has used it."
        reject = replace(reject, label="Dismiss", outcome="end this notice")
        keep = build_approve_action(late.change, "Land it again", "let the change land again")
    else:
        fate = "The change stays on its branch unless you reject it now."
        reject = replace(reject, outcome="have the next landing revert the change")
    return Reason(join_sentences(add_reason(cause, late.no), fate), (reject, keep))


def _explain_started_effect(late: LateNo, replica: str) -> Reason:
    event = describe_no(late.no, "this effect", replica)
    cause = (
        f"A decision arrived too late: {event}, but the effect has started all the same. "
        f"{_WHY_LATE} "
        "waggle does not undo an effect, so check what it did, and correct that yourself."
    )
    dismiss = UserAction(
        label="I have dealt with it",
        command="effects approve",
        operands=(shorten_id(late.request),),
        options=(("refuse", ""),),
        outcome="end this notice once you have done that",
    )
    return Reason(add_reason(cause, late.no), (dismiss,))
