"""Words without spaces, parts of a question and other spellings of a key are all found."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from tempfile import TemporaryDirectory

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from waggle.core.log.format.entry import Agent, Entry
from waggle.core.log.view.view import View
from waggle.core.state import fact_keys
from waggle.core.state.fact_search import FileLine, search_facts_and_lines
from waggle.core.state.facts import FACT_FOLD, FactAssert, SearchHit

FACTS = (
    ("kiln", "location", "窑炉已经搬到南边的院子"),
    ("pet", "food", "猫喜欢鱼"),
    ("store", "engine", "我们使用PostgreSQL端口5432"),
    ("oven", "place", "窯はサーバールームの南にあります"),
    ("forest", "place", "เตาเผาอยู่ในป่าทางใต้"),
    ("office", "city", "서울특별시에"),
    ("staging", "host", "10.0.0.7"),
    ("staging database", "port", "6000"),
    ("queue", "rule", "this is where the issue is"),
)
LINES = [FileLine("M.md", 1, "Restart the staging cache."), FileLine("M.md", 3, "钥匙在门口")]


@contextmanager
def open_view_with(facts: Iterable[tuple[str, str, str]]) -> Iterator[View]:
    bodies = [FactAssert(entity=e, attribute=a, value=v) for e, a, v in facts]
    entries = [
        Entry(id=f"{n:064x}", replica="ab" * 16, seq=n, at=n, by=Agent(name="ann"), body=body)
        for n, body in enumerate(bodies, 1)
    ]
    with (
        TemporaryDirectory() as directory,
        closing(View(directory, "main", (FACT_FOLD,), frozenset())) as view,
    ):
        with view.transaction():
            view.fold_entries(entries)
        yield view


@pytest.fixture(scope="module")
def view() -> Iterator[View]:
    with open_view_with(FACTS) as opened:
        yield opened


def search(view: View, query: str, limit: int = 20) -> tuple[list[str | int], list[str | int]]:
    """Return the entities and line numbers of the full matches, and of the partial ones."""
    results = search_facts_and_lines(view.db, LINES, query, limit)
    full, partial = (
        [match.fact.entity if isinstance(match, SearchHit) else match.number for match in matches]
        for matches in ([*results.facts, *results.lines], results.partial)
    )
    return full, partial


@pytest.mark.parametrize(
    ("query", "found"),
    [
        ("南边", ["kiln"]), ("院", ["kiln"]), ("kiln 院子", ["kiln"]), ("窑炉", ["kiln"]),
        ("北边", []), ("边南", []), ("postgres", ["store"]), ("5432", ["store"]),
        ("サーバー", ["oven"]), ("ｻｰﾊﾞｰ", ["oven"]), ("ป่า", ["forest"]), ("ป้า", []),
        ("특별", ["office"]), ("门口", [3]), ("RESTART cach", [1]), ("aging", []),
    ],
)  # fmt: skip
def test_a_word_is_found_wherever_it_starts(view: View, query: str, found: list[str]) -> None:
    assert search(view, query) == (found, [])


@pytest.mark.parametrize(
    ("question", "found"),
    [
        ("where is the staging database?", ["staging database", "staging", 1]),
        ("Which hosts do we have?", ["staging"]),
        ("who restarted staging's cache", [1, "staging", "staging database"]),
        ("窑炉在哪里?", ["kiln"]),
        ("猫在哪里", ["pet"]),
        ("窯はどこですか", ["oven"]),
        ("เตาเผาอยู่ที่ไหน", ["forest"]),
        ("where is the moon?", []),
    ],
)
def test_a_question_ranks_partial_matches(view: View, question: str, found: list[str]) -> None:
    assert search(view, question) == ([], found)


def test_full_matches_come_first_and_the_limit_covers_all(view: View) -> None:
    assert search(view, "staging cache") == ([1], ["staging", "staging database"])
    assert search(view, "staging cache", limit=2) == ([1], ["staging"])
    has_more = [search_facts_and_lines(view.db, LINES, "staging", n).has_more for n in (1, 2, 3)]
    assert has_more == [True, True, False]


@given(st.text(max_size=30))
@example('" OR value: 南\0边 1\0"')
@example("\u037a \u0e48 \u00b2 \ufdfa")
def test_no_question_is_query_syntax(view: View, question: str) -> None:
    full, partial = search(view, f"{question} unheard")
    assert not full
    assert len(set(partial)) == len(partial)


NAMES = st.text("aAbB \N{IDEOGRAPHIC SPACE}éÉ", min_size=1, max_size=4).map(str.strip).filter(bool)


@given(st.sets(st.tuples(NAMES, NAMES), min_size=1, max_size=30), st.data())
def test_similar_keys_are_those_that_a_scan_finds(
    keys: set[tuple[str, str]], data: st.DataObject
) -> None:
    def fold(key: tuple[str, str]) -> list[str]:
        return ["".join(name.lower().split()) for name in key]

    entity, attribute = data.draw(st.sampled_from(sorted(keys)))
    wanted = entity.swapcase(), " ".join(attribute.split()).upper()
    expected = sorted(key for key in keys - {wanted} if fold(key) == fold(wanted))
    with open_view_with((*key, "x") for key in keys) as view, pytest.MonkeyPatch.context() as patch:
        patch.setattr(fact_keys, "NAMES_COMPARED_MAX", 1)
        similar = fact_keys.list_similar_keys(view.db, *wanted)
    assert similar == expected[: fact_keys.SIMILAR_KEYS_MAX]
