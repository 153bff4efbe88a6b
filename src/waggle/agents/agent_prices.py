"""How each agent is priced, and which agents a budget refuses because it cannot count them."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterable, Mapping

from msgspec import Struct

from waggle.agents import command_lines
from waggle.agents.command_lines import AgentCommand
from waggle.base.errors import WaggleError
from waggle.base.utils.text import sanitize_line
from waggle.isolation.clients import get_client
from waggle.isolation.clients.endpoints import token_usage
from waggle.isolation.clients.endpoints.requests import find_server
from waggle.isolation.clients.endpoints.spec import ModelEndpoint
from waggle.isolation.clients.output.transcript_parser import TranscriptReader, TranscriptSummary
from waggle.isolation.clients.pricing import (
    FREE,
    ListedModel,
    Pricing,
    RunPrice,
    SpendingLimits,
    find_listed_model,
    is_own_server,
    price_run,
)


class AgentModel(Struct, frozen=True):
    """What is known about the model of an agent before it starts."""

    name: str | None = None
    is_local: bool = False
    """Whether the user's own server runs it, so that no list price applies."""


def is_free(agent: str) -> bool:
    """Return whether `agent` is declared to cost nothing. One that reports no cost may have one."""
    return command_lines.resolve_agent_spec(agent).price == FREE


def find_agent_model(command: AgentCommand, environ: Mapping[str, str]) -> AgentModel:
    """Return the model that a client will use, by its command line, settings and default."""
    client = get_client(command.client)
    if not client.model_setting or command.price:
        return AgentModel(command.model)
    # This is slow to import, and few agents need it.
    from waggle.agents.client_config.discovery import discover_client_config

    home = environ.get("HOME") or os.path.expanduser("~")
    config = discover_client_config(client.name, command.argv, home, environ, None)
    configured = re.findall(f"^(?:{client.model_setting})=(.+)$", config.summary, re.MULTILINE)
    urls = [*config.base_urls, *(config.environ.get(name, "") for name in client.url_variables)]
    is_local = (
        any(map(is_own_server, urls))
        or config.has_setting(client.local_setting)
        or client.local_flag in command.argv
    )
    names = (command.model, *reversed(configured), client.default_model)
    return AgentModel(next(filter(None, names), None), is_local)


def price_transcript(
    command: AgentCommand,
    model: AgentModel,
    reader: TranscriptReader,
    own: TranscriptSummary | None = None,
) -> RunPrice:
    """Return the cost of what `reader` has read. `own` is this run's part of that, if not all."""
    own = own or reader.summary
    if command.endpoint:  # each of its replies has been priced
        return RunPrice(own.cost_microusd, reader.summary.priced_as)
    tokens = own.tokens or 0
    if own.cost_microusd is not None:
        reports_at_exit = get_client(command.client).assumed_microusd_per_token and not command.acp
        tokens = min(tokens, reader.usage.tokens.outside_totals) if reports_at_exit else 0
    listed = None
    if tokens and not command.price:
        listed = _find_list_price(model, reader.summary.model)
    pricing = Pricing(price=command.price, listed=listed)
    return price_run(pricing, own.cost_microusd, tokens, reader.usage.kinds)


def _find_list_price(expected: AgentModel, reported: str | None = None) -> ListedModel | None:
    """Return the entry for the `reported` model, or else the expected one. Nothing is then free."""
    if expected.is_local:
        return None
    names = filter(None, (reported, expected.name))
    return next(filter(None, map(find_listed_model, names)), None)


class _Outlook(Struct, frozen=True):
    """Whether an agent's cost will be known."""

    listed: ListedModel | None = None
    obstacle: str = ""
    """Why it cannot be counted, although it may cost money."""
    takes_price: bool = True
    """Whether a price for its tokens would help."""


