"""What a person has said about a goal through the question of any of its rounds.

Only the latest question decides. But `plan` prints the id of the first one, and a device that is
offline knows no later one.
"""

from __future__ import annotations

from itertools import pairwise

from waggle.agents.records.steering import GOAL_WRITER, list_task_messages
from waggle.base.utils.ids import get_writer_name
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import prompts
from waggle.core.state.effect_tasks import is_foreign_write
from waggle.core.state.fields import FieldWrite, list_field_history
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id, read_task_fields
from waggle.workqueue.integration.goal_chains import REQUEST_START, Goal

INSTRUCTIONS_CHARS_MAX = 2000


def find_worded_question(space: LocalSpace, goal: Goal) -> Task:
    """Return the question of `goal` whose text a person has edited last."""
    view = space.read_snapshot()

    def get_edit_time(question: Task) -> tuple[int, int]:
        fields = read_task_fields(view.db, question.id, "title", "prompt")
        heads = (field.latest_head for field in fields.values())
        edits = (head for head in heads if get_writer_name(head.by) != GOAL_WRITER)
        return max((edit.at for edit in edits if view.may_decide(edit.by)), default=0), question.at

    questions = list_tasks_by_id(view.db, goal.questions)
    untrusted = {item.id for item in questions if prompts.find_untrusted_editor(space, item.id)}
    # Under this worker's name, another device's text would pass for a trusted one.
    usable = [item for item in questions if item.id not in untrusted or item.id == goal.question]
    return max(usable, key=get_edit_time)


def read_late_instructions(view: ViewSnapshot, goal: Goal) -> str:
    """Return the notes and messages that reached a question of `goal` after its round was over."""
    timed: list[tuple[int, str]] = []
    questions = [find_task(view.db, question) for question in goal.questions]
    for question, following in pairwise(questions):
        # A check that has used a person's note has written the field again.
        for head in read_task_fields(view.db, question.id, "note")["note"].heads:
            if head.decoded_value and _is_by_person(view, head, question):
                own_note, _, _ = str(head.decoded_value).partition(REQUEST_START)
                timed.append((head.at, own_note))
        for message in list_task_messages(view, question.id):
            was_received = any(at < following.at for at in message.received_by.values())
            if not was_received:
                timed.append((message.at, message.text))
    text = "\n\n".join(text.strip() for _, text in sorted(timed))
    return text[-INSTRUCTIONS_CHARS_MAX:].strip()


def read_wanted_review(view: ViewSnapshot, goal: Goal) -> bool | None:
    """Return whether a person's last edit asks to approve the answers of `goal`, if one has."""
    edits = [
        write
        for question in list_tasks_by_id(view.db, goal.questions)
        for write in list_field_history(view.db, question.id, "review")
        if _is_by_person(view, write, question)
    ]
    return bool(max(edits).decoded_value) if edits else None


def has_unapplied_steering(space: LocalSpace, goal: Goal) -> bool:
    """Return whether the latest question of `goal` lacks what was said through an earlier one."""
    if len(goal.rounds) == 1:
        return False
    view = space.read_snapshot()
    question = find_task(view.db, goal.question)
    worded = find_worded_question(space, goal).body
    if (worded.title, worded.prompt) != (question.body.title, question.body.prompt):
        return True
    if read_wanted_review(view, goal) and not question.body.review:
        return True
    return read_late_instructions(view, goal) not in prompts.load_trusted_note(space, question)


def _is_by_person(view: ViewSnapshot, write: FieldWrite, question: Task) -> bool:
    is_by_worker = get_writer_name(write.by) == GOAL_WRITER
    return not (is_by_worker or is_foreign_write(write, question, view.may_decide))
