"""The `status` command, which summarizes this replica.

It shows what needs the user, then what would land, and then the rest. `--verbose` shortens no list
and no quotation, and adds optional hints and where the log's entries are stored.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator, Sequence

import msgspec

from waggle.agents.races.overview import (
    count_open_candidates_and_tasks,
    count_race_tasks,
    list_unvoted_candidates,
)
from waggle.agents.races.running import RunningAgent, format_running_details
from waggle.agents.tables.table_result import TableSummary
from waggle.base.utils.debug import is_debug_enabled
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    sanitize_line,
    shorten_id,
    shorten_prose,
)
from waggle.core.files.doubts import FileDoubts
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.journal.wakeup import is_daemon_running
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_shapes import EffectTask
from waggle.core.state.retirement import get_retired_replicas
from waggle.core.state.task_lists import Counts, count_tasks_by_state
from waggle.core.state.task_stage import TaskStage
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.sync.last_sync import REMOVED, REPOINTED, LastSync, has_remote
from waggle.core.sync.replication_status import (
    Part,
    compute_replication_ranges,
    load_acknowledgements,
)
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.candidates import RECENT_CANDIDATES
from waggle.core.winners.answer_news import list_latest_answers
from waggle.core.winners.answer_shapes import TaskAnswers
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.interfaces.commands.attention.text import (
    format_items,
    format_items_in_full,
    format_next_actors,
)
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context
from waggle.interfaces.commands.local_time import format_time
from waggle.interfaces.commands.operation import operation
from waggle.interfaces.commands.output.answer_text import (
    BRIEF,
    format_answer_line,
    format_answered_task,
    format_next_step,
)
from waggle.interfaces.commands.output.briefing_lines import get_output_columns, shorten_to_columns
from waggle.interfaces.commands.output.goal_text import format_goals
from waggle.interfaces.commands.output.last_sync import (
    describe_stale_sync,
    find_last_sync,
    format_last_sync,
)
from waggle.interfaces.commands.output.notice_text import format_other_targets
from waggle.interfaces.commands.output.queue_summary import (
    format_landing,
    format_queue_summary,
)
from waggle.interfaces.commands.output.routine_text import format_routines
from waggle.interfaces.commands.output.table_status import format_tables, list_table_summaries
from waggle.interfaces.commands.shared_files.scan import sync_shared_files
from waggle.interfaces.commands.states.effect_status import format_effect_tasks
from waggle.interfaces.commands.states.forge_links import (
    LinkedTask,
    format_linked_tasks,
    list_active_linked_tasks,
)
from waggle.interfaces.commands.states.stage_reader import read_stages
from waggle.interfaces.commands.status.assignments import (
    Assignment,
    format_assignments,
    list_assignments,
)
from waggle.interfaces.commands.status.chain_status import ChainSummary, format_chains, list_chains
from waggle.interfaces.commands.status.latest_race import (
    LatestRace,
    find_latest_race,
    format_latest_race,
)
from waggle.interfaces.commands.status.remotes import RemoteShape, format_remotes, list_remotes
from waggle.interfaces.commands.status.task_totals import count_all_stages, format_task_totals
from waggle.interfaces.commands.table_lookup import use_personal_tables
from waggle.workqueue.attention.facts import AttentionFacts
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.attention.next_actors import NextActor, describe_goal_waits
from waggle.workqueue.attention.queue_notices import QueueNotice
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.integration.task_targets import count_tasks_of_other_targets
from waggle.workqueue.integration.worker_notes import STALL_CONSEQUENCE, find_stall_start_ms
from waggle.workqueue.landing.host_notices import HostNotice, format_host_notice, load_host_notices
from waggle.workqueue.routines.routine_status import RoutineStatus

LANDING_LINES_MAX = 24
"""How many lines the list of changes that would land may take."""
ITEMS_PER_SCREEN = 9
"""How many changes and pull requests, of two lines each, fit beside the other lines."""
COLUMNS = 80
ROWS_MAX = 3
"""How many effects, answers and ranges of entries the text output shows."""
RUNNING_MAX = 10
HOST_LINES_MAX = 6
TITLE_COLUMNS_MIN = 20
TITLE_CHARS_MAX = 60
_LIST_DEVICES = "To list the devices, run `waggle members`."
_IDLE_ACTORS = frozenset({"nobody", "time", "unknown"})


class CandidateCount(Model, frozen=True, kw_only=True):
    """Counts of pending candidates among the most recent ones."""

    unvoted: int
    """Other agents' candidates that the caller has not voted on."""
    open: int
    """Candidates of open tasks without a ruling."""
    tasks: int
    """The number of those tasks."""
    older: bool
    """Whether there are older candidates that were not counted."""


