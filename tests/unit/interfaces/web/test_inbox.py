"""What the inbox says about its items, and which of them it offers buttons for."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.base.actions import Reason
from waggle.interfaces.web import inbox
from waggle.workqueue.attention.items import build_item
from waggle.workqueue.attention.next_actors import NextActor

MINUTE_MS = 60_000
NOW_MS = 10**12


@pytest.mark.parametrize(
    ("minutes", "age"),
    [(-5, "now"), (0, "now"), (59, "59 min"), (60, "1 h"), (1439, "23 h"), (2880, "2 d")],
)
def test_an_age_has_one_unit(minutes: int, age: str) -> None:
    assert inbox.format_age(NOW_MS - minutes * MINUTE_MS, NOW_MS) == age


def test_problems_come_first_and_only_queued_reviews_can_be_selected() -> None:
    review = build_item("review", "a", "Queued", Reason("it edits a test"))
    raced = replace(review, title="Raced", is_race=True)
    failed = replace(build_item("failed", "b", "Broken", Reason("a test fails")), task="b")
    rows = inbox.list_rows([review, raced, replace(failed, blocks=2)], NOW_MS)
    assert [(row.title, row.is_selectable) for row in rows] == [
        ("Broken", False),
        ("Queued", True),
        ("Raced", False),
    ]
    assert (rows[0].line, rows[0].age) == ("blocks 2 tasks · a test fails", "")


def test_tasks_that_nobody_takes_are_not_called_under_way() -> None:
    actors = [
        NextActor(who="agent", text="ann", tasks=("a",)),
        NextActor(who="you", text="you", tasks=("b",)),
        NextActor(who="nobody", text="nobody", tasks=("c", "d")),
    ]
    expected = "1 task under way or queued, 2 tasks that no running worker will start"
    assert inbox.describe_progress(actors) == expected
