"""The error responses of model services, with the status, headers and text that they document."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from msgspec import Struct

RESETS_IN_S = 7200


class ErrorResponse(Struct, frozen=True):
    """An HTTP error response."""

    status: int
    body: Any
    headers: Mapping[str, str]


def build_error_response(protocol: str, name: str, resets: int | None = None) -> ErrorResponse:
    """Return the response with which the service of `protocol` reports the failure `name`.

    `resets` is when a usage limit ends, in Unix seconds.
    """
    resets = resets or int(time.time()) + RESETS_IN_S
    if protocol == "anthropic":
        return _build_anthropic_error(name, resets)
    if protocol == "gemini":
        return _build_gemini_error(name)
    return _build_openai_error(name, resets)


_ANTHROPIC = {
    "key": (401, "authentication_error", "invalid x-api-key"),
    "limit": (
        429,
        "rate_limit_error",
        "This request would exceed your account's rate limit. Please try again later.",
    ),
    "credit": (
        400,
        "invalid_request_error",
        "Your credit balance is too low to access the Anthropic API.",
    ),
    "overload": (529, "overloaded_error", "Overloaded"),
}


def _build_anthropic_error(name: str, resets: int) -> ErrorResponse:
    status, kind, message = _ANTHROPIC[name]
    headers = {}
    if name == "limit":
        headers = {
            "anthropic-ratelimit-unified-status": "rejected",
            "anthropic-ratelimit-unified-reset": str(resets),
            "anthropic-ratelimit-unified-representative-claim": "five_hour",
            "retry-after": str(resets - int(time.time())),
            "x-should-retry": "false",
        }
    return ErrorResponse(
        status, {"type": "error", "error": {"type": kind, "message": message}}, headers
    )


_OPENAI = {
    "key": (
        401,
        "invalid_request_error",
        "invalid_api_key",
        "Incorrect API key provided: dummy.",
    ),
    "limit": (
        429,
        "usage_limit_reached",
        "rate_limit_exceeded",
        "The usage limit has been reached",
    ),
    "credit": (
        429,
        "insufficient_quota",
        "insufficient_quota",
        "You exceeded your current quota, please check your plan and billing details.",
    ),
    "overload": (
        503,
        "server_error",
        "server_is_overloaded",
        "The engine is currently overloaded, please try again later",
    ),
}


def _build_openai_error(name: str, resets: int) -> ErrorResponse:
    status, kind, code, message = _OPENAI[name]
    error: dict[str, Any] = {"message": message, "type": kind, "param": None, "code": code}
    headers = {}
    if name == "limit":
        wait_s = resets - int(time.time())
        error |= {"plan_type": "plus", "resets_at": resets, "resets_in_seconds": wait_s}
        headers = {"retry-after": str(wait_s)}
    return ErrorResponse(status, {"error": error}, headers)


_GEMINI = {
    "key": (400, "INVALID_ARGUMENT", "API key not valid. Please pass a valid API key."),
    "limit": (
        429,
        "RESOURCE_EXHAUSTED",
        "You exceeded your current quota, please check your plan and billing details.",
    ),
    "credit": (403, "PERMISSION_DENIED", "This API method requires billing to be enabled."),
    "overload": (503, "UNAVAILABLE", "The model is overloaded. Please try again later."),
}
_RPC = "type.googleapis.com/google.rpc"
_DETAILS: Mapping[str, list[dict[str, Any]]] = {
    "key": [
        {"@type": f"{_RPC}.ErrorInfo", "reason": "API_KEY_INVALID", "domain": "googleapis.com"}
    ],
    "limit": [
        {
            "@type": f"{_RPC}.QuotaFailure",
            "violations": [
                {"quotaId": "GenerateRequestsPerDayPerProjectPerModel", "quotaValue": "50"}
            ],
        },
        {"@type": f"{_RPC}.RetryInfo", "retryDelay": f"{RESETS_IN_S}s"},
    ],
}


def _build_gemini_error(name: str) -> ErrorResponse:
    status, kind, message = _GEMINI[name]
    details = _DETAILS.get(name, [])
    error = {"code": status, "message": message, "status": kind, "details": details}
    return ErrorResponse(status, {"error": error}, {})
