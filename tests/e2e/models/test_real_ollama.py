"""A real Ollama with a tiny model. Importing the model is slow, so one test does everything."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from typing import Any

import httpx
import pytest
from tests.support.model_server import Ollama, run_model_server, text
from tests.support.ollama import require_test_model, run_ollama
from tests.support.race.workspace import Workspace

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

CHAIN = """
import asyncio, os, signal, sys, waggle

async def main():
    def check(_value):  # it runs after a step's samples are recorded, and before its choice
        if sys.argv[1:] == [str(number)]:
            os.kill(os.getpid(), signal.SIGKILL)
        return True

    step = None
    with waggle.open() as space:
        for number in range(3):
            step = await space.decide(
                f"Is {number} even?", agents="ollama:smol --seed 1", type=bool, check=check,
                lead=2, attempts=60, after=step,
            )
            print(step.task, step.value, flush=True)

asyncio.run(main())
"""
"""With two possible values and so many attempts, even a model that guesses reaches the lead."""


@pytest.mark.long
def test_real_ollama(tmp_path: Path) -> None:
    weights = require_test_model()
    with run_ollama(tmp_path / "ollama") as ollama:
        # Several threads wait for each other by spinning, which is very slow on a busy machine.
        ollama.import_model(MODEL, weights, num_ctx=CONTEXT_LENGTH, num_predict=64, num_thread=1)
        check_mock_agrees(ollama.url)
        with closing(Workspace(tmp_path / "workspace")) as workspace:
            workspace.env["OLLAMA_HOST"] = ollama.url
            workspace.json("init")
            check_chain_survives_a_kill(workspace)
            check_cut_prompt_does_not_count(workspace)


def check_chain_survives_a_kill(workspace: Workspace) -> None:
    def run_chain(*args: str) -> subprocess.CompletedProcess[str]:
        argv = [sys.executable, "-c", CHAIN, *args]
        options = {"cwd": workspace.repo_root, "env": workspace.env, "capture_output": True}
        return subprocess.run(argv, text=True, check=False, **options)

    killed = run_chain("1")
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    assert len({sample["task"] for sample in workspace.entries("candidate.publish")}) == 2
    resumed = run_chain()
    assert resumed.returncode == 0, resumed.stderr
    first, *others = resumed.stdout.splitlines()
    assert ([first], len(others)) == (killed.stdout.splitlines(), 2)
    samples = workspace.entries("candidate.publish")
    authors = {(sample["task"], sample["by"]["name"]) for sample in samples}
    assert len(samples) == len(authors) == len(workspace.entries("ask.end")), "a call was repeated"
    for task, value in map(str.split, (first, *others)):
        texts = [sample.get("text") for sample in samples if sample["task"] == task]
        votes = [json.loads(text) for text in texts if text]
        assert 2 * votes.count(value == "True") - len(votes) == 2


def check_cut_prompt_does_not_count(workspace: Workspace) -> None:
    prompt = LONG_MESSAGE["content"]
    raced = workspace.waggle("race", "--answer", prompt, f"--agent=ollama:{MODEL}", "--json")
    assert (raced.status, raced.get_run()["candidate"]) == (10, None)
    assert "the prompt was cut" in raced.get_run()["note"]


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
