"""The options of `task edit` that make a task a question, and set its attempts and its lead."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.journal.identity import is_race_agent
from waggle.core.state import claims, question_terms
from waggle.core.state.fences import update_fences
from waggle.core.state.task_entries import TaskAdd, TaskTerms, get_terms
from waggle.core.state.task_lists import is_forge_task, list_direct_dependents
from waggle.core.state.tasks import Task, read_added_body, read_task_fields
from waggle.core.votes import candidates
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.tasks.add import refuse_change_options
from waggle.interfaces.commands.tasks.shared_attempts import send_task
from waggle.interfaces.commands.tasks.text_edits import refresh_task_states
from waggle.interfaces.registry import is_package_present


class TermOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of `task edit` that set the terms, or that have to fit them."""

    answer: bool
    no_answer: bool
    attempts: int | None
    lead: int | None
    assignee: str | None
    no_assignee: bool
    work: tuple[str, ...]
    protect: tuple[str, ...]


def resolve_terms(context: Context, task: Task, request: TermOptions) -> TaskTerms:
    """Return the terms that `request` gives `task`, or raise if it may not have them."""
    # Such an agent cannot set attempts or a lead on a new task, and cannot see who has started.
    if context.in_race or is_race_agent(context.environ):
        raise WaggleError(
            "not_allowed",
            "nothing was changed, because an agent that waggle started cannot change how a task "
            "is decided",
            "Omit --answer, --no-answer, --attempts and --lead. To ask a question, use "
            "`waggle task add TITLE --answer`.",
        )
    body = _build_edited_body(context, task, request)
    if body.wants_answer:
        refuse_change_options(work=request.work, protect=request.protect)
        _refuse_issue_task(context, task)
    else:
        _refuse_goal_question(context, task)
    if question_terms.lacks_agents(body):
        raise WaggleError(
            "usage",
            "nothing was changed, because --attempts needs several agents, and the task is "
            "assigned to one",
            "Use --no-assignee, or --attempts 1.",
        )
    terms = get_terms(body)
    if not _is_settling_terms(context, task, terms):
        _require_unstarted(context, task)
    return terms


def _build_edited_body(context: Context, task: Task, request: TermOptions) -> TaskAdd:
    """Return `task` with the terms and the assignee that it would have after `request`."""
    if request.answer and request.no_answer:
        raise WaggleError(
            "usage",
            "nothing was changed, because --answer contradicts --no-answer",
            "Omit one of them.",
        )
    current = get_terms(task.body)
    wants_answer = request.answer or (current.wants_answer and not request.no_answer)
    lead = request.lead
    if lead is None:
        lead = current.lead if wants_answer else 0
    body = question_terms.replace_terms(
        read_added_body(context.space.refresh_view(), task.id),
        wants_answer=wants_answer,
        lead=lead,
        attempts=request.attempts or question_terms.select_kept_attempts(current, lead),
    )
    kept_assignee = "" if request.no_assignee else task.body.assignee
    return replace(body, assignee=request.assignee or kept_assignee)


def _refuse_issue_task(context: Context, task: Task) -> None:
    if is_forge_task(context.space.refresh_view(), task.id):
        raise WaggleError(
            "not_allowed",
            f"nothing was changed: task {shorten_id(task.id)} comes from an issue that waits for "
            "a pull request, so it cannot ask for an answer instead",
            "Ask the question in a new task, with `waggle task add TITLE --answer`.",
        )


def _refuse_goal_question(context: Context, task: Task) -> None:
    view = context.space.read_snapshot()
    if not view.has_entries("goals"):
        return
    from waggle.workqueue.records.goals import list_rounds  # most projects have no goal

    if any(body.question == task.id for body in list_rounds(view)):
        raise WaggleError(
            "not_allowed",
            f"nothing was changed: task {shorten_id(task.id)} asks whether a goal is met, so it "
            "cannot ask for a change instead",
            f"To end the goal, run `waggle task edit {shorten_id(task.id)} --state dropped`.",
        )


def _is_settling_terms(context: Context, task: Task, terms: TaskTerms) -> bool:
    """Return whether `terms` only repeat a current value, or replace an untrusted one.

    A conflict or an untrusted edit can arrive after the task has started, and must not be final.
    """
    view = context.space.read_snapshot()
    if task.terms_by and not view.may_decide(task.terms_by):
        return True
    heads = read_task_fields(view.db, task.id, "terms")["terms"].heads
    trusted = [head for head in heads if view.may_decide(head.by)]
    return any(decode_json(head.value, TaskTerms) == terms for head in trusted)


def _require_unstarted(context: Context, task: Task) -> None:
    db = context.space.refresh_view()
    name = shorten_id(task.id)
    next_step = (
        "Add a new task with `waggle task add TITLE` and these options, and drop this one with "
        f"`waggle task edit {name} --state dropped`."
    )
    if list_direct_dependents(db, task.id):
        next_step += (
            " Then make each task that depends on this one depend on the new one, with `waggle "
            "task edit TASK --depends NEW`."
        )
    if candidates.exist_for_task(db, task.id):
        reason = "It already has a candidate"
    elif _has_runs(context, task):
        reason = "An agent has already worked on it"
    elif claim := claims.find_working_claim(db, task.id, context.runtime.now_ms()):
        reason = f"{label_writer(claim.by, context.space.replica)} has claimed it"
        if claim.by == context.writer:
            next_step = f"Run `waggle task release {name}`, and then edit it again."
    else:
        return
    raise WaggleError(
        "not_allowed",
        "nothing was changed, because --answer, --no-answer, --attempts and --lead cannot be "
        f"changed once task {name} has started. {reason}",
        next_step,
    )


def _has_runs(context: Context, task: Task) -> bool:
    if not is_package_present("agents"):
        return False
    from waggle.agents.records.runs import list_runs  # slow to load

    return bool(list_runs(context.space.refresh_view(), task.id))


def announce_terms(context: Context, task: Task) -> None:
    """Let the queue, older versions and other devices act on the new terms of `task`."""
    update_fences(context.space, list_direct_dependents(context.space.refresh_view(), task.id))
    refresh_task_states(context, task.id)
    send_task(context, task, "edited")


def explain_terms(context: Context, before: Task, after: Task) -> Iterator[str]:
    """Yield what follows from the new terms, beyond what the task's row shows."""
    if before.body.tests and not after.body.tests:
        yield "The task now asks for an answer, so its test commands will not be run."
    view = context.space.read_snapshot()
    if view.has_peers and get_terms(after.body) != get_terms(read_added_body(view.db, after.id)):
        yield "Workers that run waggle 0.13.0 or older will skip this task once they have synced."
