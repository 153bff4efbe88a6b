"""What the agents have spent, as it counts against a budget.

The window to which the daily budget applies is in agents/records/budget_windows.py.

A client may report its cost only when it exits, so a run that is in progress, has crashed or was
killed has tokens but no price. The budget must not treat such a run as free, so it estimates one.
The estimate is never stored or shown as a cost.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from itertools import chain

from waggle.agents import command_lines
from waggle.agents.records.query_costs import list_query_usage
from waggle.agents.records.runs import Usage, list_run_usage
from waggle.base.errors import WaggleError
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.isolation.clients import get_client
from waggle.isolation.clients.endpoints.requests import find_server
from waggle.isolation.clients.endpoints.spec import ANTHROPIC, GOOGLE, OLLAMA
from waggle.isolation.clients.providers import ALL_HOSTS, CLOUD_HOSTS, HOSTS_BY_KEY_PREFIX

_VENDOR_HOSTS = (*ALL_HOSTS, *chain.from_iterable(CLOUD_HOSTS.values()), "ollama.com")
"""`{}` stands for any region or resource."""
_OLLAMA_CLOUD_SUFFIXES = (":cloud", "-cloud")
"""A local Ollama forwards the requests for such a model to ollama.com."""


def is_free(agent: str) -> bool:
    """Return whether `agent` is known to cost nothing. One that reports no cost may have one."""
    endpoint = command_lines.resolve_agent_spec(agent).endpoint
    price = endpoint.price if endpoint else None
    return price is not None and price.input == price.output == 0


def is_uncounted(agent: str, environ: Mapping[str, str]) -> bool:
    """Return whether `agent` is an endpoint that a vendor bills, at a price that is unknown here.

    Any other server without a price may be the user's own, and cost nothing.
    """
    endpoint = command_lines.resolve_agent_spec(agent).endpoint
    if endpoint is None or endpoint.can_count_cost:
        return False
    if endpoint.provider in (ANTHROPIC, GOOGLE):  # another address is a gateway to them
        return True
    if endpoint.provider == OLLAMA and endpoint.model.endswith(_OLLAMA_CLOUD_SUFFIXES):
        return True
    try:
        host = find_server(endpoint, environ).host
    except WaggleError:  # nothing will be sent, and the call reports why
        return False
    if host in HOSTS_BY_KEY_PREFIX["OPENROUTER"]:  # it reports its cost to `openai:` too
        return False
    return any(fnmatchcase(host, pattern.format("*")) for pattern in _VENDOR_HOSTS)


def compute_budget_use(view: ViewSnapshot, *, since_ms: int = 0, task: str | None = None) -> int:
    """Return what trusted devices spent since `since_ms` or on `task`, in microdollars."""

    def list_usage(since_ms: int, task: str | None) -> list[Usage]:
        usages = [
            *list_run_usage(view.db, since_ms, task),
            *list_query_usage(view.db, since_ms, task),
        ]
        return [usage for usage in usages if view.trusts(usage.replica)]

    usages = list_usage(since_ms, task)
    unpriced = [usage for usage in usages if _count_unpriced_tokens(usage)]
    estimate = estimate_microusd(unpriced, list_usage(0, None)) if unpriced else 0
    return sum(usage.cost_microusd or 0 for usage in usages) + estimate


def estimate_microusd(unpriced: Sequence[Usage], history: Iterable[Usage]) -> int:
    """Price the tokens of `unpriced` at each agent's average rate in `history`, if it has one."""
    tokens, costs, unpriced_tokens = Counter[str](), Counter[str](), Counter[str]()
    for usage in history:
        if usage.tokens and usage.cost_microusd:
            tokens[usage.command] += max(1, usage.tokens - usage.unpriced_tokens)
            costs[usage.command] += usage.cost_microusd
    for usage in unpriced:
        unpriced_tokens[usage.command] += _count_unpriced_tokens(usage)
    return sum(
        count * costs[command] // tokens[command]
        if tokens[command]
        else count * get_client(_find_client(command)).assumed_microusd_per_token
        for command, count in unpriced_tokens.items()
    )


def describe_unlimited_agents(
    agents: Iterable[str], limiting_option: str = "--until"
) -> str | None:
    """Return a warning that names the `agents` that never report a cost, if there are any."""
    commands = map(command_lines.resolve_agent_spec, agents)
    uncounted = [command for command in commands if not _can_count_cost(command)]
    if not uncounted:
        return None
    names = ", ".join(dict.fromkeys(command.name for command in uncounted))
    warning = (
        f"The budget does not limit what these agents spend, because they report no cost: {names}. "
        f"To limit them, use {limiting_option} or their provider's spending limit."
    )
    if any(command.endpoint for command in uncounted):
        warning += (
            " To make the budget count a model that waggle calls directly, add `--price "
            "INPUT/OUTPUT`, in dollars per million tokens, after the model's name in its --agent "
            "value."
        )
    return warning


def _can_count_cost(command: command_lines.AgentCommand) -> bool:
    if command.endpoint:
        return command.endpoint.can_count_cost
    return command.output_format is not None and get_client(command.client).reports_cost


def _count_unpriced_tokens(usage: Usage) -> int:
    return usage.unpriced_tokens if usage.cost_microusd else usage.tokens or 0


def _find_client(command: str) -> str | None:
    try:
        return command_lines.resolve_logged_spec(command).client
    except WaggleError:  # another device logged an invalid command line
        return None
