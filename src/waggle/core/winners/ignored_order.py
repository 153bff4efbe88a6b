"""Whether the votes for an answer agree only because the order within a list is ignored."""

from __future__ import annotations

from contextlib import suppress

from waggle.base.errors import NotFoundError
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.conclusions import list_readings, normalize_value
from waggle.core.votes.schemas.sets import may_declare_sets
from waggle.core.winners.chosen_answers import read_answer_text
from waggle.core.winners.samples import ReadValue, extract_conclusion

ORDER_ADVICE = (
    "waggle counts such answers as the same, because the schema has `uniqueItems`. If the order "
    "matters, as in a ranking, remove `uniqueItems` from the schema and ask again. Otherwise you "
    "do not need to do anything."
)


def explain_ignored_order(
    space: LocalSpace, task: Task, decision: AnswerDecision, read_value: ReadValue | None = None
) -> str:
    """Return a warning if the votes for the chosen answer to `task` differ in order, or else "".

    `read_value` applies a caller's type, which may say that a list is a set.
    """
    chosen, body = decision.chosen, task.body
    # A person's approval is for one answer, with its order.
    if chosen is None or decision.approved_ms or not may_declare_sets(body.schema):
        return ""
    counted = (answer for group in decision.tally.conclusions for answer in group.answers)
    ordered = set()
    unordered = set()
    for answer in counted:
        if answer.result != chosen.result:
            continue
        # Its text may not have arrived, or a worker's vote may not fit the caller's type.
        with suppress(NotFoundError, ValueError):
            text = extract_conclusion(answer, read_answer_text(space, answer))
            value = read_value(text) if read_value else list_readings(text)[0]
            ordered.add(normalize_value(value, body.vote_on))
            unordered.add(normalize_value(value, body.vote_on, body.schema))
    if len(ordered) == len(unordered):
        return ""
    return f"The votes for the chosen answer list its items in different orders. {ORDER_ADVICE}"