def _assess_agent(command: AgentCommand, environ: Mapping[str, str]) -> _Outlook:
    if command.price == FREE:
        return _Outlook()
    if command.endpoint:
        return _assess_endpoint(command.endpoint, environ)
    if command_lines.find_configured_client(command) is None:  # a script may call no model at all
        return _Outlook()
    if not _prints_usage(command):
        return _Outlook(obstacle="waggle cannot read what it uses", takes_price=False)
    if command.price or get_client(command.client).reports_cost:
        return _Outlook()
    return _assess_model(find_agent_model(command, environ))


def _assess_model(model: AgentModel) -> _Outlook:
    if listed := _find_list_price(model):
        return _Outlook(listed)
    if model.is_local:
        return _Outlook(obstacle="its settings name your own server, which has no list price")
    if model.name is None:
        return _Outlook(obstacle="waggle does not know which model it will use")
    return _Outlook(obstacle=f"waggle has no price for its model {sanitize_line(model.name)}")


def _prints_usage(command: AgentCommand) -> bool:
    client = get_client(command.client)
    if command.client is None or not client.reports_tokens:
        return False
    if command.preset or command.acp or client.output.parse_event is None:
        return True
    program, *arguments = command.argv
    if not arguments or os.path.basename(program) != client.program:  # a wrapper chooses them
        return True
    return any(arg.endswith("json") for arg in arguments)  # otherwise it prints only its reply


def _assess_endpoint(endpoint: ModelEndpoint, environ: Mapping[str, str]) -> _Outlook:
    try:
        url = find_server(endpoint, environ).base_url
    except WaggleError:  # nothing will be sent, and the call reports why
        return _Outlook()
    if endpoint.price or token_usage.reports_its_bill(endpoint, url):
        return _Outlook()
    listed = token_usage.find_list_price(endpoint, url)
    if listed or not token_usage.may_be_billed(endpoint, url):
        return _Outlook(listed)
    return _Outlook(obstacle=f"waggle has no price for its model {sanitize_line(endpoint.model)}")


def find_expected_list_price(spec: str, environ: Mapping[str, str]) -> str | None:
    """Return the label of the list price at which the agent `spec` is expected to be counted."""
    listed = _assess_agent(command_lines.resolve_logged_spec(spec), environ).listed
    return listed.label if listed else None


def require_countable(
    specs: Iterable[str], limits: SpendingLimits, environ: Mapping[str, str]
) -> None:
    """Raise `usage` if there are `limits`, and one of `specs` could spend without being counted."""
    if not limits.has_limit:
        return
    for spec in specs:
        command = command_lines.resolve_logged_spec(spec)
        outlook = _assess_agent(command, environ)
        if not outlook.obstacle:
            continue
        next_step = (
            f"If a subscription covers it or it is free, give it as {_add_price(spec, '0/0')}."
        )
        if outlook.takes_price:
            next_step += (
                " Otherwise replace 0/0 with its price in dollars per million input and output "
                "tokens, such as 2.5/15."
            )
        else:
            next_step += " Otherwise use an agent from `waggle race --list-agents` that reports it."
        raise WaggleError(
            "usage",
            f"{command.name} was not started, because the budget cannot count what it spends: "
            f"{outlook.obstacle}",
            next_step,
        )


def describe_list_prices(specs: Iterable[str], environ: Mapping[str, str]) -> list[str]:
    """Name the list price of each of `specs` that gets one, since a similar name matches too."""
    labels = {spec: find_expected_list_price(spec, environ) for spec in specs}
    return [describe_list_price(spec, label) for spec, label in labels.items() if label]


def describe_list_price(spec: str, label: str) -> str:
    """Say that the agent `spec` is counted at the list price of the model `label`."""
    name = command_lines.resolve_logged_spec(spec).name
    return (
        f"waggle counts the tokens of {name} at the list price of {label}. If you pay another "
        "price, add `--price INPUT/OUTPUT` to the agent, in dollars per million tokens, or "
        "`--price 0/0` if a subscription covers it."
    )


def _add_price(spec: str, price: str) -> str:
    return shlex.quote(f"{command_lines.expand_home(spec).strip()} --price {price}")
