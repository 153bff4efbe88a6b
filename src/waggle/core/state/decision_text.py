"""The sentences that say who has said no, and what has become of that no."""

from __future__ import annotations

from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.base.utils.text import format_local_time, join_sentences, sanitize_line
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.view.last_word import Decisions, RecordedDecision
from waggle.core.state.task_entries import TaskEdit, TaskRemove

NAME_CHARS_MAX = 40


def describe_lifted(decisions: Decisions, thing: str, replica: str) -> tuple[str, ...]:
    """Return a text for each no to `thing` that the latest yes of the device `replica` lifts.

    A sync in the background may have brought a no just before, so its person may not know of it.
    """
    own = [yes for yes in decisions.yeses if get_writer_replica(yes.writer) == replica]
    if not own:
        return ()
    return tuple(
        add_reason(f"This overrides an earlier decision: {describe_no(no, thing, replica)}.", no)
        for no in decisions.list_lifted_by(own[-1].id)
    )


def describe_blocked_yes(
    yes: RecordedDecision, no: RecordedDecision, thing: str, replica: str
) -> str:
    """Return why `yes` to `thing` does not count against `no`, as the device `replica` reads it."""
    return (
        f"Two decisions conflict: {describe_no(no, thing, replica)}, and "
        f"{yes.yes_verb} {_describe_origin(yes, replica)}. Neither device had synced the "
        "other's decision, so the no stands until someone decides again."
    )


def describe_no(no: RecordedDecision, thing: str, replica: str) -> str:
    """Return a clause such as `this change was rejected by ann on this device at 14:02`."""
    if withdraws_task(no):
        thing = "the task"
    return f"{thing} was {no.no_verb} {_describe_origin(no, replica)}"


def withdraws_task(no: RecordedDecision) -> bool:
    """Return whether `no` is the drop or the removal of a whole task."""
    return no.no_verb in {TaskEdit.NO_VERB, TaskRemove.NO_VERB}


def add_reason(text: str, no: RecordedDecision) -> str:
    """Return `text`, followed by the reason for `no` if one was given."""
    if not no.reason:
        return text
    reason = sanitize_line(no.reason, len(no.reason))
    return join_sentences(text, f"The reason given was: {reason}")


def _describe_origin(decision: RecordedDecision, replica: str) -> str:
    name = sanitize_line(get_writer_name(decision.writer), NAME_CHARS_MAX)
    device = get_writer_replica(decision.writer)
    place = "this device" if device == replica else f"device {format_device(device)}"
    # A notification is read later, so the time always has its date.
    return f"by {name} on {place} at {format_local_time(decision.made_ms, now_ms=0)}"
