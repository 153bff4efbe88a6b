"""Appends a round of a goal: its tasks, the question that ends it, and the entries that say so."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.log.draft import build_draft_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts
from waggle.core.state.fences import update_fences
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task
from waggle.workqueue.goals.needs import save_readable_paths
from waggle.workqueue.goals.questions import build_question_text
from waggle.workqueue.integration.goal_chains import Goal
from waggle.workqueue.integration.task_targets import load_targets
from waggle.workqueue.records.goals import GoalRound, GoalRun
from waggle.workqueue.records.task_sets import TaskSetAdd
from waggle.workqueue.taskfile.list_plan import ImportStep
from waggle.workqueue.taskfile.set_import import build_set_drafts

DEFAULT_ROUNDS = 3


class GoalTerms(Struct, frozen=True, kw_only=True):
    """What a person has asked of a goal."""

    text: str
    rounds_max: int
    test: str | None = None
    work: tuple[str, ...] = ()
    protect: tuple[str, ...] = ()
    readable: tuple[str, ...] = ()
    """Absolute paths, which only this clone's workers get."""
    first_run: GoalRun | None = None


def add_first_round(
    space: LocalSpace,
    by: Agent,
    key: str,
    terms: GoalTerms,
    tasks: Sequence[str],
    template: TaskAdd,
) -> str:
    """Make the existing `tasks` the first round of a goal, once for `key`. Return its question.

    `template` has the settings of those tasks.
    """
    title, prompt = build_question_text(terms.text)
    question = replace(
        template,
        title=title,
        prompt=prompts.truncate_for_entry(prompt),
        depends=tuple(tasks),
        tests=(),
        work=(),
        wants_answer=True,
    )
    question_id, set_id = build_draft_id(0), build_draft_id(1)
    first = GoalRound(
        set=set_id,
        question=question_id,
        rounds_max=terms.rounds_max,
        test=terms.test,
        task_tests=template.tests,
        work=terms.work,
        protect=terms.protect,
        records_closing=True,
    )
    slot = f"goal {space.replica} {key}"
    drafts = [
        Draft(
            body=question, key=f"{key} question", content=prompts.build_prompt_attachment(prompt)
        ),
        Draft(body=TaskSetAdd(slot=slot, tasks=(*tasks, question_id)), key=f"{key} set"),
        Draft(body=first, key=f"{key} round"),
    ]
    if terms.first_run:
        run = replace(terms.first_run, question=question_id)
        drafts.append(Draft(body=run, key=f"{key} run"))
    written = space.append_linked(drafts, by)
    if terms.readable:
        save_readable_paths(space.store_dir, written[0].id, terms.readable)
    update_fences(space)
    return written[0].id


def name_next_slot(goal: Goal) -> str:
    """Return the slot of the round after the latest one of `goal`."""
    return f"goal after {goal.question}"


def add_next_round(
    space: LocalSpace, by: Agent, goal: Goal, question: Task, steps: Sequence[ImportStep]
) -> str:
    """Add `steps`, which the answer to `question` proposes, as a round. Return its question.

    Its tasks and its question have the settings of `question`, with a person's edits.
    """
    asked = question.body
    common = TaskAdd(
        title=asked.title,
        base=asked.base,
        onto=load_targets(space, [question.id]).by_task.get(question.id, ""),
        folder=asked.folder,
        labels=asked.labels,
    )

    def build_template(step: ImportStep) -> TaskAdd:
        # The dependency gives each agent the goal and the whole answer.
        return replace(
            common,
            depends=(question.id,),
            wants_answer=step.item.wants_answer,
            tests=() if step.item.wants_answer else goal.task_tests,
            work=() if step.item.wants_answer else goal.work,
        )

    slot = name_next_slot(goal)
    drafts = build_set_drafts(steps, slot, build_template)
    count = len(drafts)
    task_ids = tuple(map(build_draft_id, range(count)))
    question_id, set_id = build_draft_id(count), build_draft_id(count + 1)
    prompt = prompts.load_full_prompt(space, question) if asked.prompt else ""
    next_question = replace(
        common,
        prompt=asked.prompt,
        priority=asked.priority,
        depends=task_ids,
        wants_answer=True,
        review=asked.review,
        assignee=asked.assignee,
        attempts=asked.attempts,
        lead=asked.lead,
        electorate=asked.electorate,
    )
    drafts += [
        Draft(body=next_question, content=prompts.build_prompt_attachment(prompt)),
        Draft(body=TaskSetAdd(slot=slot, tasks=(*task_ids, question_id), follows=question.id)),
        Draft(body=GoalRound(set=set_id, question=question_id)),
    ]
    written = space.append_linked(drafts, by)
    update_fences(space)
    return written[count].id
