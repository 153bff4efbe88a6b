"""Entries that refer to each other are appended in one transaction."""

from __future__ import annotations

import pytest
from tests.conftest import ANN

from waggle.base.errors import WaggleError
from waggle.core.log.draft import build_draft_id
from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import find_task, list_visible_tasks


def build_chain(*titles, keyed=False):
    return [
        Draft(
            body=TaskAdd(title=title, depends=tuple(map(build_draft_id, range(index)))),
            key=title if keyed else None,
        )
        for index, title in enumerate(titles)
    ]


def test_a_draft_gets_the_ids_of_earlier_ones_even_if_those_were_written_before(world):
    space = world.open_memory_space()
    (first,) = space.append_linked(build_chain("a", keyed=True), ANN)
    again, second, third = space.append_linked(build_chain("a", "b", "c", keyed=True), ANN)
    assert again.id == first.id
    assert set(find_task(space.refresh_view(), third.id).body.depends) == {first.id, second.id}


def test_nothing_is_appended_if_one_draft_is_refused(world):
    space = world.open_memory_space()
    with pytest.raises(WaggleError):
        space.append_linked(build_chain("a", ""), ANN)
    assert list_visible_tasks(space.refresh_view()) == []
