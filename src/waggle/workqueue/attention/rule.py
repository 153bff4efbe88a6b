"""The one function that decides what needs a person. Pure.

Work that waggle will do by itself is not an item. Whatever else keeps work from finishing is.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction
from waggle.base.utils.text import format_count, join_sentences, quote_title, shorten_id
from waggle.core.state.effect_shapes import EffectTask
from waggle.core.task_actions import (
    build_drop_action,
    build_task_show_action,
    list_own_answer_actions,
)
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.doubts import describe_doubt
from waggle.workqueue.attention.decision_items import (
    add_blocked_yeses,
    add_ignored_decisions,
    build_late_item,
)
from waggle.workqueue.attention.device_items import list_device_items
from waggle.workqueue.attention.facts import AttentionFacts
from waggle.workqueue.attention.forge_items import merge_forge_items
from waggle.workqueue.attention.items import (
    AttentionItem,
    add_onset_to_id,
    build_item,
    build_item_id,
)
from waggle.workqueue.attention.next_actors import list_idle_tasks
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
from waggle.workqueue.attention.task_items import add_landing_changes, iter_task_items
from waggle.workqueue.attention.worker_states import iter_lost_worker_items
from waggle.workqueue.routines.routine_status import PeriodStatus, RoutineStatus


def list_attention_items(facts: AttentionFacts) -> tuple[AttentionItem, ...]:
    """Return what needs a person: the riskiest changes first, then what blocks the most."""
    dependents = Counter(needed for waits in facts.unfinished.values() for needed in waits)
    items = [_add_task_facts(item, facts, dependents) for item in _list_one_per_task(facts)]
    items += _iter_landing_items(facts)
    forge_items = [_add_task_facts(item, facts, dependents) for item in facts.forge_items]
    items = merge_forge_items(items, forge_items)
    items += list_device_items(facts, items)
    items += list(iter_lost_worker_items(facts, items))
    for task in list_idle_tasks(facts, items, facts.shared_steps):
        items.append(_add_task_facts(_build_step_item(task, facts), facts, dependents))
    items += _iter_invalid_routines(facts)
    for routine in facts.routines:
        items = _add_routine(items, routine)
    items = add_blocked_yeses([add_ignored_decisions(item, facts) for item in items], facts)
    items += [build_late_item(late_no, facts.replica) for late_no in facts.late_noes]
    items.sort(key=lambda item: (-item.blocks, _get_asked_ms(item)))
    return tuple(map(add_onset_to_id, sort_riskiest_first(items)))


def _get_asked_ms(item: AttentionItem) -> int:
    """Return when a question became an item, or else 0. A service's many questions form a queue."""
    if item.kind != "answer":
        return 0
    return item.since_ms or 0


def _list_one_per_task(facts: AttentionFacts) -> list[AttentionItem]:
    """Return the items about tasks. The first rule that applies to a task says why it waits."""
    by_task: dict[str, AttentionItem] = {}
    for item in iter_task_items(facts):
        by_task.setdefault(item.task or item.id, item)
    return list(by_task.values())


def _add_task_facts(
    item: AttentionItem, facts: AttentionFacts, dependents: Counter[str]
) -> AttentionItem:
    if item.task is None:
        return item
    activity = facts.activity.get(item.task)
    item = replace(item, blocks=dependents[item.task])
    if activity is None or item.since_ms is not None:
        return item
    return replace(item, since_ms=activity.at_ms, device=item.device or activity.device)


def _build_step_item(task: str, facts: AttentionFacts) -> AttentionItem:
    """Return the item for a shared step that no worker takes, so that it is left to a person."""
    cause = (
        "A program is waiting for the answer to this question, and no worker on this device will "
        "answer it."
    )
    reason = Reason(cause, list_own_answer_actions(task))
    return replace(build_item("answer", task, facts.shared_steps[task], reason), task=task)


