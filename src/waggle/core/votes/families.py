"""Families: the agents that are likely to make the same mistakes."""

from __future__ import annotations

from waggle.core.log.format.entry import Agent


def get_agent_family(agent: Agent, writer: str, *, raced: bool) -> str:
    """Return the family whose errors an agent is likely to share: its model, vendor or own name.

    Families are scoped to a replica, because each replica is responsible for its own names. An
    agent whose identity no race vouches for gets a separate family, so that it does not share the
    track record of the model or agent that it claims to be. The kind is a prefix, so that no name
    can pose as another kind.
    """
    if not raced:
        return get_unverified_writer_family(writer, agent.model or agent.vendor)
    replica, _, name = writer.partition("/")
    if agent.model:
        return f"{replica}/model:{agent.model}"
    if agent.vendor:
        return f"{replica}/vendor:{agent.vendor}"
    return f"{replica}/run:{name}"


def get_unverified_writer_family(writer: str, claimed_model: str | None = None) -> str:
    """Return the family of a writer whose identity no race vouches for."""
    replica, _, name = writer.partition("/")
    if claimed_model:
        return f"{replica}/said-kin:{claimed_model}"
    return f"{replica}/said:{name}"
