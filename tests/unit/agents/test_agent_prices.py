"""How agents are priced, and which of them a budget refuses."""

import json
import shlex
from datetime import UTC, datetime

import pytest

from waggle.agents import agent_prices
from waggle.agents.command_lines import build_launch, resolve_agent_spec
from waggle.base.errors import WaggleError
from waggle.isolation.clients import CLIENTS
from waggle.isolation.clients.output.transcript_parser import TranscriptReader
from waggle.isolation.clients.pricing import SpendingLimits, find_listed_model

LOCAL = "http://127.0.0.1:8080/v1"
CODEX_TURN = {
    "type": "turn.completed",
    "usage": {"input_tokens": 1000, "cached_input_tokens": 800, "output_tokens": 100},
}
CLAUDE_STEP = {
    "type": "assistant",
    "message": {
        "id": "m",
        "content": [],
        "usage": {"input_tokens": 100, "cache_read_input_tokens": 1000},
    },
}
CLAUDE_RESULT = {
    "type": "result",
    "total_cost_usd": 0.5,
    "modelUsage": {"claude-sonnet-4-5": {"inputTokens": 100, "cacheReadInputTokens": 1000}},
}
GEMINI_RESULT = {
    "type": "result",
    "stats": {
        "total_tokens": 1100,
        "input_tokens": 1000,
        "output_tokens": 40,
        "cached": 800,
        "models": {"gemini-3.1-pro-preview": {"total_tokens": 1100}},
    },
}


@pytest.fixture
def environ(tmp_path):
    return {"HOME": str(tmp_path), "OPENAI_API_KEY": "key"}


def find_refusal(spec, environ):
    try:
        agent_prices.require_countable([spec], SpendingLimits(day=1), environ)
    except WaggleError as error:
        return error
    return None


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ("ollama:qwen3 --price 0/0", True),
        ("codex --price 0/0", True),
        ("mine=claude:opus --price=0/0", True),
        ("acp:codex-acp --price 0/0", True),
        ("openai:gpt --price 0/2", False),
        ("openai:gpt --price 2/0", False),
        ("ollama:qwen3", False),  # it may be one of Ollama's hosted models
        ("codex", False),
        ("./script.sh --price 0/0", False),  # the option is the script's own
    ],
)
def test_only_an_agent_with_a_price_of_zero_is_free(spec, expected):
    assert agent_prices.is_free(spec) is expected


@pytest.mark.parametrize("spec", ["codex", "cursor", "claude:opus --effort low", "codex exec -"])
def test_a_client_does_not_get_the_price(spec):
    priced, plain = map(resolve_agent_spec, (f"{spec} --price 1/2", spec))
    assert build_launch(priced, "go", sandboxed=True) == build_launch(plain, "go", sandboxed=True)
    assert priced.name == plain.name


@pytest.mark.parametrize("price", ["", "1", "1/2/3", "-1/2", "nan/1", "a/b"])
def test_a_malformed_price_is_invalid(price):
    with pytest.raises(WaggleError) as raised:
        resolve_agent_spec(f"codex --price {price}")
    assert raised.value.code == "invalid"


@pytest.mark.parametrize(
    ("spec", "is_refused"),
    [
        ("openai:m", True),
        ("openai:gpt-5", False),
        ("openai:m --price 1/2", False),
        (f"openai:m --base-url {LOCAL}", False),
        ("openai:m --base-url http://192.168.1.5/v1", False),
        ("openai:m --base-url http://gpu.local/v1", False),
        ("openai:m --base-url https://API.groq.com./openai/v1", True),
        ("openai:gpt-5 --base-url https://gateway.example/v1", True),
        ("openai:m --base-url https://openrouter.ai/api/v1", False),
        ("openai:m --api-key-env UNSET_KEY", False),  # nothing is sent
        ("openrouter:vendor/m", False),
        (f"anthropic:m --base-url {LOCAL}", True),
        (f"anthropic:claude-sonnet-4-5 --base-url {LOCAL}", False),
        ("ollama:qwen3", False),
        ("ollama:qwen3 --base-url https://ollama.com", True),
        ("ollama:gpt-oss:120b-cloud", True),
        ("claude", False),
        ("claude -p", True),
        ("claude -p --output-format json", False),
        ("codex", False),
        ("codex:unheard-of", True),
        ("codex:unheard-of --price 1/2", False),
        ("codex:gpt-oss-20b --oss", True),
        ("npx @openai/codex exec", True),
        ("aider:anthropic/claude-sonnet-4-5", False),
        ("aider:ollama/gpt-oss-20b", True),
        ("copilot", True),
        ("cursor --price 1/2", True),
        ("./script.sh", False),
    ],
)
def test_a_budget_refuses_what_it_cannot_count_with_a_step_that_works(spec, is_refused, environ):
    error = find_refusal(spec, environ)
    assert bool(error) is is_refused
    agent_prices.require_countable([spec], SpendingLimits(), environ)
    if error:
        assert error.kind.status == 2
        (advised,) = (word for word in shlex.split(error.next_step) if "--price" in word)
        assert find_refusal(advised.removesuffix("."), environ) is None


@pytest.mark.parametrize(
    ("settings", "label"),
    [
        ('model = "gpt-5-codex"', "openai/gpt-5"),
        ('model = "unheard-of"', None),
        ('model = "gpt-oss-20b"\nmodel_provider = "ollama"', None),
        (f'model = "gpt-5"\n[model_providers.own]\nbase_url = "{LOCAL}"', None),
    ],
)
def test_the_settings_of_a_client_select_its_list_price(settings, label, environ, tmp_path):
    (tmp_path / ".codex").mkdir()
    (tmp_path / ".codex/config.toml").write_text(settings)
    assert agent_prices.find_expected_list_price("codex", environ) == label


@pytest.mark.parametrize("spec", [f"openai:gpt-5 --base-url {LOCAL}", "ollama:gpt-oss-20b"])
def test_a_local_model_has_no_list_price(spec, environ):
    assert agent_prices.find_expected_list_price(spec, environ) is None


def test_every_default_model_has_a_list_price():
    assert all(find_listed_model(item.default_model) for item in CLIENTS if item.default_model)


@pytest.mark.parametrize(
    ("spec", "events", "microusd", "label"),
    [
        ("codex:gpt-5", [CODEX_TURN], 250 + 100 + 1000, "openai/gpt-5"),
        ("codex:gpt-5 --price 1/2", [CODEX_TURN], 1200, None),
        ("codex:unheard-of", [CODEX_TURN], None, None),
        ("gemini", [GEMINI_RESULT], 400 + 160 + 1200, "google/gemini-3.1-pro-preview"),
        ("claude:claude-sonnet-4-5", [CLAUDE_STEP] * 2, 600, "anthropic/claude-sonnet-4-5"),
        ("claude", [CLAUDE_STEP, CLAUDE_RESULT], 500_000, None),
        ("claude --price 1/2", [CLAUDE_STEP, CLAUDE_RESULT], 500_000, None),
        ("claude --price 0/0", [CLAUDE_STEP, CLAUDE_RESULT], 0, None),
    ],
)
def test_price_of_a_transcript(spec, events, microusd, label, environ):
    command = resolve_agent_spec(spec)
    reader = TranscriptReader(command.output_format, lambda: datetime.now(UTC))
    reader.feed("".join(f"{json.dumps(event)}\n" for event in events).encode())
    model = agent_prices.find_agent_model(command, environ)
    price = agent_prices.price_transcript(command, model, reader)
    assert (price.microusd, price.priced_as) == (microusd, label)
