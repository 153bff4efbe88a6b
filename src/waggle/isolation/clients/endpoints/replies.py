"""Whether a server's response counts as a model's reply, and otherwise why not.

A status of 200 is not enough: servers also send it for a reply that they have cut off, and for a
reply to only a part of the prompt. The response is untrusted.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
from msgspec import Struct

from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.http_times import read_retry_after_ms
from waggle.base.utils.parsing import get_nested, prepare_type
from waggle.isolation.clients.endpoints import error_responses
from waggle.isolation.clients.endpoints.error_responses import (
    SERVER_MESSAGE_CHARS_MAX,
    advise_larger_context,
    parse_json,
)
from waggle.isolation.clients.endpoints.requests import ServerAddress
from waggle.isolation.clients.endpoints.spec import OLLAMA, ModelEndpoint
from waggle.isolation.clients.endpoints.token_usage import TokenUsage, price_call
from waggle.isolation.clients.output.client_errors import PAUSING_ERROR_KINDS, ClientErrorKind
from waggle.isolation.clients.output.events import ClientEvent, join_texts
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    flatten_output,
)
from waggle.isolation.clients.providers import ALL_HOSTS

TOKEN_LETTERS_MAX = 16
"""A generous bound on the letters and digits in an average token, of which English has four."""
MISSING_TOKENS_MIN = 200
"""A smaller difference between a prompt and the server's count of it proves nothing."""
USUAL_CONTEXT_SIZES = tuple(2**exponent for exponent in range(8, 21))
"""The sizes to assume if Ollama no longer lists a model, because it has unloaded it."""
_OLLAMA_KEPT_TOKENS = 4
_OLLAMA_FINGERPRINT = "fp_ollama"
_NORMAL_ENDS = frozenset(
    {"stop", "eos", "eos_token", "end_turn", "stop_sequence", "complete", "completed"}
)
"""What servers call the end of a whole reply. With any other word, a reply does not count."""
_REFUSED_ENDS = ("content_filter", "refusal")
_REASONING_FIELD = re.compile(r'"(reasoning|thinking|trace)"\s*:')
"""A request for such a field makes some of Anthropic's models refuse."""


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
    priced_as: str | None = None
    """The model whose list price gave that cost, if one did."""
    failure: EndpointFailure | None = None


class _Message(Struct, frozen=True):
    content: str | list[dict[str, Any]] | None = None
    refusal: str | None = None


class _Choice(Struct, frozen=True):
    message: _Message | None = None
    """A reply that a filter has blocked may have none."""
    finish_reason: str | None = None
    provider_specific_fields: object = None


class ChatCompletion(Struct, frozen=True):
    """The parts of a successful response that waggle reads."""

    choices: tuple[_Choice]
    model: str | None = None
    usage: TokenUsage | None = None
    system_fingerprint: str | None = None

    @property
    def prompt_tokens(self) -> int:
        """How much of the prompt the server has read, or 0 if it does not say."""
        return (self.usage or TokenUsage()).prompt_tokens or 0


def parse_completion(body: bytes) -> ChatCompletion | None:
    """Return the chat completion in `body`, or None if it is an error or something else."""
    document = parse_json(body)
    if error_responses.find_error(document):
        return None
    try:
        return msgspec.convert(document, prepare_type(ChatCompletion))
    except msgspec.ValidationError:  # the caller reports the body
        return None


def is_from_ollama(endpoint: ModelEndpoint, completion: ChatCompletion) -> bool:
    """Return whether Ollama has sent `completion`, which `openai:` can reach too."""
    return endpoint.provider == OLLAMA or completion.system_fingerprint == _OLLAMA_FINGERPRINT


def find_context_size(loaded_models: bytes, model: str) -> int | None:
    """Return the context of `model` in Ollama's list of `loaded_models`, if that has it."""
    listed = get_nested(parse_json(loaded_models), "models")
    names = {model.casefold(), f"{model}:latest".casefold()}
    for item in listed if isinstance(listed, list) else ():
        size = get_nested(item, "context_length")
        if str(get_nested(item, "name")).casefold() in names and isinstance(size, int):
            return size or None
    return None


