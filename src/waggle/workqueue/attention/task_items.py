"""The rules for the tasks, races and effects that need a person. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.base.actions import Reason, TextChoice, TextInput, UserAction, format_command_line
from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.base.utils.text import (
    format_count,
    format_truncated_list,
    join_sentences,
    quote_title,
    shorten_id,
)
from waggle.core.log.format.device_labels import label_writer
from waggle.core.state.decision_text import add_reason, describe_no
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.task_actions import (
    build_accept_action,
    build_approve_action,
    build_choose_action,
    build_continue_action,
    build_depends_action,
    build_done_action,
    build_drop_action,
    build_reject_action,
    build_remark_action,
    build_reopen_action,
    build_rewire_action,
    build_show_action,
    list_doubt_actions,
    list_failure_actions,
)
from waggle.core.votes.finding_text import list_choice_actions, list_choices
from waggle.core.votes.stored_reasons import explain_verdict
from waggle.workqueue.attention.facts import AttentionFacts, OpenRace, StuckTask
from waggle.workqueue.attention.items import (
    AttentionItem,
    AttentionKind,
    build_item,
    build_item_id,
    format_item_time,
)
from waggle.workqueue.effects.obstacles import list_request_actions
from waggle.workqueue.goals.goal_status import list_goal_actions

if TYPE_CHECKING:
    from waggle.core.state.effect_shapes import EffectTask
    from waggle.core.state.effects import RecordedRequest
    from waggle.workqueue.attention.queue_notices import QueueNotice
    from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
    from waggle.workqueue.goals.goal_state import GoalStatus

WORKER_REACTION_MS = 30_000
"""How long a running worker may take to say whether it can get a question further."""
LANDING_OUTCOME_MS = 120_000
"""How long the outcome of another device's landing may take to be recorded and to arrive."""
_APPLY_LABEL = "Apply {} to the files on this device"
_KINDS_BY_EFFECT_STATE: dict[str, AttentionKind] = {
    "needs approval": "effect",
    "refused": "on hold",
    "on hold": "on hold",
    "failed": "failed",
    "in doubt": "in doubt",
}
_SENTENCES_BY_EFFECT_STATE = {
    "needs approval": "The effect “{}” needs approval before waggle runs its command.",
    "refused": "",  # its cause starts with the denial
    "on hold": "The effect “{}” is on hold.",
    "failed": "waggle's last try to run the effect “{}” has failed.",
    "in doubt": "The effect “{}” is in doubt.",
}
_FATES_BY_DEPENDENCY_STATE = {
    "dropped": "was dropped",
    "removed": "was removed",
    "unknown": "this device does not know",
}


def iter_task_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield why tasks wait for a person. Of several items for a task, the first is the best."""
    yield from _iter_goal_items(facts)
    yield from _iter_effect_items(facts)
    for question in facts.race_questions:
        yield replace(_build_question_item(question), is_race=True)
    for queue in facts.queues:
        yield from _iter_queue_items(queue, facts)
    for notice in facts.notices:
        if not (is_left_to_worker(notice, facts) or _is_being_landed(notice, facts)):
            yield _build_notice_item(notice, facts)
    yield from _iter_interrupted_races(facts)
    for race in facts.races:
        yield from _iter_race_items(race, facts)
    yield from map(_build_stuck_item, facts.stuck_tasks)


def is_left_to_worker(notice: QueueNotice, facts: AttentionFacts) -> bool:
    """Return whether a worker will get the task of `notice` further, or has yet to say so."""
    if notice.done:  # another answer does not undo an effect
        return False
    task = notice.task
    if _is_planned_by_worker(task, facts):
        return True
    if notice.answer is None:
        return False
    if get_writer_name(facts.holders.get(task, "/")).startswith(WORKER_NAME_PREFIX):
        return True
    is_recent = facts.now_ms < _get_ms(facts, task) + WORKER_REACTION_MS
    return is_recent and any(task not in plans.cannot_advance for plans in facts.plans)


def _is_being_landed(notice: QueueNotice, facts: AttentionFacts) -> bool:
    """Return whether `notice` is about a landing that lacks an outcome only for the moment."""
    if not notice.landing_device:
        return False
    if notice.landing_device == facts.replica:
        return facts.is_landing
    # A clock that is far ahead must not hide it for long.
    return abs(facts.now_ms - notice.since_ms) < LANDING_OUTCOME_MS


def _is_planned_by_worker(task: str, facts: AttentionFacts) -> bool:
    return any(task in plans.will_advance for plans in facts.plans)


def _get_ms(facts: AttentionFacts, task: str) -> int:
    activity = facts.activity.get(task)
    return activity.at_ms if activity else 0


def _add_stop(item: AttentionItem, facts: AttentionFacts) -> AttentionItem:
    """Return `item` as the consequence of its task's stop, if the task is stopped."""
    stop = facts.stops.get(item.task or "")
    if stop is None:
        return item
    return replace(item, since_ms=stop.at_ms, is_own_decision=stop.is_by_user)