class StatusShape(Model, frozen=True, kw_only=True):
    """A summary of this replica."""

    replica: str
    """The id of the device."""
    space: str
    """The name of the space."""
    entries: int
    """The number of entries in this replica's log."""
    unsealed: int
    """How many of them are not committed to git yet. They are durable in the journal."""
    admitted: dict[str, int]
    """The number of accepted entries in each log."""
    node: bool
    """Whether the sync daemon is running."""
    remotes: list[RemoteShape]
    """The state of each remote."""
    replicas: dict[str, int]
    """The last seq of this log that each other device's sync daemon has acknowledged."""
    spread: list[Part]
    """How far this device's entries have spread to remotes and other devices."""
    held_back: dict[str, int]
    """The number of entries in each log that are verified but not accepted (yet)."""
    tasks: Counts
    """The number of tasks in each state."""
    candidates: CandidateCount
    """The number of candidates that wait for a vote or a decision."""
    fact_conflicts: int
    """The number of attributes that have conflicting facts."""
    agents: dict[str, int]
    """The number of agents that are `alive`, `suspect`, `lapsed` or `left`."""
    held: int
    """Entries quarantined as possible secrets."""
    unpushed: int
    """Candidates whose files are not sent until their base commits are pushed."""
    refused: int
    """Logs that partly failed verification."""
    race: LatestRace | None = None
    """The newest task that has candidates, if there is one."""
    work: QueueSummary | None = None
    """The state of the queue, if `waggle work` has run here."""
    race_questions: tuple[WaitingTask, ...] = ()
    """Tasks whose race has an unanswered question from an agent; `why` is the question."""
    forge: tuple[LinkedTask, ...] = ()
    """The unfinished tasks that have an issue or a pull request."""
    retired: int = 0
    """The number of other devices in `admitted` that are retired."""
    untrusted: dict[str, int] = msgspec.field(default_factory=dict)
    """The number of passing candidates that are ignored, by the untrusted device that made them."""
    race_counts: dict[str, int] = msgspec.field(default_factory=dict)
    """How many of the `claimed` and `done` tasks in `tasks` belong to races."""
    has_remote: bool = True
    """Whether there is a remote to sync with, even if it was never used."""
    open_races: tuple[WaitingTask, ...] = ()
    """The finished races with several candidates of which none was taken, the riskiest first."""
    running: tuple[RunningAgent, ...] = ()
    """The attempts in progress, on this device and on others."""
    notices: tuple[QueueNotice, ...] = ()
    """The tasks that do not start or land until a person acts."""
    assignments: tuple[Assignment, ...] = ()
    """The tasks that wait for their assignees."""
    other_targets: dict[str, int] = msgspec.field(default_factory=dict)
    """The number of tasks that have yet to land on each other branch."""
    older_devices: tuple[str, ...] = ()
    """The devices that recently ran the queue with a version that lacks some of its rules."""
    effects: tuple[EffectTask, ...] = ()
    """The open tasks that are effects, with what they wait for."""
    answers: tuple[TaskAnswers, ...] = ()
    """The tasks that were answered most recently, newest first."""
    chains: tuple[ChainSummary, ...] = ()
    """The chains of `decide` that were extended most recently, newest first."""
    host_notices: tuple[HostNotice, ...] = ()
    """What the host said when this clone last pushed each target, if it said anything."""
    blocked: str | None = None
    """Why this device's workers start no agent and no effect, and land nothing."""
    remote_stalled_ms: int | None = None
    """Since when a remote has kept a running worker waiting, in milliseconds since the epoch."""
    last_sync: LastSync | None = None
    """When this device last synced; None if there is nothing to sync with."""
    stale_sync: str = ""
    """A warning, if this device trusts others and has not synced for more than an hour."""
    files: FileDoubts = FileDoubts()
    """The recent writes to shared files that a person should look at."""
    goals: tuple[GoalStatus, ...] = ()
    """The unfinished goals, and those that were met in the last week."""
    routines: tuple[RoutineStatus, ...] = ()
    """The state of each routine."""
    tables: tuple[TableSummary, ...] = ()
    """The tables that were run on this device."""
    stages: dict[str, TaskStage] = msgspec.field(default_factory=dict)
    """The state that every view shows for each open race, and for `race` and `answers`."""
    attention: tuple[AttentionItem, ...] = ()
    """Everything that needs a person: the riskiest changes first, then what blocks the most."""
    next_actors: tuple[NextActor, ...] = ()
    """Every unfinished task, by who acts next."""
    stage_counts: dict[str, int] = msgspec.field(default_factory=dict)
    """How many tasks are in each state that is shown. Empty if `work` counts them."""


