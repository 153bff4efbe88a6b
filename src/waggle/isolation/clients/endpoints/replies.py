"""Whether a server's response counts as a model's reply, and otherwise why not.

A status of 200 is not enough: servers also send it for a reply that they have cut off, and for a
reply to only a part of the prompt. The response is untrusted.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec import Struct

from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.http_times import read_retry_after_ms
from waggle.base.utils.parsing import get_nested, prepare_type
from waggle.core.log.format.entry import Count
from waggle.isolation.clients.endpoints.requests import ServerAddress
from waggle.isolation.clients.endpoints.spec import OLLAMA, ModelEndpoint
from waggle.isolation.clients.output.client_errors import ClientErrorKind, classify_error
from waggle.isolation.clients.output.events import ClientEvent, join_texts
from waggle.isolation.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    sanitize_line,
)

SERVER_MESSAGE_CHARS_MAX = 300
TOKEN_LETTERS_MAX = 16
"""A generous bound on the letters and digits in an average token, of which English has four."""
MISSING_TOKENS_MIN = 200
"""A smaller difference between a prompt and the server's count of it proves nothing."""
USUAL_CONTEXT_SIZES = tuple(2**exponent for exponent in range(8, 21))
"""The sizes to assume if Ollama no longer lists a model, because it has unloaded it."""
_OLLAMA_KEPT_TOKENS = 4
_OLLAMA_FINGERPRINT = "fp_ollama"


class EndpointFailure(Struct, frozen=True, kw_only=True):
    """Why a call has given nothing that counts."""

    kind: ClientErrorKind
    message: str
    next_step: str
    until_ms: int | None = None
    """When the server wants the next request, if it has said so."""

    @property
    def text(self) -> str:
        """The message with the next step."""
        return f"{self.message}. {self.next_step}"

    @property
    def is_bad_sample(self) -> bool:
        """Whether the model's reply is at fault, so that the same request may work next time."""
        return self.kind in {"cut_off", "refused"}


class EndpointReply(Struct, frozen=True, kw_only=True, tag="reply"):
    """The outcome of one call. With a `failure`, its text is kept only for the transcript."""

    text: str = ""
    model: str | None = None
    """The model that has answered. Some servers answer to any name."""
    tokens: int | None = None
    cost_microusd: int | None = None
    """What the call has cost, in millionths of a dollar, if the price is known."""
    failure: EndpointFailure | None = None


class _Message(Struct, frozen=True):
    content: str | list[dict[str, Any]] | None = None
    refusal: str | None = None


class _Choice(Struct, frozen=True):
    message: _Message
    finish_reason: str | None = None


class _PromptDetails(Struct, frozen=True):
    cached_tokens: Count | None = None


class _TokenUsage(Struct, frozen=True):
    prompt_tokens: Count | None = None
    completion_tokens: Count | None = None
    prompt_tokens_details: _PromptDetails | None = None


class ChatCompletion(Struct, frozen=True):
    """The parts of a successful response that waggle reads."""

    choices: tuple[_Choice]
    model: str | None = None
    usage: _TokenUsage | None = None
    system_fingerprint: str | None = None

    @property
    def prompt_tokens(self) -> int:
        """How much of the prompt the server has read, or 0 if it does not say."""
        return (self.usage or _TokenUsage()).prompt_tokens or 0


def parse_completion(body: bytes) -> ChatCompletion | None:
    """Return the chat completion in `body`, or None if it is something else."""
    try:
        return msgspec.json.decode(body, type=prepare_type(ChatCompletion))
    except (msgspec.MsgspecError, UnicodeError, RecursionError):  # the caller reports the body
        return None


def is_from_ollama(endpoint: ModelEndpoint, completion: ChatCompletion) -> bool:
    """Return whether Ollama has sent `completion`, which `openai:` can reach too."""
    return endpoint.provider == OLLAMA or completion.system_fingerprint == _OLLAMA_FINGERPRINT


def find_context_size(loaded_models: bytes, model: str) -> int | None:
    """Return the context of `model` in Ollama's list of `loaded_models`, if that has it."""
    listed = get_nested(_parse_json(loaded_models), "models")
    names = {model.casefold(), f"{model}:latest".casefold()}
    for item in listed if isinstance(listed, list) else ():
        size = get_nested(item, "context_length")
        if str(get_nested(item, "name")).casefold() in names and isinstance(size, int):
            return size or None
    return None


