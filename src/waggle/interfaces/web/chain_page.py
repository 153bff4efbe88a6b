"""The page of a chain of `decide`, which shows by what margin each step was decided."""

from __future__ import annotations

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.grouping import group_by
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import list_tasks_of_chain
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.conclusions import remove_decoration
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.samples import extract_conclusion
from waggle.core.winners.task_answers import read_texts
from waggle.interfaces.commands.context import Context
from waggle.interfaces.web.site import PageRequest, PageView

PAGE_STEPS = 100


class Margin(Struct, frozen=True):
    """The samples for a step's chosen or leading answer, and for the strongest other one."""

    samples: int
    runner_up: int

    @property
    def is_close(self) -> bool:
        """Whether the other answer has at least half as many samples.

        Sampling stops at the required lead, so the lead itself is the same for nearly every step.
        """
        return self.runner_up > 0 and 2 * self.runner_up >= self.samples


class StepRow(Struct, frozen=True, kw_only=True):
    """One step of a chain. `title` and `answer` are untrusted."""

    number: int
    task: str
    title: str
    is_decided: bool
    answer: str
    margin: Margin


def measure_margin(decision: AnswerDecision) -> Margin:
    """Return the margin of `decision`. An answer that failed the check is no runner-up."""
    standing = decision.tally.standing
    first = next(iter(standing), None)
    if chosen := decision.chosen:
        containing = (
            conclusion
            for conclusion in decision.tally.conclusions
            if any(answer.id == chosen.id for answer in conclusion.answers)
        )
        first = next(containing, None)
    others = [conclusion.samples for conclusion in standing if conclusion is not first]
    return Margin(first.samples if first else 0, max(others, default=0))


def build_chain_page(context: Context, request: PageRequest) -> PageView:
    """Build the page of the chain that a task is in, up to step `to` or else the newest."""
    task = context.resolve_task(request.path["task"])
    tasks = list_tasks_of_chain(context.space.read_snapshot(), task.body.chain or "")
    reader = AnswerReader(context.space)
    current = [item for item in tasks if not reader.read_digest(item).is_replaced]
    # Devices that worked apart each have their own task for a step, and those have one decision.
    steps = [twins[0] for twins in group_by(current, lambda item: item.body.step).values()]
    if not steps:
        raise WaggleError(
            "not_found",
            "this page shows chains, which are series of questions that build on each other's "
            "answers, and this task is not part of one",
            "To find a chain, open the Tasks page, which lists them.",
        )
    end = max(1, request.get_query_int("to", len(steps), len(steps)))
    start = max(0, end - PAGE_STEPS)
    rows = [
        _build_step_row(context.space, reader, step, number)
        for number, step in enumerate(steps[start:end], start + 1)
    ]
    return PageView(
        template="chain.html",
        title="Chain",
        nav="tasks",
        values={"steps": rows, "total": len(steps), "page_steps": PAGE_STEPS},
    )


def _build_step_row(space: LocalSpace, reader: AnswerReader, task: Task, number: int) -> StepRow:
    decision = reader.read_decision(task)
    answer = ""
    if chosen := decision.chosen:
        text = read_texts(space, [chosen]).get(chosen.id, "")
        answer = remove_decoration(extract_conclusion(chosen, text))
    return StepRow(
        number=number,
        task=task.id,
        title=task.body.title,
        is_decided=decision.chosen is not None,
        answer=answer,
        margin=measure_margin(decision),
    )