def _iter_landing_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield the branches that cannot land, that a worker leaves, or that an effect waits for.

    Otherwise a branch that is ready is a result, which the user takes when it suits them.
    """
    for queue in facts.queues:
        land = UserAction(label="Land", command="land", outcome="land the changes")
        if queue is not facts.queue:
            land = replace(land, options=(("onto", queue.onto),))
        title = f"The merge queue for {queue.onto}"
        to_land = {item.task for item in queue.results if item.result in queue.landing_results}
        has_revert = queue.to_land > len(queue.results)  # no effect runs before it has landed
        waiting = [
            effect
            for effect in facts.effects
            if _has_no_other_obstacle(effect, facts)
            and (has_revert or to_land.intersection(effect.needs))
        ]
        is_landed_by_worker = any(
            note.plans.lands and note.branch == queue.onto for note in facts.workers
        )
        if obstacle := queue.stuck or queue.revert_failure:
            retry = replace(
                land, label="Try again", outcome="land the changes once you have fixed this problem"
            )
            reason = Reason(
                join_sentences(f"Nothing can land on {queue.onto}.", obstacle), (retry,)
            )
            item = build_item("landing", queue.onto, title, reason)
            yield replace(add_landing_changes(item, queue), blocks=len(to_land))
        elif is_landed_by_worker and (doubted := _list_doubted_changes(queue, facts)):
            cause = (
                f"The worker leaves {format_count(len(doubted), 'change')} for you to land on "
                f"{queue.onto}. {describe_doubt(doubted[0].doubts[0])}"
            )
            item = build_item("landing", queue.onto, title, Reason(cause, (land,)))
            since_ms = _find_earliest_ms(facts, {task.task for task in doubted})
            yield replace(add_landing_changes(item, queue), blocks=len(doubted), since_ms=since_ms)
        elif waiting and queue.to_land > queue.via_pull_requests and not is_landed_by_worker:
            cause = _explain_awaited_landing(waiting, queue.onto, has_revert=has_revert)
            item = build_item("landing", queue.onto, title, Reason(cause, (land,)))
            item = add_landing_changes(item, queue)
            yield replace(item, blocks=len(waiting), since_ms=_find_earliest_ms(facts, to_land))


def _list_doubted_changes(queue: QueueSummary, facts: AttentionFacts) -> list[WaitingTask]:
    """Return the changes that `waggle land` would take, and that no worker will land."""
    own_workers = [note for note in facts.workers if note.branch == queue.onto]
    # A reviewer sees the merges once the branch has passed its tests.
    may_be_reviewed = not queue.tested or any(note.plans.reviews_merges for note in own_workers)
    pending = {"unreviewed_merge"} if may_be_reviewed else set()
    return [
        task
        for task in queue.results
        if task.result in queue.landing_results
        and any(doubt.code not in pending for doubt in task.doubts)
    ]


def _has_no_other_obstacle(effect: EffectTask, facts: AttentionFacts) -> bool:
    """Return whether `effect` waits, but not for a task, a goal, or the end of a pause or stop."""
    if effect.state != "waiting" or facts.block or effect.task in facts.stops:
        return False
    return not facts.unfinished.get(effect.task)


def _explain_awaited_landing(effects: Sequence[EffectTask], onto: str, *, has_revert: bool) -> str:
    subject = quote_title(effects[0].title)
    if len(effects) > 1:
        subject += f" and {format_count(len(effects) - 1, 'other task')}"
    if has_revert:
        cause = f"{subject} cannot run until a landing has reverted a rejected change on {onto}."
    else:
        verb = "needs" if len(effects) == 1 else "need"
        cause = (
            f"{subject} {verb} changes that are not on {onto} yet, and cannot run until they land."
        )
    return f"{cause} A worker lands changes by itself only if you start it with `--land`."


def _find_earliest_ms(facts: AttentionFacts, tasks: Iterable[str]) -> int | None:
    times = (facts.activity[task].at_ms for task in tasks if task in facts.activity)
    return min(times, default=None)


def _add_routine(items: list[AttentionItem], routine: RoutineStatus) -> list[AttentionItem]:
    """Return `items` with what is wrong with `routine`."""
    period_by_task = {task: period for period in routine.periods for task in period.open_tasks}
    doubts = [item for item in items if item.kind == "in doubt" and item.task in period_by_task]
    first_doubt_ms = min((item.since_ms or 0 for item in doubts), default=0)
    items = [
        _attribute_to_routine(item, routine, period_by_task[item.task], first_doubt_ms)
        if item.task in period_by_task and _is_failure(item, period_by_task[item.task])
        else item
        for item in items
    ]
    failed = {item.task for item in items if item.routine == routine.name}
    # A period with a failure or a denial is listed already, and keeps no later one from starting.
    open_tasks = [
        task
        for period in routine.periods
        if failed.isdisjoint(period.open_tasks) and period.state != "refused"
        for task in period.open_tasks
    ]
    if open_tasks and routine.periods[0].state == "skipped":
        causes = [item for item in items if item.task in open_tasks]
        causes += [item for item in items if item.kind in {"agent", "worker", "landing"}]
        return [*items, _build_skipped_routine_item(routine, open_tasks, causes)]
    return items


def _iter_invalid_routines(facts: AttentionFacts) -> Iterator[AttentionItem]:
    problems = {routine.name: routine.problem for routine in facts.routines if routine.problem}
    for note in facts.workers:
        problems = note.plans.routine_problems | problems
    for name, problem in problems.items():
        correct = UserAction(
            label=(
                "Before you commit the corrected .waggle.toml, you can check it with `waggle "
                "doctor`"
            )
        )
        item = build_item("routine", name, name, Reason(problem, (correct,)))
        yield replace(item, summary=problem, routine=name)


def _build_routine_id(routine: RoutineStatus, period: PeriodStatus) -> str:
    """Return one id for all that goes wrong between the successes before and after `period`."""
    successes = [other.start_ms for other in routine.periods if other.state == "done"]
    successes.append(routine.last_done_ms)
    last_ms = max((start_ms for start_ms in successes if start_ms < period.start_ms), default=0)
    return build_item_id("routine", routine.name, last_ms)


def _attribute_to_routine(
    item: AttentionItem, routine: RoutineStatus, period: PeriodStatus, first_doubt_ms: int
) -> AttentionItem:
    """Return the failure `item` as that of `routine`, so that each period is not news again."""
    failure = (
        f"The routine “{routine.name}” has failed in its run of {period.time}, at the task "
        f"{quote_title(item.title)}."
    )
    notice_id = _build_routine_id(routine, period)
    # Unlike an earlier failure, a doubt will not go away by itself, and one that returns is news.
    if item.kind == "in doubt":
        notice_id = build_item_id("routine", notice_id, item.kind, first_doubt_ms)
    elif item.effect and item.effect.is_approved:  # a person believes that this one has happened
        notice_id = build_item_id("routine", notice_id, item.effect.request)
    return replace(
        item,
        notice_id=notice_id,
        routine=routine.name,
        summary=join_sentences(failure, item.cause, item.action),
    )


def _build_skipped_routine_item(
    routine: RoutineStatus, open_tasks: Sequence[str], causes: Sequence[AttentionItem]
) -> AttentionItem:
    skipped = [period for period in routine.periods if period.state == "skipped"]
    skipped = [period for period in skipped if period.start_ms > routine.last_done_ms] or skipped
    task = open_tasks[0]
    unfinished = next(period for period in routine.periods if task in period.open_tasks)
    cause = (
        f"The routine “{routine.name}” did not run on {skipped[0].time}, because its run of "
        f"{unfinished.time} has not finished."
    )
    actions: tuple[UserAction, ...] = (
        replace(build_drop_action(task), outcome=f"give up that run's task {shorten_id(task)}"),
        build_task_show_action(task, "see what that run is waiting for"),
    )
    if causes:
        # A problem with an agent, a worker or a landing need not concern this run.
        verb = "is" if causes[0].task in open_tasks else "may be"
        obstacle = f"That run {verb} held up by {quote_title(causes[0].title)}."
        cause = join_sentences(cause, obstacle, causes[0].cause)
        actions = causes[0].actions
    item = build_item("routine", routine.name, routine.name, Reason(cause, actions))
    return replace(
        item,
        id=build_item_id(item.kind, routine.name, "skipped"),
        notice_id=_build_routine_id(routine, routine.periods[0]),
        routine=routine.name,
        since_ms=skipped[-1].start_ms,
        blocks=len(skipped),
    )


def _is_failure(item: AttentionItem, period: PeriodStatus) -> bool:
    if item.kind == "on hold":  # as a failed effect is, once the routine has gone on
        return period.state == "failed" and item.effect is not None
    return item.kind in {"failed", "in doubt"}
