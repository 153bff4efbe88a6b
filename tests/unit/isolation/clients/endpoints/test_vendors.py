"""Each vendor's requests, errors and costs. The fakes are called without a connection."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from urllib.parse import urlsplit

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support import model_server as mock
from tests.support import model_vendors
from tests.support.model_vendors import AGENTS, FAKES, KEYS, Anthropic, Google, OpenRouter

from waggle.agents.command_lines import resolve_agent_spec
from waggle.base.errors import WaggleError
from waggle.base.secretscan.local_values import LocalSecrets
from waggle.interfaces.cli.verbose import list_secret_values
from waggle.isolation.clients.endpoints import replies
from waggle.isolation.clients.endpoints.requests import (
    build_request_body,
    find_server,
    list_warnings,
)
from waggle.isolation.clients.endpoints.spec import PROVIDERS
from waggle.isolation.clients.output.client_errors import classify_error
from waggle.isolation.clients.output.transcript_parser import TranscriptReader
from waggle.isolation.sandbox.variables import filter_variables

ANSWER = mock.text("ANSWER: 42", reasoning="It is not 41")


def parse(spec):
    return resolve_agent_spec(spec).endpoint


def read(response, spec="openai:m --base-url http://box/v1"):
    endpoint = parse(spec)
    body = json.dumps(response.body).encode()
    if completion := replies.parse_completion(body):
        return replies.read_completion(endpoint, "Which?", completion, None)
    server = find_server(endpoint, KEYS)
    failure = replies.read_failure(endpoint, server, response.status, response.headers, body, 0)
    return replies.build_failed_reply(endpoint, failure, body)


def ask(vendor, options="", script=ANSWER, schema=None):
    spec = f"{AGENTS[vendor]} {options}"
    server = find_server(parse(spec), KEYS)
    body = build_request_body(parse(spec), "Which?", schema=schema, number=0)
    headers = {"authorization": f"Bearer {server.key}"}
    request = mock.Request("POST", urlsplit(server.completions_url).path, headers, body)
    return read(FAKES[vendor].serve(request, lambda: script), spec)


def complete(content="42", finish_reason="stop", **usage):
    choice = {"message": {"content": content}, "finish_reason": finish_reason}
    return mock.raw(200, {"choices": [choice], "usage": usage})


def summarize(*calls):
    reader = TranscriptReader(replies.OUTPUT_FORMAT, lambda: datetime(2026, 11, 5, tzinfo=UTC))
    for reply in calls:
        reader.feed(msgspec.json.encode(reply) + b"\n")
    return reader.summary


@pytest.mark.parametrize("vendor", AGENTS)
@pytest.mark.parametrize(
    "schema", [None, '{"enum":["a"]}', '{"type":"integer","minimum":0}', '{"type":"object"}']
)
def test_first_request_is_accepted(vendor, schema):
    reply = ask(vendor, "--seed 1 --max-tokens 99 --system Hello", schema=schema)
    assert (reply.failure, reply.text) == (None, "ANSWER: 42")


@pytest.mark.parametrize(
    ("spec", "environ", "url"),
    [
        ("anthropic:m", {}, "https://api.anthropic.com/v1"),
        ("google:m", {}, "https://generativelanguage.googleapis.com/v1beta/openai"),
        ("openrouter:a/m:free", {"OPENAI_BASE_URL": "http://box"}, "https://openrouter.ai/api/v1"),
        ("anthropic:m", {"ANTHROPIC_BASE_URL": "http://box/claude/"}, "http://box/claude/v1"),
        ("anthropic:m", {"ANTHROPIC_BASE_URL": "http://box/v1/"}, "http://box/v1"),
        ("google:m --base-url http://box", {}, "http://box/v1beta/openai"),
        ("google:m --base-url http://box/compat", {}, "http://box/compat"),
    ],
)
def test_address_is_read_as_the_vendor_writes_it(spec, environ, url):
    assert find_server(parse(spec), KEYS | environ).completions_url == f"{url}/chat/completions"


@pytest.mark.parametrize("spec", ["anthropic:m", "google:m", "openrouter:m"])
def test_vendor_needs_its_own_key(spec):
    with pytest.raises(WaggleError, match="contains no key"):
        find_server(parse(spec), {"OPENAI_API_KEY": "openai"})


def test_key_without_a_workspace_gets_the_name_of_the_variable():
    failure = ask("anthropic", script=Anthropic.no_workspace()).failure
    assert failure.kind == "login"
    assert "ANTHROPIC_CUSTOM_HEADERS" in failure.next_step


def test_custom_headers_are_secret():
    variable = "ANTHROPIC_CUSTOM_HEADERS"
    environ = {variable: "anthropic-beta: context-1m\nX-Gateway: Bearer gw-5f1c9a27"}
    server = find_server(parse("anthropic:m"), KEYS | environ)
    assert server.remove_secrets("gw-5f1c9a27 has expired") == "[secret] has expired"
    assert LocalSecrets(None, environ).get_variable_names_by_secret() == {"gw-5f1c9a27": variable}
    assert not filter_variables(environ, lambda _: False, network=True)
    assert list_secret_values(environ)
    with pytest.raises(WaggleError, match=f"{variable} is not a valid HTTP header"):
        find_server(parse("anthropic:m"), KEYS | {variable: "X-Gateway: a\rb"})


@pytest.mark.parametrize("provider", PROVIDERS.values(), ids=PROVIDERS)
def test_base_url_gets_no_secret_that_is_not_named(provider):
    secrets = (provider.key_variable, *provider.fallback_key_variables, "ANTHROPIC_CUSTOM_HEADERS")
    environ = dict.fromkeys(secrets, "X-Secret: 5f1c") | {provider.url_variable: "http://box"}
    server = find_server(parse(f"{provider.name}:m --base-url http://box"), environ)
    assert (server.key, server.headers) == ("", ())


@pytest.mark.parametrize(
    ("options", "key", "has_headers"),
    [
        ("", "usual", True),
        ("--api-key-env OTHER", "other", True),
        ("--api-key-env=", "", False),
        ("--base-url http://box --api-key-env ANTHROPIC_API_KEY", "usual", False),
        ("--base-url http://box --api-key-env ANTHROPIC_CUSTOM_HEADERS", "", True),
        (
            "--base-url http://box --api-key-env OTHER --api-key-env ANTHROPIC_CUSTOM_HEADERS",
            "other",
            True,
        ),
    ],
)
def test_options_choose_the_key_and_the_headers(options, key, has_headers):
    environ = {
        "ANTHROPIC_BASE_URL": "https://gateway.example",
        "ANTHROPIC_API_KEY": "usual",
        "OTHER": "other",
        "ANTHROPIC_CUSTOM_HEADERS": "X-Gateway: gw-5f1c",
    }
    server = find_server(parse(f"anthropic:m {options}"), environ)
    assert (server.key, bool(server.headers)) == (key, has_headers)


def test_second_key_variable_is_used_only_by_default():
    environ = {"GOOGLE_API_KEY": "second"}
    assert find_server(parse("google:m"), environ).key == "second"
    assert find_server(parse("google:m"), environ | KEYS).key == Google.key
    assert not find_server(parse("google:m --base-url http://box --api-key-env="), environ).key


@pytest.mark.parametrize(
    ("spec", "option"),
    [
        ("openai:m --api-key-env GEMINI_API_KEY", "--base-url"),
        ("openai:m --base-url https://api.openai.com/v1", "--api-key-env OPENAI_API_KEY"),
    ],
)
def test_key_and_server_that_do_not_belong_together_are_refused(spec, option):
    with pytest.raises(WaggleError) as caught:
        find_server(parse(spec), KEYS)
    assert caught.value.code == "environment"
    assert option in caught.value.next_step


def test_only_a_seed_without_effect_gets_a_warning():
    assert len(list_warnings(parse("google:m --seed 1"))) == 1
    assert list_warnings(parse("openai:m --seed 1")) == []


def test_openrouter_may_not_shorten_a_prompt():
    endpoint = parse("""openrouter:m --param 'plugins=[{"id":"web"}]'""")
    body = build_request_body(endpoint, "Which?", schema=None, number=0)
    assert body["plugins"] == [{"id": "web"}, {"id": "context-compression", "enabled": False}]


@pytest.mark.parametrize(
    ("response", "kind", "until_ms"),
    [
        (Anthropic.no_credit(), "credit", None),
        (Anthropic.spending_limit(), "credit", None),
        (Anthropic.tier_limit(), "credit", None),
        (Anthropic.rate_limit(7), "limit", 7000),
        (Anthropic.overloaded(), "busy", None),
        (Google.wrong_key(), "login", None),
        (Google.no_credit(), "credit", None),
        (Google.rate_limit(26.5), "limit", 26500),
        (Google.rate_limit(6, "Day"), "limit", None),
        (OpenRouter.key_limit(), "credit", None),
        (replace(OpenRouter.too_many_in_flight(1), headers={}), "limit", None),
        (mock.raw(402, {}, {"retry-after": "120"}), "limit", 120_000),
        (mock.raw(402, {}, {"retry-after": "3600"}), "credit", 3_600_000),
        (OpenRouter.moderation(), "refused", None),
        (OpenRouter.make_error(400, "a/m is not a valid model ID"), "no_model", None),
        (OpenRouter.late_error(400), "failed", None),
        (OpenRouter.late_error(402), "credit", None),
        (OpenRouter.late_error(429), "limit", None),
        (OpenRouter.late_error(502), "busy", None),
        (OpenRouter.broken_choice("ANSWER: 4"), "busy", None),
        (OpenRouter.broken_choice("ANSWER: 4", "stop"), "busy", None),
        (complete(finish_reason="error"), "busy", None),
        (model_vendors.stop_through_litellm("ERROR"), "busy", None),
        (model_vendors.stop_through_litellm("MALFORMED_RESPONSE"), "cut_off", None),
        (mock.raw(200, {"error": {"type": "overloaded_error"}}), "busy", None),
        (mock.raw(200, {"error": "Connection reset"}), "lost", None),
        (mock.raw(200, {"page": "Log in again to see your billing"}), "failed", None),
        (mock.raw(200, {"choices": [{"finish_reason": "content_filter: X"}]}), "refused", None),
        (mock.request_too_large(), "too_long", None),
        (replace(mock.request_too_large(413), headers={"retry-after": "64"}), "too_long", None),
    ],
)
def test_vendors_error_is_understood_from_any_server(response, kind, until_ms):
    failure = read(response).failure
    assert (failure.kind, failure.until_ms) == (kind, until_ms)


@pytest.mark.parametrize(
    "response",
    [
        Anthropic.no_credit(),
        Anthropic.spending_limit(),
        Anthropic.overloaded(),
        Google.wrong_key(),
        Google.no_credit(),
        Google.rate_limit(1),
        mock.insufficient_quota(),
        mock.request_too_large(),
    ],
)
def test_error_means_the_same_when_a_client_prints_it(response):
    printed = f"API Error: {response.status} {json.dumps(response.body)}"
    assert classify_error(printed) == read(response).failure.kind


@pytest.mark.parametrize("form", ["Invalid schema: {}", "'{}' is not allowed", 'Unknown name "{}"'])
def test_refusal_that_quotes_the_request_is_no_outage(form):
    for quoted in (
        "billing",
        "Invalid API key",
        "Your credit balance is too low",
        "rate limit 429",
    ):
        response = Anthropic.make_error(400, "invalid_request_error", form.format(quoted))
        assert read(response).failure.kind == "failed"
        assert read(replace(response, status=200)).failure.kind == "failed"


def test_request_over_a_minutes_tokens_is_not_blamed_on_the_context():
    assert "exceeds its rate limit by itself" in read(mock.request_too_large(413)).failure.message


def test_spending_limit_does_not_pause_until_the_next_month():
    assert summarize(read(Anthropic.spending_limit())).error.until_ms is None


FIELDS = st.sampled_from(["message", "code", "details", "metadata", "violations", "retryDelay"])
VALUES = st.recursive(
    st.none() | st.integers() | st.text(),
    lambda values: st.lists(values, max_size=2) | st.dictionaries(FIELDS, values),
    max_leaves=8,
)


@given(st.dictionaries(FIELDS, VALUES, min_size=1))
def test_reply_with_any_error_never_counts(error):
    assert read(mock.raw(200, {**complete().body, "error": error})).failure


@pytest.mark.parametrize("reason", ["eos", "eos_token", "end_turn", "STOP", "COMPLETE"])
def test_other_word_for_a_normal_end_counts(reason):
    assert read(complete(finish_reason=reason)).failure is None
    assert read(model_vendors.stop_through_litellm(reason)).failure is None


def test_thinking_parts_are_not_the_reply():
    parts = [
        {"type": "thinking", "text": "40"},
        {"type": "text", "text": "41", "thought": True},
        {"type": "text", "text": "42"},
    ]
    assert read(complete(parts)).text == "42"


def test_thinking_tokens_in_the_total_are_priced_as_output():
    reply = ask("google", "--price 2/10")
    assert (reply.tokens, reply.cost_microusd) == (5 + 2 + 4, 5 * 2 + 6 * 10)


@pytest.mark.parametrize(
    ("spec", "usage", "microusd"),
    [
        ("openai:m", {"prompt_tokens": 5}, None),
        ("openai:m --price 1/1", {}, None),
        ("openai:m --price 0/0", {"prompt_tokens": 5}, 0),
        ("openai:m --price 1/1", {"prompt_tokens": 5, "cost": 0}, 5),
        ("openrouter:m --price 1/1", {"prompt_tokens": 5, "cost": 0}, 0),
        (
            "openai:m --price 2/1",
            {"prompt_tokens": 100, "prompt_tokens_details": {"cache_write_tokens": 80}},
            20 * 2 + 80 * 2.5,
        ),
        ("openai:m", {"cost": 0.25}, 250_000),
        ("openai:m", {"cost": {"total": 1}}, None),
        ("openrouter:m", {"cost": -1}, None),
        ("openrouter:m", {"cost": 1e308}, None),
        (
            "openrouter:m",
            {"cost": 1, "is_byok": True, "cost_details": {"upstream_inference_cost": 2}},
            3_000_000,
        ),
    ],
)
def test_cost_is_known_from_the_response_or_a_price(spec, usage, microusd):
    reply = read(complete(**usage), spec)
    assert (reply.failure, reply.cost_microusd) == (None, microusd)


def test_run_is_charged_for_replies_that_do_not_count():
    scripts = (mock.cut_off("ANSWER: 4"), OpenRouter.broken_choice("ANSWER: 4"), ANSWER)
    summary = summarize(*(ask("openrouter", script=script) for script in scripts))
    assert (summary.tokens, summary.cost_microusd) == (21, 37_500)


@pytest.mark.parametrize(
    "option", ["--price 1", "--price 1/-1", "--price 1/1e300", "--concurrency 0"]
)
def test_unusable_price_or_limit_is_refused(option):
    with pytest.raises(WaggleError, match=f"{option.split()[0]} takes"):
        parse(f"openai:m {option}")
