"""The part of `prime` that tells an agent what became of the tasks that it added."""

from __future__ import annotations

from waggle.agents.races.offered_answers import list_offered_answers
from waggle.base.errors import NotFoundError
from waggle.base.shared_types import OfferedAnswer
from waggle.base.utils.text import format_count, quote_untrusted, shorten_id
from waggle.core.log.format.device_labels import quote_writer
from waggle.core.state import claims, task_lists
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, read_task_fields
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.states.queue_state import read_queue_tasks
from waggle.interfaces.commands.status.token_budget import Section
from waggle.workqueue.scheduling.status_cache import CachedTask

TASKS_SEARCHED_MAX = 100
_TITLE_BYTES = 50
_ANSWER_BYTES = 160
_REASON_BYTES = 240
_STATE_LABELS = {
    "review": "waits for the user's review",
    "needs_input": "its agent asks",
    "failed": "failed",
    "stopped": "stopped",
}


def build_delegated_section(context: Context, lines_max: int) -> Section:
    """Return the progress that others have made on the caller's tasks, newest first."""
    db = context.space.refresh_view()
    added = task_lists.list_recently_added_by(db, context.writer, TASKS_SEARCHED_MAX)
    cached_tasks = read_queue_tasks(context.space) if added else {}
    lines = []
    for task in added:
        if outcome := _describe_outcome(context, task, cached_tasks.get(task.id)):
            title = quote_untrusted(task.body.title, _TITLE_BYTES)
            lines.append(f"{shorten_id(task.id)} {title}: {outcome}")
    return Section(
        name="delegated tasks",
        lines=tuple(lines[:lines_max]),
        total=len(lines),
        more="waggle task list --all",
    )


def _describe_outcome(context: Context, task: Task, cached: CachedTask | None) -> str:
    """Return what has happened to `task`, or "" if nothing has or the caller did it."""
    db = context.space.refresh_view()
    is_question = task.body.wants_answer and task.state != "dropped"
    if is_question and (answer := _describe_answer(context, task)):
        return answer
    if task.state != "open":
        fields = read_task_fields(db, task.id)
        if fields["state"].latest_head.by == context.writer:
            return ""
        candidate = get_task_state_candidate(fields)
        return f"{task.state} with candidate {shorten_id(candidate)}" if candidate else task.state
    if claim := claims.find_working_claim(db, task.id, context.runtime.now_ms()):
        holder = quote_writer(claim.by, _TITLE_BYTES)
        return "" if claim.by == context.writer else f"claimed by {holder}"
    if cached and cached.state == "needs_input":
        offered = list_offered_answers(context.space, task.id, cached.why)
        if offered:
            return _describe_offered_answer(context, task, offered[0])
    return _describe_queue_state(cached) if cached else ""


def _describe_offered_answer(context: Context, task: Task, offered: OfferedAnswer) -> str:
    accept = context.render_command(offered.accept)
    insist = context.render_command(f"waggle answer {shorten_id(task.id)} TEXT")
    text = quote_untrusted(offered.text, _ANSWER_BYTES)
    return (
        f"its agent changed no files, and answered {text}. To accept that, run `{accept}`. To "
        f"insist on a change, run `{insist}`."
    )


def _describe_queue_state(cached: CachedTask) -> str:
    if cached.state in _STATE_LABELS:
        return f"{_STATE_LABELS[cached.state]}: {quote_untrusted(cached.why, _REASON_BYTES)}"
    if cached.notice:
        return f"on hold: {quote_untrusted(cached.notice, _REASON_BYTES)}"
    return ""


def _describe_answer(context: Context, task: Task) -> str:
    from waggle.core.votes.explanations import split_explanation
    from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text  # slow to load

    decision = AnswerReader(context.space).read_decision(task)
    command = context.render_command(f"waggle choose {shorten_id(task.id)}")
    if not decision.answers:
        return ""
    if decision.chosen is None:
        return f"{format_count(len(decision.answers), 'answer')}, none chosen yet; see `{command}`"
    try:
        text = read_answer_text(context.space, decision.chosen)
    except NotFoundError as error:
        return error.message
    # The start of a text may hold only its working, or an answer that it takes back.
    _, answer = split_explanation(text, decision.chosen.conclusion)
    return f"answered {quote_untrusted(answer, _ANSWER_BYTES)}; see `{command}`"
