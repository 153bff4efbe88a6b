"""What a table's run says about its open rows, its models and its cost."""

import re
import shlex
import warnings

import pytest
from tests.support.tables import Panel, build_rows, decide

from waggle.interfaces.commands.output.table_status import get_score
from waggle.interfaces.commands.race.table_output import format_table_summary

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

FIELDS = {"the team": {"enum": ["sales"]}, "reason": {"type": "string"}}
REASONED = {"type": "object", "properties": FIELDS}


def test_differing_reasons_are_named_early_and_at_the_end_with_options_that_work(space):
    panel = Panel(lambda name, _row: {"the team": "sales", "reason": name})
    heard = []

    def listen(event):
        if event.event == "warning":
            heard.append((len(panel.asked), event.message))

    rows = build_rows(24, r0='{"the team": "sales"}')
    options = {"schema": REASONED, "known": "team", "jobs": 2, "listen": listen}
    assert decide(space, rows, panel.get_agents("ab"), **options).counts["open"] == 23
    assert [(asked, re.findall(r"\d+", text)) for asked, text in heard] == [
        (40, ["20", "20"]),
        (48, ["24", "24"]),
    ]
    decide(space, build_rows(25), panel.get_agents("ab"), **options)
    assert heard[2][0] == 48, "a run that continues the table warns before it pays"
    option, field = shlex.split(re.search(r"`(--vote-on.*?)`", heard[0][1])[1])
    heard.clear()
    table = decide(space, rows, panel.get_agents("ab"), vote_on=field, **options)
    assert (option, table.is_complete, heard) == ("--vote-on", True, [])


@pytest.mark.parametrize(("count", "is_warned"), [(3, True), (11, False)])
def test_the_order_of_tags_is_named_unless_it_affects_few_rows(space, count, is_warned):
    panel = Panel(lambda name, row: ["y", "x"] if (name, row) == ("b", 0) else ["x", "y"])
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        decide(space, build_rows(count), panel.get_agents("ab"), schema={"type": "array"})
    assert sum("uniqueItems" in str(item.message) for item in caught) == is_warned


def build_known_rows(first, known):
    """Return so many `known` rows from the ticket `first` on, and one other."""
    teams = {f"r{first + row}": "sales" for row in range(known)}
    return build_rows(first + known + 1, **teams)[first:]


def test_a_few_known_rows_do_not_bring_back_a_model_that_was_left_out(space):
    panel = Panel(lambda name, row: "billing" if name == "w" and row < 10 else "sales")
    agents = panel.get_agents("wab")
    decide(space, build_known_rows(0, 8), agents, known="team")
    # The first has deleted most of its known cells.
    for first, known in ((0, 2), (10, 3), (20, 0), (30, 7)):
        table = decide(space, build_known_rows(first, known), agents, known="team")
        weak = table.agents[-1]
        assert (weak.name, weak.is_asked, weak.left_out_on) == ("w", False, 8)
        assert table.estimate.decided == table.scored
        assert space.status().tables[0].agents == table.agents
    assert "8 earlier known rows" in "".join(format_table_summary(table))
    assert {("w", 13), ("w", 20), ("w", 37)}.isdisjoint(panel.asked)
    for first, known in ((40, 8), (50, 1)):
        decide(space, build_known_rows(first, known), agents, known="team")
        assert ("w", first + known) in panel.asked


def test_an_open_row_counts_against_both_models_until_a_person_decides_it(space):
    panel = Panel(lambda name, row: "billing" if name == "b" and row % 2 else "sales")
    table = decide(space, build_rows(4), panel.get_agents("abc"))
    assert [get_score(table, agent) for agent in table.agents] == [(2, 4), (2, 4), (0, 0)]
    assert (table.agents[0].compared, table.agents[0].disputed) == (2, 2)
    space.approve(table.rows[1].task, text="billing")
    table = space.status().tables[0]
    assert [get_score(table, agent) for agent in table.agents] == [(2, 4), (3, 4), (0, 0)]


def test_a_row_that_cannot_be_asked_gets_no_advice_to_retry_or_to_answer_it(space):
    rows = [*build_rows(1), {"text": "", "team": "sales"}]
    table = decide(space, rows, Panel(lambda *_: "sales").get_agents("ab"))
    report = "\n".join(format_table_summary(table))
    assert (table.counts["failed"], table.unaskable) == (1, 1)
    assert "--attempts" not in report
    assert "waggle approve" not in report
