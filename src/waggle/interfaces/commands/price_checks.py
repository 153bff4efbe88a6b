"""What a command checks and says about the prices of its agents before it starts any."""

from __future__ import annotations

from collections.abc import Iterable

from waggle.agents import agent_prices
from waggle.interfaces.commands.context import Context
from waggle.isolation.clients.pricing import SpendingLimits


def check_prices(context: Context, agents: Iterable[str | None], limits: SpendingLimits) -> None:
    """Name the list prices of `agents`. Raise `usage` if `limits` cannot count one of them."""
    specs = list(filter(None, agents))
    agent_prices.require_countable(specs, limits, context.environ)
    for notice in agent_prices.describe_list_prices(specs, context.environ):
        context.emit("warning", notice)
