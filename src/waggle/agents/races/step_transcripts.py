"""The transcript of a step whose agents ran in their caller's process, and left no log file."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents.records.query_costs import list_sampled_endpoints
from waggle.agents.runs.instructions import build_endpoint_prompt
from waggle.agents.runs.task_text import load_prompt_with_answers
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_ranking import classify_exclusion
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.core.winners.malformed_reasons import explain_malformed
from waggle.isolation.clients.output.transcript_render import RawPassage


def list_step_samples(space: LocalSpace, task: Task, agent: str | None) -> list[BallotCandidate]:
    """Return the samples of the step `task`, or only those of `agent`, oldest first."""
    sources = AnswerReader(space).read_sources(task)
    ballot = sources.read_ballot(space.read_snapshot(), with_track_records=False, with_tests=False)
    outdated = sources.find_outdated_candidates()
    samples = []
    for sample in sorted(ballot.candidates, key=lambda item: (item.at, item.id)):
        name = get_writer_name(sample.author)
        if agent in {None, name, name.rpartition("#")[0]}:
            samples.append(replace(sample, is_outdated=sample.id in outdated))
    return samples


def list_step_passages(
    space: LocalSpace, task: Task, samples: list[BallotCandidate]
) -> list[RawPassage]:
    """Return the prompts of the step `task`, and then the replies in `samples`."""
    # A long chain would be twice as large if each step stored what can be built from its task.
    prompt = load_prompt_with_answers(space, task)
    endpoints = list_sampled_endpoints(space.view.db, task.id)
    passages: list[RawPassage] = []
    if not endpoints or any(sample.tokens is None for sample in samples):
        passages += [("does", "the prompt, rebuilt from the task"), ("prints", prompt)]
    if endpoints:
        passages += [("does", f"endpoint {spec}") for spec in endpoints]
        passages.append(("does", "the prompt that these models got, rebuilt from the task"))
        passages.append(("prints", build_endpoint_prompt(task, prompt)))
    decision = AnswerReader(space).read_decision(task)
    for sample in samples:
        passages.append(("does", _describe_sample(sample, decision)))
        if text := read_answer_text(space, sample):
            passages.append(("says", text))
        if sample.malformed:
            passages.append(("trouble", explain_malformed(sample.malformed)))
    return passages


def _describe_sample(sample: BallotCandidate, decision: AnswerDecision) -> str:
    heading = f"reply {shorten_id(sample.id)} of {sample.name}"
    if decision.chosen and decision.chosen.id == sample.id:
        return f"{heading} (chosen)"
    if any(answer.id == sample.id for answer in decision.answers):
        return heading
    return f"{heading} ({classify_exclusion(sample, decision)})"