def _identify_by_remedy(item: AttentionItem) -> AttentionItem:
    """Return `item` with an id that tells the holds of one task apart.

    Its cause cannot do that, because it can quote an error that differs at each try.
    """
    command = next((format_command_line(action) for action in item.actions if action.command), "")
    return replace(item, id=build_item_id(item.kind, item.subject, command))


def add_landing_changes(item: AttentionItem, queue: QueueSummary) -> AttentionItem:
    """Return `item` with the changes that landing `queue` would include."""
    has_revert = queue.to_land > len(queue.results)
    return replace(item, to_land=queue.landing_results, has_revert=has_revert)


# --- the queue -----------------------------------------------------------------------------------


def _iter_queue_items(queue: QueueSummary, facts: AttentionFacts) -> Iterator[AttentionItem]:
    for task in queue.failed:
        reason = Reason(task.why, list_failure_actions(task.task))
        item = build_item("failed", task.task, task.title, reason)
        yield _add_details(item, task)
    for task in queue.stopped:
        remedies = (build_continue_action(task.task), build_drop_action(task.task))
        cause = "This task was stopped. No agent works on it until you let it continue."
        item = build_item("stopped", task.task, task.title, Reason(cause, remedies))
        yield _add_stop(_add_details(item, task), facts)
    yield from map(_build_question_item, queue.questions)
    for task in queue.for_you:
        # A comparison that is about to start may leave nothing to review.
        if task.result and not _is_planned_by_worker(task.task, facts):
            yield _add_details(_build_review_item(task, task.result), task)


def _add_details(item: AttentionItem, task: WaitingTask) -> AttentionItem:
    return replace(
        item,
        task=task.task,
        candidate=task.result,
        verdict=task.verdict,
        flags=task.flags,
        kept_both=task.kept_both,
        doubts=task.doubts,
        finding=task.finding,
        briefing=task.briefing,
        offered_answers=task.offered_answers,
    )


def _build_question_item(task: WaitingTask) -> AttentionItem:
    name = shorten_id(task.task)
    actions = [build_accept_action(task.task, offered.result) for offered in task.offered_answers]
    reply = UserAction(
        label="Reply",
        command="answer",
        operands=(name,),
        text=TextInput(caption="Your reply", placeholder='"TEXT"'),
        outcome="reply, so that the agent can continue",
    )
    cause, lead = task.why, "The agent asks: "
    if task.offered_answers:
        reply = replace(
            reply, label="Insist on a change", outcome="tell the agent to make a change"
        )
        # `why` starts with the command that accepts them, for the sake of older versions.
        texts = "\n\n".join(offered.text for offered in task.offered_answers)
        cause, lead = f"The agent replied with text instead of changing any files: {texts}", ""
    actions += [reply, build_drop_action(task.task)]
    item = build_item("question", task.task, task.title, Reason(cause, tuple(actions)))
    return _add_details(replace(item, summary=lead + item.summary), task)


