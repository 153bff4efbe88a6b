"""The `task edit`, `task done`, `task remove` and `tasks` commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Annotated

from msgspec import UNSET, Struct, convert
from msgspec.structs import replace

from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.base.utils.clock import GOAL_ROUNDS_MAX, SAMPLES_MAX
from waggle.base.utils.text import (
    join_sentences,
    quote_title,
    shorten_id,
)
from waggle.core.ledger import task_locks
from waggle.core.log.format.entry import Body
from waggle.core.log.journal.identity import is_race_agent
from waggle.core.state import cycles
from waggle.core.state.edit_rules import require_task_text, select_superseded_writes
from waggle.core.state.fences import update_fences
from waggle.core.state.reserved_questions import require_allowed_edit
from waggle.core.state.task_entries import (
    FIELDS,
    Field,
    State,
    TaskBound,
    TaskEdit,
    TaskRemove,
    TaskTerms,
)
from waggle.core.state.tasks import (
    Task,
    WorkPaths,
    find_task,
    list_visible_tasks,
    read_allowed_and_denied_globs,
    read_task_fields,
)
from waggle.core.votes import candidates
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import (
    REQUIRED_TASK,
    SUPERSEDES,
    Arg,
    LimitOpt,
    RequiredTaskArg,
    Tool,
    operation,
    opt,
)
from waggle.interfaces.commands.states.stage_reader import read_stages
from waggle.interfaces.commands.states.status_refresh import refresh_snapshot
from waggle.interfaces.commands.tasks import edit_text, goal_endings, output
from waggle.interfaces.commands.tasks.add import (
    ATTEMPTS_HELP,
    AnswerOpt,
    PromptOpt,
    ProtectOpt,
    WorkOpt,
    validate_agent_name,
)
from waggle.interfaces.commands.tasks.edit_text import TaskList, TaskWritten
from waggle.interfaces.commands.tasks.lifted_noes import describe_lifted_task_noes
from waggle.interfaces.commands.tasks.question_edits import warn_about_question_edit

if TYPE_CHECKING:
    from waggle.workqueue.integration.goal_chains import Goal
    from waggle.workqueue.records.targets import TargetMove


def require_own_globs(context: Context, task: Task) -> None:
    """Raise `not_allowed` unless this device can set `--work` and `--protect` for `task`."""
    if not context.is_task_from_this_device(task):
        raise WaggleError(
            "not_allowed",
            "nothing was changed, because this task was added on another device, and only that "
            "device decides which files its tests use",
            "Set --work and --protect on that device, or add your own task with `waggle task add`.",
        )


def build_work_and_protect_entry(
    context: Context, task: Task, current: WorkPaths, *, work: Sequence[str], protect: Sequence[str]
) -> TaskBound:
    """Return an entry that updates a task's `--work` and `--protect` globs, keeping unset ones."""
    return TaskBound(
        task=task.id,
        work=context.make_globs_root_relative(tuple(work)) or current.opened,
        closed=context.make_globs_root_relative(tuple(protect)) or current.closed,
        base=task.body.base,
        tests=task.body.tests,
        setup=task.body.setup,
        results=task.body.results,
        folder=task.body.folder,
    )


@operation(
    "tasks", example="waggle tasks --limit 5", show=edit_text.format_task_summaries, reads=True
)
def tasks(context: Context, *, limit: LimitOpt = 20) -> TaskList:
    """List tasks newest first, with less detail than `task list`."""
    db = context.space.refresh_view()
    listed_tasks = list_visible_tasks(db, limit or -1)
    stages = read_stages(context.space, listed_tasks)
    return TaskList(
        tasks=[
            output.build_task_model(task, candidates.count_for_task(db, task.id), stages[task.id])
            for task in listed_tasks
        ]
    )


# --- edits, which supersede only what their author saw -------------------------------------------

SupersedesOpt = Annotated[
    tuple[str, ...],
    opt(
        "also replace values that other agents wrote, which otherwise stay as a conflict; give "
        "their ids, the list that `task show` prints, or 'all'",
        "IDS",
    ),
]