def _format_status(result: StatusShape) -> Iterator[str]:
    if result.stale_sync:
        yield result.stale_sync
    if is_debug_enabled():
        yield from format_items_in_full(result.attention)
        landing_lines_max = sys.maxsize
    else:
        yield from format_items(result.attention)
        landing_lines_max = LANDING_LINES_MAX
    if result.work:
        yield from format_landing(result.work, landing_lines_max)
    yield from _format_progress(result)
    yield from _format_counts_and_sync(result)


def _format_progress(result: StatusShape) -> Iterator[str]:
    """Yield what is under way, and needs nobody."""
    is_brief = not is_debug_enabled()
    if result.remote_stalled_ms:
        since = format_time(result.remote_stalled_ms)
        yield f"stalled  The worker has been waiting for a git remote since {since}."
        yield f"  {STALL_CONSEQUENCE}"
    listed = {item.task for item in result.attention if item.goal or item.effect}
    goals = [goal for goal in result.goals if goal.task not in listed]
    waits = describe_goal_waits(goals, result.next_actors)
    yield from format_goals(goals, waits, is_brief=is_brief)
    for notice in result.host_notices:
        yield from format_host_notice(notice, HOST_LINES_MAX)
    yield from _format_effects([effect for effect in result.effects if effect.task not in listed])
    yield from _format_running(result.running)
    yield from format_assignments(result.assignments)
    changes = len(result.work.results) if result.work else 0
    yield from format_linked_tasks(result.forge, max(1, ITEMS_PER_SCREEN - changes))


def _format_effects(effects: Sequence[EffectTask]) -> Iterator[str]:
    if is_debug_enabled():
        yield from format_effect_tasks(effects)
        return
    for effect in effects[:ROWS_MAX]:
        title = shorten_prose(effect.title, TITLE_CHARS_MAX)
        yield f"effect   task {shorten_id(effect.task)} {title}: {effect.state}"
        if effect.why:
            yield f"  {sanitize_line(effect.why, len(effect.why))}"
    if len(effects) > ROWS_MAX:
        yield f"… and {len(effects) - ROWS_MAX} more effects. To list them, run `waggle effects`."


