"""A chat-completions server on loopback that acts as OpenAI, Ollama or llama-server.

It validates a request as the provider does, and then asks the test's function for the reply. It
does not stream, and it counts a word as a token. Its sources are:

- OpenAI, read but not run: the request type that openai-python generates from OpenAI's OpenAPI
  description, the guide "Error codes", and error responses quoted in public bug reports.
- Ollama: openai/openai.go, and the responses of version 0.24, with which
  tests/e2e/models/test_real_ollama.py compares it. `cuts_to_half` follows llm/llama_server.go and
  Ollama's issue 17427, and was not run.
- llama-server: the responses of llama.cpp's build 9222.

model_vendors.py has further providers.
"""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Protocol

from tests.support.forge.scripted import Reply

WAIT_S_MAX = 120
TEMPLATE_TOKENS_PER_MESSAGE = 4
OLLAMA_KEPT_TOKENS = 4
"""How many tokens Ollama keeps at the start of a prompt that it cuts."""
OPENAI_PARAMETERS = frozenset({
    "audio", "frequency_penalty", "function_call", "functions", "logit_bias", "logprobs",
    "max_completion_tokens", "max_tokens", "messages", "metadata", "modalities", "model", "n",
    "parallel_tool_calls", "prediction", "presence_penalty", "prompt_cache_key", "reasoning_effort",
    "response_format", "safety_identifier", "seed", "service_tier", "stop", "store", "stream",
    "stream_options", "temperature", "tool_choice", "tools", "top_logprobs", "top_p", "user",
    "verbosity", "web_search_options",
})  # fmt: skip
OPENAI_REASONING_MODELS = ("gpt-5", "o1", "o3", "o4")
"""The prefixes of their names."""


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    headers: dict[str, str]
    """The names are in lower case."""
    body: dict[str, Any]

    @property
    def prompt(self) -> str:
        """The text of all messages, as the client sent it."""
        return "\n".join(message["content"] for message in self.body["messages"])


@dataclass(frozen=True)
class Completion:
    """What the model says. The provider puts it into its own form of response."""

    content: str | None
    finish_reason: str = "stop"
    refusal: str | None = None
    reasoning: str | None = None


@dataclass(frozen=True)
class Held:
    """A reply that is sent once the test sets `released`, or the server stops."""

    reply: Completion | Reply
    arrived: threading.Event = field(default_factory=threading.Event)
    released: threading.Event = field(default_factory=threading.Event)

    def wait_for_request(self) -> None:
        assert self.arrived.wait(WAIT_S_MAX), "no request reached the held reply"

    def release(self) -> None:
        self.released.set()


Script = Callable[[Request], Completion | Reply | Held]


def text(content: str, *, reasoning: str | None = None) -> Completion:
    return Completion(content, reasoning=reasoning)


def cut_off(content: str) -> Completion:
    return Completion(content, "length")


def content_filter(content: str | None = None) -> Completion:
    return Completion(content, "content_filter")


def refusal(reason: str = "I cannot help with that.") -> Completion:
    return Completion(None, refusal=reason)


def rate_limit(retry_after: float | str | None = None) -> Reply:
    """Return a 429. `retry_after` is a number of seconds or an HTTP date."""
    reply = _make_error(429, "Rate limit reached for requests", "requests", "rate_limit_exceeded")
    if retry_after is None:
        return reply
    return replace(reply, headers={"Retry-After": str(retry_after)})


def insufficient_quota(code: str = "insufficient_quota") -> Reply:
    message = "You exceeded your current quota, please check your plan and billing details."
    return _make_error(429, message, "insufficient_quota", code)


def request_too_large(status: int = 429) -> Reply:
    """Return the response in TheR1D/shell_gpt's issue 653. Groq sends its like as a 413."""
    message = (
        "Request too large for gpt-4o in organization org-1 on tokens per min (TPM): Limit 30000, "
        "Requested 31538. The input or output tokens must be reduced in order to run successfully."
    )
    return _make_error(status, message, "tokens", "rate_limit_exceeded")


def server_error(status: int = 500) -> Reply:
    message = "The server had an error while processing your request."
    return _make_error(status, message, "server_error")


def context_length_exceeded() -> Reply:
    message = "Your messages exceed this model's maximum context length."
    return _make_error(400, message, code="context_length_exceeded", param="messages")


def raw(status: int, body: object = b"", headers: dict[str, str] | None = None) -> Reply:
    """Return `body`, which is bytes or a JSON value. The status 0 drops the connection."""
    return Reply(body, status, headers or {})


