"""Edits of a task's terms, as the fold and the readers of answers see them."""

import pytest
from tests.conftest import World
from tests.support.properties.question_devices import Device
from tests.support.properties.question_simulation import OPERATOR, trust_each_other

from waggle.core.state import claims
from waggle.core.state.fences import update_fences
from waggle.core.state.question_terms import (
    apply_edited_terms,
    apply_terms,
    is_lowered,
    select_kept_attempts,
)
from waggle.core.state.task_entries import TaskAdd, TaskBound, TaskEdit, TaskTerms
from waggle.core.state.tasks import read_question_states
from waggle.core.votes.choices import ResultChosen
from waggle.core.winners.chosen_answers import AnswerReader, hash_task_text
from waggle.core.winners.samples import build_sample

QUESTION = TaskAdd(title="Sum", wants_answer=True)
CHANGE = TaskTerms()
PLAIN = TaskTerms(wants_answer=True)
LEAD = TaskTerms(wants_answer=True, attempts=8, lead=2)


def set_terms(device: Device, task: str, terms: TaskTerms, *over: str) -> str:
    return device.append(TaskEdit(task=task, over=(task, *over), terms=terms))


def choose(device: Device, task_id: str, text: str) -> str:
    (task,) = device.list_tasks([task_id])
    answer = device.append(build_sample(task, text, hash_task_text(device.space, task)))
    device.append(ResultChosen(candidate=answer))
    return answer


def test_edited_terms_give_the_body_of_a_task_that_was_added_with_them() -> None:
    coding = TaskAdd(title="Sum", tests=("pytest",), work=("Makefile",))
    counted = apply_terms(QUESTION, lead=2)
    assert apply_edited_terms(coding, LEAD) == counted
    assert apply_edited_terms(counted, PLAIN) == QUESTION
    assert apply_edited_terms(coding, CHANGE) == coding


@pytest.mark.parametrize(
    ("added", "terms"),
    [
        (apply_terms(QUESTION, check="true"), CHANGE),
        (apply_terms(QUESTION, schema="{}"), CHANGE),
        (TaskAdd(title="Sum", electorate=("*/judy",)), LEAD),
        (TaskAdd(title="Sum", wants_answer=True, step="ab"), LEAD),
        (QUESTION, TaskTerms(lead=2, attempts=8)),
        (QUESTION, TaskTerms(wants_answer=True, lead=3, attempts=2)),
    ],
)
def test_terms_that_no_command_would_write_are_ignored(added: TaskAdd, terms: TaskTerms) -> None:
    assert apply_edited_terms(added, terms) == added


def test_a_check_outlasts_the_removal_of_a_lead() -> None:
    edited = apply_edited_terms(apply_terms(QUESTION, lead=3, check="true"), PLAIN)
    assert (edited.check, edited.lead) == ("true", 1)


@pytest.mark.parametrize(
    ("attempts", "old_lead", "lead", "kept"),
    [
        (1, 0, 1, None),
        (5, 0, 2, 5),
        (2, 0, 3, None),
        (8, 2, 3, None),
        (8, 2, 0, None),
        (9, 2, 2, 9),
    ],
)
def test_only_attempts_that_were_asked_for_outlast_a_new_lead(
    attempts: int, old_lead: int, lead: int, kept: int | None
) -> None:
    assert select_kept_attempts(TaskTerms(attempts=attempts, lead=old_lead), lead) == kept


def test_terms_are_lowered_if_less_agreement_decides() -> None:
    several = TaskTerms(wants_answer=True, attempts=9)
    assert is_lowered(LEAD, several)
    assert is_lowered(several, PLAIN)
    assert not is_lowered(several, LEAD)


def test_concurrent_edits_converge_on_one_of_them_as_a_whole(world: World) -> None:
    own, other = devices = [Device(world, name, OPERATOR) for name in ("own", "other")]
    task = own.append(TaskAdd(title="Sum"))
    own.append(TaskBound(task=task, tests=("pytest",)))
    other.receive(own)
    set_terms(own, task, TaskTerms(attempts=3))
    world.clock.advance_ms(1000)
    set_terms(other, task, PLAIN)
    own.receive(other)
    other.receive(own)
    for device in devices:
        (merged,) = device.list_tasks([task])
        assert (merged.body, merged.conflicts) == (QUESTION, 1)
        assert read_question_states(device.space.refresh_view()) == {task: "open"}


def test_only_a_person_decides_on_the_terms_of_an_untrusted_device(world: World) -> None:
    own, other = (Device(world, name, OPERATOR) for name in ("own", "other"))
    task_id = own.append(apply_terms(QUESTION, lead=3))
    other.receive(own)
    set_terms(other, task_id, PLAIN)
    own.receive(other)
    choose(own, task_id, "42")
    (task,) = own.list_tasks([task_id])
    assert AnswerReader(own.space).read_decision(task).chosen is None

    trust_each_other([own, other])
    assert AnswerReader(own.space).read_decision(task).chosen is not None


def test_a_new_question_outdates_the_stored_digests_of_its_dependents(world: World) -> None:
    device = Device(world, "own", OPERATOR)
    first = device.append(TaskAdd(title="First"))
    second_id = device.append(TaskAdd(title="Second", wants_answer=True, depends=(first,)))
    choose(device, second_id, "early")
    (second,) = device.list_tasks([second_id])
    assert AnswerReader(device.space).read_digest(second).digest

    set_terms(device, first, PLAIN)
    choose(device, first, "42")
    assert AnswerReader(device.space).read_digest(second).digest == ""


def test_older_versions_are_fenced_off_while_the_terms_differ_from_the_add(world: World) -> None:
    device = Device(world, "own", OPERATOR)
    task = device.append(TaskAdd(title="First"))
    dependent = device.append(TaskAdd(title="Second", depends=(task,)))

    def list_fenced() -> set[str]:
        update_fences(device.space)
        db, now_ms = device.space.refresh_view(), world.clock()
        assert not claims.read_winning_claims(db, now_ms)
        return {item.task for item in claims.list_fences(db, now_ms, None, claims.TERMS_FENCE_NAME)}

    edit = set_terms(device, task, PLAIN)
    assert list_fenced() == {task, dependent}
    set_terms(device, task, CHANGE, edit)
    assert list_fenced() == set()