def _format_counts_and_sync(result: StatusShape) -> Iterator[str]:
    is_brief = not is_debug_enabled()
    if result.work:
        yield from format_queue_summary(result.work)
    # The other lines show what people, agents and workers are about to do.
    if not is_brief or any(actor.who in _IDLE_ACTORS for actor in result.next_actors):
        yield from format_next_actors(result.next_actors)
    routines = [routine for routine in result.routines if not routine.problem]
    yield from format_routines(routines, is_brief=is_brief)
    yield from format_other_targets(result.other_targets)
    yield from _format_latest_answers(result)
    yield from format_tables(result.tables)
    listed = {item.task for item in result.attention}
    yield from format_chains([chain for chain in result.chains if chain.task not in listed])
    yield from _format_pending_work(result)
    if not is_brief:
        yield from _format_logs(result)
    yield from format_remotes(_select_remotes_to_show(result))
    if not result.stale_sync:
        yield from format_last_sync(result.last_sync)


def _select_remotes_to_show(result: StatusShape) -> list[RemoteShape]:
    if is_debug_enabled():
        return result.remotes
    listed = {item.subject for item in result.attention if item.kind == "sync"}
    return [remote for remote in result.remotes if remote.trouble and remote.name not in listed]


def _format_latest_answers(result: StatusShape) -> Iterator[str]:
    """Yield the recent answers. Their holds and conflicts are among the items."""
    for answers in result.answers:
        stage = result.stages.get(answers.task)
        if not is_debug_enabled():
            yield format_answer_line(answers, stage)
            continue
        yield from format_answered_task(msgspec.structs.replace(answers, conflict=""), BRIEF, stage)
        explained = [task.task for task in result.work.attempting] if result.work else []
        if answers.chosen is None and answers.task not in explained:
            yield from (f"  {line}" for line in format_next_step(answers))


def _format_running(running: Sequence[RunningAgent]) -> Iterator[str]:
    for item in running[:RUNNING_MAX]:
        prefix = f"running  task {shorten_id(item.task)} "
        suffix = f": {format_running_details(item)}"
        columns = max(TITLE_COLUMNS_MIN, get_output_columns() - len(prefix) - len(suffix))
        yield prefix + shorten_to_columns(item.title, columns) + suffix
        if item.last_action and is_debug_enabled():
            yield sanitize_line(f"  | {item.last_action}", COLUMNS)
    if len(running) > RUNNING_MAX:
        yield (
            f"… and {len(running) - RUNNING_MAX} more agents are running. To list them, run "
            "`waggle status --json`."
        )
    if running and is_debug_enabled():
        task = shorten_id(running[0].task)
        if running[0].is_local:
            yield f"  To see what the agent is doing, run `waggle transcript {task}`."
        yield f'  To send the agent a message, run `waggle remark {task} "TEXT"`.'
        yield f"  To stop the agent, run `waggle stop {task}`."


@operation("status", example="waggle status", show=_format_status, reads=True)
def status(context: Context) -> StatusShape:
    """Show progress and what needs your attention.

    With --verbose, the report has every item and every quotation in full. It goes to standard
    output, and the debug log goes to standard error. To see only the report, add `2>/dev/null`.
    """
    use_personal_tables(context)
    sync_shared_files(context)
    space, db = context.space, context.space.refresh_view()
    attention = read_attention(context)
    facts = attention.facts
    head = space.journal.get_head(space.name)[0]
    remotes = list_remotes(facts, head)
    acknowledged = {
        replica: min(item.seq, head)
        for replica, item in load_acknowledgements(space.store_dir, space.name).items()
    }
    admitted, held_back = space.count_accepted_and_unaccepted()
    result = StatusShape(
        replica=space.journal.replica,
        space=space.name,
        entries=head,
        unsealed=head - space.journal.get_committed_seq(space.name),
        admitted=admitted,
        node=is_daemon_running(space.store_dir),
        remotes=remotes,
        replicas=dict(sorted(acknowledged.items())),
        spread=compute_replication_ranges(
            head, [item.own for item in remotes if item.takes], acknowledged.values()
        ),
        held_back=held_back,
        tasks=count_tasks_by_state(db, facts.now_ms),
        candidates=_count_candidates(context),
        fact_conflicts=len(facts.fact_conflicts),
        agents=dict(sorted(Counter(item.state for item in facts.agents).items())),
        held=facts.quarantined_count,
        unpushed=len(facts.unpushed),
        refused=len(facts.invalid_logs),
        race=find_latest_race(context),
        work=facts.queue,
        effects=facts.effects,
        notices=facts.notices,
        assignments=list_assignments(space, facts.budget_pauses),
        other_targets=count_tasks_of_other_targets(space, facts.queue.onto if facts.queue else ""),
        older_devices=facts.older_devices,
        race_questions=tuple(facts.race_questions),
        forge=list_active_linked_tasks(space),
        retired=len(admitted.keys() & get_retired_replicas(db) - {space.journal.replica}),
        untrusted=facts.untrusted,
        race_counts=count_race_tasks(db, facts.now_ms),
        has_remote=has_remote(space),
        last_sync=find_last_sync(context),
        stale_sync=describe_stale_sync(context),
        running=tuple(facts.running),
        open_races=_list_races_with_findings(facts),
        answers=list_latest_answers(space, RECENT_CANDIDATES, ROWS_MAX),
        chains=list_chains(space),
        tables=list_table_summaries(context),
        host_notices=load_host_notices(space.store_dir),
        blocked=facts.block.reason if facts.block else None,
        remote_stalled_ms=find_stall_start_ms(facts.workers),
        files=facts.files,
        goals=facts.goals,
        routines=facts.routines,
        attention=attention.items,
        next_actors=attention.next_actors,
    )
    return _add_stages(space, facts, result)


