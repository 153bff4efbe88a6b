"""A real Ollama with a tiny model. Importing the model is slow, so one test does everything."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import httpx
import pytest
from tests.support.model_server import Ollama, run_model_server, text
from tests.support.ollama import require_test_model, run_ollama

MODEL = "smol"
CONTEXT_LENGTH = 256
GREETING = {"role": "user", "content": "Say hi."}
SYSTEM_MESSAGE = {"role": "system", "content": "Be brief."}
LONG_MESSAGE = {"role": "user", "content": "word " * 2 * CONTEXT_LENGTH + "\nSay hi."}
ONE_WORD = {"type": "json_schema", "json_schema": {"name": "word", "schema": {"enum": ["hi"]}}}
"""Makes the model finish, although it would say anything to a cut prompt."""
CHANGES_BY_CASE = {
    "normal": {},
    "other spelling of the model": {"model": "Smol:latest"},
    "unknown model": {"model": "missing"},
    "no messages": {"messages": []},
    "max_tokens": {"max_tokens": 2},
    "ignored parameters": {"max_completion_tokens": 2, "n": 2, "unknown": True},
    "cut prompt": {"messages": [LONG_MESSAGE], "response_format": ONE_WORD},
    "cut prompt after a system message": {
        "messages": [SYSTEM_MESSAGE, LONG_MESSAGE],
        "response_format": ONE_WORD,
    },
    "dropped message": {"messages": [LONG_MESSAGE, GREETING]},
}


@pytest.mark.long
def test_real_ollama(tmp_path: Path) -> None:
    weights = require_test_model()
    with run_ollama(tmp_path / "ollama") as ollama:
        # Several threads wait for each other by spinning, which is very slow on a busy machine.
        ollama.import_model(MODEL, weights, num_ctx=CONTEXT_LENGTH, num_predict=64, num_thread=1)
        check_mock_agrees(ollama.url)


def check_mock_agrees(real_url: str) -> None:
    real = observe_server(real_url)
    provider = Ollama(models=[MODEL], context_length=CONTEXT_LENGTH)
    with run_model_server(provider, lambda _: text("Hello! How can I help?")) as server:
        mock = observe_server(server.url)
    for case, observation in real.items():
        assert mock[case] == observation, case
    # A cut prompt looks like a success, and only its number of tokens gives it away.
    assert real["cut prompt"]["finish reason"] == "stop"
    assert real["cut prompt"]["fills context"]


def observe_server(url: str) -> dict[str, Any]:
    """Send every case to the server at `url`, and return what does not depend on the model."""
    observations = {}
    with httpx.Client(base_url=url, trust_env=False, timeout=None) as client:  # noqa: S113 - pytest has a timeout
        observations["loaded before"] = list_loaded_models(client)
        request = {"model": MODEL, "messages": [GREETING], "temperature": 0}
        for case, changes in CHANGES_BY_CASE.items():
            response = client.post("/v1/chat/completions", json=request | changes)
            observations[case] = summarize_response(response)
        response = client.post("/chat/completions", json=request)
        observations["without /v1"] = summarize_response(response)
        observations["loaded after"] = list_loaded_models(client)
    return observations


def list_loaded_models(client: httpx.Client) -> list[tuple[str, str, int]]:
    models = client.get("/api/ps").json()["models"]
    return [(model["name"], model["model"], model["context_length"]) for model in models]


def summarize_response(response: httpx.Response) -> dict[str, Any]:
    if not response.headers["Content-Type"].startswith("application/json"):
        return {"status": response.status_code, "text": response.text}
    body = response.json()
    if not response.is_success:
        return {"status": response.status_code, "body": body}
    return {
        "status": response.status_code,
        "shape": describe_shape(body),
        "model": body["model"],
        "finish reason": body["choices"][0]["finish_reason"],
        "fills context": body["usage"]["prompt_tokens"] == CONTEXT_LENGTH,
    }


def describe_shape(value: object) -> object:
    """Replace each scalar in the JSON `value` with the name of its type."""
    if isinstance(value, dict):
        return {key: describe_shape(item) for key, item in value.items()}
    if isinstance(value, list):
        return [describe_shape(item) for item in value]
    return type(value).__name__
