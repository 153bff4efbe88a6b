"""Observes the facts that decide what needs a person. It contacts no remote and no ledger."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.races.race_status import was_race_interrupted
from waggle.agents.races.running import list_running_agents
from waggle.agents.records import runs
from waggle.base.errors import WaggleError
from waggle.base.git.private_refs import get_private_ref_patterns, select_private_refs
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.core.ledger.effect_doubts import list_doubts
from waggle.core.ledger.stopped_sagas import list_stopped_sagas
from waggle.core.log.journal.identity import get_user_name
from waggle.core.log.journal.wakeup import is_up_running
from waggle.core.log.space import LocalSpace
from waggle.core.membership.agent_status import list_agents
from waggle.core.state import claims, steps, task_lists
from waggle.core.state.effect_tasks import TASK_PREFIX
from waggle.core.state.effects import RecordedRequest, iter_unexpired_requests, list_logged_attempts
from waggle.core.state.facts import FACTS
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.ignored_decisions import list_missed_operators
from waggle.core.state.replicas import Replica, is_distrusted, list_replicas
from waggle.core.state.reserved_questions import count_untrusted_questions
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.core.sync.last_sync import (
    REMOVED,
    find_blocking_troubles,
    has_remote,
    is_removed_remote,
    read_last_sync_ms,
)
from waggle.core.sync.replication_status import RemoteStatus, load_remote_statuses
from waggle.core.votes import candidates
from waggle.core.winners.finished_questions import QuestionState
from waggle.interfaces.commands.attention.forge_reader import read_forge_items
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output.queue_summary import summarize_queue
from waggle.interfaces.commands.output.untrusted_candidates import count_untrusted_candidates
from waggle.interfaces.commands.shared_files.doubt_reader import (
    find_doubts_or_warn,
    get_relative_path,
)
from waggle.interfaces.commands.states.effect_status import list_effect_tasks
from waggle.interfaces.commands.states.question_state import read_question_states
from waggle.interfaces.commands.states.queue_state import (
    Queues,
    explain_unknown_states,
    read_queues,
)
from waggle.interfaces.commands.states.stage_reader import map_unfinished_tasks
from waggle.workqueue.attention.decision_reader import (
    list_late_noes,
    read_blocked_yeses,
    read_denials,
    read_ignored_decisions,
)
from waggle.workqueue.attention.facts import (
    Activity,
    AttentionFacts,
    InvalidLog,
    TaskConflict,
)
from waggle.workqueue.attention.inbox_rule import list_inbox_items
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.attention.next_actors import NextActor, list_next_actors
from waggle.workqueue.attention.queue_notices import list_older_devices, list_queue_notices
from waggle.workqueue.attention.race_reader import list_race_questions, read_open_races
from waggle.workqueue.attention.rule import list_attention_items
from waggle.workqueue.attention.task_reader import iter_stuck_tasks, read_budget_notes, read_stops
from waggle.workqueue.goals.goal_status import list_goal_statuses, list_goal_tasks
from waggle.workqueue.integration.worker_notes import read_worker_notes
from waggle.workqueue.integration.worker_records import read_worker_records
from waggle.workqueue.routines.routine_status import list_routine_statuses
from waggle.workqueue.scheduling.landing_locks import is_landing_under_way
from waggle.workqueue.scheduling.status_cache import is_worker_running

if TYPE_CHECKING:
    from waggle.core.log.journal.quarantine import QuarantinedEntry
    from waggle.workqueue.goals.goal_state import GoalStatus
    from waggle.workqueue.scheduling.status_cache import CachedTask


class Attention(Struct, frozen=True):
    """What needs a person and who acts next, with the facts that they follow from."""

    facts: AttentionFacts
    items: tuple[AttentionItem, ...]
    next_actors: tuple[NextActor, ...]

    @property
    def inbox_items(self) -> list[AttentionItem]:
        """The items that have a row of their own in the inbox."""
        return list_inbox_items(self.items)


def read_attention(context: Context) -> Attention:
    """Return what needs a person now, and who acts next on each unfinished task."""
    facts = _read_facts(context)
    items = list_attention_items(facts)
    return Attention(facts, items, list_next_actors(facts, items))


def list_fact_conflict_items(space: LocalSpace) -> tuple[AttentionItem, ...]:
    """Return only the items about facts, which is all that an agent in a race may see."""
    conflicts = FACTS.list_conflicts(space.refresh_view())
    facts = AttentionFacts(now_ms=0, replica=space.replica, fact_conflicts=conflicts)
    return list_attention_items(facts)


def _read_facts(context: Context) -> AttentionFacts:
    space = context.space
    # A landing can begin or end while the queues are read.
    was_landing = is_landing_under_way(space.store_dir)
    queues = read_queues(space)
    is_landing = was_landing or is_landing_under_way(space.store_dir)
    questions = read_question_states(space)
    facts = replace(
        _read_device_facts(context), is_landing=is_landing, budget_pauses=read_budget_notes(space)
    )
    facts = _add_decisions(facts, context, queues, questions)
    facts = _add_progress(facts, space, queues, questions)
    reserved = [notice.task for notice in facts.notices if notice.needs_person]
    return replace(
        facts,
        activity=_read_activity(space, _list_waiting_tasks(facts)),
        ignored_decisions=read_ignored_decisions(space, facts),
        ignored_operators=list_missed_operators(space, reserved),
        untrusted_questions=count_untrusted_questions(space.read_snapshot(), set(reserved)),
    )


# --- this device and its data --------------------------------------------------------------------


def _read_device_facts(context: Context) -> AttentionFacts:
    space = context.space
    refs = _list_refs_set_aside(space)
    remotes = _load_current_remotes(space)
    refused = select_private_refs(refs, "refused", space.name)
    quarantined_count = len(select_private_refs(refs, "held", space.name))
    replicas = list_replicas(space)
    files = find_doubts_or_warn(context)
    return AttentionFacts(
        now_ms=context.runtime.now_ms(),
        replica=space.replica,
        user_name=get_user_name(context.environ),
        suggested_remote=_suggest_remote(space, remotes),
        has_worker=is_worker_running(space.store_dir),
        workers=read_worker_notes(space.store_dir),
        worker_records=read_worker_records(space.store_dir),
        synced_ms=read_last_sync_ms(space),
        has_up=is_up_running(space.store_dir),
        block=find_start_block(space),
        fact_conflicts=FACTS.list_conflicts(space.refresh_view()),
        task_conflicts=list(_iter_task_conflicts(space)),
        files=files,
        file_arguments={item.path: get_relative_path(context, item.path) for item in files.removed},
        agents=list_agents(context.space),
        forks={item.replica: item.last for item in replicas if item.forked == "open"},
        invalid_logs=_map_invalid_logs(space, refused, replicas),
        untrusted=count_untrusted_candidates(space),
        quarantined=_list_quarantined(space) if quarantined_count else (),
        quarantined_count=quarantined_count,
        unpushed=select_private_refs(refs, "unpushed", space.name) if remotes else (),
        remotes=remotes,
        older_devices=list_older_devices(space),
    )


def _list_refs_set_aside(space: LocalSpace) -> dict[str, str]:
    """Return the refs of quarantined entries, withheld candidates and rejected log segments."""
    patterns: list[str] = []
    for kind in ("held", "unpushed", "refused"):
        patterns += get_private_ref_patterns(kind, space.name)
    return space.objects.refs.list_refs(*patterns)


def _map_invalid_logs(
    space: LocalSpace, refused_refs: Iterable[str], replicas: Iterable[Replica]
) -> dict[str, InvalidLog]:
    accepted = {item.replica: item.admitted for item in replicas}
    refs_by_device = group_by(refused_refs, lambda name: name.split(",")[2])
    return {
        device: InvalidLog(accepted.get(device, 0), refs)
        for device, refs in refs_by_device.items()
        if not is_distrusted(space, device)
    }


def _load_current_remotes(space: LocalSpace) -> dict[str, RemoteStatus]:
    if not has_remote(space):
        return {}
    saved = load_remote_statuses(space)
    remotes = {name: remote for name, remote in saved.items() if not is_removed_remote(space, name)}
    for name, trouble in find_blocking_troubles(space).items():
        remotes[name] = replace(remotes.get(name, RemoteStatus(tried_ms=0)), trouble=trouble)
    return remotes


def _suggest_remote(space: LocalSpace, remotes: Mapping[str, RemoteStatus]) -> str:
    """Return the git remote that could take the place of a removed one of `remotes`, or ""."""
    if all(remote.trouble != REMOVED for remote in remotes.values()):
        return ""
    from waggle.base.git.remote import find_project_remote  # slow to load

    return find_project_remote(space.objects.git.list_remotes()) or ""


def _list_quarantined(space: LocalSpace) -> list[QuarantinedEntry]:
    from waggle.core.log.journal.quarantine import list_quarantined  # slow to load

    with suppress(WaggleError):  # `waggle held` reports unreadable entries
        return list_quarantined(space.objects, space.name)
    return []


def _iter_task_conflicts(space: LocalSpace) -> Iterator[TaskConflict]:
    db = space.refresh_view()
    for task in task_lists.list_tasks(db, -1, conflicts=True):
        fields = read_task_fields(db, task.id)
        conflicts = {name: field for name, field in fields.items() if field.has_conflict}
        heads = [head for field in conflicts.values() for head in field.heads]
        # A worker's note on a state, like the state of a step, only follows what was decided.
        is_own = all(get_writer_name(head.by).startswith(WORKER_NAME_PREFIX) for head in heads)
        is_step = bool(task.body.step) and not steps.is_withdrawn(db, task)
        if (is_own or is_step) and conflicts.keys() == {"state"}:
            continue
        at_ms = timestamp_to_millis(max((head.at for head in heads), default=task.at))
        yield TaskConflict(task, conflicts, at_ms)


# --- unfinished tasks ----------------------------------------------------------------------------


def _add_progress(
    facts: AttentionFacts, space: LocalSpace, queues: Queues, questions: Mapping[str, QuestionState]
) -> AttentionFacts:
    """Return `facts` with the unfinished tasks, what they wait for and who has them."""
    db = space.refresh_view()
    queued = queues.merge_tasks()
    unfinished = map_unfinished_tasks(space, queues, questions)
    for goal in facts.goals:
        # It has yet to be checked, even if its question has an answer.
        if goal.state != "met" and goal.task not in unfinished:
            unfinished[goal.task] = _list_awaited_tasks(space, goal.task, unfinished, queued)
    for effect in facts.effects:
        if effect.state == "waiting":  # unlike an agent, it cannot build on a change in review
            unfinished[effect.task] = tuple(task for task in effect.needs if task in unfinished)
    for task, goal_task in _iter_goal_dependents(space, facts.goals):
        if task in unfinished:  # the question that it depends on may be done, with a no
            unfinished[task] += (goal_task,)
    # A question that has lost its answer may still be recorded as done.
    open_questions = list_tasks_by_id(db, unfinished.keys() & questions.keys())
    open_tasks = [*task_lists.list_open_assigned_tasks(db), *open_questions]
    assignees = {task.id: task.body.assignee for task in open_tasks if task.body.assignee}
    working = claims.read_working_claims(db, facts.now_ms)
    return replace(
        facts,
        unfinished=unfinished,
        holders={task: claim.by for task, claim in working.items() if task in unfinished},
        worker_claims=_list_worker_claims(space, unfinished),
        assignees=assignees,
        shared_steps=_read_shared_steps(space, open_questions),
        offered_effects=_list_offered_effects(space) if assignees else (),
        start_times_ms={task: item.ready_ms for task, item in queued.items() if item.ready_ms},
        running=list_running_agents(space),
        unknown=explain_unknown_states(space, queues, unfinished),
        queue_failures=queues.failures,
        stuck_tasks=[item for item in iter_stuck_tasks(space) if item.task.id in unfinished],
        interrupted_races=_read_interrupted_races(space, unfinished),
    )


def _list_worker_claims(space: LocalSpace, unfinished: Container[str]) -> list[claims.Claim]:
    """Return the last claim on one of the `unfinished` tasks of each worker on another device."""
    view = space.read_snapshot()
    found = []
    for claim in claims.list_last_unreleased_claims(view.db, WORKER_NAME_PREFIX):
        device = get_writer_replica(claim.by)
        if claim.task in unfinished and device != space.replica and view.trusts(device):
            found.append(claim)
    return found


def _read_shared_steps(space: LocalSpace, questions: Iterable[Task]) -> dict[str, str]:
    """Return the titles of the steps among `questions` that a trusted program has shared."""
    view = space.read_snapshot()
    return {
        task.id: task.body.title
        for task in questions
        if steps.may_have_twins(view, task) and not task.body.assignee
    }


def _iter_goal_dependents(
    space: LocalSpace, goals: Iterable[GoalStatus]
) -> Iterator[tuple[str, str]]:
    """Yield each task that waits until one of `goals` is met, with the task of that goal."""
    for goal in goals:
        if goal.state == "met":
            continue
        from waggle.workqueue.integration.goal_outcomes import list_awaiting_tasks  # slow to load

        for task in list_awaiting_tasks(space, goal.task):
            yield task, goal.task


def _list_offered_effects(space: LocalSpace) -> list[str]:
    from waggle.core.ledger.requests import list_offered_names  # slow to load

    return list_offered_names(space)


def _list_awaited_tasks(
    space: LocalSpace, question: str, unfinished: Container[str], queued: Mapping[str, CachedTask]
) -> tuple[str, ...]:
    """Return the tasks that must end before the goal of `question` is checked again."""
    # A goal goes on without a task that has failed or was stopped.
    given_up = {task for task, item in queued.items() if item.state in {"failed", "stopped"}}
    tasks = list_goal_tasks(space, question)
    return tuple(task for task in tasks if task in unfinished and task not in given_up)


# --- decisions -----------------------------------------------------------------------------------


def _add_decisions(
    facts: AttentionFacts, context: Context, queues: Queues, questions: Mapping[str, QuestionState]
) -> AttentionFacts:
    """Return `facts` with what the queues, races, effects, goals and routines wait for."""
    space = context.space
    requests = list(_iter_undecided_requests(space, facts.now_ms))
    summaries = {name: summarize_queue(context, item) for name, item in queues.statuses.items()}
    return replace(
        facts,
        queue=summaries.pop("", None),
        other_queues=[summary for summary in summaries.values() if summary],
        notices=list_queue_notices(space, queues.merge_tasks(), questions),
        stops=read_stops(space, context.environ),
        race_questions=list_race_questions(space),
        races=read_open_races(space, has_queue=bool(queues.statuses)),
        effects=list_effect_tasks(space),
        requests=requests,
        denials=read_denials(space, requests),
        doubts=list_doubts(space),
        stopped_sagas=list_stopped_sagas(space),
        goals=list_goal_statuses(space),
        routines=list_routine_statuses(space),
        forge_items=read_forge_items(space),
        blocked_yeses=read_blocked_yeses(space),
        late_noes=list_late_noes(space, queues.statuses.values()),
    )


def _read_interrupted_races(space: LocalSpace, unfinished: Collection[str]) -> dict[str, str]:
    db = space.refresh_view()
    races = (task for task in sorted(runs.list_race_tasks(db)) if task in unfinished)
    interrupted = [task for task in races if was_race_interrupted(space, task)]
    return task_lists.read_open_titles(db, interrupted)


def _iter_undecided_requests(space: LocalSpace, now_ms: int) -> Iterator[RecordedRequest]:
    """Yield the requests of `waggle ask` that no operator has decided and no device has run."""
    db = space.refresh_view()
    for request in iter_unexpired_requests(db, now_ms):
        if request.body.offer.startswith(TASK_PREFIX):
            continue  # its task reports on it
        attempts = list_logged_attempts(db, request.body.effect)
        outcome = attempts[-1].outcome if attempts else None
        if attempts and (outcome is None or outcome.state != "open"):
            continue
        from waggle.core.ledger.requests import needs_approval  # slow to load

        if needs_approval(space, request):
            yield request


def _list_waiting_tasks(facts: AttentionFacts) -> set[str]:
    """Return the tasks that may become items, or that one may be about."""
    waiting = {notice.task for notice in facts.notices}
    waiting.update(task.task for task in facts.race_questions)
    waiting.update(race.outcome.task for race in facts.races)
    waiting.update(facts.interrupted_races, facts.shared_steps)
    waiting.update(stuck.task.id for stuck in facts.stuck_tasks)
    waiting.update(goal.task for goal in facts.goals)
    for queue in facts.queues:
        groups = (queue.failed, queue.stopped, queue.questions, queue.for_you, queue.results)
        waiting.update(task.task for group in groups for task in group)
    return waiting


def _read_activity(space: LocalSpace, tasks: Iterable[str]) -> dict[str, Activity]:
    """Return when each of `tasks` was added, or last got a candidate or ended an attempt."""
    view = space.read_snapshot()
    latest = {
        task.id: (task.at, get_writer_replica(task.by)) for task in list_tasks_by_id(view.db, tasks)
    }
    if not latest:
        return {}
    events = candidates.list_publication_times(view.db, latest)
    for run in runs.list_worker_runs(view.db, latest):
        events.append((run.task, run.ended_at, run.replica))
    for task, at, device in events:
        # An untrusted device must not make an old item look like a new one.
        if view.trusts(device):
            latest[task] = max(latest[task], (at, device))
    return {
        task: Activity(timestamp_to_millis(at), device) for task, (at, device) in latest.items()
    }