def _make_error(
    status: int,
    message: str,
    kind: str = "invalid_request_error",
    code: str | None = None,
    param: str | None = None,
) -> Reply:
    error = {"message": message, "type": kind, "param": param, "code": code}
    return Reply({"error": error}, status)


def count_tokens(messages: Sequence[dict[str, str]]) -> int:
    words = sum(len(message["content"].split()) for message in messages)
    return words + TEMPLATE_TOKENS_PER_MESSAGE * len(messages)


def _limit_length(completion: Completion, tokens_max: int | None) -> Completion:
    words = (completion.content or "").split()
    if tokens_max is None or len(words) <= tokens_max:
        return completion
    return replace(completion, content=" ".join(words[:tokens_max]), finish_reason="length")


def _make_response(
    completion: Completion, model: str, prompt_tokens: int, fingerprint: str, **fields: object
) -> Reply:
    """Return the response that all providers share. `fields` are added to its message."""
    message = {"role": "assistant", "content": completion.content, **fields}
    completion_tokens = len((completion.content or "").split())
    body = {
        "id": "chatcmpl-1",
        "object": "chat.completion",
        "created": 1_767_225_600,
        "model": model,
        "system_fingerprint": fingerprint,
        "choices": [{"index": 0, "message": message, "finish_reason": completion.finish_reason}],
        "usage": {
            "prompt_tokens": prompt_tokens,
            "completion_tokens": completion_tokens,
            "total_tokens": prompt_tokens + completion_tokens,
        },
    }
    return Reply(body)


@dataclass
class OpenAI:
    key: str = "sk-only-for-tests"
    models: Sequence[str] = ("gpt-4.1-mini", "gpt-5-mini")
    context_length: int = 128_000

    def serve(self, request: Request, ask_model: Callable[[], Completion | Reply]) -> Reply:
        if (request.method, request.path) != ("POST", "/v1/chat/completions"):
            return _make_error(404, f"Invalid URL ({request.method} {request.path})")
        body = request.body
        error = self._check_key(request) or self._check_body(body)
        if error:
            return error
        prompt_tokens = count_tokens(body["messages"])
        if prompt_tokens > self.context_length:
            return context_length_exceeded()
        completion = ask_model()
        if isinstance(completion, Reply):
            return completion
        tokens_max = body.get("max_completion_tokens", body.get("max_tokens"))
        completion = _limit_length(completion, tokens_max)
        # The response names the snapshot behind the alias, and never shows the reasoning.
        model = f"{body['model']}-2025-08-07"
        return _make_response(completion, model, prompt_tokens, "fp_1", refusal=completion.refusal)

    def _check_key(self, request: Request) -> Reply | None:
        key = request.headers.get("authorization", "").removeprefix("Bearer").strip()
        if not key:
            return _make_error(401, "You didn't provide an API key.")
        if key != self.key:
            # The real message also shows both ends of the key.
            message = f"Incorrect API key provided: {key[:8]}****{key[-4:]}."
            return _make_error(401, message, code="invalid_api_key")
        return None

    def _check_body(self, body: dict[str, Any]) -> Reply | None:
        for name in ("model", "messages"):
            if not body.get(name):
                message = f"Missing required parameter: '{name}'."
                return _make_error(400, message, code="missing_required_parameter", param=name)
        if body["model"] not in self.models:
            message = f"The model `{body['model']}` does not exist or you do not have access to it."
            return _make_error(404, message, code="model_not_found")
        for name in body:
            if name not in OPENAI_PARAMETERS:
                message = f"Unknown parameter: '{name}'."
                return _make_error(400, message, code="unknown_parameter", param=name)
        return _check_reasoning_parameters(body) or _check_response_format(body)


def _check_reasoning_parameters(body: dict[str, Any]) -> Reply | None:
    if not body["model"].startswith(OPENAI_REASONING_MODELS):
        return None
    if "max_tokens" in body:
        message = (
            "Unsupported parameter: 'max_tokens' is not supported with this model. "
            "Use 'max_completion_tokens' instead."
        )
        return _make_error(400, message, code="unsupported_parameter", param="max_tokens")
    if body.get("temperature") not in (None, 1):
        message = (
            f"Unsupported value: 'temperature' does not support {body['temperature']} with this "
            "model. Only the default (1) value is supported."
        )
        return _make_error(400, message, code="unsupported_value", param="temperature")
    return None


