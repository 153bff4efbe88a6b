"""Finds the candidate that an agent's name stands for."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.votes.ballot import find_candidate_by_agent


def find_candidate_of_agent(space: LocalSpace, name: str, task: str, id_error: WaggleError) -> str:
    """Return the candidate of the agent `name` for `task`. `id_error` says why it is no id."""
    candidate = find_candidate_by_agent(space.read_snapshot(), task, name)
    if candidate is not None:
        return candidate
    if id_error.code != "invalid":
        raise id_error
    raise WaggleError(
        "invalid",
        f"{name!r} is neither an id nor the name of an agent with a candidate for task "
        f"{shorten_id(task)}",
        f"`waggle show {shorten_id(task)}` lists that task's candidates. For a candidate of "
        "another task, use its id.",
    ) from id_error
