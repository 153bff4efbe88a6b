"""waggle agrees with the test vectors of the log format, which other implementations use too."""

import asyncio
import json
from pathlib import Path

import pytest

import waggle
from waggle.core.log.journal.config import update_config
from waggle.core.state.steps import hash_step
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task, find_task
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.samples import build_sample
from waggle.core.winners.text_versions import hash_text

PATH = Path(__file__).parents[4] / "docs/reference/test-vectors.json"
VECTORS = json.loads(PATH.read_text(encoding="utf-8"))


@pytest.mark.parametrize("vector", VECTORS["conclusions"], ids=lambda vector: vector["text"][:30])
def test_conclusion(vector):
    body = TaskAdd(title="?", wants_answer=True, schema=vector["schema"])
    counts = {"at": 0, "seq": 1, "conflicts": 0, "blockers": 0, "gone": 0}
    task = Task(id="0" * 64, by="", body=body, state="open", visible=True, **counts)
    sample = build_sample(task, vector["text"], "0" * 32)
    if vector.get("malformed"):
        assert sample.malformed
    else:
        assert (list(sample.conclusion), sample.result) == (vector["conclusion"], vector["result"])


@pytest.mark.parametrize("vector", VECTORS["text_hashes"])
def test_text_hash(vector):
    assert hash_text(vector["prompt"], vector["note"], *vector["results"]) == vector["text_hash"]


@pytest.mark.parametrize("vector", VECTORS["steps"])
def test_step_identity(vector):
    names = ("step_key", "lead", "schema", "check", "has_check_function")
    body = TaskAdd(title="?", **{name: vector[name] for name in names})
    assert hash_step(body, vector["prompt"], vector["results"]) == vector["step"]


def open_reader(world, vector):
    """Return a space that has the logs of `vector`, and its operator."""
    repository = world.create_store()
    update_config(repository.store_dir, operators=(VECTORS["operator"],))
    space = world.open_space(repository)
    for log in vector["logs"]:
        forger = world.create_forger(space, bytes.fromhex(log["private_key"]))
        assert forger.replica == log["replica"]
        forger.set_ref(forger.write_segment([line.encode() for line in log["lines"]]))
    assert not space.discover_logs()
    return space


@pytest.mark.parametrize("vector", VECTORS["decisions"], ids=lambda vector: vector["name"])
def test_decision(world, vector):
    space = open_reader(world, vector)
    for expected in vector["tasks"]:
        task = find_task(space.refresh_view(), expected["task"])
        decision = AnswerReader(space).read_decision(task)
        assert expected == {
            "task": task.id,
            "chosen": decision.chosen and decision.chosen.id,
            "is_replaced": bool(decision.replacement),
            "has_conflict": bool(decision.conflict),
        }


def test_decide_continues_a_chain_that_another_writer_has_begun(world):
    repository = open_reader(world, VECTORS["decisions"][0]).repository

    async def add_three_times(space):
        step = None
        for total in (1, 2, 3):
            options = {"agents": lambda _prompt: 99, "type": int, "lead": 1, "after": step}
            step = await space.decide(f"{total} + 1 =", **options)
            yield step.value

    async def collect(space):
        return [value async for value in add_three_times(space)]

    with (
        waggle.open(repository.work_tree) as space,
        pytest.warns(UserWarning, match="a saved answer"),
    ):
        assert asyncio.run(collect(space)) == [2, 3, 99]
