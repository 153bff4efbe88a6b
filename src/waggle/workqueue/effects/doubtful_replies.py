"""The results of agents because of which an effect needs approval even with `approve = false`."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from msgspec.structs import replace

from waggle.base.actions import Reason, TextInput, UserAction, format_command_line
from waggle.base.errors import NotFoundError
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import format_count, join_sentences, quote_untrusted, shorten_id
from waggle.core.ledger.requests import is_approved
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_shapes import CoveredAnswer
from waggle.core.state.effect_tasks import list_task_requests
from waggle.core.state.effects import RecordedRequest
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id, read_task_fields
from waggle.core.task_actions import build_approve_action
from waggle.core.votes import rulings
from waggle.core.votes.ballot import read_ballot
from waggle.core.winners.chosen_answers import read_answer_text
from waggle.workqueue.effects.rule import EffectAnswer
from waggle.workqueue.effects.unreviewed_prose import NAME_CHARS_MAX, describe_unreviewed_prose
from waggle.workqueue.integration.goal_chains import list_goals
from waggle.workqueue.integration.goal_outcomes import list_awaited_goals, list_needed_work
from waggle.workqueue.integration.set_decisions import describe_decided_copy, list_decided_copies
from waggle.workqueue.scheduling.task_states import REPLY_ACCEPTOR

DOUBTS_SHOWN_MAX = 3
QUOTE_BYTES_MAX = 200
_REQUEST = "Put the whole text in one code block"


def list_doubtful_replies(
    space: LocalSpace, task: Task, answers: Sequence[EffectAnswer | CoveredAnswer]
) -> list[Reason]:
    """Describe each reply that a person must see before the effect of `task` gets `answers`."""
    doubts = [_explain_cut_reply(space, answer) for answer in answers if answer.whole_reply]
    goal_tasks = _list_needed_goal_tasks(space, task)
    for needed in goal_tasks:
        reply = _find_unconfirmed_reply(space, needed)
        if reply is not None:
            doubts.append(Reason(_describe_no_change_reply(space, needed, reply)))
    members = [task.id, *list_needed_work(space, [task]), *(needed.id for needed in goal_tasks)]
    copies = list_decided_copies(space.read_snapshot(), members)
    doubts += [Reason(describe_decided_copy(copy)) for copy in copies]
    return doubts


def has_refused_request(space: LocalSpace, key: str) -> bool:
    """Return whether the operator's last word on some request for the effect `key` is a refusal."""
    history = list_task_requests(space.read_snapshot(), key)
    return any(is_approved(space, request.id) is False for request in history)


def has_lapsed_approval(space: LocalSpace, request: RecordedRequest) -> bool:
    """Return whether an earlier request for the same effect as `request` is approved."""
    history = list_task_requests(space.read_snapshot(), request.body.effect)
    earlier = (item for item in history if item.requested_ms < request.requested_ms)
    return any(is_approved(space, item.id) for item in earlier)


def explain_warnings(space: LocalSpace, task: Task, doubts: Sequence[Reason]) -> Reason:
    """Return what to know before approving the effect of `task`, starting with `doubts`."""
    shown = doubts[:DOUBTS_SHOWN_MAX]
    warnings = [doubt.cause for doubt in shown]
    if len(doubts) > len(warnings):
        warnings.append(
            f"{format_count(len(doubts) - len(warnings), 'more warning')} of this kind did not "
            "fit here."
        )
    if prose := describe_unreviewed_prose(space, task):
        warnings.append(prose)
    actions = tuple(action for doubt in shown for action in doubt.actions)
    return Reason(join_sentences(*warnings), actions)


def _explain_cut_reply(space: LocalSpace, answer: EffectAnswer | CoveredAnswer) -> Reason:
    reply, task = shorten_id(answer.candidate), shorten_id(answer.task)
    cause = (
        f"The effect may get only a part of the agent's text: the reply {reply} has several "
        "ANSWER: lines, and only the last answer is passed on."
    )
    ask_again = UserAction(
        label="Ask again for all of it",
        command="reject",
        operands=(reply,),
        options=(("reason", _REQUEST),),
        outcome="have the agent send its whole text as one answer",
    )
    if not find_task(space.refresh_view(), answer.task).body.wants_answer:
        # Without its reply, a task that asks for a change waits for input. That is another item.
        repeat = UserAction(label="Reply", command="answer", operands=(task, _REQUEST))
        follow_up = UserAction(
            label=(
                f"After that rejection, run `{format_command_line(repeat)}`, so that the agent "
                "starts again"
            )
        )
        return Reason(cause, (ask_again, follow_up))
    caption = "The whole text, between two lines of ~~~~"
    text = TextInput(caption=caption, option="text", placeholder='"$(cat FILE)"')
    outcome = "supply the text yourself, from a FILE in which it is between two lines of ~~~~"
    write = replace(build_approve_action(answer.task, "Write it yourself", outcome), text=text)
    return Reason(cause, (ask_again, write))


def _list_needed_goal_tasks(space: LocalSpace, task: Task) -> list[Task]:
    """Return the tasks of goals that `task` depends on, or that belong to a goal that it awaits."""
    view = space.read_snapshot()
    goals = list_goals(view)
    if not goals:
        return []
    needed = set(list_needed_work(space, [task]))
    # A question need not depend on the tasks of earlier rounds.
    for goal in list_awaited_goals(view.db, goals, task.id, needed):
        needed.update(goal.tasks)
    members = [member for goal in goals for member in goal.tasks if member in needed]
    return list_tasks_by_id(view.db, members)


def _find_unconfirmed_reply(space: LocalSpace, task: Task) -> str | None:
    """Return the reply that completed `task` without a change, unless a person has agreed."""
    db = space.refresh_view()
    fields = read_task_fields(db, task.id, "state")
    if get_writer_name(fields["state"].latest_head.by) != REPLY_ACCEPTOR.name:
        return None
    reply = get_task_state_candidate(fields)
    is_approved = any(ruling.candidate == reply for ruling in rulings.list_for_task(db, task.id))
    return None if is_approved else reply


def _describe_no_change_reply(space: LocalSpace, task: Task, reply: str) -> str:
    title = quote_untrusted(task.body.title, NAME_CHARS_MAX)
    problem = (
        f"The goal's task {title} ({shorten_id(task.id)}) was closed without any change, so check "
        "that none was needed."
    )
    view = space.read_snapshot()
    ballot = read_ballot(view, task.id, with_track_records=False, with_tests=False)
    for candidate in ballot.candidates:
        if candidate.id == reply:
            with suppress(NotFoundError):  # a long reply is a file, which arrives separately
                quote = quote_untrusted(read_answer_text(space, candidate), QUOTE_BYTES_MAX)
                return f"{problem} Its agent replied {quote}."
    return f"{problem} Its agent's reply has not arrived on this device."