def _check_response_format(body: dict[str, Any]) -> Reply | None:
    response_format = body.get("response_format") or {}
    if response_format.get("type") != "json_schema":
        return None
    declaration = response_format.get("json_schema", {})
    name = declaration.get("name", "")
    if not re.fullmatch(r"[A-Za-z0-9_-]{1,64}", name):
        param = "response_format.json_schema.name"
        return _make_error(400, f"Missing or invalid parameter: '{param}'.", param=param)
    schema = declaration.get("schema", {})
    problem = None
    if schema.get("type") != "object":
        problem = (
            "schema must be a JSON Schema of 'type: \"object\"', "
            f"got 'type: \"{schema.get('type')}\"'."
        )
    elif declaration.get("strict"):
        problem = next(find_strict_problems(schema), None)
    if problem is None:
        return None
    message = f"Invalid schema for response_format '{name}': {problem}"
    return _make_error(400, message, param="response_format")


def find_strict_problems(schema: dict[str, Any]) -> Iterator[str]:
    """Yield what strict mode refuses in the objects of `schema`, at any depth."""
    properties = schema.get("properties", {})
    if "object" in schema.get("type", ()):  # the type is a name or a list of names
        if schema.get("additionalProperties") is not False:
            yield "'additionalProperties' is required to be supplied and to be false."
        if set(schema.get("required", ())) != set(properties):
            yield "'required' must be an array including every key in properties."
    children = [*properties.values(), *schema.get("$defs", {}).values(), *schema.get("anyOf", ())]
    for child in (*children, schema.get("items")):
        if isinstance(child, dict):
            yield from find_strict_problems(child)


@dataclass
class Ollama:
    """Ignores keys and unknown parameters, and cuts a long prompt without saying so."""

    models: Sequence[str] = ("qwen3",)
    context_length: int = 4096
    cuts_to_half: bool = False
    """Cut a long prompt to about half of the context, as version 0.32 does."""
    keeps_models_loaded: bool = True
    """False acts as OLLAMA_KEEP_ALIVE=0, with which /api/ps soon lists nothing."""
    _loaded: list[str] = field(default_factory=list)

    def serve(self, request: Request, ask_model: Callable[[], Completion | Reply]) -> Reply:
        if (request.method, request.path) == ("GET", "/api/ps"):
            return Reply({"models": [self._describe_model(name) for name in self._loaded]})
        if (request.method, request.path) != ("POST", "/v1/chat/completions"):
            return raw(404, b"404 page not found", {"Content-Type": "text/plain"})
        body = request.body
        error = self._check_body(body)
        if error:
            return error
        if self.keeps_models_loaded:
            self._loaded = [self._find_model(body["model"])]
        completion = ask_model()
        if isinstance(completion, Reply):
            return completion
        # A reply does not stop at the end of the context, because Ollama shifts the context.
        completion = _limit_length(completion, body.get("max_tokens"))
        fields = {"content": completion.content or ""}
        if completion.reasoning:
            fields["reasoning"] = completion.reasoning
        prompt_tokens = self._count_kept_tokens(body["messages"])
        return _make_response(completion, body["model"], prompt_tokens, "fp_ollama", **fields)

    def _check_body(self, body: dict[str, Any]) -> Reply | None:
        if not body.get("messages"):
            return _make_error(400, "[] is too short - 'messages'")
        if not body.get("model"):
            return _make_error(400, "model is required")
        if not self._find_model(body["model"]):
            return _make_error(404, f"model '{body['model']}' not found", "not_found_error")
        return None

    def _find_model(self, requested: str) -> str | None:
        names = {_add_default_tag(name).lower(): _add_default_tag(name) for name in self.models}
        return names.get(_add_default_tag(requested).lower())

    def _describe_model(self, name: str) -> dict[str, object]:
        return {"name": name, "model": name, "context_length": self.context_length}

    def _count_kept_tokens(self, messages: list[dict[str, str]]) -> int:
        # Ollama first drops whole messages, oldest first, except system messages and the last.
        kept = list(messages)
        for message in messages[:-1]:
            if message["role"] != "system" and count_tokens(kept) > self.context_length:
                kept.remove(message)
        tokens = count_tokens(kept)
        if tokens < self.context_length:
            return tokens
        if self.cuts_to_half:
            return self.context_length - (self.context_length - OLLAMA_KEPT_TOKENS) // 2
        return self.context_length


def _add_default_tag(name: str) -> str:
    return name if ":" in name else f"{name}:latest"


