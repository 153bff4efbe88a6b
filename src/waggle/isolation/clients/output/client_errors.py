"""Classifying the errors of clients, of endpoints, and of the services behind them."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Literal

from msgspec import Struct

ClientErrorKind = Literal[
    "limit", "login", "credit", "busy", "lost", "silent", "no_model", "refused", "too_long",
    "cut_off", "failed",
]  # fmt: skip
"""Why an agent cannot work.

In order: a usage limit, a missing or invalid login, no credit, an overloaded model, a broken
connection, a model that does not respond (detected by the caller), a model that its server
lacks, a refusal, a prompt or conversation that exceeds the model's context or a whole minute's
tokens, a reply that was cut off, or any other error.
"""

_OUTAGES = {
    "limit": "it reported a usage limit",
    "login": "it reported a missing or invalid login",
    "credit": "it reported that it has no credit",
    "busy": "it reported that its model is overloaded",
    "lost": "it reported a broken connection",
    "silent": "its model did not respond",
    "no_model": "its server lacks the model",
}
PAUSING_ERROR_KINDS = frozenset(_OUTAGES)
"""Errors that clear by themselves or that the user can fix, after which the agent can resume."""

_KINDS_BY_CODE: Mapping[str, ClientErrorKind] = {
    "insufficient_quota": "credit",
    "billing_error": "credit",
    "enforced_spend_limit_reached": "credit",
    "api_key_invalid": "login",
    "invalid_api_key": "login",
    "authentication_error": "login",
    "model_not_found": "no_model",
    "context_length_exceeded": "too_long",
    "exceed_context_size_error": "too_long",
    "content_filter": "refused",
    "content_policy_violation": "refused",
    "refusal": "refused",
}
"""The codes of APIs that say more than the status with which they come."""
_KINDS_BY_STATUS: Mapping[int, ClientErrorKind] = {
    401: "login", 402: "credit", 403: "login", 408: "busy", 413: "too_long", 429: "limit",
}  # fmt: skip
_STATEMENTS: Mapping[ClientErrorKind, str] = {
    "too_long": r"request too large\b.{0,200}tokens per",
    "credit": r"credit balance is too low|credits are depleted|key limit exceeded"
    r"|insufficient (credit|funds|balance)|reached your specified (\w+ ){0,2}usage limit"
    r"|(reached|exceeded) (your|its) (\w+ ){0,2}spend(ing)? (cap|limit)",
    "login": r"(incorrect|invalid|pass a valid) api key|api key (is )?(not valid|invalid|expired)"
    r"|api key is not scoped to a workspace|anthropic-workspace-id (is required|header must)",
}
"""Causes for which vendors have no code, and whose status is misleading."""
_OPENING = r"\s*([a-z]+ ){0,4}"
"""What may precede a statement in a response. Later text can be a quotation from the request."""
_UNKNOWN_MODEL = r"\S+ is not a valid model ID|No endpoints found for "
_FULL_CONTEXT = (
    r"(prompt|input) is too long|context.?(length|window).?exceeded"
    r"|maximum context length|(exceeds?|out of room in) .{0,30}context (window|limit|size)"
    r"|(input|prompt) token count .{0,30}exceeds|input exceeds the maximum length"
)
_GOOGLE_RATE_LIMIT = r"resource_exhausted|gemini-api/docs/rate-limits"
_KEYWORDS: Mapping[ClientErrorKind, str] = {
    "credit": r"credit balance|insufficient.?(quota|credit|funds|balance)|billing"
    r"|payment required|quota exceeded|current quota",
    "limit": r"usage.?limit|rate.?limit|hit your .{0,40}limit|exhausted your|too many requests"
    r"|resource.?exhausted|\b429\b",
    "login": r"not logged in|log ?in again|/login|api.?key|unauthori[sz]ed|authenticat"
    r"|token .{0,40}(revoked|expired)|\b401\b",
    "busy": r"overloaded|at capacity|unavailable|server_error|\b(500|502|503|529)\b",
    "lost": r"disconnect|connection|network|econn|timed? ?out|fetch failed|no response"
    r"|(malformed|empty) response|incomplete|terminated|error sending",
    "refused": r"refus|content.?(policy|filter)|safety|violat",
}
"""Words that suggest the cause of an error without a status. The first match wins."""
_ERROR_NOTICE = (
    r"(?:\[[^]]{1,40}\] )?\[?(?:(?:API |Internal )?Error|ERROR)\b|Invalid API key|Not logged in"
    r"|Credit balance is too low|Prompt is too long|You.ve hit your .{0,40}limit"
    r"|Please set an Auth method|No auth type is selected"
    r"|Authentication (?:required|failed)"
)
"""Matches the start of a line in which a client says why it gives up."""


class ClientFailure(Struct, frozen=True, kw_only=True):
    """The reason why a client cannot work."""

    kind: ClientErrorKind
    message: str
    """The client's own error message."""
    until_ms: int | None = None
    """When the client can continue, if it reported that."""


def classify_error(
    message: str, *, status: int | None = None, codes: Collection[str] = ()
) -> ClientErrorKind | None:
    """Return the kind of an error, or None if it is not recognized.

    The evidence counts in this order: the API's `codes`, a statement of the cause in `message`,
    and the HTTP `status`. Only without a status, as from a client, do single words decide. They
    also occur in ordinary prose, so pass only what was reported as an error.
    """
    for code, kind in _KINDS_BY_CODE.items():
        if code in codes:
            return kind
    if status is not None:
        return _classify_response(message, status)
    if "invalid_request_error" in codes:
        return _classify_response(message, 400)
    return _classify_prose(" ".join((message, *sorted(codes))))


def _classify_response(message: str, status: int) -> ClientErrorKind | None:
    for kind, statement in _STATEMENTS.items():
        if re.match(f"{_OPENING}({statement})", message, re.IGNORECASE):
            return kind
    if status in _KINDS_BY_STATUS:
        return _KINDS_BY_STATUS[status]
    if re.match(_UNKNOWN_MODEL, message) or (status == 404 and "model" in message.lower()):
        return "no_model"
    if re.search(_FULL_CONTEXT, message, re.IGNORECASE):
        return "too_long"
    return "busy" if status >= 500 else None


def _classify_prose(message: str) -> ClientErrorKind | None:
    patterns: list[tuple[ClientErrorKind, str]] = [
        ("too_long", _FULL_CONTEXT),  # a number of tokens can look like an HTTP status
        *_STATEMENTS.items(),
        ("limit", _GOOGLE_RATE_LIMIT),  # it is worded like OpenAI's message for no credit
        *_KEYWORDS.items(),
    ]
    for kind, pattern in patterns:
        if re.search(pattern, message, re.IGNORECASE):
            return kind
    return None


def describe_outage(kind: str) -> str:
    """Return what an error of a pausing `kind` means, which may be one of a later version."""
    return _OUTAGES.get(kind, "it was unavailable")


def is_error_notice(line: str, own_pattern: str) -> bool:
    """Return whether `line` matches `own_pattern` or a usual form of a fatal error."""
    return re.match(f"{_ERROR_NOTICE}|{own_pattern}", line) is not None