class EditRequest(Struct, frozen=True, kw_only=True):
    """The options of `waggle task edit`."""

    task: RequiredTaskArg
    title: Annotated[str | None, opt("a one-line description of the task", "TEXT")] = None
    prompt: PromptOpt = None
    note: Annotated[str | None, opt("a note for other agents", "TEXT")] = None
    priority: Annotated[
        int | None, opt("the priority; 0 is the most urgent", "N", minimum=0, maximum=9)
    ] = None
    label: Annotated[tuple[str, ...], opt("replace the task's labels", "LABEL")] = ()
    no_labels: Annotated[bool, opt("remove all labels")] = False
    depends: Annotated[tuple[str, ...], opt("replace the task's dependencies", "TASK")] = ()
    no_depends: Annotated[bool, opt("remove all dependencies")] = False
    state: Annotated[State | None, opt("the task's new state")] = None
    review: Annotated[bool, opt("accept a candidate only after `waggle approve`")] = False
    no_review: Annotated[bool, opt("accept candidates without approval")] = False
    assignee: Annotated[str | None, opt("the agent that must work on the task", "NAME")] = None
    no_assignee: Annotated[bool, opt("let any agent work on the task")] = False
    work: WorkOpt = ()
    protect: ProtectOpt = ()
    no_globs: Annotated[bool, opt("remove all --work and --protect globs")] = False
    keep: Annotated[
        bool,
        opt(
            "treat the edit as a mere correction of the text, so that running agents continue "
            "and existing candidates stay valid"
        ),
    ] = False
    supersedes: SupersedesOpt = ()
    onto: Annotated[
        str | None, opt("move the task to the merge queue of this branch", "BRANCH")
    ] = None
    answer: AnswerOpt = False
    no_answer: Annotated[bool, opt("ask for a change instead of an answer")] = False
    attempts: Annotated[int | None, opt(ATTEMPTS_HELP, "N", minimum=1, maximum=SAMPLES_MAX)] = None
    lead: Annotated[
        int | None,
        opt(
            "keep asking agents until one answer is K votes ahead; 0 removes that requirement",
            "K",
            minimum=0,
            maximum=SAMPLES_MAX,
        ),
    ] = None
    rounds: Annotated[
        int | None,
        opt(
            "for a goal: allow N rounds of work in all, including those so far",
            "N",
            minimum=1,
            maximum=GOAL_ROUNDS_MAX,
        ),
    ] = None
    goal_test: Annotated[
        str | None,
        opt(
            "for a goal: set the command that tests whether it is met; the test's own files come "
            "from your last commit",
            "CMD",
        ),
    ] = None
    no_goal_test: Annotated[bool, opt("for a goal, remove its test")] = False

    @property
    def has_goal_terms(self) -> bool:
        """Whether it sets something that only a goal has."""
        return self.no_goal_test or (self.rounds, self.goal_test) != (None, None)

    @property
    def has_globs(self) -> bool:
        """Whether it says which files a test run takes from agents."""
        return bool(self.work or self.protect or self.no_globs)

    @property
    def has_terms(self) -> bool:
        """Whether it sets the kind of result, the attempts or the lead."""
        return self.answer or self.no_answer or (self.attempts, self.lead) != (None, None)


def _append_task_edit(
    context: Context,
    body: TaskEdit | TaskBound | TaskRemove | TargetMove,
    *extra_bodies: Body | None,
) -> TaskWritten:
    """Append an edit and any accompanying entries, and return the task's new state."""
    entry, task_id = _write_task_edit(context, body, *extra_bodies)
    return _describe_written_task(context, entry, task_id)


def _write_task_edit(
    context: Context,
    body: TaskEdit | TaskBound | TaskRemove | TargetMove,
    *extra_bodies: Body | None,
    content: Mapping[str, bytes] | None = None,
) -> tuple[str, str]:
    """Append an edit and any accompanying entries, and return the ids of the edit and its task."""
    context.space.refuse_if_invited("edit, finish or remove tasks by hand")
    if isinstance(body, TaskEdit):
        require_allowed_edit(context.resolve_task(body.task), body)
        is_order = bool(body.assignee) and not context.in_race
        body = replace(body, orders_effect=is_order, sandboxed=context.in_race)
        extra_bodies += goal_endings.build_goal_closing(context, body)
    written, body = context.append(body, *filter(None, extra_bodies), content=content)
    update_fences(context.space, [body.task])
    warn_about_question_edit(context, body)
    if isinstance(body, TaskEdit) and not context.in_race:
        for text in describe_lifted_task_noes(context.space, body.task, written.id):
            context.emit("notice", text)
    if isinstance(body, TaskEdit) and body.state in {"done", "dropped"}:
        goal_endings.warn_about_ended_goal(context, body.task)
    kinds = {item.KIND for item in (body, *extra_bodies) if item}
    changes_queue = not kinds.isdisjoint({"target.move", TaskRemove.KIND})
    if changes_queue and not is_race_agent(context.environ):
        refresh_snapshot(context, body.task)
    return written.id, body.task


