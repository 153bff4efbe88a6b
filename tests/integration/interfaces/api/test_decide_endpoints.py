"""`Space.decide` with endpoints, and with it the HTTP exchange that races share."""

import asyncio
import email.utils
import json
import time

import msgspec
import pytest
from tests.support import model_server as mock
from tests.support.model_server import Held, LlamaServer, Ollama, OpenAI, run_model_server
from tests.support.ports import reserve_port

import waggle
from waggle.agents.runs import answer_budget, endpoint_calls

GPT = "openai:gpt-5-mini"


class Deck(msgspec.Struct):
    cards: list[int]


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(endpoint_calls, "RETRY_DELAYS_S", (0, 0, 0))
    with run_model_server(OpenAI(), lambda _: mock.text("ANSWER: 42")) as running:
        monkeypatch.setenv("OPENAI_BASE_URL", running.base_url)
        monkeypatch.setenv("OPENAI_API_KEY", OpenAI.key)
        monkeypatch.setenv("OLLAMA_HOST", running.url)
        yield running


def reply_in_turn(server, *replies):
    remaining = list(replies)
    server.script = lambda _request: remaining.pop(0)


def decide(space, agents=GPT, prompt="Which?", **options):
    return asyncio.run(space.decide(prompt, agents=agents, **options))


def test_models_and_functions_count_together_and_are_asked_only_once(space, server):
    server.script = lambda _: mock.text("<think>\nANSWER: 41\n</think>\nI add.\n**ANSWER:** 42.")
    step = decide(space, [GPT, lambda _: "42"])
    assert (step.samples, "41" in step.text) == (2, False)
    assert decide(space, [GPT, lambda _: "0"]) == step
    (request,) = server.requests
    assert "only the answer" in request.prompt
    assert space.cost(step.task).total.tokens > len(request.prompt.split())
    log = "".join(entry.line for entry in space.log(limit=0).entries)
    assert "gpt-5-mini-2025-08-07" in log
    assert OpenAI.key not in log


def test_a_model_that_confirms_itself_for_a_failed_one_is_reported_also_on_replay(space, server):
    agents = [GPT, f"openai:gone --base-url http://127.0.0.1:{reserve_port()}/v1"]
    with pytest.warns(UserWarning, match="gave no answer|agreed with itself"):
        step = decide(space, agents)
    assert "one model agreed with itself: only gpt-5-mini" in step.self_agreement
    with pytest.warns(UserWarning, match="agreed with itself"):
        assert decide(space, agents) == step
    assert len(server.requests) == 2


@pytest.mark.usefixtures("server")
@pytest.mark.parametrize(
    ("agents", "lead", "is_reported"),
    [
        (GPT, 2, True),
        (GPT, 1, False),
        ([GPT, lambda _: "42"], 2, False),
        ([lambda _: "42", lambda _: "42"], 2, False),
    ],
    ids=["one agent", "one sample", "two agents", "functions of one name"],
)
def test_self_agreement_is_claimed_only_if_observed_and_one_agent_gets_no_warning(
    space, agents, lead, is_reported
):
    assert bool(decide(space, agents, lead=lead).self_agreement) is is_reported


def test_the_prompt_for_a_plain_value_names_the_field_that_the_server_enforces(space, server):
    server.script = lambda _: mock.text('{"value": 7}')
    assert decide(space, type=int, lead=1).value == 7
    (request,) = server.requests
    sent = request.body["response_format"]["json_schema"]["schema"]
    [(field, schema)] = sent["properties"].items()
    words, _, shown = request.prompt.rpartition("\n")
    assert f'"{field}"' in words
    assert json.loads(shown) == schema


def test_cut_off_replies_use_attempts_and_never_agree(space, server):
    server.script = lambda _: mock.cut_off("ANSWER: 4")
    with pytest.raises(waggle.OpenQuestionError, match="cut off") as raised:
        decide(space, attempts=3)
    assert raised.value.tally == {}
    server.script = lambda _: mock.text("ANSWER: 42")
    assert decide(space, attempts=8).value == "42"


