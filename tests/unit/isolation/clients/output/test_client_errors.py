"""Classifying the error messages of clients."""

from __future__ import annotations

import pytest

from waggle.isolation.clients.output.client_errors import classify_error


@pytest.mark.parametrize(
    ("message", "kind"),
    [
        ("prompt is too long: 200,429 tokens > 200,000 maximum", "too_long"),
        ("This model's maximum context length is 128000 tokens", "too_long"),
        ("Your input exceeds the context window of this model", "too_long"),
        ("litellm.ContextWindowExceededError", "too_long"),
        ("The input token count (1200500) exceeds the maximum number of tokens", "too_long"),
        ("429 Rate limit reached: too many input tokens per minute", "limit"),
        ("The request took too long and timed out", "lost"),
    ],
)
def test_a_full_context_is_told_apart_from_an_unavailable_client(message: str, kind: str) -> None:
    assert classify_error(message) == kind
