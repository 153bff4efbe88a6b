"""The samples that a model has given under another name than it has in this run.

Such a sample has used that model's turn, so the model is not asked again. What counts is decided
in votes/answer_tally.py. This compares `--agent` values, since only a reply names the exact model.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache

from waggle.agents.command_lines import resolve_logged_spec
from waggle.agents.records.query_costs import find_sampled_endpoint
from waggle.agents.records.runs import list_runs
from waggle.agents.steps.step_agents import StepAgent, read_sample_number
from waggle.agents.steps.step_origins import format_logged_spec, identify_agent
from waggle.agents.tables.panel import find_agent_name
from waggle.base.errors import InvalidError
from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.votes.ballot import BallotCandidate


def find_present_names(
    space: LocalSpace,
    task: str,
    samples: Sequence[BallotCandidate],
    agents: Mapping[str, StepAgent],
) -> dict[str, str]:
    """Return the name that each renamed author of `samples` would have as one of `agents`."""
    models = {
        name: _identify_model(format_logged_spec(agent))[1]
        for name, agent in agents.items()
        if isinstance(agent, str)  # a function is known only by its name
    }
    present = {}
    for sample in samples:
        author = get_writer_name(sample.author)
        old_name, model = _identify_model(_find_spec(space, task, sample))
        if old_name != find_agent_name(author, [old_name]) or models.get(old_name) == model:
            continue
        # A server can have several names for the model that its replies have recorded.
        aliases = set()
        if old_name not in models and sample.group.key.startswith("model:"):
            alike = (item.author for item in samples if item.group.key == sample.group.key)
            aliases = {find_agent_name(get_writer_name(item), models) for item in alike}
        if names := [name for name in models if models[name] == model or name in aliases]:
            present[sample.author] = names[0] + author.removeprefix(old_name)
    return present


def _find_spec(space: LocalSpace, task: str, sample: BallotCandidate) -> str:
    """Return the program that has given `sample`, or else the endpoint that had last replied."""
    replica = get_writer_replica(sample.author)
    if read_sample_number(sample.author) is not None:
        return find_sampled_endpoint(space.view.db, task, replica, sample.at)
    runs = list_runs(space.view.db, task, replica)
    return next((run.command for run in runs if run.candidate == sample.id), "")


@lru_cache(maxsize=256)
def _identify_model(logged_spec: str) -> tuple[str, str]:
    """Return the name of an agent, and its model whatever its options, or twice ""."""
    try:
        command = resolve_logged_spec(logged_spec)
    except InvalidError:  # none is recorded, and another device can record anything
        return "", ""
    if command.endpoint is None:
        return command.name, identify_agent(logged_spec)
    return command.name, command.endpoint.model
