"""Which agents a budget does not stop, or does not count."""

import pytest

from waggle.agents.budget import is_free, is_uncounted


@pytest.mark.parametrize(
    ("agent", "expected"),
    [
        ("ollama:qwen3 --price 0/0", True),
        ("openai:gpt --price 0/2", False),
        ("openai:gpt --price 2/0", False),
        ("ollama:qwen3", False),  # it may be one of Ollama's hosted models
        ("codex", False),
        ("./script.sh", False),
    ],
)
def test_only_an_agent_with_a_price_of_zero_is_free(agent, expected):
    assert is_free(agent) is expected


@pytest.mark.parametrize(
    ("agent", "expected"),
    [
        ("openai:m", True),
        ("openai:m --price 1/2", False),
        ("openai:m --price 0/0", False),
        ("openai:m --base-url http://127.0.0.1:8080/v1", False),
        ("openai:m --base-url https://API.groq.com./openai/v1", True),
        ("openai:m --base-url https://acme.openai.azure.com/openai/v1", True),
        ("openai:m --base-url https://bedrock-runtime.us-east-1.amazonaws.com/openai/v1", True),
        ("openai:m --base-url https://api.openai.com.example/v1", False),
        ("openai:m --base-url https://openrouter.ai/api/v1", False),
        ("openai:m --api-key-env UNSET_KEY", False),  # nothing is sent
        ("openrouter:vendor/m", False),
        ("anthropic:m --base-url http://127.0.0.1:4000", True),
        ("google:m --base-url http://127.0.0.1:4000", True),
        ("ollama:qwen3", False),
        ("ollama:qwen3 --base-url https://ollama.com", True),
        ("ollama:gpt-oss:120b-cloud", True),
        ("ollama:glm-4.6:cloud", True),
        ("codex", False),
    ],
)
def test_an_endpoint_is_uncounted_if_a_vendor_bills_it_at_an_unknown_price(agent, expected):
    assert is_uncounted(agent, {"OPENAI_API_KEY": "key"}) is expected


def test_the_environment_can_name_the_host_of_an_uncounted_endpoint():
    assert is_uncounted("ollama:qwen3", {"OLLAMA_HOST": "ollama.com"})
    assert not is_uncounted("openai:m", {"OPENAI_BASE_URL": "http://127.0.0.1:8080/v1"})
