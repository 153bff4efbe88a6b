"""Whether the recorded samples of a step came from the agents and the commit of this call.

Agents are no part of a step's identity, so that another model can continue a chain. But a caller
that has changed its model, system message or code usually expects another answer.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Collection, Sequence
from functools import lru_cache
from hashlib import blake2b

from waggle.agents.command_lines import abbreviate_home, resolve_logged_spec
from waggle.agents.records.query_costs import SPEC_CHARS_MAX, list_sampled_endpoints
from waggle.agents.records.runs import list_runs
from waggle.agents.steps.step_agents import (
    StepAgent,
    get_agent_name,
    is_program,
    read_sampler_name,
)
from waggle.base.errors import InvalidError
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_entries import fill_unset_fields
from waggle.core.state.task_lists import list_tasks_of_step
from waggle.core.votes.candidates import get_origin

SPEC_SHOWN_CHARS_MAX = 200


def format_logged_spec(spec: str) -> str:
    """Return the endpoint `spec` as the log records it. A hash stands for very long options."""
    logged = abbreviate_home(spec)
    if len(logged) <= SPEC_CHARS_MAX:
        return logged
    digest = blake2b(logged.encode(errors="replace"), digest_size=8).hexdigest()
    return f"{logged.split(maxsplit=1)[0]} --system omitted-{digest}"


def has_sample_from(
    db: sqlite3.Connection, step: str, authors: Collection[str], agents: Sequence[StepAgent]
) -> bool:
    """Return whether one of `agents` is among the `authors` of the samples of `step`."""
    names = set(map(read_sampler_name, authors))
    present = [agent for agent in agents if get_agent_name(agent) in names]
    if any(map(callable, present)):  # the log has only the name of a function
        return True
    recorded = []
    for task in list_tasks_of_step(db, step, ""):
        recorded += list_sampled_endpoints(db, task.id)
        recorded += [run.command for run in list_runs(db, task.id) if run.candidate]
    if not recorded:  # earlier versions have recorded no options for a reply without a token count
        return bool(present)
    specs = [format_logged_spec(agent) for agent in agents if isinstance(agent, str)]
    return not set(map(identify_agent, specs)).isdisjoint(map(identify_agent, recorded))


@lru_cache(maxsize=256)
def identify_agent(logged_spec: str) -> str:
    """Return what shapes the answers of an agent, unlike its address, price or limits."""
    try:
        command = resolve_logged_spec(logged_spec)
    except InvalidError:  # another device can record anything
        return logged_spec
    endpoint = command.endpoint
    if endpoint is None:  # a race rewrites the paths of scripts
        return repr((command.model, [os.path.basename(arg) for arg in command.argv]))
    fields = sorted(endpoint.fields.items())
    return repr((endpoint.provider.name, endpoint.model, endpoint.system, fields))


def describe_other_agents(agents: Sequence[StepAgent]) -> str:
    """Say that none of `agents` was asked. It names no step, so that a chain warns only once."""
    specs = [agent if isinstance(agent, str) else get_agent_name(agent) for agent in agents]
    shown = "; ".join(sanitize_line(spec, SPEC_SHOWN_CHARS_MAX) for spec in dict.fromkeys(specs))
    return (
        f"decide returned a saved answer without asking the agents that you passed ({shown}). The "
        "answer came from other agents, or from other settings of these. To ask the current "
        "agents, pass a new `key`."
    )


def find_earlier_commit(space: LocalSpace, step: str, agents: Sequence[StepAgent]) -> str:
    """Return a commit on which a program has answered `step`, unless one has on the current one."""
    if not any(map(is_program, agents)):  # only a program gets a checkout
        return ""
    db = space.view.db
    commits = set()
    for task in list_tasks_of_step(db, step):
        for run in list_runs(db, task.id):
            if run.candidate:
                device = get_writer_replica(get_origin(db, run.candidate).author)
                commits.add(run.base or fill_unset_fields(db, task.id, device, task.body).base)
    head = Git(space.repository.git_dir).find_commit("HEAD")
    if not head or head in commits:
        return ""
    return min(filter(None, commits), default="")


def describe_earlier_commit(commit: str) -> str:
    """Say that a program has read `commit`. It names no step, so that a chain warns only once."""
    return (
        "decide returned a saved answer that may be out of date. An agent gave it while reading "
        f"your repository at commit {commit[:12]}, which is no longer the current commit. To ask "
        "again on the current commit, pass a new `key`."
    )
