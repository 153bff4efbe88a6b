"""Votes that agree only because a schema's `uniqueItems` hides their order."""

import asyncio
import warnings

import pytest
from tests.support.tables import build_rows, decide

from waggle.interfaces.commands.output.answer_text import format_answers
from waggle.interfaces.commands.race.table_output import format_table_summary

UNIQUE = {"type": "array", "uniqueItems": True}
WARNING = "in different orders"


def forwards(_prompt):
    return ["ann", "bob"]


def backwards(_prompt):
    return ["bob", "ann"]


@pytest.mark.parametrize(
    ("second", "form", "is_warned"),
    [
        (backwards, {"schema": UNIQUE}, True),
        (forwards, {"schema": UNIQUE}, False),
        (backwards, {"type": set[str]}, False),
    ],
)
def test_a_step_warns_also_on_replay(space, second, form, is_warned):
    for _ in range(2):
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            asyncio.run(space.decide("Rank them", agents=[forwards, second], **form))
        assert any(WARNING in str(item.message) for item in caught) is is_warned


def test_a_table_and_its_rows_warn_until_a_person_has_picked_an_order(space):
    table = decide(space, build_rows(2), [forwards, backwards], schema=UNIQUE)
    assert table.agreed_without_order == 2
    assert WARNING in "".join(format_table_summary(table))
    space.approve(table.rows[0].answers[0].candidate)
    assert space.status().tables[0].agreed_without_order == 1


@pytest.mark.filterwarnings("ignore::UserWarning")
def test_the_answers_to_a_question_warn(space):
    step = asyncio.run(space.decide("Rank them", agents=[forwards, backwards], schema=UNIQUE))
    assert WARNING in "".join(format_answers(space.show(step.task).answers))
