"""The full-text index shares the view's lifecycle, and user input is never query syntax."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent, Entry
from waggle.core.log.view.view import View
from waggle.core.state.facts import (
    FACT_FOLD,
    QUERY_CHARS_MAX,
    QUERY_TERMS_MAX,
    FactAssert,
    build_match_expression,
    search_facts,
)

BEES = FactAssert(entity="hive 7", attribute="scouts", value='the "near" bees AND the queen')


def build_entry(body: FactAssert, seq: int = 1) -> Entry:
    return Entry(
        id=f"{seq:064x}", replica="ab" * 16, seq=seq, at=seq, by=Agent(name="ann"), body=body
    )


def open_view(directory: Path, operators: frozenset[str] = frozenset()) -> View:
    return View(str(directory), "main", (FACT_FOLD,), operators)


def fold_facts(view: View, *bodies: FactAssert) -> None:
    with view.transaction():
        view.fold_entries([build_entry(body, seq) for seq, body in enumerate(bodies, 1)])


def search_values(view: View, query: str) -> list[str | None]:
    return [hit.fact.value for hit in search_facts(view.db, query, 10)]


def test_cleared_view_finds_nothing_until_refolded(tmp_path: Path) -> None:
    view = open_view(tmp_path)
    fold_facts(view, BEES)
    with view.transaction():
        view.clear()
        assert search_values(view, "bees") == []
    assert search_values(view, "bees") == []
    fold_facts(view, BEES)
    assert search_values(view, "bees") == [BEES.value]
    view.close()


def test_rolled_back_facts_are_not_found(tmp_path: Path) -> None:
    view = open_view(tmp_path)
    with pytest.raises(KeyboardInterrupt), view.transaction():  # noqa: PT012 - one transaction
        view.fold_entries([build_entry(BEES)])
        assert search_values(view, "bees") == [BEES.value]
        raise KeyboardInterrupt
    assert search_values(view, "bees") == []
    view.close()


def test_entity_matches_rank_before_attribute_and_value_matches(tmp_path: Path) -> None:
    view = open_view(tmp_path)
    facts = [("port", "db", "x"), ("web", "uses", "db"), ("db", "port", "x")]
    fold_facts(view, *(FactAssert(entity=e, attribute=a, value=v) for e, a, v in facts))
    entities = [hit.fact.entity for hit in search_facts(view.db, "db", 10)]
    assert entities == ["db", "port", "web"]
    view.close()


@given(st.text(max_size=60))
@example('"')
@example('bees" OR "x')
@example("bees\0x")
@example("NEAR(bees queen, 2)")
@example("value: bees")
@example("-bees ^bees {value}: * ()")
@example("\U0001f41d")
@example("\u0345\u00b2 \ud7ff")
def test_no_input_is_treated_as_query_syntax(
    tmp_path_factory: pytest.TempPathFactory, query: str
) -> None:
    view = open_view(tmp_path_factory.mktemp("view"))
    fold_facts(view, BEES)
    if any(map(str.isalnum, query)):
        assert search_values(view, query) in ([], [BEES.value])
    else:
        with pytest.raises(WaggleError, match="no letters or digits"):
            search_values(view, query)
    view.close()


def test_query_operators_are_plain_text(tmp_path: Path) -> None:
    view = open_view(tmp_path)
    fold_facts(view, BEES)
    for query in ("near", "AND", '"near"', "bee* queen", "(hive)", "sco -que"):
        assert search_values(view, query) == [BEES.value], query
    for query in ("bees OR x", "NOT bees", "bees NEAR drone", "value:bees"):
        assert search_values(view, query) == [], query
    view.close()


@pytest.mark.parametrize(
    "query", ["", " ", "***", "\0", "x" * (QUERY_CHARS_MAX + 1), "x " * (QUERY_TERMS_MAX + 1)]
)
def test_unsearchable_query_is_invalid(query: str) -> None:
    with pytest.raises(WaggleError) as caught:
        build_match_expression(query)
    assert caught.value.code == "invalid"


def test_query_at_the_length_limit_is_accepted() -> None:
    assert build_match_expression("a" * QUERY_CHARS_MAX)
    assert build_match_expression("a " * QUERY_TERMS_MAX)
