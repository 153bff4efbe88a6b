"""Result types and text output for tasks, including what an agent needs for its next edit."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Literal

from msgspec.structs import replace

from waggle.base.actions import format_action_lines
from waggle.base.utils.ids import SEEN_ID_CHARS
from waggle.base.utils.model import Model
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.text import (
    format_count,
    format_epoch_ms,
    format_timestamp,
    format_truncated_list,
    quote_title,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import claims, steps, task_lists, tasks
from waggle.core.state.claim_rules import (
    get_claim_state,
    list_claimed_tasks,
)
from waggle.core.state.claims import Claim, TaskRelease
from waggle.core.state.duplicate_titles import Similar
from waggle.core.state.effect_tasks import is_effect_writer
from waggle.core.state.fields import (
    Fields,
    FieldWrite,
    find_edits_surviving_removal,
    list_current_writes,
    list_field_history,
)
from waggle.core.state.registers import Register
from waggle.core.state.removals import was_knowingly_restored
from waggle.core.state.task_entries import Field, State, TaskTerms, get_terms
from waggle.core.state.task_lists import TaskDependency
from waggle.core.state.task_stage import FINISHED_STAGES, TaskStage
from waggle.core.state.tasks import Task
from waggle.core.task_actions import build_drop_action, build_rewire_action
from waggle.core.votes import candidates
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.local_time import localize_time
from waggle.interfaces.commands.states.forge_links import (
    ForgeLinks,
    format_brief_links,
    read_forge_links,
)
from waggle.interfaces.commands.states.queue_state import explain_unknown_states, read_queues
from waggle.interfaces.commands.states.stage_reader import read_stage_after_write, read_stages
from waggle.interfaces.registry import is_package_present

MAX_BLOCKERS_SHOWN = 5
"""How many blocking tasks are printed."""
STAGE_COLUMN_MIN = 7
"""The width of the common stages, so that the rows of separate commands line up."""
NOT_EXCLUSIVE_NOTE = (
    "You have claimed this task, but not exclusively. An agent on another device may claim it too "
    "before you have both synced."
)


_REPLACED_NOTE = (
    "This step was replaced, because its chain of steps has continued with a different answer or "
    "text. You do not need to do anything."
)


class TaskShape(Model, frozen=True, kw_only=True):
    """A task as it appears in command results."""

    id: str
    title: str
    by: str
    at: str
    base: str | None
    rule: str | None
    candidates: int
    answer: bool = False
    """Whether it asks for an answer in text instead of a change."""
    attempts: int = 1
    """How many independent attempts it asks for, or with a `lead` allows."""
    lead: int = 0
    """By how many samples an answer must be ahead, or 0."""
    needs_person: bool = False
    """Whether a program has reserved this question for a person."""
    check: str | None = None
    """The command that the conclusion of an answer must pass."""
    schema: str = ""
    """The JSON Schema that it must fit."""
    stage: TaskStage | None = None
    """The state that every view shows for the task."""
    explain: bool = False
    """Whether its agents are asked to reason before they answer."""
    vote_on: tuple[str, ...] = ()
    """The fields of the schema's record that count. If it is empty, all of them do."""
    margin: int = 0
    """The K of `--rule 'ahead(K)'` if equal answers and approvals count for it, or 0."""


def build_task_model(task: Task, candidate_count: int, stage: TaskStage | None = None) -> TaskShape:
    return TaskShape(
        id=task.id,
        title=task.body.title,
        by=task.by,
        at=format_timestamp(task.at),
        base=task.body.base,
        rule=task.body.rule,
        candidates=candidate_count,
        answer=task.body.wants_answer,
        attempts=task.body.attempts,
        lead=task.body.lead,
        needs_person=task.body.needs_person,
        check=task.body.check,
        schema=task.body.schema,
        explain=task.body.wants_reasoning,
        vote_on=task.body.vote_on,
        margin=task.body.margin,
        stage=stage,
    )


