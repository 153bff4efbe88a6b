"""Classifying the error messages of clients and of the services behind them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Literal

from msgspec import Struct

ClientErrorKind = Literal[
    "limit", "login", "credit", "busy", "lost", "silent", "no_model", "refused", "too_long",
    "cut_off", "failed",
]  # fmt: skip
"""Why an agent cannot work.

In order: a usage limit, a missing or invalid login, no credit, an overloaded model, a broken
connection, a model that does not respond (detected by the caller), a model that its server
lacks, a refusal, a prompt or conversation that exceeds the model's context, a reply that was cut
off, or any other error.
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

_ERROR_PATTERNS: Mapping[ClientErrorKind, str] = {
    # This comes first, because a number of tokens in such a message can look like an HTTP status.
    "too_long": r"(prompt|input) is too long|context.?(length|window).?exceeded"
    r"|maximum context length|(exceeds?|out of room in) .{0,30}context (window|limit|size)"
    r"|(input|prompt) token count .{0,30}exceeds|input exceeds the maximum length",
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
"""Patterns that classify the error messages of services and clients. The first match wins."""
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


def classify_error(message: str) -> ClientErrorKind | None:
    """Return the kind of error that `message` describes, or None if it describes none.

    Pass only what a client reported as an error. The patterns also match ordinary prose.
    """
    return next(
        (
            kind
            for kind, pattern in _ERROR_PATTERNS.items()
            if re.search(pattern, message, re.IGNORECASE)
        ),
        None,
    )


def describe_outage(kind: str) -> str:
    """Return what an error of a pausing `kind` means, which may be one of a later version."""
    return _OUTAGES.get(kind, "it was unavailable")


def is_error_notice(line: str, own_pattern: str) -> bool:
    """Return whether `line` matches `own_pattern` or a usual form of a fatal error."""
    return re.match(f"{_ERROR_NOTICE}|{own_pattern}", line) is not None