def _build_review_item(task: WaitingTask, candidate: str) -> AttentionItem:
    approve = build_approve_action(candidate, outcome="approve the change, so that it can land")
    approvals: tuple[UserAction, ...] = (approve,)
    if list_choices(task.finding):
        approvals = list_choice_actions(task.finding, queued=True)
    actions = (
        *approvals,
        # A message to the task is left to a worker. One to the candidate would run its agent here.
        _build_change_request(task.task),
        build_reject_action(candidate),
        build_show_action(candidate, "See the change"),
    )
    item = build_item("review", candidate, task.title, Reason(task.why, actions))
    return replace(item, summary=f"This change needs your review. {item.summary}")


def _build_change_request(subject: str) -> UserAction:
    caption = "What should the agent change?"
    return build_remark_action(subject, "Ask for changes", caption, "ask the agent to revise it")


def _build_notice_item(notice: QueueNotice, facts: AttentionFacts) -> AttentionItem:
    kind: AttentionKind = "on hold"
    if notice.done:
        kind = "answer conflict"
    elif notice.answer or notice.needs_person:
        kind = "answer"
    reason = Reason(notice.cause, notice.actions)
    if not notice.actions:
        reason = Reason(notice.why, (build_drop_action(notice.task),))
    item = replace(
        _identify_by_remedy(build_item(kind, notice.task, notice.title, reason)),
        task=notice.task,
        candidate=notice.answer or notice.candidate,
        is_own_decision=notice.is_own_decision,
    )
    if notice.since_ms > _get_ms(facts, notice.task):
        item = replace(item, since_ms=notice.since_ms)
    if reason.actions[0].command == "land":  # which lands the whole branch, so it has to be shown
        for queue in facts.queues:
            if any(result.task == notice.task for result in queue.results):
                return add_landing_changes(item, queue)
    return item


def _build_stuck_item(stuck: StuckTask) -> AttentionItem:
    task, first = stuck.task, stuck.gone[0]
    name = full_name = f"task {shorten_id(first.id)}"
    if stuck.gone_title:
        name = quote_title(stuck.gone_title)
        full_name = f"{name} ({full_name})"
    gone = {dependency.id for dependency in stuck.gone}
    remaining = [other for other in task.body.depends if other not in gone]
    if task.body.assignee:  # it may be an effect
        actions = [build_rewire_action(task.id)]
    elif stuck.has_change:
        outcome = f"use the existing change without {name}, instead of starting again"
        actions = [build_depends_action(task.id, remaining, "Use the change anyway", outcome)]
    else:
        outcome = f"let this task start without {name}"
        actions = [build_depends_action(task.id, remaining, "Start without it", outcome)]
    if first.state == "dropped":
        reopen = build_reopen_action(first.id)
        actions.append(replace(reopen, label=f"Reopen {name}", outcome=f"reopen {full_name}"))
    fate = _FATES_BY_DEPENDENCY_STATE.get(first.state, f"is {first.state}")
    cause = f"This task cannot start, because it depends on {full_name}, which {fate}."
    if stuck.has_change:
        cause = (
            f"This task already has a change, but it depends on {full_name}, which {fate}. "
            "The change may not work without that task."
        )
    drop = replace(build_drop_action(task.id), outcome="give up this task")
    reason = Reason(cause, (*actions, drop))
    item = build_item("dependency", task.id, task.body.title, reason)
    return replace(item, task=task.id, since_ms=stuck.since_ms or None)


