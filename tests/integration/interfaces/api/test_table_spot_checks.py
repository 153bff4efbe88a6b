"""Each way in which a person decides on a row counts rightly in the spot checks of a real table."""

import json

import pytest
from tests.support.tables import Panel, build_rows, decide

from waggle.agents.tables.spot_checks import bound_wrong_rows, list_rows_to_check
from waggle.agents.tables.table_report import list_rows_to_review
from waggle.interfaces.commands.output.table_status import describe_scores
from waggle.interfaces.commands.race.table_output import format_table_summary
from waggle.interfaces.web.table_rows import list_choices
from waggle.shapes import SpotChecks

# Warnings are how a run tells a program about labels and missing classes.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")
TEAMS = {"enum": ["billing", "sales"]}
RECORD = {
    "type": "object",
    "properties": {"team": TEAMS, "note": {"type": "string"}},
    "required": ["team", "note"],
}
BILLING = '{"team": "billing", "note": "x"}'
UNCHECKED = SpotChecks(unchecked=1)
CONFIRMED = SpotChecks(checked=1, wrong_about=0, wrong_at_most=0)
CORRECTED = SpotChecks(checked=1, errors=1, wrong_about=0, wrong_at_most=0)
REJECTED = SpotChecks(checked=1, errors=1, unsettled=1, wrong_about=1, wrong_at_most=1)


def run(space, rows=None, reply="billing", names="ab", **options):
    """Run a table, by default of one row, which is then the first of the random order."""
    agents = Panel(reply if callable(reply) else lambda *_: reply).get_agents(names)
    return decide(space, rows or build_rows(1), agents, **{"schema": TEAMS, **options})


def test_an_approval_confirms_a_row_and_another_answer_corrects_it(space):
    table = run(space)
    [row] = table.rows
    assert table.spot_checks == UNCHECKED
    space.approve(row.answers[0].candidate)
    assert run(space).spot_checks == CONFIRMED
    space.approve(row.task, text="sales")
    assert run(space).spot_checks == CORRECTED
    space.approve(row.task, text="billing")
    assert run(space).spot_checks == CONFIRMED


@pytest.mark.parametrize("by_answer", [False, True])
def test_a_rejected_row_stays_an_error_when_the_models_decide_it_again(space, by_answer):
    [row] = run(space).rows
    space.reject(row.answers[0].candidate if by_answer else row.task, reason="wrong")
    assert run(space).spot_checks == REJECTED
    table = run(space, reply="sales", names="abcd")
    assert (table.rows[0].status, table.rows[0].value) == ("decided", "sales")
    assert table.spot_checks == REJECTED
    assert list_rows_to_check(table.rows) == list(table.rows)
    space.approve(table.rows[0].answers[0].candidate)
    assert run(space, names="abcd").spot_checks == CORRECTED


def test_rejecting_an_answer_that_has_lost_checks_nothing(space):
    options = {"reply": lambda name, _: "sales" if name == "b" else "billing", "names": "abcd"}
    [row] = run(space, **options).rows
    space.reject(row.answers[1].candidate, reason="wrong")
    assert run(space, **options).spot_checks == UNCHECKED


def test_settling_an_open_row_is_no_check(space):
    options = {"reply": lambda name, _: "sales" if name == "b" else "billing"}
    table = run(space, **options)
    assert table.spot_checks == SpotChecks(unsettled=1)
    space.approve(table.rows[0].answers[0].candidate)
    assert run(space, **options).spot_checks == SpotChecks()


@pytest.mark.parametrize(("known", "expected"), [("billing", CONFIRMED), ("sales", CORRECTED)])
def test_an_answer_that_is_added_to_the_known_column_is_a_check(space, known, expected):
    run(space, known="team")
    assert run(space, build_rows(1, r0=known), known="team").spot_checks == expected


def test_a_label_from_before_the_models_were_asked_is_no_check(space):
    first = run(space)
    space.approve(first.rows[0].task, text="sales")
    reworded = {"prompt": "Who handles it? {{text}}"}
    table = run(space, labels_from=first.name, **reworded)
    assert (table.rows[0].status, table.spot_checks) == ("approved", SpotChecks())
    space.reject(table.rows[0].task, reason="unsure")
    assert run(space, **reworded).spot_checks == UNCHECKED


def test_a_correction_of_a_field_that_is_not_voted_on_is_an_error(space):
    def reply(name, _):
        return BILLING.replace("x", name)

    options = {"reply": reply, "schema": RECORD, "vote_on": "team"}
    [row] = run(space, **options).rows
    space.approve(row.answers[0].candidate)
    assert run(space, **options).spot_checks == CONFIRMED
    space.approve(row.task, text=BILLING)
    assert run(space, **options).spot_checks == CORRECTED


def test_rows_that_are_added_later_take_their_places_in_the_same_order(space):
    order = list_rows_to_check(run(space, build_rows(24)).rows)
    space.approve(order[0].task, text="sales")
    space.approve([row.answers[0].candidate for row in order[1:20]])
    table = run(space, build_rows(24))
    assert table.spot_checks.wrong_at_most == bound_wrong_rows(24, 20, 1) - 1
    report = "\n".join(format_table_summary(table))
    assert "You checked 20 random rows and corrected 1." in report

    waiting = run(space, build_rows(30), limit=24).spot_checks
    assert (waiting.checked, waiting.wrong_at_most) == (20, table.spot_checks.wrong_at_most + 6)
    table = run(space, build_rows(30))
    left = list_rows_to_check(table.rows)
    assert [row.task for row in left if row.number <= 24] == [row.task for row in order[20:]]
    new_and_earlier = left[: [row.task for row in left].index(order[20].task)]
    for row in new_and_earlier:
        space.approve(row.answers[0].candidate)
    checks = run(space, build_rows(30)).spot_checks
    assert (checks.checked, checks.errors) == (20 + len(new_and_earlier), 1)


def test_a_known_field_is_named_and_its_row_counts_only_until_it_is_accepted(space):
    rows = build_rows(2, r0="sales")
    options = {"schema": RECORD, "known": "team", "reply": BILLING}
    space.approve(run(space, rows, **options).rows[1].task, text=BILLING)
    table = run(space, rows, **options)
    checks = table.spot_checks
    assert (checks.partly_known, checks.wrong_about, checks.wrong_at_most) == (1, 0, 1)
    assert (table.scored_field, "'team'" in describe_scores(table)) == ("team", True)
    [row] = list_rows_to_review(table.rows)
    [button], _ = list_choices(row, json.dumps(RECORD))
    space.approve(row.task, text=button.text)
    table = run(space, rows, **options)
    assert (table.rows[0].value, table.spot_checks) == ({"team": "sales", "note": "x"}, CONFIRMED)
    assert list_rows_to_review(table.rows) == []
    assert run(space, build_rows(3), schema=RECORD, reply=BILLING).scored_field == "team"