def read_completion(
    endpoint: ModelEndpoint, prompt: str, completion: ChatCompletion, context_size: int | None
) -> EndpointReply:
    """Return the reply in `completion` to `prompt`. `context_size` is in tokens, if it is known."""
    (choice,) = completion.choices
    usage = completion.usage or _TokenUsage()
    text = choice.message.content or ""
    if isinstance(text, list):  # the parts with reasoning have another type
        text = join_texts([part.get("text") for part in text if part.get("type") == "text"])
    failure = _detect_cut_prompt(endpoint, prompt, completion, context_size)
    failure = failure or _detect_unfinished_reply(endpoint, choice)
    return EndpointReply(
        text=text,
        model=sanitize_line(completion.model or "", NAME_CHARS_MAX) or None,
        tokens=(usage.prompt_tokens or 0) + (usage.completion_tokens or 0) or None,
        failure=failure or _detect_shifted_context(endpoint, usage, context_size),
    )


def _detect_cut_prompt(
    endpoint: ModelEndpoint, prompt: str, completion: ChatCompletion, context_size: int | None
) -> EndpointFailure | None:
    """Return a failure if the server's own count shows that it has dropped a part of `prompt`."""
    usage = completion.usage
    counted = completion.prompt_tokens
    if usage is None or not counted:
        return None
    details = usage.prompt_tokens_details or _PromptDetails()
    # Some servers count the cached part of a prompt separately.
    read_at_most = counted + (details.cached_tokens or 0)
    lacks_tokens = read_at_most + MISSING_TOKENS_MIN < _count_fewest_tokens(prompt)
    sizes = USUAL_CONTEXT_SIZES if context_size is None else (context_size,)
    fills_context = is_from_ollama(endpoint, completion) and any(
        counted in _list_cut_lengths(size) for size in sizes
    )
    if not (lacks_tokens or fills_context):
        return None
    # A whole prompt can have just that length. Refusing it is the cheaper mistake.
    is_certain = lacks_tokens or counted == context_size
    finding = "was cut" if is_certain else "seems to have been cut"
    return EndpointFailure(
        kind="too_long",
        message=f"the prompt {finding} to fit the model's context: the server read {counted:,} "
        f"tokens of its {len(prompt):,} characters, so the reply does not count",
        next_step=_advise_larger_context(is_ollama=is_from_ollama(endpoint, completion)),
    )


def _list_cut_lengths(context_size: int) -> tuple[int, ...]:
    """Return the lengths to which versions of Ollama cut a prompt that exceeds `context_size`."""
    half = context_size - (context_size - _OLLAMA_KEPT_TOKENS) // 2
    return context_size - 1, context_size, half, half + 1  # some models add a start token


