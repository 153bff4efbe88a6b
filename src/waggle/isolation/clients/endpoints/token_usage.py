"""The tokens that a response reports, and what they have cost."""

from __future__ import annotations

from urllib.parse import urlsplit

from msgspec import Struct

from waggle.base.utils.parsing import get_nested
from waggle.core.log.format.entry import Count
from waggle.isolation.clients.endpoints.spec import (
    ANTHROPIC,
    GOOGLE,
    OLLAMA,
    OPENROUTER,
    ModelEndpoint,
)
from waggle.isolation.clients.output.events import dollars_to_microusd
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.pricing import (
    PRICE_USD_MAX,
    ListedModel,
    Pricing,
    RunPrice,
    find_listed_model,
    is_own_server,
    price_run,
)

_GATEWAY_PROVIDERS = (ANTHROPIC, GOOGLE)
"""Only these vendors serve their models, so any other address is a gateway to them."""
_OLLAMA_CLOUD_SUFFIXES = (":cloud", "-cloud")
"""A local Ollama forwards the requests for such a model to ollama.com."""


class _PromptDetails(Struct, frozen=True):
    cached_tokens: Count | None = None
    cache_write_tokens: Count | None = None


class TokenUsage(Struct, frozen=True):
    """The `usage` of a response."""

    prompt_tokens: Count | None = None
    completion_tokens: Count | None = None
    total_tokens: Count | None = None
    prompt_tokens_details: _PromptDetails | None = None
    # These are OpenRouter's. Another server's use of the names must not make a reply unreadable.
    cost: object = None
    cost_details: object = None
    is_byok: object = None

    @property
    def cached_tokens(self) -> int:
        return (self.prompt_tokens_details or _PromptDetails()).cached_tokens or 0

    @property
    def cache_write_tokens(self) -> int:
        return (self.prompt_tokens_details or _PromptDetails()).cache_write_tokens or 0

    @property
    def billed_tokens(self) -> int:
        """All tokens, including those for thinking, which Gemini counts only in the total."""
        itemized = (self.prompt_tokens or 0) + (self.completion_tokens or 0)
        return max(itemized, self.total_tokens or 0)


def reports_its_bill(endpoint: ModelEndpoint, url: str) -> bool:
    """Return whether each response of the server at `url` says what it has cost."""
    is_openrouter = urlsplit(url).hostname == urlsplit(OPENROUTER.default_url).hostname
    return endpoint.provider.reports_cost or is_openrouter


def may_be_billed(endpoint: ModelEndpoint, url: str) -> bool:
    """Return whether a vendor may charge for the calls to `endpoint`, whose server is at `url`."""
    if endpoint.provider == OLLAMA and endpoint.model.endswith(_OLLAMA_CLOUD_SUFFIXES):
        return True
    return endpoint.provider in _GATEWAY_PROVIDERS or not is_own_server(url)


def find_list_price(endpoint: ModelEndpoint, url: str) -> ListedModel | None:
    """Return the model whose list price applies to `endpoint` at `url`, if any does."""
    if endpoint.provider in _GATEWAY_PROVIDERS:
        return find_listed_model(endpoint.model, provider=endpoint.provider.name)
    if endpoint.provider == OLLAMA or not url or is_own_server(url):
        return None
    return find_listed_model(endpoint.model, url=url)


def price_call(endpoint: ModelEndpoint, usage: TokenUsage, url: str = "") -> RunPrice:
    """Return what `usage` has cost at `endpoint`, whose server is at `url`."""
    reported = _read_reported_cost(usage)
    # The user's price overrides only a server whose reports are not known to be its bill.
    if reported is not None and (endpoint.provider.reports_cost or endpoint.price is None):
        return RunPrice(reported)
    if not usage.billed_tokens:
        return price_run(Pricing(price=endpoint.price), reported, 0, TokenCounts())
    input_tokens = usage.prompt_tokens or 0
    kinds = TokenCounts(
        input=input_tokens,
        output=usage.billed_tokens - input_tokens,
        cache_read=usage.cached_tokens,
        cache_write=usage.cache_write_tokens,
    )
    listed = None if endpoint.price else find_list_price(endpoint, url)
    pricing = Pricing(price=endpoint.price, listed=listed)
    return price_run(pricing, None, kinds.total, kinds, is_one_request=True)


def _read_reported_cost(usage: TokenUsage) -> int | None:
    cost = _read_dollars_as_microusd(usage.cost)
    if cost is None or usage.is_byok is not True:
        return cost
    # With the user's own key for the vendor, `cost` is only OpenRouter's fee.
    upstream = get_nested(usage.cost_details, "upstream_inference_cost")
    return cost + (_read_dollars_as_microusd(upstream) or 0)


def _read_dollars_as_microusd(value: object) -> int | None:
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return dollars_to_microusd(value) if 0 <= value <= PRICE_USD_MAX else None
