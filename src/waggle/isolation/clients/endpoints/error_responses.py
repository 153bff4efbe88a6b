"""Reading the error in a response, and explaining it. `classify_error` decides what it means.

Any vendor can be behind `openai:`, so every vendor's form is read from every server. The response
is untrusted.
"""

from __future__ import annotations

import re
import shlex

import msgspec
from msgspec import Struct

from waggle.base.utils.parsing import get_nested, get_table
from waggle.isolation.clients.endpoints.requests import ServerAddress
from waggle.isolation.clients.endpoints.spec import OLLAMA, ModelEndpoint
from waggle.isolation.clients.output.client_errors import ClientErrorKind, classify_error
from waggle.isolation.clients.output.transcript_parser import flatten_output

SERVER_MESSAGE_CHARS_MAX = 300
CLASSIFIED_CHARS_MAX = 4096
IN_FLIGHT_WAIT_MS_MAX = 300_000
"""A 402 that asks for a longer wait is about credit. OpenRouter usually asks for two minutes."""
_UPSTREAM_FAILURE = {"code": "server_error", "message": "finish_reason is error"}
_WORKSPACE_HEADER = "anthropic-workspace-id"
_FAILED_NATIVE_ENDS = frozenset({"error", "network_error"})


class ServerError(Struct, frozen=True, kw_only=True):
    """What a server has sent instead of a reply."""

    kind: ClientErrorKind
    status: int
    """The status of the response, or that of an error inside a response with status 200."""
    message: str
    is_from_api: bool
    """Whether it has the form of an API's error, unlike a proxy's web page."""
    is_about_rate: bool = False
    """Whether the server files it under its rate limits, even if waiting does not help."""
    wait_ms: int | None = None
    """The wait that the headers or the body ask for."""


def parse_json(body: bytes) -> object:
    """Return the JSON value in `body`, or None if it holds something else."""
    try:
        return msgspec.json.decode(body)
    except msgspec.MsgspecError, UnicodeError, RecursionError:  # a proxy may send a web page
        return None


def find_error(document: object) -> object:
    """Return the error in `document`, the body of a response, or None if it has none."""
    document = _get_first(document)  # Gemini puts its errors into an array
    # OpenRouter has sent status 200 by the time that the vendor behind it fails.
    choice = _get_first(get_nested(document, "choices"))
    if error := get_nested(document, "error") or get_nested(choice, "error"):
        return error
    native_end = read_native_end(get_nested(choice, "provider_specific_fields"))
    if get_nested(choice, "finish_reason") == "error" or native_end in _FAILED_NATIVE_ENDS:
        return _UPSTREAM_FAILURE
    return None


def read_native_end(provider_fields: object) -> str:
    """Return the finish reason that a LiteLLM proxy has replaced in a choice, or else ""."""
    reason = get_nested(provider_fields, "native_finish_reason")
    return reason.lower() if isinstance(reason, str) else ""


def read_error(status: int, body: bytes, wait_ms: int | None = None) -> ServerError:
    """Return the error in a response with `status` and `body`, whose headers ask for `wait_ms`."""
    document = parse_json(body)
    error = find_error(document)
    if error is None and status >= 400:  # some servers have the error's fields at the top
        error = document
    message = _read_message(error) or body.decode(errors="replace")
    is_from_api = isinstance(error, dict | str)
    inner_status = str(get_nested(error, "code"))
    if status == 200 and re.fullmatch("[45][0-9]{2}", inner_status):
        status = int(inner_status)
    codes = _list_codes(error)
    classified = message[:CLASSIFIED_CHARS_MAX]
    if not is_from_api and (status < 400 or status == 404):
        classified = ""  # the page at a wrong address can mention anything
    kind = classify_error(classified, status=None if status == 200 else status, codes=codes)
    if wait_ms is None:
        wait_ms = _read_retry_delay_ms(error)
    # OpenRouter reserves credit for the requests in flight. A proxy may have dropped its header.
    is_temporary = wait_ms is not None or "in_flight_budget_exhausted" in codes
    if status == 402 and is_temporary and (wait_ms or 0) <= IN_FLIGHT_WAIT_MS_MAX:
        kind = "limit"
    return ServerError(
        kind=kind or "failed",
        status=status,
        message=message,
        is_from_api=is_from_api,
        is_about_rate=status == 429 or "rate_limit_exceeded" in codes,
        wait_ms=wait_ms,
    )


def _as_list(value: object) -> list[object]:
    return value if isinstance(value, list) else [value]


def _get_first(value: object) -> object:
    return next(iter(_as_list(value)), None)


def _read_message(error: object) -> str:
    # OpenRouter's own message may say only that a provider failed. `raw` is what that one said.
    parts = (error, get_nested(error, "message"), get_nested(error, "metadata", "raw"))
    return ": ".join(part for part in parts if part and isinstance(part, str))