class TaskRow(TaskShape, frozen=True, kw_only=True):
    """A task with its current state."""

    state: State
    removed: bool
    priority: int
    labels: tuple[str, ...]
    depends: tuple[str, ...]
    review: bool = False
    """Whether a candidate is accepted only after the operator approves it."""
    assignee: str = ""
    """The agent that must work on it; empty if any agent may."""
    blockers: int
    """The number of unfinished dependencies."""
    waits: tuple[TaskDependency, ...] = ()
    """Those dependencies, with their states."""
    holder: str | None
    """The holder of the active claim, as `replica/agent`."""
    until: str | None
    mine: Literal["held", "lost", "lapsed"] | None
    """The state of the caller's own claim, if there is one."""
    conflicts: tuple[str, ...]
    """The fields that have conflicting values."""
    seen: str
    """The value to pass to `--supersedes` to replace exactly what is shown here."""
    notes: tuple[str, ...]
    forge: ForgeLinks | None = None
    """Its issue and pull request, if it has either."""
    onto: str = ""
    """The branch that it is meant for; empty until it is named or a worker attempts it."""
    goal_state: str | None = None
    """If it is a goal's question, the state of that goal."""
    unknown: str = ""
    """What this device lacks to work out its state, and what to run. It is then `waiting`."""
    goal_wait: str = ""
    """Who acts next on that goal, if it is `working` although nobody is working on it."""
    replaced: bool = False
    """Whether it is a step that is dropped because it builds on an answer which has lost."""


class WriteShape(Model, frozen=True, kw_only=True):
    """One of a field's conflicting values."""

    id: str
    by: str
    at: str
    value: str


class ConflictShape(Model, frozen=True, kw_only=True):
    """A field with conflicting values. The first is displayed until an edit supersedes them."""

    field: str
    values: list[WriteShape]


class LostClaim(Model, frozen=True, kw_only=True):
    """One of the caller's claims that lost to another agent's."""

    task: str
    title: str
    to: str | None


Lost = LostClaim  # the released name


def list_own_claims(context: Context, task: str | None = None) -> list[Claim]:
    """Return the caller's claims on `task`, or on all tasks."""
    return claims.list_writer_claims(
        context.space.refresh_view(), context.writer, context.runtime.now_ms(), task
    )


def build_claim_release(context: Context, task: str) -> TaskRelease | None:
    """Return an entry that releases the caller's claims on `task`; None if there are none."""
    claim_ids = tuple(claim.id for claim in list_own_claims(context, task))
    return TaskRelease(claims=claim_ids) if claim_ids else None


def build_task_rows(context: Context, listed_tasks: Iterable[Task]) -> list[TaskRow]:
    """Return the rows that lists show for tasks. Each row takes a few queries."""
    listed_tasks = list(listed_tasks)
    space = context.space
    stages = read_stages(space, listed_tasks)
    rows = _build_rows(context, listed_tasks, stages)
    waiting = [task for task, stage in stages.items() if stage == "waiting"]
    unknown = explain_unknown_states(space, read_queues(space), waiting) if waiting else {}
    return [replace(row, unknown=unknown[row.id]) if row.id in unknown else row for row in rows]


def _build_rows(
    context: Context, listed_tasks: Sequence[Task], stages: Mapping[str, TaskStage]
) -> list[TaskRow]:
    view = context.space.read_snapshot()
    db, now_ms, writer = view.db, context.runtime.now_ms(), context.writer
    links = read_forge_links(context.space)
    targets = _read_targets(context, listed_tasks)
    rows = [
        _query_task_row(view, now_ms, writer, task, context.render_command, links.get(task.id))
        for task in listed_tasks
    ]
    goal_states = _read_goal_states(context, listed_tasks)
    completed = []
    for task, row in zip(listed_tasks, rows, strict=True):
        is_replaced = stages[task.id] == "dropped" and not steps.is_withdrawn(db, task)
        goal_state, goal_wait = goal_states.get(task.id, (None, ""))
        completed.append(
            replace(
                row,
                onto=targets.get(task.id, ""),
                stage=stages[task.id],
                goal_state=goal_state,
                goal_wait=goal_wait,
                replaced=is_replaced,
                notes=(_REPLACED_NOTE, *row.notes) if is_replaced else row.notes,
            )
        )
    return completed


def _read_goal_states(
    context: Context, listed_tasks: Sequence[Task]
) -> Mapping[str, tuple[str, str]]:
    """Return the state of each goal and what it waits for, by its questions.

    A question's own stage does not show it: an answer of no also makes the question `answered`.
    """
    has_question = any(task.body.wants_answer for task in listed_tasks)
    if not (has_question and context.space.read_snapshot().has_entries("goals")):
        return {}
    from waggle.workqueue.goals.goal_status import index_goals_by_question

    goals = index_goals_by_question(context.space)
    listed = [goals[task.id] for task in listed_tasks if task.id in goals]
    waits = {}
    if not context.in_race and any(goal.state == "working" for goal in listed):
        from waggle.interfaces.commands.attention.reader import read_attention
        from waggle.workqueue.attention.next_actors import describe_goal_waits

        waits = describe_goal_waits(listed, read_attention(context).next_actors)
    return {question: (goal.state, waits.get(goal.task, "")) for question, goal in goals.items()}


