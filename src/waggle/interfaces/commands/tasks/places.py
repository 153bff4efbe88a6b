"""How an agent that a user has started takes a place on a question, and ends its attempt."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.state import claims
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.question_terms import is_counted
from waggle.core.state.task_entries import has_places
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes import candidates
from waggle.core.votes.answer_rule import QuestionAction, RuleProposal
from waggle.core.winners.answer_states import choose_answer, record_state_after_evidence
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.tasks.output import list_own_claims


def explain_missing_place(context: Context, task: Task) -> str:
    """Return why the caller can take no place on the question `task`, or "" if one is free."""
    decision = AnswerReader(context.space).read_decision(task)
    if context.writer in decision.tally.authors:
        return "You have already answered it, and each agent's answer counts only once."
    proposal = decision.propose()
    if proposal.action is not QuestionAction.SAMPLE:
        return "It needs no more answers."
    active = claims.list_active_claims(context.space.view.db, task.id, context.runtime.now_ms())
    others = [item for item in active if item.by != context.writer and not item.placeholder]
    for claim in others:
        if not (claim.is_place or get_writer_name(claim.by).startswith(WORKER_NAME_PREFIX)):
            return "Another agent has claimed the whole task."
    working = [claim for claim in others if claim.by not in decision.tally.authors]
    return (
        ""
        if len(working) < proposal.count
        else "Other agents are already working on all the answers that it needs."
    )


def is_ending_attempt(context: Context, task: Task, result: str | None) -> bool:
    """Return whether the caller's `task done` on the question `task` ends only its own attempt.

    Otherwise it closes the question, or chooses `result`. Raise `invalid` for an agent that has
    taken a counted question but has no answer, because closing it would discard the others' work.
    """
    space, now_ms = context.space, context.runtime.now_ms()
    own = [
        row[0] for row in candidates.list_by_author(space.refresh_view(), task.id, context.writer)
    ]
    is_working = any(claim.is_active(now_ms) for claim in list_own_claims(context, task.id))
    has_place = is_working and has_places(task.body)
    if result is not None:
        return has_place or (result in own and is_counted(task.body))
    if not own and is_working and is_counted(task.body):
        name = shorten_id(task.id)
        publish = context.format_follow_up_command(f"publish {name} --text TEXT")
        release = context.format_follow_up_command(f"task release {name}")
        raise WaggleError(
            "invalid",
            f"task {name} was not marked as done, because it asks for an answer, and you have not "
            "published one",
            f"Run `{publish}` first. To give up your attempt instead, run `{release}`.",
        )
    return bool(own)


def check_and_decide(context: Context, task: Task) -> None:
    """Run the check that the question `task` waits for if this caller can, and apply the rule."""
    proposal = let_rule_decide(context, task.id)
    if proposal is None or proposal.action is not QuestionAction.CHECK or not task.body.check:
        return
    if not (context.is_task_from_this_device(task) and context.may_block):
        return
    from waggle.interfaces.commands.tasks.answer_checks import check_conclusions  # slow to load

    try:
        check_conclusions(context, task, [item.first for item in proposal.conclusions])
    except WaggleError as error:
        message = f"your attempt has ended, but waggle could not check the answers: {error.message}"
        raise WaggleError("unfinished", message, error.next_step) from error
    let_rule_decide(context, task.id)


def decide_after_vote(context: Context, task: Task) -> None:
    """Record what a new vote means for the question `task`. It can complete a margin."""
    space = context.space
    if task.body.margin and task.state == "open" and not (context.in_race or space.is_enrolled):
        # Whoever is working on it may add answers, and decides afterwards.
        claim = claims.find_working_claim(space.refresh_view(), task.id, context.runtime.now_ms())
        if claim is None:
            let_rule_decide(context, task.id)
            return
    record_state_after_evidence(space, task.id)


def let_rule_decide(context: Context, task_id: str) -> RuleProposal | None:
    """Record the choice for a question if one is due. Otherwise return what it needs next."""
    space = context.space
    task = find_task(space.refresh_view(), task_id)
    decision = AnswerReader(space).read_decision(task)
    proposal = decision.propose()
    if proposal.action is QuestionAction.CHOOSE and not task.body.has_check_function:
        choose_answer(space, task, proposal, context.agent)
        return None
    record_state_after_evidence(space, task.id)
    return None if decision.has_choice else proposal


def describe_question_state(context: Context, task_id: str) -> str:
    """Return whether the question has a chosen answer, or else what it waits for."""
    task = find_task(context.space.refresh_view(), task_id)
    decision = AnswerReader(context.space).read_decision(task)
    if decision.chosen:
        return f"The answer of {decision.chosen.name} ({shorten_id(decision.chosen.id)}) is chosen."
    if decision.hold:
        return join_sentences("The question stays open.", decision.hold)
    proposal = decision.propose()
    text = join_sentences("The question stays open.", proposal.reason)
    if task.body.has_check_function and proposal.action is not QuestionAction.SAMPLE:
        return f"{text} The Python program that asked the question will decide it."
    if proposal.action is not QuestionAction.CHECK:
        return text
    command = "work"
    if context.is_task_from_this_device(task):
        command = f"check {shorten_id(proposal.conclusions[0].first.id)}"
    return f"{text} To run the check, run `{context.render_command(f'waggle {command}')}`."