def read_completion(
    endpoint: ModelEndpoint,
    prompt: str,
    completion: ChatCompletion,
    context_size: int | None,
    url: str = "",
) -> EndpointReply:
    """Return the reply in `completion` to `prompt`. `context_size` is in tokens, if it is known."""
    (choice,) = completion.choices
    usage = completion.usage or TokenUsage()
    failure = _detect_cut_prompt(endpoint, prompt, completion, context_size)
    failure = failure or _detect_unfinished_reply(endpoint, prompt, choice)
    price = price_call(endpoint, usage, url)
    return EndpointReply(
        text=_read_text(choice.message or _Message()),
        model=flatten_output(completion.model or "", NAME_CHARS_MAX) or None,
        tokens=usage.billed_tokens or None,
        cost_microusd=price.microusd,
        priced_as=price.priced_as,
        failure=failure or _detect_shifted_context(endpoint, usage, context_size),
    )


def _read_text(message: _Message) -> str:
    """Return what `message` says, without the parts that hold the model's reasoning."""
    if not isinstance(message.content, list):
        return message.content or ""
    parts = [part for part in message.content if part.get("type") == "text"]
    return join_texts([part.get("text") for part in parts if not part.get("thought")])


def _detect_cut_prompt(
    endpoint: ModelEndpoint, prompt: str, completion: ChatCompletion, context_size: int | None
) -> EndpointFailure | None:
    """Return a failure if the server's own count shows that it has dropped a part of `prompt`."""
    usage = completion.usage
    counted = completion.prompt_tokens
    if usage is None or not counted:
        return None
    # Some servers count the cached part of a prompt separately.
    read_at_most = counted + usage.cached_tokens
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
        next_step=advise_larger_context(is_ollama=is_from_ollama(endpoint, completion)),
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


def _detect_unfinished_reply(
    endpoint: ModelEndpoint, prompt: str, choice: _Choice
) -> EndpointFailure | None:
    reason = (choice.finish_reason or "missing").lower()
    if reason == "stop":  # LiteLLM says so for every end that it has no other word for
        reason = error_responses.read_native_end(choice.provider_specific_fields) or reason
    refusal = choice.message.refusal if choice.message else None
    if refusal or reason.startswith(_REFUSED_ENDS):
        detail = flatten_output(refusal or reason, SERVER_MESSAGE_CHARS_MAX)
        next_step = "Reword the prompt, or use another model."
        if field := _REASONING_FIELD.search(prompt):
            next_step = (
                f'Some models refuse to fill a field named "{field[1]}". Call it "explanation", '
                "or use another model."
            )
        message = f"the model refused to reply ({detail})"
        return EndpointFailure(kind="refused", message=message, next_step=next_step)
    if reason in _NORMAL_ENDS:
        return None
    next_step = "Raise the server's limit on a reply, or ask for a shorter one."
    if endpoint.max_tokens is not None:
        next_step = "Raise the agent's --max-tokens, or ask for a shorter reply."
    return EndpointFailure(
        kind="cut_off",
        message=f"the reply was cut off (finish_reason is {flatten_output(reason, 40)}), "
        "so it does not count",
        next_step=next_step,
    )


def _detect_shifted_context(
    endpoint: ModelEndpoint, usage: TokenUsage, context_size: int | None
) -> EndpointFailure | None:
    """Return a failure if Ollama has dropped a part of the prompt to make room for the reply."""
    used = (usage.prompt_tokens or 0) + (usage.completion_tokens or 0)
    if not context_size or used <= context_size + 1:
        return None
    return EndpointFailure(
        kind="cut_off",
        message=f"the reply outgrew the context of {endpoint.model} ({context_size:,} tokens), "
        "which cut off the prompt, so it does not count",
        next_step=advise_larger_context(is_ollama=True),
    )


