"""Feeds recorded replies to `decide` from a fake Ollama, and compares it with the plain loop."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct
from tests.support import model_server
from tests.support.model_server import Completion, Request

from bench.models.arms import ARMS, ATTEMPTS, MODELS, PromptForm, get_served_name
from bench.models.chains import SEEDS_PER_STEP, ChainRunner
from bench.models.measurement import open_empty_space
from bench.models.plain_loop import Reply, find_first_to_lead, find_leader
from bench.models.records import ChainRecord, StepRecord


class VotedStep(Struct, frozen=True):
    """A recorded step of an arm that counts votes."""

    arm: str
    seed: int
    index: int
    record: StepRecord


def list_voted_steps(records: Iterable[ChainRecord]) -> list[VotedStep]:
    """Return the steps in `records` that needed a lead of more than one."""
    steps = []
    for chain in records:
        if ARMS[chain.arm].lead > 1:
            for index, record in enumerate(chain.steps):
                steps.append(VotedStep(chain.arm, chain.seed, index, record))
    return steps


async def find_differences(steps: Iterable[VotedStep]) -> list[str]:
    """Describe each of `steps` in which `decide`, now or as recorded, differs from the loop."""
    differences = []
    for step in steps:
        replies = _fill_attempts(step.record.replies)
        expected = find_first_to_lead(replies, ARMS[step.arm].lead)
        replayed = await _replay_step(step, replies)
        for source, record in (("recorded", step.record), ("replayed", replayed)):
            outcome = None if record.chosen is None else (record.chosen, len(record.replies))
            if outcome != expected:
                differences.append(f"{step}: {source} {outcome}, but the loop gives {expected}")
    return differences


def _fill_attempts(replies: Sequence[Reply]) -> list[Reply]:
    """Add votes for the leader, so that the loop decides a step that `decide` gave up too soon."""
    vote = str(find_leader(replies) or 0)
    return [*replies, *[vote] * (ATTEMPTS - len(replies))]


async def _replay_step(step: VotedStep, replies: Sequence[Reply]) -> StepRecord:
    def answer(request: Request) -> Completion:
        # Samples arrive in any order, and only the seed tells them apart.
        reply = replies[request.body["seed"] % SEEDS_PER_STEP]
        if reply is None:
            return model_server.cut_off("11")
        return model_server.text(reply)

    ollama = model_server.Ollama([get_served_name(model, PromptForm.TYPED) for model in MODELS])
    with model_server.run_model_server(ollama, answer) as server, open_empty_space() as space:
        runner = ChainRunner(space, server.base_url, ARMS[step.arm], step.seed)
        await runner.decide_step(step.index)
        return runner.build_record(step.arm).steps[0]