def _count_fewest_tokens(prompt: str) -> int:
    """Return a number of tokens that `prompt` exceeds with any usual tokenizer."""
    # A token does not span two words. The margin allows for the rare ones that do.
    by_words = len(prompt.split()) * 9 // 10
    return max(by_words, sum(map(str.isalnum, prompt)) // TOKEN_LETTERS_MAX)


def _advise_larger_context(*, is_ollama: bool) -> str:
    if is_ollama:
        return (
            "Restart Ollama with a larger context, as in `OLLAMA_CONTEXT_LENGTH=32768 ollama "
            "serve`, use a model that allows one, or shorten the prompt."
        )
    return "Use a model or a server with a larger context, or shorten the prompt."


def _detect_unfinished_reply(endpoint: ModelEndpoint, choice: _Choice) -> EndpointFailure | None:
    reason = choice.finish_reason
    if choice.message.refusal or reason == "content_filter":
        detail = sanitize_line(choice.message.refusal or reason, SERVER_MESSAGE_CHARS_MAX)
        return EndpointFailure(
            kind="refused",
            message=f"the model refused to reply ({detail})",
            next_step="Reword the prompt, or use another model.",
        )
    if reason == "stop":
        return None
    next_step = "Raise the server's limit on a reply, or ask for a shorter one."
    if endpoint.max_tokens is not None:
        next_step = "Raise the agent's --max-tokens, or ask for a shorter reply."
    return EndpointFailure(
        kind="cut_off",
        message=f"the reply was cut off (finish_reason is {sanitize_line(reason or 'missing', 40)}"
        "), so it does not count",
        next_step=next_step,
    )


def _detect_shifted_context(
    endpoint: ModelEndpoint, usage: _TokenUsage, context_size: int | None
) -> EndpointFailure | None:
    """Return a failure if Ollama has dropped a part of the prompt to make room for the reply."""
    used = (usage.prompt_tokens or 0) + (usage.completion_tokens or 0)
    if not context_size or used <= context_size + 1:
        return None
    return EndpointFailure(
        kind="cut_off",
        message=f"the reply outgrew the context of {endpoint.model} ({context_size:,} tokens), "
        "which cut off the prompt, so it does not count",
        next_step=_advise_larger_context(is_ollama=True),
    )


# --- errors --------------------------------------------------------------------------------------


def _parse_json(body: bytes) -> object:
    try:
        return msgspec.json.decode(body)
    except (msgspec.MsgspecError, UnicodeError, RecursionError):  # a proxy may send a web page
        return None


def read_failure(
    endpoint: ModelEndpoint,
    server: ServerAddress,
    status: int,
    headers: Mapping[str, str],
    body: bytes,
    now_ms: int,
) -> EndpointFailure:
    """Return why `server` has sent no chat completion, and when it wants the next request."""
    failure = explain_error_response(endpoint, server, status, body)
    wait_ms = read_retry_after_ms(headers, now_ms)
    if wait_ms is None:
        return failure
    return msgspec.structs.replace(failure, until_ms=now_ms + max(0, wait_ms))


def explain_error_response(
    endpoint: ModelEndpoint, server: ServerAddress, status: int, body: bytes
) -> EndpointFailure:
    """Return why `server` has sent `status` and `body` instead of a chat completion."""
    document = _parse_json(body)
    error = get_nested(document, "error") or document
    text = join_texts(error) or body[: 4 * SERVER_MESSAGE_CHARS_MAX].decode(errors="replace")
    codes = {str(get_nested(error, name)) for name in ("code", "type")}
    detail = sanitize_line(server.remove_secrets(text), SERVER_MESSAGE_CHARS_MAX).rstrip(".")
    quoted = f"{status}: {detail}" if detail else str(status)
    kind = _classify_response(status, codes, text, has_error=isinstance(error, dict | str))
    if kind == "login" and status == 401:  # its message may repeat a part of the key
        quoted = str(status)
    problem, next_step = _describe_error(kind, endpoint, server, status)
    return EndpointFailure(
        kind=kind, message=f"{server.label} {problem} ({quoted})", next_step=next_step
    )


def _classify_response(
    status: int, codes: set[str], text: str, *, has_error: bool
) -> ClientErrorKind:
    if status == 402 or "insufficient_quota" in codes:
        return "credit"
    if status == 429:
        return "limit"
    if "model_not_found" in codes or (status == 404 and has_error and "model" in text.lower()):
        return "no_model"
    if status in {401, 403}:
        return "login"
    is_too_long = codes & {"context_length_exceeded", "exceed_context_size_error"}
    if is_too_long or status == 413 or classify_error(text) == "too_long":
        return "too_long"
    return "busy" if status == 408 or status >= 500 else "failed"


def _describe_error(
    kind: ClientErrorKind, endpoint: ModelEndpoint, server: ServerAddress, status: int
) -> tuple[str, str]:
    """Return what `server` has done, and the next step."""
    provider, variable = endpoint.provider, endpoint.key_variable
    wrong_address = (
        "is not a chat-completions API",
        f"Correct {provider.url_variable} or the agent's --base-url, which usually ends in /v1.",
    )
    descriptions = {
        "credit": ("has no credit left for this key", "Add credit, or raise the spending limit."),
        "limit": ("is at its rate limit", "Try again later."),
        "busy": ("has failed or is overloaded", "Try again later, or read the server's log."),
        "no_model": (f"has no model {endpoint.model}", "Name a model that the server lists."),
        "login": (f"rejected the key in {variable}", f"Set {variable} to a key for that server."),
        "too_long": (
            "refused a prompt that does not fit the model's context",
            _advise_larger_context(is_ollama=provider == OLLAMA),
        ),
        "failed": ("refused the request", "Correct the agent's model or options."),
    }
    if kind == "no_model" and provider == OLLAMA:
        pull = f"ollama pull {shlex.quote(endpoint.model)}"
        return descriptions[kind][0], f"Run `{pull}`, or name a model from `ollama list`."
    if kind == "login" and not server.key:
        return "needs a key", f"Set {variable or provider.key_variable} to a key for that server."
    if kind == "failed" and (status < 400 or status in {404, 405}):
        return wrong_address
    return descriptions[kind]


def explain_missing_server(
    endpoint: ModelEndpoint, server: ServerAddress, reason: str
) -> EndpointFailure:
    """Return the failure for a `server` that could not be reached, because of `reason`."""
    start = "Start it with `ollama serve`" if endpoint.provider == OLLAMA else "Start it"
    setting = "the agent's --base-url" if endpoint.base_url else endpoint.provider.url_variable
    return EndpointFailure(
        kind="lost",
        message=f"cannot reach the server at {server.label} ({server.remove_secrets(reason)})",
        next_step=f"{start}, or name the right one in {setting}.",
    )


# --- the transcript ------------------------------------------------------------------------------


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    reply = msgspec.convert(event, prepare_type(EndpointReply))
    if reply.model:
        reader.update_summary(model=reply.model)
    if reply.tokens:
        reader.record_step_usage(None, reply.tokens)
    failure = reply.failure
    if failure is None:
        return reader.record_message(reply.text)
    reader.record_tool_output(reply.text)  # a transcript shows it, but not as the model's message
    return reader.record_error(failure.text, failure.kind, failure.until_ms)


OUTPUT_FORMAT = OutputFormat(parse_event=_parse_event)
"""The log of an endpoint's run has one `EndpointReply` on each line."""
