"""The rules for people's decisions that have crossed between devices. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction
from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.state.decision_text import add_reason, describe_no
from waggle.core.state.pauses import PAUSE_SUBJECT
from waggle.core.task_actions import build_approve_action, build_reject_action
from waggle.workqueue.attention.facts import AttentionFacts, LateNo
from waggle.workqueue.attention.items import AttentionItem, build_item, build_item_id


def add_blocked_yes(item: AttentionItem, facts: AttentionFacts) -> AttentionItem:
    """Return `item` as news, if someone believes that their yes has settled it."""
    if item.kind == "paused":
        subjects = [PAUSE_SUBJECT]
    else:
        request = item.effect.request if item.effect else None
        subjects = list(filter(None, (item.candidate, request, item.subject, item.task)))
    for subject in subjects:
        if blocked := facts.blocked_yeses.get(subject):
            cause = join_sentences(item.cause, blocked.text)
            return replace(
                item,
                cause=cause,
                summary=join_sentences(cause, item.action),
                notice_id=blocked.id,
                is_own_decision=False,
            )
    return item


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
    cause = f"A decision arrived too late: {event}, but the change landed before that was synced."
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
        f"A decision arrived too late: {event}, but the effect started before that was synced. "
        "waggle does not undo an effect, so check what it did, and correct that yourself."
    )
    dismiss = UserAction(
        label="I have dealt with it",
        command="effects approve",
        operands=(shorten_id(late.request),),
        options=(("refuse", ""),),
        outcome="end this notice once you have done that",
    )
    return Reason(cause, (dismiss,))
