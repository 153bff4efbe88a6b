"""The one function that prices a run."""

import pytest

from waggle.isolation.clients.endpoints.spec import OPENAI, parse_endpoint
from waggle.isolation.clients.endpoints.token_usage import TokenUsage, price_call
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.pricing import Pricing, find_listed_model, price_run


def price(model, kinds, **options):
    pricing = Pricing(listed=find_listed_model(model))
    return price_run(pricing, None, kinds.total, kinds, **options).microusd


def test_only_one_long_request_gets_the_surcharge_for_long_prompts():
    kinds = TokenCounts(input=2_000_000)
    assert price("gpt-5.4", kinds) == pytest.approx(5_000_000, rel=0.001)
    assert price("gpt-5.4", kinds, is_one_request=True) == 10_000_000


def test_more_cached_tokens_than_input_are_still_priced():
    assert price("gpt-5", TokenCounts(input=1000, cache_read=5000, cache_write=5000)) == 125


def test_an_invented_name_shows_the_model_that_it_matched():
    assert find_listed_model("claude-sonnet-4-5-invented").label == "anthropic/claude-sonnet-4-5"


def test_a_call_has_a_list_price_only_at_its_vendor():
    endpoint = parse_endpoint(OPENAI, "gpt-5", ())
    usage = TokenUsage(prompt_tokens=1000, completion_tokens=100)
    assert price_call(endpoint, usage, OPENAI.default_url).microusd == 2250
    assert price_call(endpoint, usage, "http://localhost:8080/v1").microusd is None
