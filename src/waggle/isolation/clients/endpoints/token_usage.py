"""The tokens that a response reports, and what they have cost."""

from __future__ import annotations

from msgspec import Struct

from waggle.base.utils.parsing import get_nested
from waggle.core.log.format.entry import Count
from waggle.isolation.clients.endpoints.spec import PRICE_USD_MAX, ModelEndpoint
from waggle.isolation.clients.output.events import dollars_to_microusd

CACHE_WRITE_SURCHARGE = 0.25
"""The share of the input price that OpenAI adds for a token that it writes to its cache."""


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


def compute_cost_microusd(endpoint: ModelEndpoint, usage: TokenUsage) -> int | None:
    """Return what `usage` has cost at `endpoint`, or None if that is unknown."""
    reported = _read_reported_cost(usage)
    # The user's price overrides only a server whose reports are not known to be its bill.
    is_bill = reported is not None and endpoint.provider.reports_cost
    price = endpoint.price
    if is_bill or price is None or not usage.billed_tokens:
        return reported
    input_tokens = usage.prompt_tokens or 0
    output_tokens = usage.billed_tokens - input_tokens
    weighted_input = input_tokens + usage.cache_write_tokens * CACHE_WRITE_SURCHARGE
    microusd = round(weighted_input * price.input + output_tokens * price.output)
    return min(microusd, dollars_to_microusd(PRICE_USD_MAX))  # it must fit into the log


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
