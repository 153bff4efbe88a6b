"""`Space.decide` with functions: types, checks, failures, kills and other devices."""

import asyncio
import dataclasses
import pickle
import signal
import subprocess
import sys
import threading

import msgspec
import pydantic
import pytest

import waggle

CHAIN = """
import asyncio, os, signal, sys, waggle

async def add(prompt, sample):
    total, change = map(int, prompt.partition("=")[0].split("+"))
    with open(sys.argv[1], "a") as calls:
        print(change, sample, file=calls)
    if [str(change), str(sample)] == sys.argv[2:]:
        os.kill(os.getpid(), signal.SIGKILL)
    return total + change

async def main():
    total, after = 0, []
    with waggle.open() as space:
        for change in (1, 2, 3):
            step = await space.decide(f"{total} + {change} =", agents=add, type=int, after=after)
            total, after = step.value, [step]
    print(total)

asyncio.run(main())
"""


def script(*replies):
    """Return an agent that gives `replies` by sample number, and the prompts that it got."""
    prompts = []

    def model(prompt, sample):
        prompts.append(prompt)
        if isinstance(replies[sample], Exception):
            raise replies[sample]
        return replies[sample]

    return model, prompts


def decide(space, prompt="Which?", **options):
    return asyncio.run(space.decide(prompt, **options))


@dataclasses.dataclass
class DataDeck:
    cards: list[int]


class StructDeck(msgspec.Struct):
    cards: list[int]


class ModelDeck(pydantic.BaseModel):
    cards: list[int]


@pytest.mark.parametrize("deck", [DataDeck, StructDeck, ModelDeck])
def test_objects_and_text_of_one_type_count_together(space, deck):
    model, prompts = script(deck(cards=[1]), '{"cards": "no"}', 'ANSWER: {"cards": [1]}\n\nI saw.')
    step = decide(space, agents=model, type=deck)
    assert (step.value, step.samples) == (deck(cards=[1]), 3)
    assert '"cards"' in prompts[0]
    assert [item.state for item in space.choose(step).answers.others] == ["malformed"]


def test_functions_run_concurrently_and_take_turns(space):
    meeting = threading.Barrier(2, timeout=60)

    def ann(_prompt):
        meeting.wait()
        return "Blue"

    async def bob(_prompt):
        await asyncio.to_thread(meeting.wait)
        return "blue."

    step = decide(space, agents=[ann, bob])
    assert set(space.choose(step).answers.chosen.authors) == {"ann#0", "bob#1"}


def test_a_check_gets_each_conclusion_once_and_outranks_the_majority(space):
    checked = []
    model, _ = script(41, 41, 41, 42)
    step = decide(space, agents=model, type=int, check=lambda n: checked.append(n) or n == 42)
    assert (step.value, checked) == (42, [41, 42])


def test_a_check_that_raises_decides_nothing(space):
    model, prompts = script(42)
    with pytest.raises(ZeroDivisionError):
        decide(space, agents=model, check=lambda _: 1 / 0)
    assert space.choose().answers.chosen is None
    assert (decide(space, agents=model, check=bool).value, len(prompts)) == ("42", 1)


def test_an_exception_uses_no_attempt_and_loses_no_other_sample(space):
    with pytest.raises(ConnectionError):
        decide(space, agents=script(ConnectionError(), "a")[0], attempts=2)
    model, prompts = script("a")
    assert (decide(space, agents=model, attempts=2).samples, len(prompts)) == (2, 1)


def test_an_open_question_raises_its_tally_and_continues_with_more_attempts(space):
    model, prompts = script("a", "b", "b", "b")
    with pytest.raises(
        waggle.OpenQuestionError, match=r"must be 2 votes ahead.* none can get there"
    ) as caught:
        decide(space, agents=model, attempts=2)
    assert pickle.loads(pickle.dumps(caught.value)).tally == {"a": 1, "b": 1}  # noqa: S301
    assert (decide(space, agents=model, attempts=4).value, len(prompts)) == ("b", 4)


def test_a_replaced_answer_asks_only_the_later_steps_again(space):
    model, prompts = script("a", "b", "a", "a")

    def run_chain():
        first = decide(space, "First?", agents=model)
        return first, decide(space, "Second?", agents=model, after=first)

    first, second = run_chain()
    assert "First?\n\na\n" in prompts[-1]
    space.approve(space.choose(first).answers.others[0].candidate)
    prompts.clear()
    again = run_chain()
    assert (again[0].value, again[1].task != second.task) == ("b", True)
    assert all("First?\n\nb\n" in prompt for prompt in prompts)
    assert [chain.decided for chain in space.status().chains] == [2]


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"lead": 3, "attempts": 2}, waggle.UsageError),
        ({"agents": []}, waggle.UsageError),
        ({"schema": {"type": "whole"}}, waggle.InvalidError),
        ({"type": threading.Thread}, waggle.InvalidError),
        ({"leed": 2}, TypeError),
    ],
)
def test_wrong_arguments_ask_nothing(space, options, error):
    model, prompts = script()
    with pytest.raises(error):
        decide(space, **{"agents": model, **options})
    assert (prompts, space.task.list().tasks) == ([], [])


def test_a_killed_chain_repeats_only_the_call_that_was_running(space, top, tmp_path):
    del space
    calls = tmp_path / "calls"
    command = [sys.executable, "-c", CHAIN, str(calls)]
    killed = subprocess.run([*command, "2", "1"], cwd=top, check=False)
    assert killed.returncode == -signal.SIGKILL
    assert subprocess.check_output(command, cwd=top, text=True) == "6\n"
    assert calls.read_text().splitlines() == ["1 0", "1 1", "2 0", "2 1", "2 1", "3 0", "3 1"]