def _list_codes(error: object) -> set[str]:
    """Return the machine-readable names that `error` gives to its cause."""
    metadata = get_table(error, "metadata")
    codes = [get_nested(error, "code"), get_nested(error, "type")]
    codes += [metadata.get("error_type"), metadata.get("reason")]
    for detail in _as_list(get_nested(error, "details")):
        codes += [get_nested(detail, "reason"), get_nested(detail, "error_code")]
    if metadata.keys() & {"reasons", "flagged_input"}:  # OpenRouter's moderation
        codes.append("content_policy_violation")
    return {code.lower() for code in codes if isinstance(code, str)}


def _read_retry_delay_ms(error: object) -> int | None:
    """Return the wait in Google's `RetryInfo`, if `error` has one that can be relied on."""
    wait_ms = None
    for detail in _as_list(get_nested(error, "details")):
        violations = _as_list(get_nested(detail, "violations"))
        if any("PerDay" in str(get_nested(item, "quotaId")) for item in violations):
            return None  # Gemini names a few seconds even when the day's quota is used up
        delay = str(get_nested(detail, "retryDelay"))
        if re.fullmatch(r"[0-9]{1,9}(\.[0-9]{1,9})?s", delay):
            wait_ms = round(float(delay.removesuffix("s")) * 1000)
    return wait_ms


def quote_error(error: ServerError, server: ServerAddress) -> str:
    """Return the status and the message of `error` in one line, without secrets of `server`."""
    if error.kind == "login" and error.status != 403:  # its message may repeat a part of the key
        return str(error.status)
    detail = flatten_output(server.remove_secrets(error.message), SERVER_MESSAGE_CHARS_MAX)
    return f"{error.status}: {detail.rstrip('.')}" if detail else str(error.status)


def describe_error(
    error: ServerError, endpoint: ModelEndpoint, server: ServerAddress
) -> tuple[str, str]:
    """Return what `server` has done, and the next step."""
    kind = error.kind
    provider = endpoint.provider
    variable = server.key_variable or provider.key_variable
    descriptions = {
        "credit": ("has no credit left for this key", "Add credit, or raise the spending limit."),
        "limit": ("is at its rate limit", "Try again later."),
        "busy": ("has failed or is overloaded", "Try again later, or read the server's log."),
        "lost": ("reported a broken connection", "Try again later."),
        "no_model": (f"has no model {endpoint.model}", "Name a model that the server lists."),
        "login": (f"rejected the key in {variable}", f"Set {variable} to a key for that server."),
        "refused": ("refused the content", "Reword the prompt, or use another model."),
        "too_long": (
            "refused a prompt that does not fit the model's context",
            advise_larger_context(is_ollama=provider == OLLAMA),
        ),
        "failed": ("refused the request", "Correct the agent's model or options."),
    }
    problem, next_step = descriptions[kind]
    if kind == "no_model" and provider == OLLAMA:
        pull = f"ollama pull {shlex.quote(endpoint.model)}"
        return problem, f"Run `{pull}`, or name a model from `ollama list`."
    if provider.headers_variable and _WORKSPACE_HEADER in error.message:
        next_step = f"Set {provider.headers_variable} to `{_WORKSPACE_HEADER}: ID`."
        if not endpoint.headers_variable:
            next_step += f" Then add --api-key-env {provider.headers_variable} to the agent."
        return "needs the ID of a workspace for this key", next_step
    if kind == "login" and not endpoint.key_variable:
        return "needs a key", (
            "waggle sent none, because the agent names none. Put that server's key into an "
            "environment variable, and add --api-key-env with the variable's name to the agent's "
            "options, inside its quotes."
        )
    if kind == "login" and not server.key:
        return "needs a key", next_step
    if kind == "too_long" and error.is_about_rate:
        return (
            "refused a request that exceeds its rate limit by itself",
            "Shorten the prompt, lower the agent's --max-tokens, or have the limit raised.",
        )
    is_other_page = error.status < 400 and not error.is_from_api
    if kind == "failed" and (is_other_page or error.status in {404, 405}):
        problem = "is not a chat-completions API"
        next_step = (
            f"Correct {provider.url_variable} or the agent's --base-url, which usually ends in "
            f"{provider.api_path or '/v1'}."
        )
    return problem, next_step


def advise_larger_context(*, is_ollama: bool) -> str:
    """Return the next step for a prompt that does not fit a model's context."""
    if is_ollama:
        return (
            "Restart Ollama with a larger context, as in `OLLAMA_CONTEXT_LENGTH=32768 ollama "
            "serve`, use a model that allows one, or shorten the prompt."
        )
    return "Use a model or a server with a larger context, or shorten the prompt."
