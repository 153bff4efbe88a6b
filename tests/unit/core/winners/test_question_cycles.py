"""The answers of questions in a dependency cycle do not depend on where reading starts."""

from __future__ import annotations

import pytest
from tests.conftest import ANN, World

from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.state.tasks import find_task
from waggle.core.votes.choices import ResultChosen
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.samples import build_sample


def _add_answered_question(space: LocalSpace, *depends: str) -> str:
    added = space.append(Draft(body=TaskAdd(title="Sum", wants_answer=True, depends=depends)), ANN)
    task = find_task(space.refresh_view(), added.id)
    text_hash = AnswerReader(space).read_text_version(task).hash_with_note()
    sample = space.append(Draft(body=build_sample(task, "42", text_hash)), ANN)
    space.append(Draft(body=ResultChosen(candidate=sample.id)), ANN)
    return task.id


def _find_answered(space: LocalSpace, ids: list[str]) -> set[str]:
    reader = AnswerReader(space)
    return {item for item in ids if reader.read_decision(find_task(space.view.db, item)).chosen}


@pytest.mark.parametrize("start", range(3))
def test_no_answer_is_passed_within_a_cycle(start: int, world: World) -> None:
    space = world.open_memory_space()
    first = _add_answered_question(space)
    second = _add_answered_question(space, first)
    third = _add_answered_question(space, second)
    order = ([first, second, third] * 2)[start : start + 3]
    assert _find_answered(space, order) == {first, second, third}

    closing = space.append(Draft(body=TaskEdit(task=first, over=(first,), depends=(third,))), ANN)
    assert _find_answered(space, order) == {first}

    space.append(Draft(body=TaskEdit(task=first, over=(closing.id,), depends=())), ANN)
    assert _find_answered(space, order) == {first, second, third}


def test_a_cycle_is_found_although_no_cached_digest_has_changed(world: World) -> None:
    space = world.open_memory_space()
    first = _add_answered_question(space)
    second = _add_answered_question(space, first)
    unanswered = TaskAdd(title="Sum", wants_answer=True, depends=(second,))
    third = space.append(Draft(body=unanswered), ANN).id
    AnswerReader(space).read_digest(find_task(space.refresh_view(), third))

    space.append(Draft(body=TaskEdit(task=first, over=(first,), depends=(third,))), ANN)
    assert _find_answered(space, [first, second, third]) == {first}
