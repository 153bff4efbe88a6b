"""What a table's run says about its open rows, its models and its cost."""

import re
import shlex
import warnings

import pytest
from tests.support.tables import Panel, build_rows, decide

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