def _describe_written_task(context: Context, entry: str, task_id: str) -> TaskWritten:
    db = context.space.refresh_view()
    task = find_task(db, task_id)
    row = output.build_task_row(context, task)
    has_worker = None
    start_obstacle = ""
    if row.stage == "ready":
        from waggle.interfaces.commands.tasks import text_edits

        has_worker = text_edits.has_worker(context)
        start_obstacle = text_edits.explain_start_obstacle(context)
    return TaskWritten(
        entry=entry,
        task=row,
        goal_title=goal_endings.read_goal_title(context, task.id),
        has_worker=has_worker,
        start_obstacle=start_obstacle,
        conflicts=output.list_conflicting_fields(read_task_fields(db, task.id)),
        cycle=cycles.find_cycle_through(db, task.id),
    )


@operation(
    "task edit",
    example='waggle task edit 3fa2b1c0 --priority 1 --label parser --note "see the issue"',
    show=edit_text.format_edited_task,
    writes=True,
    tool=Tool(
        "Edit a task. Others' values stay as conflicts unless in `supersedes`.",
        arguments=(
            REQUIRED_TASK,
            Arg("title", "one line"),
            Arg("prompt", "instructions"),
            Arg("note", "for others"),
            Arg("priority", "0 most urgent"),
            Arg("label", "all its labels", name="labels"),
            Arg("depends", "all its dependencies"),
            Arg("state", "new state"),
            Arg("assignee", "an agent"),
            SUPERSEDES,
        ),
        hidden=edit_text.FIELDS_FOR_PEOPLE,
    ),
    in_race="own tasks",
)
def task_edit(context: Context, request: EditRequest) -> TaskWritten:
    """Edit a task.

    Values that other agents wrote are kept as conflicts unless you name them with `--supersedes`.
    If you change the prompt or the note, or the title of a task without a prompt, running agents
    continue with the new text. Candidates that have not landed are then out of date until an agent
    revises them, unless you pass `--keep`.
    `--answer`, `--no-answer`, `--attempts` and `--lead` apply only until the task has started.

    To correct a goal, use the id that `waggle status` shows for it. `--prompt` rewords the goal,
    and `--goal-test`, `--work`, `--protect` and `--rounds` change how it is checked. Agents cannot
    use those four options on a goal.
    """
    task = context.resolve_task(request.task).id
    goal = goal_endings.find_goal_of_question(context, task)
    if goal is not None:
        return _edit_goal(context, goal, request)
    if request.has_goal_terms:
        raise WaggleError(
            "usage",
            "nothing was changed, because --rounds and --goal-test apply only to a goal, and "
            f"{shorten_id(task)} is not the id of a goal",
            "Use the id that `waggle status` shows for the goal.",
        )
    return _edit_task(context, request, context.expand_file_argument(request.prompt or ""))


def _edit_goal(context: Context, goal: Goal, request: EditRequest) -> TaskWritten:
    """Do as `_edit_task` for a question of `goal`, whose globs and title belong to the goal."""
    from waggle.interfaces.commands.tasks import goal_edits  # these are slow to load
    from waggle.workqueue.goals.text import build_question_title

    prompt = context.expand_file_argument(request.prompt or "")
    if prompt.strip() and request.title is None:
        request = replace(request, title=build_question_title(prompt))
    entries = []
    if request.has_goal_terms or request.has_globs:
        options = convert(request, goal_edits.GoalOptions, from_attributes=True)
        entries = goal_edits.build_term_entries(context, goal, options)
    request = replace(request, work=(), protect=(), no_globs=False)
    outcome = _edit_task(context, request, prompt, entries)
    effects = [outcome.effect, *goal_edits.describe_edit(context, entries)]
    if request.state == "open":
        effects.append(goal_edits.describe_dropped_tasks(context, goal))
    return replace(outcome, effect=join_sentences(*effects))


