"""Similar titles are found through rare words, with the same result as a full scan."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.core.log.format.entry import Agent, Body, Entry
from waggle.core.log.view.view import View
from waggle.core.state.duplicate_titles import (
    ROWS_MAX,
    SIMILARITY_PERCENT_MIN,
    compute_jaccard_percent,
    extract_trigrams,
    find_similar_tasks,
    hash_title_stems,
)
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.interfaces.registry import REGISTRY

TITLES = st.text(max_size=40)
NOW = (2**62, "")


@pytest.fixture
def view(tmp_path: Path) -> Iterator[View]:
    opened = View(str(tmp_path), "main", REGISTRY, frozenset())
    yield opened
    opened.close()


def fold_entries(view: View, *bodies: Body) -> list[str]:
    """Fold entries at timestamps 0, 1, 2, ... and return their ids."""
    entries = [
        Entry(id=f"{at:064x}", replica="0" * 32, seq=at + 1, at=at, by=Agent(name="ann"), body=body)
        for at, body in enumerate(bodies)
    ]
    with view.transaction():
        view.fold_entries(entries)
    return [entry.id for entry in entries]


@given(TITLES, TITLES)
def test_similarity_is_a_symmetric_percentage(title: str, other_title: str) -> None:
    first, second = extract_trigrams(title), extract_trigrams(other_title)
    assert compute_jaccard_percent(first, second) == compute_jaccard_percent(second, first)
    assert 0 <= compute_jaccard_percent(first, second) <= 100
    if first:
        assert compute_jaccard_percent(first, first) == 100


@given(TITLES)
def test_word_order_and_punctuation_are_ignored(title: str) -> None:
    reordered = " - ".join(reversed(title.split()))
    assert extract_trigrams(f"{title}!") == extract_trigrams(title)
    assert hash_title_stems(reordered) == hash_title_stems(title)


def test_search_matches_a_full_scan(view: View) -> None:
    vocabulary = ("parser", "parsing", "comment", "comments", "accept", "shed")
    titles = [f"{a} {b}" for a in vocabulary for b in vocabulary if a != b]
    ids = dict(
        zip(fold_entries(view, *(TaskAdd(title=title) for title in titles)), titles, strict=True)
    )
    for title in ("parser comments", "accept the parsing", "shed"):
        expected = sorted(
            (-compute_jaccard_percent(extract_trigrams(title), extract_trigrams(other)), entry)
            for entry, other in ids.items()
            if hash_title_stems(title) & hash_title_stems(other)
        )
        expected = [item for item in expected if -item[0] >= SIMILARITY_PERCENT_MIN]
        matches = find_similar_tasks(view.db, title, NOW)
        assert [(-item.percent, item.id) for item in matches] == expected[: len(matches)]
        assert len(matches) == min(3, len(expected))


def test_common_word_does_not_hide_matches(view: View) -> None:
    crowd = [TaskAdd(title=f"fix bug {number}") for number in range(ROWS_MAX * 2)]
    first, *_ = fold_entries(view, TaskAdd(title="fix the flux capacitor"), *crowd)
    assert [item.id for item in find_similar_tasks(view.db, "flux capacitor: fix", NOW)] == [first]


def test_search_uses_edited_titles_and_only_open_tasks(view: View) -> None:
    (task,) = fold_entries(view, TaskAdd(title="paint the shed"))
    edit = TaskEdit(task=task, over=(task,), title="write the parser")
    fold_entries(view, TaskAdd(title="paint the shed"), edit)
    assert find_similar_tasks(view.db, "paint the shed", NOW) == []
    assert [item.id for item in find_similar_tasks(view.db, "write a parser", NOW)] == [task]
    fold_entries(view, TaskAdd(title="paint the shed"), edit, TaskEdit(task=task, state="done"))
    assert find_similar_tasks(view.db, "write a parser", NOW) == []


def test_task_is_similar_only_to_earlier_tasks(view: View) -> None:
    first, second, _later = fold_entries(view, *[TaskAdd(title="paint the shed")] * 3)
    assert [item.id for item in find_similar_tasks(view.db, "paint the shed", (1, second))] == [
        first
    ]