def _iter_goal_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    problems = {
        task: why for note in facts.workers for task, why in note.plans.goal_problems.items()
    }
    for goal in facts.goals:
        if goal.state == "stopped":
            yield replace(_build_goal_item(goal), since_ms=goal.stopped_ms or None)
        elif goal.state == "paused":
            yield _add_stop(_build_goal_item(goal), facts)
        elif goal.state == "working" and goal.task in problems:
            cause = join_sentences(
                "The worker cannot continue with this goal.", problems[goal.task]
            )
            restart = UserAction(label="Fix this problem, and then restart the worker")
            reason = Reason(cause, (restart, build_drop_action(goal.task)))
            item = build_item("goal", goal.task, goal.title, reason)
            yield replace(item, task=goal.task, device=facts.replica)


def _build_goal_item(goal: GoalStatus) -> AttentionItem:
    stage = (
        f"This goal is not met. Work on it was {goal.state} in round {goal.round} of "
        f"{goal.rounds_max}."
    )
    cause = join_sentences(stage, goal.reason)
    if goal.missing:
        cause = join_sentences(cause, f"Still missing: {'; '.join(goal.missing)}")
    item = build_item("goal", goal.task, goal.title, Reason(cause, list_goal_actions(goal)))
    return replace(item, task=goal.task, goal=goal)


# --- effects -------------------------------------------------------------------------------------


def _iter_effect_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    for effect in facts.effects:
        if effect.state in _KINDS_BY_EFFECT_STATE:
            yield _build_effect_item(effect, facts)
    for request in facts.requests:
        yield _build_request_item(request, facts)
    yield from _iter_doubt_items(facts)
    yield from _iter_saga_items(facts)


def _build_effect_item(effect: EffectTask, facts: AttentionFacts) -> AttentionItem:
    kind = _KINDS_BY_EFFECT_STATE[effect.state]
    subject = effect.task
    since_ms = effect.arose_ms or effect.since_ms
    if kind == "effect":
        subject = effect.request or effect.task
    elif kind == "in doubt":
        subject = effect.key
        # It continues the item that the attempt has had since it ended.
        ends_ms = [doubt.at_ms for doubt in facts.doubts if doubt.key == effect.key]
        since_ms = max([since_ms, *ends_ms])
    state = _SENTENCES_BY_EFFECT_STATE[effect.state].format(effect.offer)
    cause = join_sentences(state, effect.cause)
    item = replace(
        build_item(kind, subject, effect.title, Reason(cause, effect.actions)),
        task=effect.task,
        device=effect.device,
        since_ms=since_ms,
        effect=effect,
        is_own_decision=effect.state == "refused",
    )
    if effect.obstacle == "stopped":
        item = _add_stop(item, facts)
    return _identify_by_remedy(item) if kind == "on hold" else item


def _build_request_item(request: RecordedRequest, facts: AttentionFacts) -> AttentionItem:
    replica = facts.replica
    command_line = " ".join((request.body.offer, *request.body.values))
    cause = (
        f"{label_writer(request.by, replica)} has asked to run the effect “{command_line}”, which "
        f"needs your approval. The request expires at {format_item_time(request.until_ms)}."
    )
    denial = facts.denials.get(request.id)
    if denial is not None and request.id not in facts.blocked_yeses:
        warning = f"Before that, {describe_no(denial, 'the same effect', replica)}."
        cause = join_sentences(cause, add_reason(warning, denial))
    reason = Reason(cause, list_request_actions(request.id))
    item = build_item("effect", request.id, request.body.effect, reason)
    return replace(item, since_ms=request.requested_ms, device=get_writer_replica(request.by))


def _iter_doubt_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    reported = {effect.key for effect in facts.effects if effect.state == "in doubt"}
    for doubt in facts.doubts:
        if doubt.key in reported:
            continue
        cause = "This effect was started, but waggle cannot tell whether it happened."
        if doubt.message:
            cause = join_sentences(cause, f"The last report on it says: {doubt.message}")
        cause += " Check whether it happened before you let it run again."
        reason = Reason(cause, list_doubt_actions(doubt.key))
        item = build_item("in doubt", doubt.key, doubt.key, reason)
        yield replace(item, since_ms=doubt.at_ms or None, device=doubt.runner)