def _edit_task(
    context: Context, request: EditRequest, prompt: str, entries: Sequence[Body] = ()
) -> TaskWritten:
    """Append the edit that `request` asks for, with its full `prompt`, and further `entries`."""
    if request.no_review and is_race_agent(context.environ):
        raise WaggleError(
            "not_allowed",
            "nothing was changed, because an agent that waggle started cannot remove a task's "
            "need for approval",
            "Omit --no-review. The user can approve the candidate or edit the task.",
        )
    from waggle.core.state import prompts

    task = context.resolve_task(request.task).id
    requested: dict[Field, object] = {
        "title": request.title,
        "prompt": None if request.prompt is None else prompts.truncate_for_entry(prompt),
        "note": request.note,
        "priority": request.priority,
        "labels": request.label or (() if request.no_labels else None),
        "depends": tuple(context.resolve_task(dependency).id for dependency in request.depends)
        or (() if request.no_depends else None),
        "state": request.state,
        "review": True if request.review else False if request.no_review else None,
        "assignee": validate_agent_name(request.assignee) or ("" if request.no_assignee else None),
    }
    if request.has_terms:
        requested["terms"] = _resolve_terms(context, task, request)
    values = {name: value for name, value in requested.items() if value is not None}
    settings = _build_setting_entries(context, task, request)
    if settings and not (values or request.keep):
        return _append_task_edit(context, settings[0], *settings[1:], *entries)
    if entries and not (values or request.keep):
        return _append_task_edit(context, TaskEdit(task=task), *entries)
    if not (values or request.keep):
        raise WaggleError(
            "invalid",
            "nothing was changed, because you did not say what to change",
            "Specify a field to change, such as title, prompt, note or priority.",
        )
    superseded = select_superseded_writes(
        context.space, context.writer, task, values, request.supersedes
    )
    body = TaskEdit(task=task, over=superseded, **values)  # type: ignore[arg-type] # validated on append
    append_edit = _append_terms_edit if request.has_terms else _append_text_edit
    return append_edit(context, body, [*settings, *entries], prompt, keep=request.keep)


def _resolve_terms(context: Context, task: str, request: EditRequest) -> TaskTerms:
    from waggle.interfaces.commands.tasks import term_edits  # slow to load

    options = convert(request, term_edits.TermOptions, from_attributes=True)
    return term_edits.resolve_terms(context, context.resolve_task(task), options)


def _append_terms_edit(
    context: Context, body: TaskEdit, settings: Sequence[Body], prompt: str, *, keep: bool
) -> TaskWritten:
    """Do as `_append_text_edit` for an edit that also sets the task's terms."""
    from waggle.interfaces.commands.tasks import term_edits  # slow to load

    before = context.resolve_task(body.task)
    outcome = _append_text_edit(context, body, settings, prompt, keep=keep)
    task = context.resolve_task(body.task)
    term_edits.announce_terms(context, task)
    effects = [outcome.effect, *term_edits.explain_terms(context, before, task)]
    return replace(outcome, effect=join_sentences(*effects))


def _build_setting_entries(
    context: Context, task: str, request: EditRequest
) -> list[TaskBound | TargetMove]:
    """Return the entries for the options in `request` that are not fields of `task`."""
    entries: list[TaskBound | TargetMove] = []
    if request.has_globs:
        resolved_task = context.resolve_task(task)
        require_own_globs(context, resolved_task)
        current_bounds = (
            WorkPaths()
            if request.no_globs
            else read_allowed_and_denied_globs(context.space.refresh_view(), resolved_task)
        )
        bounds = build_work_and_protect_entry(
            context, resolved_task, current_bounds, work=request.work, protect=request.protect
        )
        entries.append(bounds)
    if request.onto:
        from waggle.workqueue.integration import target_choice  # slow to load

        onto = target_choice.resolve_target(context.repository, request.onto, context.environ)
        entries.append(target_choice.build_move(context.space, task, onto.name))
    return entries


def _append_text_edit(
    context: Context, body: TaskEdit, settings: Sequence[Body], prompt: str, *, keep: bool
) -> TaskWritten:
    """Append an edit whose full prompt is `prompt`, and report what a new text leads to."""
    from waggle.core.state import prompts
    from waggle.core.winners.chosen_answers import hash_task_text
    from waggle.core.winners.kept_results import keep_results
    from waggle.interfaces.commands.tasks import text_edits

    space, task = context.space, context.resolve_task(body.task)
    if body.title or body.prompt is not None:
        new_prompt = task.body.prompt if body.prompt is None else prompt
        require_task_text(body.title or task.body.title, new_prompt)
    before = hash_task_text(space, task)
    if context.earlier_write_with_same_key and (body.title or body.prompt or body.note):
        before = ""  # the first call has changed the text already
    body = keep_results(space, task, body, prompt) if keep else body
    entry, _ = _write_task_edit(
        context, body, *settings, content=prompts.build_prompt_attachment(prompt)
    )
    task = context.resolve_task(task.id)
    if is_race_agent(context.environ):  # it does not see the whole queue
        return _describe_written_task(context, entry, task.id)
    if keep:
        text_edits.refresh_task_states(context, task.id)
        effect = (
            "Running agents continue, and the existing candidates stay valid for the corrected "
            "text."
        )
    else:
        changed = [] if before == hash_task_text(space, task) else [task]
        effect = "".join(text_edits.explain_text_changes(context, changed))
    if body.state == "dropped":
        effect = join_sentences(effect, text_edits.explain_drop(context, task))
    return replace(_describe_written_task(context, entry, task.id), effect=effect)


