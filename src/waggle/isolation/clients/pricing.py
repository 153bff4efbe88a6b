"""What a run or a call has cost: as reported, or else by `--price`, or else by a list price.

The list prices are those that the `genai-prices` package includes. It is slow to import, so it is
loaded only when a model has to be looked up. It never downloads anything here.
"""

from __future__ import annotations

import ipaddress
import math
from functools import lru_cache
from urllib.parse import urlsplit

from msgspec import Struct

from waggle.isolation.clients.output.token_counts import TokenCounts

PRICE_USD_MAX = 1_000_000
"""More than a million tokens, or one call, can cost."""
PRICE_FORMAT = "the dollars per million input and output tokens, such as 0.25/2"
CACHE_WRITE_SURCHARGE = 0.25
"""The share of the input price that vendors add for a token that they write to their cache."""
SHORT_PROMPT_TOKENS = 100_000
"""A prompt of this length still has the ordinary price. Much longer ones can cost more."""
_PRIVATE_SUFFIXES = (".localhost", ".local", ".internal", ".lan", ".home.arpa")


class LimitSource(Struct, frozen=True):
    """Where a budget is set, and the instruction that raises it."""

    where: str = ""
    remedy: str = "raise the budget"


class SpendingLimits(Struct, frozen=True, kw_only=True):
    """The budgets that apply to some agents, in millionths of a dollar. None means no limit."""

    day: int | None = None
    task: int | None = None
    table: int | None = None
    day_source: LimitSource = LimitSource()
    task_source: LimitSource = LimitSource()

    @property
    def has_limit(self) -> bool:
        return (self.day, self.task, self.table) != (None, None, None)


class TokenPrice(Struct, frozen=True, kw_only=True):
    """Dollars per million tokens, which is also millionths of a dollar per token."""

    input: float
    output: float


FREE = TokenPrice(input=0, output=0)


class ListedModel(Struct, frozen=True):
    """A model that has a list price."""

    provider: str
    model: str
    """The name in the list, which may only resemble the one that was looked up."""

    @property
    def label(self) -> str:
        return f"{self.provider}/{self.model}"


class Pricing(Struct, frozen=True, kw_only=True):
    """How an agent's tokens are priced if it reports no cost for them."""

    price: TokenPrice | None = None
    """What the user gave as `--price`."""
    listed: ListedModel | None = None


class RunPrice(Struct, frozen=True):
    """The cost of a run or a call."""

    microusd: int | None = None
    """None if no part of it is known."""
    priced_as: str | None = None
    """The label of the model whose list price was used, if one was."""
    unpriced_tokens: int = 0
    """The tokens that `microusd` does not cover."""


def price_run(
    pricing: Pricing,
    reported_microusd: int | None,
    tokens: int,
    kinds: TokenCounts,
    *,
    is_one_request: bool = False,
) -> RunPrice:
    """Return the cost of a run that has reported a cost, and `tokens` which that does not cover.

    `kinds` gives the proportions of input, output and cached tokens among `tokens`.
    """
    if pricing.price == FREE:  # a subscriber's client reports what the tokens would have cost
        return RunPrice(0)
    if not tokens:
        return RunPrice(reported_microusd)
    if not kinds.total:
        kinds = TokenCounts(input=tokens)
    priced_as = None
    if pricing.price:
        microusd = _apply_price(pricing.price, kinds)
    elif pricing.listed:
        microusd = _apply_list_price(pricing.listed, kinds, is_one_request=is_one_request)
        priced_as = pricing.listed.label
    else:
        return RunPrice(reported_microusd, unpriced_tokens=tokens)
    total = (reported_microusd or 0) + round(microusd * tokens / kinds.total)
    return RunPrice(min(total, PRICE_USD_MAX * 1_000_000), priced_as)  # it must fit into the log


def _apply_price(price: TokenPrice, kinds: TokenCounts) -> float:
    # The discount for reading from a cache differs between models, so none is assumed.
    weighted_input = kinds.input + kinds.cache_write * CACHE_WRITE_SURCHARGE
    return weighted_input * price.input + kinds.output * price.output


def _apply_list_price(listed: ListedModel, kinds: TokenCounts, *, is_one_request: bool) -> float:
    from genai_prices import Usage, calc_price

    # As one request, the sum of a whole run would get the surcharge for very long prompts.
    requests = 1 if is_one_request else kinds.input // SHORT_PROMPT_TOKENS + 1
    cache_read = min(kinds.cache_read, kinds.input)
    cache_write = min(kinds.cache_write, kinds.input - cache_read)
    usage = Usage(
        input_tokens=-(-kinds.input // requests),
        output_tokens=-(-kinds.output // requests),
        cache_read_tokens=cache_read // requests,
        cache_write_tokens=cache_write // requests,
    )
    dollars = calc_price(usage, listed.model, provider_id=listed.provider).total_price
    return float(dollars) * requests * 1_000_000


@lru_cache
def find_listed_model(name: str, *, provider: str = "", url: str = "") -> ListedModel | None:
    """Return the model whose list price applies to the model `name`, if there is one.

    `provider` or the `url` of its server says who bills it. Otherwise its name has to.
    """
    from genai_prices import Usage, calc_price

    if not (provider or url) and "/" in name:
        provider, _, name = name.partition("/")
    try:
        if url:
            match = calc_price(Usage(), name, provider_api_url=url)
        else:
            match = calc_price(Usage(), name, provider_id=provider or None)
    except LookupError:  # the list has no such provider or model
        return None
    if match.model_price.output_mtok is None:  # the list knows its name, but not what it costs
        return None
    return ListedModel(match.provider.id, match.model.id)


def is_own_server(url: str) -> bool:
    """Return whether `url` is on this machine or a private network, where no vendor bills."""
    try:
        host = (urlsplit(url).hostname or "").rstrip(".")
    except ValueError:  # a malformed address is nobody's
        return False
    try:
        return not ipaddress.ip_address(host).is_global
    except ValueError:  # it is a name
        return bool(host) and ("." not in host or host.endswith(_PRIVATE_SUFFIXES))


def parse_price(text: str) -> TokenPrice:
    """Parse the value of `--price`, or raise ValueError."""
    input_price, output_price = map(float, text.split("/"))
    for price in (input_price, output_price):
        if not (math.isfinite(price) and 0 <= price <= PRICE_USD_MAX):
            raise ValueError(text)
    return TokenPrice(input=input_price, output=output_price)