def _iter_saga_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    for saga in facts.stopped_sagas:
        # A step in doubt has to be resolved first, and has an item of its own.
        if any(doubt.key.startswith(f"{saga.name}/") for doubt in facts.doubts):
            continue
        cause = (
            "This saga, which is a series of effects, has stopped before its end. These steps have "
            f"happened, and were not undone: {format_truncated_list(saga.steps, 10)}. The saga "
            "continues, or finishes its rollback, only when its program runs it again."
        )
        by_hand = UserAction(
            label="I have dealt with it",
            command="effects resolve",
            operands=(saga.name,),
            options=(("done", ""),),
            outcome="close the saga for good, once you have finished or undone it by hand",
        )
        item = build_item("stopped saga", saga.name, saga.name, Reason(cause, (by_hand,)))
        yield replace(item, since_ms=saga.at_ms, device=saga.runner)


# --- races ---------------------------------------------------------------------------------------


def _iter_interrupted_races(facts: AttentionFacts) -> Iterator[AttentionItem]:
    for task, title in facts.interrupted_races.items():
        resume = UserAction(
            label="Continue the race",
            command="race",
            options=(("resume", ""), ("task", shorten_id(task))),
        )
        cause = (
            "The race for this task was interrupted before it finished, and does not continue by "
            "itself."
        )
        reason = Reason(cause, (resume, build_drop_action(task)))
        item = build_item("stopped", task, title, reason)
        yield _add_stop(replace(item, task=task, is_race=True), facts)


def _iter_race_items(race: OpenRace, facts: AttentionFacts) -> Iterator[AttentionItem]:
    task = race.outcome.task
    if _is_approved(race) and _is_in_merge_queue(task, facts):
        return
    item = _build_winner_item(race) if race.outcome.winner else _build_lost_race_item(race)
    if item is None:
        return
    # An agent that holds the task finishes it by itself. The claim of a race outlasts the race.
    if item.kind == "winner" and task in facts.holders and not race.is_raced:
        return
    if item.verdict and not _is_approved(race):
        item = replace(item, doubts=item.verdict.doubts)
    yield replace(item, task=task, finding=race.finding, briefing=race.briefing, is_race=True)


def _is_approved(race: OpenRace) -> bool:
    return any(place.by == "ruling" for place in race.outcome.places[:1])


def _is_in_merge_queue(task: str, facts: AttentionFacts) -> bool:
    return any(result.task == task for queue in facts.queues for result in queue.results)


def _build_lost_race_item(race: OpenRace) -> AttentionItem | None:
    outcome = race.outcome
    if not outcome.places:
        return None
    best = outcome.places[0].candidate
    if best.objection:
        approve = build_approve_action(best.id, outcome="make it the winner all the same")
        choices = (
            approve,
            build_reject_action(best.id),
            build_show_action(best.id, "See the change"),
        )
        item = build_item("review", best.id, race.title, Reason(best.objection, choices))
        return replace(item, candidate=best.id, verdict=best.verdict)
    if race.has_ruling:
        return None
    verdict = best.verdict if best.rejected is None else None
    if verdict and verdict.awaits_review:
        actions = _list_take_actions(race, best.id)
        if race.is_raced:  # otherwise waggle has not started its agent, and cannot do so again
            actions.append(_build_change_request(best.id))
        actions += [build_reject_action(best.id), build_show_action(best.id, "See the change")]
        reason = Reason(explain_verdict(verdict), tuple(actions))
        item = build_item("review", best.id, race.title, reason)
        return replace(item, candidate=best.id, verdict=verdict)
    show = build_show_action(outcome.task, "See why", "see what went wrong")
    remedies = [build_drop_action(outcome.task), show]
    if race.is_raced and best.rejected is None:
        caption = "What should the agent do differently?"
        purpose = f"let the agent revise candidate {shorten_id(best.id)} with a hint from you"
        remedies.append(build_remark_action(best.id, "Retry with a note", caption, purpose))
    return build_item("failed", outcome.task, race.title, Reason(outcome.said, tuple(remedies)))