@operation(
    "task done",
    example="waggle task done 3fa2b1c0 --result 9bd01c22",
    show=edit_text.format_done_task,
    writes=True,
    tool=Tool(
        "Finish a task, or your attempt at a question.",
        arguments=(
            REQUIRED_TASK,
            Arg("result", "candidate id"),
            Arg("note", "for others"),
            SUPERSEDES,
        ),
        hidden=edit_text.FIELDS_FOR_PEOPLE,
    ),
    in_race="own tasks",
)
def task_done(
    context: Context,
    task: RequiredTaskArg,
    *,
    result: Annotated[str | None, opt("the candidate that completed the task", "CANDIDATE")] = None,
    note: Annotated[str | None, opt("a note for other agents", "TEXT")] = None,
    supersedes: SupersedesOpt = (),
) -> TaskWritten:
    """Mark a task as done and release your claim.

    If the task asks for an answer and you have published one, this ends only your own attempt.
    waggle chooses an answer once the task has as many as it needs.
    """
    resolved_task = context.resolve_task(task)
    task = resolved_task.id
    candidate = None if result is None else _resolve_result(context, resolved_task, result)
    if resolved_task.body.wants_answer and not context.in_race:
        from waggle.interfaces.commands.tasks import places  # slow to load

        if places.is_ending_attempt(context, resolved_task, candidate):
            return _end_attempt(context, resolved_task, note, supersedes)
        if candidate:
            from waggle.core.winners.operator_decisions import require_well_formed  # slow to load

            require_well_formed(context.space, candidate, "Nothing was changed.")
    names: tuple[Field, ...] = ("state",) if note is None else ("state", "note")
    body = TaskEdit(
        task=task,
        over=select_superseded_writes(context.space, context.writer, task, names, supersedes),
        state="done",
        result=candidate,
        note=UNSET if note is None else note,
    )
    if note is not None:  # it reports on the work, and asks for nothing
        from waggle.core.winners.kept_results import keep_results

        body = keep_results(context.space, context.resolve_task(task), body)
    # Release the claim in the same transaction, so that a crash cannot leave only half done.
    outcome = _append_task_edit(context, body, output.build_claim_release(context, task))
    task_locks.release_task(context.space, task, context.writer, done_entry=outcome.entry)
    return outcome


def _resolve_result(context: Context, task: Task, result: str) -> str:
    """Return the candidate for `--result`, which can also name an answer that a race offers."""
    if not context.in_race and context.space.read_snapshot().has_entries("agent_questions"):
        from waggle.interfaces.commands.output.offered_answers import (
            publish_answer_of_race,  # slow to load
        )

        if candidate := publish_answer_of_race(context, task, result):
            return candidate
    return context.resolve_candidate(result, task.id)


def _end_attempt(
    context: Context, task: Task, note: str | None, supersedes: Sequence[str]
) -> TaskWritten:
    """Release the caller's place on the question `task`, and do what the rule then asks for."""
    from waggle.core.winners.kept_results import keep_results
    from waggle.interfaces.commands.tasks import places  # these are slow to load

    space = context.space
    space.refuse_if_invited("edit, finish or remove tasks by hand")
    edit = TaskEdit(task=task.id)
    if note is not None:
        over = select_superseded_writes(space, context.writer, task.id, ("note",), supersedes)
        edit = keep_results(space, task, replace(edit, over=over, note=note))
    outcome = _append_task_edit(context, edit, output.build_claim_release(context, task.id))
    task_locks.release_task(space, task.id, context.writer)
    places.check_and_decide(context, task)
    return replace(
        outcome,
        task=output.build_task_row(context, context.resolve_task(task.id)),
        effect=join_sentences(
            f"Your attempt at {quote_title(task.body.title)} has ended.",
            places.describe_question_state(context, task.id),
        ),
    )


@operation(
    "task remove",
    example="waggle task remove 3fa2b1c0",
    show=edit_text.format_removed_task,
    status=lambda result: 0 if result.task.removed else EXIT_FAILED,
    writes=True,
    in_race="own tasks",
)
def task_remove(
    context: Context, task: RequiredTaskArg, *, supersedes: SupersedesOpt = ()
) -> TaskWritten:
    """Remove a task.

    If someone else has edited the task, it is kept unless you name that edit with `--supersedes`.
    This prevents you from removing a task whose latest edit you have not seen.
    """
    task = context.resolve_task(task).id
    superseded = select_superseded_writes(context.space, context.writer, task, FIELDS, supersedes)
    return _append_task_edit(
        context,
        TaskRemove(task=task, over=tuple(write_id for write_id in superseded if write_id != task)),
    )
