"""Which responses count. They come from the mock providers, without a connection."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support import model_server as mock
from tests.support.model_server import LlamaServer, Ollama, OpenAI, Request

from waggle.agents.command_lines import resolve_agent_spec
from waggle.isolation.clients.endpoints import replies
from waggle.isolation.clients.endpoints.requests import build_request_body, find_server

KEY = OpenAI.key
GPT = "openai:gpt-5-mini"
ANSWER = mock.text("ANSWER: 42")


def ask(provider, spec, script=ANSWER, *, prompt="Which?", key=KEY):
    endpoint = resolve_agent_spec(spec).endpoint
    server = find_server(endpoint, {"OPENAI_BASE_URL": "http://box/v1", "OPENAI_API_KEY": key})
    body = build_request_body(endpoint, prompt, schema=None, number=0)
    headers = {"authorization": f"Bearer {server.key}"}
    response = provider.serve(
        Request("POST", "/v1/chat/completions", headers, body), lambda: script
    )
    completion = replies.parse_completion(encode(response.body))
    if completion is None:
        content = encode(response.body)
        failure = replies.read_failure(endpoint, server, response.status, {}, content, 0)
        return replies.EndpointReply(failure=failure)
    loaded = provider.serve(Request("GET", "/api/ps", headers, {}), lambda: script)
    context_size = replies.find_context_size(encode(loaded.body), endpoint.model)
    return replies.read_completion(endpoint, prompt, completion, context_size)


def encode(body):
    return body if isinstance(body, bytes) else json.dumps(body).encode()


@pytest.mark.parametrize(
    ("provider", "spec", "model"),
    [
        (OpenAI(), GPT, "gpt-5-mini-2025-08-07"),
        (Ollama(), "ollama:Qwen3", "Qwen3"),
        (LlamaServer(), GPT, "model.gguf"),
    ],
)
def test_whole_reply_counts_under_the_model_that_gave_it(provider, spec, model):
    reply = ask(provider, spec, mock.text("ANSWER: 42", reasoning="ANSWER: 41"))
    assert reply == replies.EndpointReply(text="ANSWER: 42", model=model, tokens=7)


@pytest.mark.parametrize(
    ("provider", "spec", "script", "kind", "expected"),
    [
        (OpenAI(), GPT, mock.cut_off("ANSWER: 4"), "cut_off", "finish_reason is length"),
        (OpenAI(), GPT, mock.Completion("ANSWER: 4", None), "cut_off", "finish_reason is missing"),
        (OpenAI(), GPT, mock.Completion("ANSWER: 4", "tool_calls"), "cut_off", "tool_calls"),
        (Ollama(), "ollama:qwen3 --max-tokens 1", ANSWER, "cut_off", "--max-tokens"),
        (OpenAI(), GPT, mock.content_filter("ANSWER: 4"), "refused", "content_filter"),
        (OpenAI(), GPT, mock.refusal("No."), "refused", "No."),
        (OpenAI(key="another"), GPT, ANSWER, "login", "rejected the key in OPENAI_API_KEY"),
        (LlamaServer(key="another"), f"{GPT} --api-key-env=", ANSWER, "login", "needs a key"),
        (OpenAI(), "openai:typo", ANSWER, "no_model", "has no model typo"),
        (Ollama(), "ollama:typo", ANSWER, "no_model", "`ollama pull typo`"),
        (OpenAI(), GPT, mock.rate_limit(), "limit", "rate limit"),
        (OpenAI(), GPT, mock.insufficient_quota("other"), "credit", "no credit"),
        (OpenAI(), GPT, mock.server_error(503), "busy", "503"),
        (OpenAI(context_length=2), GPT, ANSWER, "too_long", "larger context"),
        (LlamaServer(context_length=2), GPT, ANSWER, "too_long", "larger context"),
        (OpenAI(), f"{GPT} --temperature 0", ANSWER, "failed", "'temperature' does not support"),
        (OpenAI(), GPT, mock.raw(404, b"404 page not found"), "failed", "ends in /v1"),
        (OpenAI(), GPT, mock.raw(200, b"<html>"), "failed", "not a chat-completions API"),
        (OpenAI(), GPT, mock.raw(200, {"choices": []}), "failed", "not a chat-completions API"),
        (OpenAI(), GPT, mock.raw(400, f"bad: {KEY}".encode()), "failed", "bad: [secret]"),
    ],
)
def test_failure_says_why_and_never_repeats_the_key(provider, spec, script, kind, expected):
    failure = ask(provider, spec, script).failure
    text = f"{failure.message} {failure.next_step}"
    assert failure.kind == kind
    assert expected in text
    assert KEY[:8] not in text


@given(
    words=st.integers(1, 1500),
    cuts_to_half=st.booleans(),
    is_loaded=st.booleans(),
    spec=st.sampled_from(["ollama:qwen3", "openai:qwen3"]),
)
def test_prompt_that_ollama_has_cut_never_counts(words, cuts_to_half, is_loaded, spec):
    provider = Ollama(context_length=512, cuts_to_half=cuts_to_half, keeps_models_loaded=is_loaded)
    failure = ask(provider, spec, prompt="word " * words).failure
    tokens = words + mock.TEMPLATE_TOKENS_PER_MESSAGE
    if tokens >= 512:
        assert failure.kind == "too_long"
        assert "OLLAMA_CONTEXT_LENGTH" in failure.next_step
    elif tokens not in {130, 131, 255, 256, 258, 259, 511}:  # these look exactly like a cut prompt
        assert failure is None


def test_refusal_names_the_field_that_may_have_caused_it():
    prompt = 'Fit {"properties":{"reasoning":{"type":"string"}}}'
    assert '"reasoning"' in ask(OpenAI(), GPT, mock.content_filter(), prompt=prompt).failure.text


def test_any_server_that_counts_far_too_few_tokens_has_cut_the_prompt():
    choice = {"message": {"content": "ANSWER: 42"}, "finish_reason": "stop"}
    script = mock.raw(200, {"choices": [choice], "usage": {"prompt_tokens": 700}})
    assert ask(OpenAI(), GPT, script, prompt="word " * 700).failure is None
    assert ask(OpenAI(), GPT, script, prompt="word " * 2000).failure.kind == "too_long"


def test_reply_that_has_pushed_the_prompt_out_of_the_context_does_not_count():
    script = mock.text("word " * 100)
    reply = ask(Ollama(context_length=512), "ollama:qwen3", script, prompt="word " * 450)
    assert reply.failure.kind == "cut_off"


@given(
    st.recursive(
        st.none() | st.integers() | st.text(),
        lambda values: (
            st.lists(values, max_size=2)
            | st.dictionaries(st.sampled_from(["error", "message", "code", "choices"]), values)
        ),
    ),
    st.sampled_from([200, 302, 400, 401, 404, 429, 500]),
)
def test_any_other_body_is_a_failure(body, status):
    assert ask(OpenAI(), GPT, mock.raw(status, body)).failure
