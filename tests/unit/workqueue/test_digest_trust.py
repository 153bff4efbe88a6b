"""A stored digest is valid only for the trust that it was read with."""

from tests.conftest import World
from tests.support.properties.question_devices import Device
from tests.support.properties.question_simulation import OPERATOR, trust_each_other

from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.choices import ResultChosen
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.samples import build_sample


def test_trusting_a_device_outdates_the_stored_digests(world: World) -> None:
    own, other = (Device(world, name, OPERATOR) for name in ("own", "other"))
    (task,) = other.list_tasks([other.append(TaskAdd(title="Sum", wants_answer=True))])
    sample = build_sample(
        task, "42", AnswerReader(other.space).read_text_version(task).hash_with_note()
    )
    other.append(ResultChosen(candidate=other.append(sample)))
    own.receive(other)
    assert AnswerReader(own.space).read_digest(task).digest == ""

    trust_each_other([own, other])
    assert AnswerReader(own.space).read_digest(task).digest == sample.result