# --- errors --------------------------------------------------------------------------------------


def read_failure(
    endpoint: ModelEndpoint,
    server: ServerAddress,
    status: int,
    headers: Mapping[str, str],
    body: bytes,
    now_ms: int,
) -> EndpointFailure:
    """Return why `server` has sent no chat completion, and when it wants the next request."""
    error = error_responses.read_error(status, body, read_retry_after_ms(headers, now_ms))
    problem, next_step = error_responses.describe_error(error, endpoint, server)
    until_ms = None
    # Groq names a wait even for a request that will never fit its limit.
    if error.wait_ms is not None and error.kind in PAUSING_ERROR_KINDS:
        until_ms = now_ms + max(0, error.wait_ms)
    return EndpointFailure(
        kind=error.kind,
        message=f"{server.label} {problem} ({error_responses.quote_error(error, server)})",
        next_step=next_step,
        until_ms=until_ms,
    )


def build_failed_reply(
    endpoint: ModelEndpoint, failure: EndpointFailure, body: bytes, url: str = ""
) -> EndpointReply:
    """Return a reply for `failure` with the usage in `body`, since half a reply is billed too."""
    try:
        usage = msgspec.convert(get_nested(parse_json(body), "usage"), prepare_type(TokenUsage))
    except msgspec.ValidationError:  # most errors report none
        return EndpointReply(failure=failure)
    return EndpointReply(
        tokens=usage.billed_tokens or None,
        cost_microusd=price_call(endpoint, usage, url).microusd,
        failure=failure,
    )


def add_usage(reply: EndpointReply, others: Sequence[EndpointReply]) -> EndpointReply:
    """Return `reply` with the tokens and the cost of the `others` that its call has received."""
    billed = (reply, *others)
    tokens = sum(item.tokens or 0 for item in billed)
    costs = [item.cost_microusd for item in billed if item.cost_microusd is not None]
    cost_microusd = sum(costs) if costs else None
    return msgspec.structs.replace(reply, tokens=tokens or None, cost_microusd=cost_microusd)


def explain_missing_server(
    endpoint: ModelEndpoint, server: ServerAddress, reason: str
) -> EndpointFailure:
    """Return the failure for a `server` that could not be reached, because of `reason`."""
    start = "Start it"
    if "CERTIFICATE_VERIFY_FAILED" in reason:
        start = "Set SSL_CERT_FILE to the certificate of the authority that it or your proxy uses"
    elif endpoint.provider == OLLAMA:
        start = "Start it with `ollama serve`"
    elif server.host in ALL_HOSTS:
        start = "Check your network and proxy"
    setting = "the agent's --base-url" if endpoint.base_url else endpoint.provider.url_variable
    return EndpointFailure(
        kind="lost",
        message=f"cannot reach the server at {server.label} ({server.remove_secrets(reason)})",
        next_step=f"{start}, or name the right server in {setting}.",
    )


# --- the transcript ------------------------------------------------------------------------------


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    reply = msgspec.convert(event, prepare_type(EndpointReply))
    if reply.model:
        reader.update_summary(model=reply.model)
    if reply.tokens or reply.cost_microusd is not None:
        reader.record_step_usage(None, TokenCounts(reply.tokens or 0), reply.cost_microusd)
    if reply.priced_as:
        reader.update_summary(priced_as=reply.priced_as)
    failure = reply.failure
    if failure is None:
        return reader.record_message(reply.text)
    reader.record_tool_output(reply.text)  # a transcript shows it, but not as the model's message
    activity = reader.record_error(failure.text, failure.kind, failure.until_ms)
    if failure.kind == "credit" and (error := reader.summary.error):
        # The message of a spending limit names the next month, but the user can raise it today.
        reader.update_summary(error=msgspec.structs.replace(error, until_ms=None))
    return activity


OUTPUT_FORMAT = OutputFormat(parse_event=_parse_event)
"""The log of an endpoint's run has one `EndpointReply` on each line."""