def _read_targets(context: Context, listed_tasks: Sequence[Task]) -> Mapping[str, str]:
    """Return the branch of each task that is meant for one."""
    has_recorded_target = context.space.read_snapshot().has_entries("targets")
    if not (has_recorded_target or any(task.body.onto for task in listed_tasks)):
        return {}
    if not is_package_present("workqueue"):
        return {task.id: task.body.onto for task in listed_tasks if task.body.onto}
    from waggle.workqueue.integration.task_targets import load_targets

    return load_targets(context.space, [task.id for task in listed_tasks]).by_task


def build_task_row(context: Context, task: Task) -> TaskRow:
    """Return the row of the `task` that a command has just written to."""
    stages = {task.id: read_stage_after_write(context.space, task)}
    return _build_rows(context, [task], stages)[0]


def _query_task_row(
    view: ViewSnapshot,
    now_ms: int,
    writer: str,
    task: Task,
    render_command: Callable[[str], str],
    links: ForgeLinks | None,
) -> TaskRow:
    db = view.db
    waits = list_unfinished_dependencies(db, task)
    checked = _list_checked_tasks(view, task) if waits else ()
    needed = [wait for wait in waits if wait.id not in checked]
    fields = tasks.read_task_fields(db, task.id)
    winner = claims.find_winning_claim(db, task.id, now_ms)
    own_claims = claims.list_writer_claims(db, writer, now_ms, task.id)
    own_claims = [claim for claim in own_claims if not claim.placeholder]
    base = build_task_model(task, candidates.count_for_task(db, task.id))
    return TaskRow(
        **{name: getattr(base, name) for name in TaskShape.__struct_fields__},
        state=task.state,
        removed=not task.visible,
        priority=task.body.priority,
        labels=task.body.labels,
        depends=task.body.depends,
        review=task.body.review,
        assignee=task.body.assignee,
        blockers=task.blockers,
        waits=waits,
        holder=winner.by if winner else None,
        until=format_epoch_ms(winner.ends_ms) if winner else None,
        mine=get_claim_state(own_claims[0], winner, now_ms) if own_claims else None,
        conflicts=tuple(name for name, register in fields.items() if register.has_conflict),
        seen=encode_current_writes_token(fields),
        notes=(
            *_format_removal_notes(view, task, fields),
            *_format_terms_notes(db, task),
            *format_unblock_hints(task, needed, render_command, _filter_replaced(db, waits)),
        ),
        forge=links,
    )


def _list_checked_tasks(view: ViewSnapshot, task: Task) -> Collection[str]:
    """Return the tasks of the goal that `task` checks. It does not wait for a dropped one."""
    if not (task.body.wants_answer and view.has_entries("goals")):
        return ()
    from waggle.workqueue.integration.goal_chains import find_goal  # slow to load

    goal = find_goal(view, task.id)
    return goal.tasks if goal else ()


def _format_removal_notes(view: ViewSnapshot, task: Task, fields: Fields) -> Iterator[str]:
    unseen_edits = find_edits_surviving_removal(view.db, task.id, fields)
    if unseen_edits and not was_knowingly_restored(view, task.id):
        editors = ", ".join(sorted({label_writer(head.by) for head in unseen_edits}))
        yield (
            "waggle kept this task, because whoever tried to remove it had not seen an edit by "
            f"{editors}."
        )


def _format_terms_notes(db: sqlite3.Connection, task: Task) -> Iterator[str]:
    """Yield who lowered the terms of `task`, which another device may have started meanwhile."""
    if not task.terms_by:
        return
    from waggle.core.state.question_terms import is_lowered  # slow to load

    history = list_field_history(db, task.id, "terms")
    earlier = [_decode_terms(write) for write in history]
    earlier.append(get_terms(tasks.read_added_body(db, task.id)))
    for terms in earlier:
        if is_lowered(terms, get_terms(task.body)):
            yield (
                f"{label_writer(task.terms_by)} lowered the requirements for deciding this task. "
                f"They were `{_format_terms(terms)}` before."
            )
            return