def _add_stages(space: LocalSpace, facts: AttentionFacts, result: StatusShape) -> StatusShape:
    stages = _read_listed_stages(space, facts, result)
    if result.work:
        return msgspec.structs.replace(result, stages=stages)
    mentioned = _list_mentioned_tasks(result)
    stage_counts = count_all_stages(space, stages, mentioned, result.tasks.done)
    return msgspec.structs.replace(result, stages=stages, stage_counts=stage_counts)


def _list_mentioned_tasks(result: StatusShape) -> list[str]:
    """Return the tasks that have a line of their own in the report."""
    tasks = [item.task for item in result.attention if item.task]
    tasks += [effect.task for effect in result.effects]
    tasks += [agent.task for agent in result.running]
    tasks += [goal.task for goal in result.goals]
    return tasks


def _count_candidates(context: Context) -> CandidateCount:
    db = context.space.refresh_view()
    candidates, tasks, older = count_open_candidates_and_tasks(db)
    unvoted = list_unvoted_candidates(db, context.writer)
    return CandidateCount(unvoted=len(unvoted), open=candidates, tasks=tasks, older=older)


def _read_listed_stages(
    space: LocalSpace, facts: AttentionFacts, result: StatusShape
) -> dict[str, TaskStage]:
    listed = [race.outcome.task for race in facts.races]
    listed += [item.task for item in result.answers]
    if result.race:
        listed.append(result.race.task)
    return read_stages(space, list_tasks_by_id(space.refresh_view(), dict.fromkeys(listed)))


def _list_races_with_findings(facts: AttentionFacts) -> tuple[WaitingTask, ...]:
    races = [
        WaitingTask(
            task=race.outcome.task,
            title=race.title,
            why=race.finding.line,
            finding=race.finding,
            briefing=race.briefing,
        )
        for race in facts.races
        if race.finding.line
    ]
    return tuple(sort_riskiest_first(races))


def _format_entry_locations(result: StatusShape) -> Iterator[str]:
    if len(result.spread) > ROWS_MAX:
        yield "  To see where the older entries are stored, run `waggle status --json`."
    for part in result.spread[-ROWS_MAX:]:
        counts = ((part.remotes, "remote"), (part.replicas, "other device"))
        copies = " and ".join(format_count(count, noun) for count, noun in counts if count)
        location = f"copied to {copies}" if copies else "stored only on this device"
        subject = f"entries {part.first}-{part.last} are"
        if part.first == part.last:
            subject = f"entry {part.first} is"
        yield f"  {subject} {location}"