@dataclass
class LlamaServer:
    """Answers to any model name, with or without /v1, and refuses a long prompt."""

    key: str | None = None
    model: str = "model.gguf"
    context_length: int = 4096

    def serve(self, request: Request, ask_model: Callable[[], Completion | Reply]) -> Reply:
        if self.key and request.headers.get("authorization") != f"Bearer {self.key}":
            return _make_llama_error(401, "Invalid API Key", "authentication_error")
        if (request.method, request.path.removeprefix("/v1")) != ("POST", "/chat/completions"):
            return _make_llama_error(404, "File Not Found", "not_found_error")
        body = request.body
        if "messages" not in body:
            return _make_llama_error(400, "'messages' is required", "invalid_request_error")
        prompt_tokens = count_tokens(body["messages"])
        if prompt_tokens >= self.context_length:
            return self._refuse_long_prompt(prompt_tokens)
        completion = ask_model()
        if isinstance(completion, Reply):
            return completion
        tokens_max = body.get("max_completion_tokens", body.get("max_tokens"))
        completion = _limit_length(completion, tokens_max)
        completion = _limit_length(completion, self.context_length - prompt_tokens)
        fields = {}
        if completion.reasoning:
            fields["reasoning_content"] = completion.reasoning
        return _make_response(completion, self.model, prompt_tokens, "b9222", **fields)

    def _refuse_long_prompt(self, prompt_tokens: int) -> Reply:
        message = (
            f"request ({prompt_tokens} tokens) exceeds the available context size "
            f"({self.context_length} tokens), try increasing it"
        )
        sizes = {"n_prompt_tokens": prompt_tokens, "n_ctx": self.context_length}
        return _make_llama_error(400, message, "exceed_context_size_error", **sizes)


def _make_llama_error(status: int, message: str, kind: str, **fields: int) -> Reply:
    return Reply({"error": {"code": status, "message": message, "type": kind, **fields}}, status)


class Provider(Protocol):
    def serve(self, request: Request, ask_model: Callable[[], Completion | Reply]) -> Reply: ...


class ModelServer(ThreadingHTTPServer):
    """Calls `script` for each valid request, from several threads. A test may replace it."""

    request_queue_size = 128  # the samples of a question connect at the same moment

    def __init__(self, provider: Provider, script: Script) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.provider = provider
        self.script = script
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.base_url = f"{self.url}/v1"
        self.requests: list[Request] = []
        """Every request, including those that were refused."""
        self.script_errors: list[Exception] = []
        self._held_replies: list[Held] = []

    @property
    def chat_requests(self) -> list[Request]:
        return [request for request in self.requests if request.path.endswith("/chat/completions")]

    def release_held_replies(self) -> None:
        for held in self._held_replies:
            held.release()

    def serve(self, request: Request) -> Reply:
        self.requests.append(request)
        try:
            return self.provider.serve(request, lambda: self._run_script(request))
        except Exception as error:
            # The client only sees a dropped connection, which a test may tolerate.
            self.script_errors.append(error)
            raise

    def _run_script(self, request: Request) -> Completion | Reply:
        assert not request.body.get("stream"), "this server does not stream"
        reply = self.script(request)
        if not isinstance(reply, Held):
            return reply
        self._held_replies.append(reply)
        reply.arrived.set()
        reply.released.wait()
        return reply.reply


class _Handler(BaseHTTPRequestHandler):
    server: ModelServer

    def serve_request(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        data = self.rfile.read(length)
        if len(data) < length:  # the client was killed
            return
        headers = {name.lower(): value for name, value in self.headers.items()}
        request = Request(self.command, self.path, headers, json.loads(data or b"{}"))
        reply = self.server.serve(request)
        if reply.status:
            with suppress(ConnectionError):  # the client was killed or gave up
                self._send_reply(reply)

    def _send_reply(self, reply: Reply) -> None:
        body = reply.body if isinstance(reply.body, bytes) else json.dumps(reply.body).encode()
        headers = {"Content-Type": "application/json", "Content-Length": str(len(body))}
        self.send_response_only(reply.status)
        for name, value in {**headers, **reply.headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = serve_request  # noqa: N815 - http.server sets the names


@contextmanager
def run_model_server(provider: Provider, script: Script) -> Iterator[ModelServer]:
    """Run a server during the block, and fail afterwards if `script` raised."""
    with ModelServer(provider, script) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            server.release_held_replies()
            thread.join()
    if server.script_errors:
        raise server.script_errors[0]
