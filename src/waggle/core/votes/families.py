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
    kind = "model" if agent.model else "vendor" if agent.vendor else "run"
    return f"{replica}/{kind}:{agent.model or agent.vendor or name}"


def get_unverified_writer_family(writer: str, claimed_model: str | None = None) -> str:
    """Return the family of a writer whose identity no race vouches for."""
    replica, _, name = writer.partition("/")
    return f"{replica}/said-kin:{claimed_model}" if claimed_model else f"{replica}/said:{name}"