def _list_take_actions(race: OpenRace, candidate: str, name: str = "it") -> list[UserAction]:
    """Return the ways to take `candidate`, which they call `name`. The first one settles `race`."""
    apply = UserAction(
        label=_APPLY_LABEL.format(name),
        command="apply",
        operands=(shorten_id(candidate),),
        outcome=f"apply {name} to your files",
    )
    if race.is_local:
        return [apply]
    apply = replace(apply, outcome=f"write {name} to your files without finishing the task")
    if _is_approved(race) or not race.has_queue:  # an approval would leave the task open
        done = build_done_action(race.outcome.task, f"Finish the task with {name}")
        return [replace(done, options=(("result", shorten_id(candidate)),)), apply]
    return [
        build_approve_action(candidate, f"Approve {name}", f"approve {name} for the merge queue"),
        apply,
    ]


def _build_winner_item(race: OpenRace) -> AttentionItem:
    outcome, leader = race.outcome, race.outcome.winner
    assert leader is not None  # noqa: S101 - the caller has checked it
    if (outcome.equals or outcome.finding.needs_person) and not race.has_ruling:
        return _build_tie_item(race, leader.id)
    kind: AttentionKind = "winner"
    cause = join_sentences(
        "This task stays open until you take its winning candidate.", outcome.said
    )
    if race.objections:
        kind = "objection"
        reasons = [f"{voter}: {reason}" for voter, reason in race.objections if reason]
        cause = (
            f"The winner of this race has {format_count(len(race.objections), 'vote')} against it, "
            "so read it before you take it."
        )
        cause = join_sentences(cause, format_truncated_list(reasons, 2))
    actions = (*_list_take_actions(race, leader.id), build_drop_action(outcome.task))
    item = build_item(kind, leader.id, race.title, Reason(cause, actions))
    return replace(
        item, candidate=leader.id, verdict=leader.verdict, is_own_decision=_is_approved(race)
    )


def _build_tie_item(race: OpenRace, leader: str) -> AttentionItem:
    task, name = race.outcome.task, shorten_id(race.outcome.task)
    if race.call:
        cause = (
            f"{len(race.outcome.equals)} candidates pass the same tests, but give different "
            "results for one input. Say which result is right. Your answer becomes a test that "
            "decides between them."
        )
        item = build_item("tie-break", task, race.title, Reason(cause, _list_tie_breaks(race)))
        return replace(item, call=race.call, options=race.options)
    label = _APPLY_LABEL if race.is_local else "Approve {}"
    actions = list_choice_actions(race.finding, queued=not race.is_local, label=label)
    if not actions:
        actions = (
            *_list_take_actions(race, leader, f"the first candidate ({shorten_id(leader)})"),
            UserAction(
                label="Break the tie",
                command="question",
                operands=(name,),
                outcome="look for an input on which the candidates differ",
            ),
            build_choose_action(task),
        )
    return build_item("tie", task, race.title, Reason(race.outcome.said, actions))


def _list_tie_breaks(race: OpenRace) -> tuple[UserAction, ...]:
    choices = tuple(
        TextChoice(value=str(number), label=option.value or "", source=option.by)
        for number, option in enumerate(race.options, start=1)
    )
    pick = UserAction(
        label="Confirm this answer",
        command="question",
        operands=(shorten_id(race.outcome.task),),
        text=TextInput(caption="Answer", option="answer", placeholder="NUMBER", choices=choices),
        outcome="pick the right result by its number",
    )
    caption = "The correct value, in the same format"
    value = TextInput(caption=caption, option="value", placeholder="VALUE")
    other = replace(
        pick, label="Another value", text=value, outcome="give a different result as the right one"
    )
    show = UserAction(
        label="See the results",
        command="question",
        operands=pick.operands,
        outcome="see the input and the numbered results",
        is_reading=True,
    )
    return pick, other, show