def _decode_terms(write: FieldWrite) -> TaskTerms:
    return decode_json(write.value, TaskTerms)


def _format_terms(terms: TaskTerms) -> str:
    """Return the options of `task edit` that set `terms`."""
    kind = "--answer" if terms.wants_answer else "--no-answer"
    return f"{kind} --attempts {terms.attempts} --lead {terms.lead}"


def list_unfinished_dependencies(db: sqlite3.Connection, task: Task) -> tuple[TaskDependency, ...]:
    """Return the dependencies that an open task is still waiting for."""
    if not task.blockers or task.state != "open":
        return ()
    return tuple(
        dependency
        for dependency in task_lists.list_dependencies(db, task.id)
        if dependency.state != "done"
    )


def _filter_replaced(db: sqlite3.Connection, waits: Sequence[TaskDependency]) -> set[str]:
    dropped = tasks.list_tasks_by_id(db, (item.id for item in waits if item.state == "dropped"))
    return {task.id for task in dropped if steps.is_marked_replaced(db, task)}


def format_unblock_hints(
    task: Task,
    waits: Sequence[TaskDependency],
    render_command: Callable[[str], str],
    replaced: Collection[str] = (),
) -> Iterator[str]:
    """Yield a task's dependencies that can never finish, and how to unblock it."""
    stuck = [dependency for dependency in waits if dependency.state != "open"]
    for dependency in stuck[:MAX_BLOCKERS_SHOWN]:
        name = shorten_id(dependency.id)
        if dependency.state == "unknown":
            yield (
                f"This task is waiting for task {name}, which this device does not have. To fetch "
                f"it, run `{render_command('waggle sync')}`."
            )
        elif dependency.id in replaced:
            yield (
                f"This task is waiting for step {name}, which will not finish. That step was "
                "replaced when its chain continued with a different answer or text."
            )
        else:
            reopen_command = render_command(f"waggle task edit {name} --state open")
            yield (
                f"This task is waiting for task {name}, which was {dependency.state} and so will "
                f"not finish. To reopen that task, run `{reopen_command}`."
            )
    if stuck and task.body.assignee:  # it may be an effect
        yield from format_action_lines([build_rewire_action(task.id), build_drop_action(task.id)])
    elif stuck:
        remaining = set(task.body.depends) - {dependency.id for dependency in stuck}
        options = (
            "".join(f" --depends {shorten_id(dependency)}" for dependency in sorted(remaining))
            or " --no-depends"
        )
        edit_command = render_command(f"waggle task edit {shorten_id(task.id)}{options}")
        yield f"To let this task continue without waiting for that, run `{edit_command}`."


def encode_current_writes_token(fields: Fields) -> str:
    """Return a token that names every write that is current in some field."""
    return ",".join(head.id[:SEEN_ID_CHARS] for head in list_current_writes(fields))


def list_conflicting_fields(fields: Fields) -> list[ConflictShape]:
    """Return the fields that have conflicting values."""
    return [
        ConflictShape(
            field=name,
            values=[
                WriteShape(id=head.id, by=head.by, at=format_timestamp(head.at), value=text)
                for head, text in zip(
                    register.heads, _format_field_values(name, register), strict=True
                )
            ],
        )
        for name, register in fields.items()
        if register.has_conflict
    ]


def _format_field_values(field: Field, register: Register[FieldWrite]) -> Iterator[str]:
    """Yield a field's values as text, starting with the displayed one."""
    for head in register.heads:
        value = head.decoded_value
        if field == "state" and isinstance(value, list):
            state, result = value
            yield f"{state} with {shorten_id(result)}" if result else str(state)
        elif field == "terms":
            yield _format_terms(_decode_terms(head))
        elif isinstance(value, list):
            yield ", ".join(value)
        else:
            yield str(value)


def list_lost_claims(context: Context) -> list[LostClaim]:
    """Return the caller's claims on open tasks that lost to another agent's."""
    return [
        LostClaim(
            task=claimed.task.id,
            title=claimed.task.body.title,
            to=claimed.winner.by if claimed.winner else None,
        )
        for claimed in list_claimed_tasks(context.space, context.writer)
        if claimed.claim_state == "lost"
    ]


def _describe_holder(holder: str, until: str | None) -> str:
    if is_effect_writer(holder):
        return "an effect (see `waggle effects`)"
    return f"claimed by {label_writer(holder)} until {localize_time(until)}"


