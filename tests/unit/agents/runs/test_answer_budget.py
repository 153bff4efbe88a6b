"""Fitting answers into the budget of a prompt."""

from __future__ import annotations

from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from waggle.agents.reviews.judge_material import load_judge_material
from waggle.agents.runs import task_text
from waggle.agents.runs.answer_budget import (
    ANSWERS_CHARS_MAX,
    EXCERPT_CHARS_MAX,
    ShownAnswer,
    fit_and_save_answers,
    fit_answers,
)
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes.choices import ResultChosen
from waggle.core.winners.publishing import Claims, publish_answer

ME = Agent(name="me")


def add_task_with_given_answer(space: LocalSpace, text: str) -> Task:
    question = space.append(Draft(body=TaskAdd(title="Which?", wants_answer=True)), ME).id
    task = find_task(space.refresh_view(), question)
    answer = publish_answer(space, task, ME, text, claims=Claims())
    space.append(Draft(body=ResultChosen(candidate=answer.id)), ME)
    dependent = space.append(Draft(body=TaskAdd(title="Use it", depends=(question,))), ME).id
    return find_task(space.refresh_view(), dependent)


@given(st.lists(st.integers(0, 9000), max_size=10), st.integers(3000, 30_000))
def test_answers_stay_within_the_budget_and_none_is_lost(lengths: list[int], budget: int) -> None:
    texts = [str(index) * length for index, length in enumerate(lengths)]
    shown = fit_answers(texts, "/store", budget)
    assert sum(answer.length for answer in shown) <= budget
    for text, answer in zip(texts, shown, strict=True):
        if answer.path is None:
            assert answer == ShownAnswer(text)
        else:
            assert sum(lengths) > budget
            assert text.startswith(answer.text)
            assert answer.path in answer.notice


def test_answers_that_just_fit_are_whole_and_write_nothing(tmp_path: Path) -> None:
    texts = ["a" * (ANSWERS_CHARS_MAX - 1), "b"]
    shown = fit_and_save_answers(texts, str(tmp_path / "answers"))
    assert shown == [ShownAnswer(text) for text in texts]
    assert not (tmp_path / "answers").exists()


def test_only_the_longest_answer_becomes_a_file(tmp_path: Path) -> None:
    texts = ["ñ\r\n" * 70_000, "b" * 200_000, "c"]
    longest, *others = fit_and_save_answers(texts, str(tmp_path))
    assert [answer.text for answer in others] == texts[1:]
    assert len(longest.text) == EXCERPT_CHARS_MAX
    assert Path(longest.path or "").read_bytes() == texts[0].encode()


def test_a_prompt_is_stable_and_names_a_file_that_this_process_reads(space: LocalSpace) -> None:
    text = "word " * 70_000
    task = add_task_with_given_answer(space, text)
    prompt = task_text.load_prompt_with_answers(space, task)
    (path,) = task_text.list_answer_files(space, task)
    assert path in prompt
    Path(path).unlink()  # as `waggle clean` does
    assert task_text.load_prompt_with_answers(space, task) == prompt
    assert Path(path).read_text() == text


def test_an_answer_cannot_attach_a_file_by_naming_it(space: LocalSpace) -> None:
    rival = "rival " * 70_000
    task = add_task_with_given_answer(space, "short")
    (path,) = load_judge_material(space, task, [rival]).attachments
    assert task_text.list_answer_files(space, task) == ()
    assert load_judge_material(space, task, [f"See {path}"]).attachments == ()


def test_a_judge_has_one_budget_for_given_and_judged_answers(space: LocalSpace) -> None:
    given_text = "word " * 40_000
    task = add_task_with_given_answer(space, given_text)
    material = load_judge_material(space, task, ["a" * 100_000])
    assert given_text in material.task_text
    assert material.attachments == ()
    material = load_judge_material(space, task, ["a" * 140_000, "b" * 160_000])
    assert len(material.task_text) + sum(item.length for item in material.answers) < 300_000
    saved = [Path(path).read_text() for path in material.attachments]
    assert saved == [given_text, "b" * 160_000]