@pytest.mark.parametrize(
    ("agent", "prompt", "error", "expected"),
    [
        ("openai:qwen3 --base-url http://127.0.0.1:{free}/v1", "Which?", "environment", "refused"),
        ("ollama:typo", "Which?", "not_found", "has no model typo"),
        ("ollama:qwen3", "Which? " * 600, "limit", "the prompt was cut"),
    ],
    ids=["missing server", "unknown model", "cut prompt"],
)
def test_error_is_raised_and_uses_no_attempt(space, server, agent, prompt, error, expected):
    server.provider = Ollama(context_length=512)
    with pytest.raises(waggle.WaggleError, match=expected) as raised:
        decide(space, agent.format(free=reserve_port()), prompt)
    assert raised.value.code == error
    assert decide(space, lambda _: "42", prompt).samples == 2


def test_short_limit_is_waited_out_and_a_long_one_is_not(space, server):
    reply_in_turn(server, mock.rate_limit(0), mock.server_error(), mock.text("42"))
    assert decide(space, lead=1).samples == 1
    in_an_hour = email.utils.formatdate(time.time() + 3600, usegmt=True)
    for reply in (mock.rate_limit(3600), mock.rate_limit(in_an_hour), mock.insufficient_quota()):
        reply_in_turn(server, reply)  # a second request would fail the script
        with pytest.raises(waggle.WaggleError, match="429"):
            decide(space, lead=1, key="later")


def test_key_does_not_follow_a_redirect(space, server):
    with run_model_server(OpenAI(), lambda _: mock.text("42")) as other:
        location = {"Location": f"{other.base_url}/chat/completions"}
        server.script = lambda _: mock.raw(307, b"", location)
        with pytest.raises(waggle.WaggleError, match="307"):
            decide(space)
    assert not other.requests


def test_silence_and_a_broken_connection_are_told_apart(space, server):
    reply_in_turn(server, mock.raw(0), Held(mock.text("42")))
    with pytest.raises(waggle.WaggleError, match=r"connection to .* broke"):
        decide(space, lead=1)
    with pytest.raises(waggle.WaggleError, match="no response from"):
        decide(space, lead=1, silence_timeout=0.05)


@pytest.mark.parametrize(
    ("value_type", "reply", "value"),
    [(int, '{"value": 42}', 42), (int, "42", 42), (Deck, '{"cards": [1]}', Deck([1]))],
)
def test_server_gets_the_schema_and_its_reply_is_still_validated(
    space, server, value_type, reply, value
):
    reply_in_turn(server, mock.text('{"value": "no"}'), mock.text(reply))
    step = decide(space, type=value_type, lead=1)
    assert (step.value, step.samples) == (value, 2)
    assert all("response_format" in request.body for request in server.requests)


def test_server_that_refuses_the_schema_is_asked_without_it(space, server):
    server.provider = LlamaServer()
    reply_in_turn(server, mock.raw(400, {"error": "no such format"}), mock.text("42"))
    assert decide(space, type=int, lead=1).value == 42
    assert ["response_format" in request.body for request in server.requests] == [True, False]


def test_model_gets_the_whole_of_an_answer_that_others_get_as_a_file(space, server):
    earlier = decide(space, lambda _: "-" * answer_budget.ANSWERS_CHARS_MAX + " the end", lead=1)
    decide(space, prompt="And now?", after=earlier, lead=1)
    (request,) = server.requests
    assert "the end" in request.prompt
    assert request.prompt.count("And now?") == 2  # again after the earlier answer
    assert "/long-answers/" not in request.prompt


def test_server_that_counts_no_tokens_is_announced(space, server, caplog):
    decide(space, lead=1)
    assert "cannot notice" not in caplog.text
    choice = {"message": {"content": "42"}, "finish_reason": "stop"}
    server.script = lambda _: mock.raw(200, {"choices": [choice]})
    assert decide(space, prompt="Which other?", lead=1).text == "42"
    assert "cannot notice" in caplog.text


def test_a_text_with_a_type_is_not_asked_to_be_short_and_arrives_whole(space, server):
    notice = "\n\n".join(["Dear member, your post was removed."] * 100)
    reply_in_turn(server, mock.text("Removed."), mock.text(json.dumps({"value": notice})))
    decide(space, lead=1)
    assert decide(space, type=str, lead=1).value == notice
    assert ["as few words" in request.prompt for request in server.requests] == [True, False]