def _list_terms(task: TaskRow) -> list[str]:
    if task.needs_person:
        return ["(only a person can answer)"]
    terms = []
    if task.answer:
        terms.append("(answer)")
    if task.lead:
        terms.append(f"(needs a lead of {task.lead} in at most {task.attempts} attempts)")
    elif task.attempts > 1:
        terms.append(f"({task.attempts} attempts)")
    if task.margin:
        terms.append(f"(the winner must be {format_count(task.margin, 'vote')} ahead)")
    return terms


def _list_state_notes(task: TaskRow) -> list[str]:
    notes = []
    if task.unknown:
        notes.append("(its state is unknown on this device)")
    if task.goal_state:
        state = "waiting" if task.goal_wait else task.goal_state
        notes.append(f"(goal: {state})")
    return notes


def list_annotations(task: TaskRow) -> list[str]:
    """Return the short remarks that follow the title in the row of `task`."""
    annotations = [f"[{label}]" for label in task.labels]
    annotations += _list_terms(task)
    annotations += _list_state_notes(task)
    if task.forge:
        annotations.append(format_brief_links(task.forge))
    if task.waits:
        blockers = [shorten_id(dependency.id) for dependency in task.waits]
        annotations.append(f"waits for {format_truncated_list(blockers, MAX_BLOCKERS_SHOWN)}")
    if task.assignee and not task.needs_person:
        annotations.append(f"assigned to {sanitize_line(task.assignee, 40)}")
    if task.onto:
        annotations.append(f"onto {sanitize_line(task.onto, 40)}")
    if task.review and not task.needs_person and task.stage not in FINISHED_STAGES:
        annotations.append("needs approval")
    if task.mine == "held" and task.answer and task.attempts > 1:
        annotations.append("you have claimed an attempt")  # The holder may have another one.
    elif task.holder:
        annotations.append(_describe_holder(task.holder, task.until))
    if task.mine == "lost":
        annotations.append("you lost your claim")
    annotations += [f"conflict in {name}" for name in task.conflicts]
    return annotations


def measure_stage_column(listed_tasks: Iterable[TaskShape]) -> int:
    """Return the width of the longest stage among `listed_tasks`."""
    return max((len(task.stage or "") for task in listed_tasks), default=0)


def format_task_row(task: TaskRow, stage_width: int = 0) -> Iterator[str]:
    annotations = list_annotations(task)
    stage = (task.stage or task.state).ljust(max(stage_width, STAGE_COLUMN_MIN))
    title = sanitize_line(task.title, 70)
    yield (
        f"{shorten_id(task.id)}  p{task.priority}  {stage}  {title}  {' '.join(annotations)}"
    ).rstrip()
    for note in task.notes:
        yield f"          {note}"


def format_conflicts(conflicts: Iterable[ConflictShape]) -> Iterator[str]:
    """Yield conflicting values, starting with the displayed one."""
    for conflict in conflicts:
        yield (
            f"This task has conflicting edits of its {conflict.field}. waggle uses the first of "
            "these values until an edit replaces them:"
        )
        for write in conflict.values:
            yield (
                f"  {shorten_id(write.id)}  {label_writer(write.by)}  {localize_time(write.at)}  "
                f"{sanitize_line(write.value, 100)}"
            )


def format_lost_claims(lost_claims: Iterable[LostClaim]) -> Iterator[str]:
    for claim in lost_claims:
        name = shorten_id(claim.task)
        winner = label_writer(claim.to) if claim.to else "another agent"
        yield f"You lost your claim on {quote_title(claim.title)} ({name}) to {winner}."
        yield f"  Stop working on it, and run `waggle task release {name}`."


def describe_cycle(ids: Sequence[str]) -> str:
    """Return the sentences about a dependency cycle of the tasks `ids`."""
    return (
        "These tasks wait for each other in a dependency cycle, so none of them can start: "
        f"{format_cycle(ids)}. To break the cycle, change the dependencies of one of them with "
        "`waggle task edit TASK --depends OTHER` or `--no-depends`."
    )


def format_cycle(ids: Sequence[str]) -> str:
    """Format a dependency cycle as a chain that returns to its first task."""
    return " → ".join(shorten_id(entry) for entry in (*ids, ids[0]))


def format_similar_tasks(similar_tasks: list[Similar]) -> Iterator[str]:
    for match in similar_tasks:
        yield (
            f"This may be a duplicate of the open task {quote_title(match.title)} "
            f"({shorten_id(match.id)}), whose title is {match.percent}% similar."
        )
