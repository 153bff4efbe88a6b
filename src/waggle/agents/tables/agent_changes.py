"""Whether the recorded samples of a table came from the agents that a run gives now. Pure.

Agents are no part of a row's identity, so that other models can continue a table. But a user who
has changed a model or a system message usually expects other answers.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from waggle.agents.records.query_costs import AgentUsage
from waggle.agents.steps.step_origins import identify_agent
from waggle.agents.tables.listing import TableListing
from waggle.agents.tables.panel import find_agent_name
from waggle.agents.tables.row_records import RowRecord
from waggle.agents.tables.table_report import read_usage_name
from waggle.base.utils.text import format_truncated_list

NAMES_SHOWN_MAX = 5


def describe_changed_agents(
    listing: TableListing,
    earlier: TableListing | None,
    records: Collection[RowRecord],
    usages: Sequence[AgentUsage],
) -> str:
    """Say how the agents of `listing` differ from the recorded ones, if they do."""
    agents = listing.agents
    authors = {author for record in records for author in record.authors}
    recorded = {find_agent_name(author, agents) for author in authors}
    if not recorded:
        return ""
    altered = set()
    for usage in usages:
        name = read_usage_name(usage)
        if name in recorded and name in agents and identify_agent(usage.command) != agents[name]:
            altered.add(name)
    added = agents.keys() - earlier.agents.keys() - recorded if earlier else set()
    changes = [
        f"{description}: {format_truncated_list(sorted(names), NAMES_SHOWN_MAX)}."
        for description, names in (
            ("No longer given with `--agent`", recorded - agents.keys()),
            ("Same name, but now a different model or different options", altered),
            ("Newly added", added),
        )
        if names
    ]
    if not changes:
        return ""
    return (
        f"The models have changed since some rows were answered. {' '.join(changes)} waggle keeps "
        "using the earlier answers, so the scores and the accuracy estimate may describe the "
        "earlier models. If you only renamed a model, you do not need to do anything. To ask the "
        "current models about every row, run the command with a new key, such as `--key "
        "second-try`. You will pay for every row again."
    )