def _format_logs(result: StatusShape) -> Iterator[str]:
    space = "" if result.space == DEFAULT_SPACE else f" in space {result.space}"
    entries = format_count(result.entries, "entry")
    yield f"log: this device ({format_device(result.replica)}) has recorded {entries}{space}"
    if result.has_remote or result.replicas or result.node:  # Otherwise there can be no copies.
        yield from _format_entry_locations(result)
    if result.node:
        yield "  The sync daemon is running, so this device syncs in the background."
    elif result.remotes or result.replicas:
        yield "  The sync daemon is not running. To sync in the background, run `waggle up`."
    other_counts = [
        count for replica, count in result.admitted.items() if replica != result.replica
    ]
    if other_counts:
        devices = format_count(len(other_counts), "device")
        devices += f" ({result.retired} retired)" if result.retired else ""
        entries = format_count(sum(other_counts), "entry")
        yield f"others: This device has {entries} from {devices}. {_LIST_DEVICES}"


def _format_candidates(result: StatusShape) -> Iterator[str]:
    candidates = result.candidates
    race = result.race
    if race is not None and race.queued and result.work is not None:
        return  # The queue summary already covers these candidates, which need no votes.
    is_brief = result.work is not None and not is_debug_enabled()
    listed = {item.task for item in result.attention}
    if race is not None and not (is_brief and race.task in listed):
        yield from format_latest_race(race, result.stages.get(race.task))
    if is_brief:
        return  # A queue needs the screen, and what needs a decision is among the items.
    newest = f" (of the newest {RECENT_CANDIDATES})" if candidates.older else ""
    task = ""
    # A race that has a leader, and no ruling, is among the open tasks that are counted.
    is_race_open = race is not None and race.state == "open" and race.leads and not race.approved
    if race is not None and is_race_open and candidates.tasks == 1 and not candidates.older:
        task = shorten_id(race.task)
    if candidates.open:
        summary = f"{candidates.open} for {format_count(candidates.tasks, 'open task')}{newest}"
        command = f"waggle choose {task}" if task else "waggle tasks"
        yield f"candidates: {summary}. To see where they stand, run `{command}`."
    if candidates.unvoted and is_debug_enabled():
        unvoted = format_count(candidates.unvoted, "candidate")
        yield (
            f"optional: You have not voted on {unvoted}. To read candidates without seeing their "
            f"authors or votes, run `waggle show {task or 'TASK'} --blind`."
        )


def _format_task_counts(result: StatusShape) -> Iterator[str]:
    """Yield how many tasks are in each state, unless races account for all tasks."""
    tasks = result.tasks
    racing, raced = result.race_counts.get("claimed", 0), result.race_counts.get("done", 0)
    has_other_tasks = tasks.open != racing or tasks.done != raced
    if has_other_tasks or not (result.race or result.answers or result.tables):
        yield format_task_totals(result.stage_counts)


def _format_pending_work(result: StatusShape) -> Iterator[str]:
    """Yield the counts of what is under way, each with the command that shows more."""
    if result.work is None:  # Otherwise the queue summary covers the tasks.
        yield from _format_task_counts(result)
    yield from _format_candidates(result)
    if result.agents and (result.work is None or is_debug_enabled()):
        counts = ", ".join(f"{count} {state}" for state, count in result.agents.items())
        yield f"agents: {counts}. To see when each was last heard from, run `waggle members`."
    if result.held_back:
        unaccepted = sum(result.held_back.values())
        devices = format_count(len(result.held_back), "device")
        yield (
            f"not accepted: waggle is ignoring {format_count(unaccepted, 'entry')} that it has "
            f"received from {devices}. To see why, run `waggle members`."
        )
    is_stopped = any(item.trouble in {REMOVED, REPOINTED} for item in result.remotes)
    if result.has_remote and not is_stopped and result.spread and not result.spread[-1].remotes:
        yield (
            "What this device has recorded lately is not on your remote yet. To send it there, so "
            "that other devices can get it, run `waggle sync`."
        )
