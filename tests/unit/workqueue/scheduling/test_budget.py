"""Which agents a budget does not stop."""

import pytest

from waggle.workqueue.scheduling.budget import is_free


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
