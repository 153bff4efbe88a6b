"""A task as the lists show it: its title, its stage and a short note."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.agents.races.running import list_running_agents
from waggle.base.utils.text import format_count, format_truncated_list, quote_title
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_stage import ENDED_STAGES, TaskStage
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes import candidates
from waggle.interfaces.commands.attention.reader import Attention
from waggle.interfaces.commands.states.queue_state import read_queue_tasks
from waggle.interfaces.commands.states.stage_reader import read_stages
from waggle.interfaces.web.running_page import describe_idle_claim, describe_running_tasks
from waggle.workqueue.attention.items import AttentionItem

DEPENDENCIES_NAMED_MAX = 2


class TaskCard(Struct, frozen=True):
    """A task's title and stage, with a note that the stage does not already give."""

    task: str
    title: str
    stage: TaskStage
    why: str = ""
    item: AttentionItem | None = None
    """The inbox item with which it waits for a person."""
    risk: str = ""
    """The reviewer's grade of a change that waits for approval or to land."""


def list_task_cards(
    space: LocalSpace, attention: Attention, tasks: Sequence[Task]
) -> list[TaskCard]:
    """Return a card for each of `tasks`, in their order."""
    stages = read_stages(space, tasks)
    notes = _NoteReader(space, attention)
    items = {item.task: item for item in reversed(attention.inbox_items)}  # the first is the best
    risks = {
        change.task: change.briefing.risk
        for queue in attention.facts.queues
        for change in (*queue.results, *queue.held, *queue.for_you)
    }
    cards = []
    for task in tasks:
        stage, item = stages[task.id], items.get(task.id)
        note = notes.describe_task(task, stage, item)
        risk = risks.get(task.id) or ""
        cards.append(TaskCard(task.id, task.body.title, stage, note, item, risk))
    return cards


def _describe_item(task: Task, item: AttentionItem) -> str:
    """Return why `task` waits for a person. The page of `item` has the whole explanation."""
    if item.offered_answers:
        return f"Answered: {item.offered_answers[0].text}"
    if item.effect and item.kind in {"effect", "in doubt"}:
        return f"The effect “{item.effect.offer}”"
    if item.kind == "answer":
        return "Only you can answer" if task.body.needs_person else "No answer has been chosen"
    if item.kind in {"review", "stopped"}:  # the stage says as much
        return ""
    return item.cause


class _NoteReader:
    """Words the notes of many tasks, and reads once what they have in common."""

    def __init__(self, space: LocalSpace, attention: Attention) -> None:
        self._replica = space.replica
        self._db = space.refresh_view()
        self._attention = attention
        self._facts = attention.facts
        self._queued = read_queue_tasks(space)
        self._running = describe_running_tasks(list_running_agents(space))
        self._effects = {effect.task: effect for effect in attention.facts.effects}

    def describe_task(self, task: Task, stage: TaskStage, item: AttentionItem | None) -> str:
        """Return the note for `task`, which waits for a person if it has an `item`."""
        if stage in {"running", "claimed"}:
            if idle := describe_idle_claim(self._attention, task.id):
                return idle
            holder = self._facts.holders.get(task.id, "")
            return self._running.get(task.id) or label_writer(holder, self._replica)
        if stage == "waiting" and task.id in self._facts.unknown:
            return f"waggle cannot tell the state of this task. {self._facts.unknown[task.id]}"
        if item:
            return _describe_item(task, item)
        if stage in ENDED_STAGES:
            return ""
        return self._describe_idle_task(task, stage)

    def _describe_idle_task(self, task: Task, stage: TaskStage) -> str:
        if stage == "unjudged":
            return "Its change is waiting to be tested or reviewed."
        if stage == "ready" and task.body.assignee:
            return f"Assigned to {task.body.assignee}"
        if wait := self._explain_wait(task):
            return wait
        count = candidates.count_for_task(self._db, task.id)
        return format_count(count, "candidate") if count else ""

    def _explain_wait(self, task: Task) -> str:
        """Return what keeps `task` from starting or landing, if anything does."""
        if needed := self._facts.unfinished.get(task.id):
            titles = [quote_title(other.body.title) for other in list_tasks_by_id(self._db, needed)]
            return f"After {format_truncated_list(titles, DEPENDENCIES_NAMED_MAX)}"
        if task.id in self._effects:
            return self._effects[task.id].cause
        queued = self._queued.get(task.id)
        # For a running task, the queue stores its holder in place of a reason.
        if queued is None or queued.state == "running":
            return ""
        return queued.notice_parts.reason.cause if queued.notice_parts else queued.why
