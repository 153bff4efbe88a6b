"""Reads the answer to a goal's question, and turns its follow-ups into the next round's tasks."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.core.winners.samples import extract_conclusion
from waggle.workqueue.goals.questions import parse_answer
from waggle.workqueue.goals.rule import GoalAnswer, WeighedAnswer, find_unbeaten_dissent
from waggle.workqueue.taskfile.list_plan import ImportStep
from waggle.workqueue.taskfile.proposal import format_plan, parse_follow_ups
from waggle.workqueue.taskfile.set_import import read_set_steps


def read_answer(space: LocalSpace, question: Task) -> tuple[str | None, GoalAnswer | None]:
    """Return the chosen answer to `question`, and what counts of it once the texts have arrived."""
    decision = AnswerReader(space).read_decision(question)
    if decision.chosen is None:
        return None, None

    def parse(candidate: BallotCandidate) -> GoalAnswer:
        text = read_answer_text(space, candidate)
        return parse_answer(text, extract_conclusion(candidate, text))

    try:
        answer = parse(decision.chosen)
        if answer.conclusion != "yes" or decision.approved_ms:
            return decision.chosen.id, answer
        conclusions = [
            WeighedAnswer(
                parse(item.first), item.samples, len(item.approvers) - len(item.objectors)
            )
            for item in decision.tally.viable
        ]
    except WaggleError:  # a long answer is a file, which is still on its way
        return decision.chosen.id, None
    return decision.chosen.id, find_unbeaten_dissent(conclusions) or answer


def build_next_steps(follow_ups: Sequence[str]) -> list[ImportStep]:
    """Return the tasks that `follow_ups` become, within the limits of a plan."""
    lines = parse_follow_ups(follow_ups)
    if not lines:
        return []
    # With a checkbox, a title such as "Done: the page" is not taken for a finished task.
    text = format_plan(lines, bullet="- [ ] ")
    # Nobody can correct a follow-up, so a tag within its title is only text.
    return read_set_steps(text, refuses_notes=False)
