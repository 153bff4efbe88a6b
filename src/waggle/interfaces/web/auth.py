"""Local access control: a request needs the secret URL, a loopback host and the same origin.

The secret in the URL is new at each start. A cookie would be unsafe, because browsers send the
cookies of 127.0.0.1 to every port and therefore to any development server. For the public
origin, see public_auth.py.
"""

from __future__ import annotations

import re
from hmac import compare_digest
from typing import TYPE_CHECKING

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

_LOOPBACK = re.compile(r"(127\.0\.0\.1|localhost|\[::1\])(:\d{1,5})?")
"""Any port is allowed, because `ssh -L` may forward from a different one."""
_SELF_SOURCE = "'self'"
_CSP_DIRECTIVES = ("script", "style", "img", "connect")
SECURITY_HEADERS = {
    "Content-Security-Policy": "; ".join(
        [
            "default-src 'none'",
            *(f"{kind}-src {_SELF_SOURCE}" for kind in _CSP_DIRECTIVES),
            f"form-action {_SELF_SOURCE}",
            "base-uri 'none'",
            "frame-ancestors 'none'",
        ]
    ),
    # With `no-referrer`, Chromium would submit our own forms with the origin `null`.
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cache-Control": "no-store",
}
READ_METHODS = frozenset({"GET", "HEAD"})
CROSS_ORIGIN_MESSAGE = (
    "Nothing was done, because this request came from another website. Use the buttons on "
    "waggle's own pages."
)


def is_loopback_host(host: str) -> bool:
    """Return whether `host`, the value of a `Host` header, names this machine."""
    return _LOOPBACK.fullmatch(host) is not None


def is_from_origin(headers: Headers, origin: str) -> bool:
    """Return whether the browser's `headers` say that a page of `origin` sent the request."""
    is_same_origin = headers.get("sec-fetch-site", "same-origin") == "same-origin"
    return is_same_origin and headers.get("origin") == origin


def add_security_headers(send: Send) -> Send:
    """Return a `send` that adds those of SECURITY_HEADERS that a response does not set itself."""

    async def send_with_security_headers(message: Message) -> None:
        if message["type"] == "http.response.start":
            headers = MutableHeaders(scope=message)
            for name, value in SECURITY_HEADERS.items():
                headers.setdefault(name, value)
        await send(message)

    return send_with_security_headers


class AuthMiddleware:
    """Admits requests whose path starts with the secret, and strips it from the path."""

    def __init__(self, app: ASGIApp, secret: str) -> None:
        self._app = app
        self._secret = secret.encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request to the application, or reject it."""
        if scope["type"] == "lifespan":
            await self._app(scope, receive, send)
            return
        send_with_security_headers = add_security_headers(send)
        rejection = self._find_rejection(scope)
        if rejection is not None:
            status, reason = rejection
            await PlainTextResponse(reason, status)(scope, receive, send_with_security_headers)
            return
        _, secret, rest = scope["path"].split("/", 2)
        inner_scope = {
            **scope,
            "path": f"/{rest}",
            "root_path": "",
            "raw_path": None,
            "secret": secret,
        }
        await self._app(inner_scope, receive, send_with_security_headers)

    def _find_rejection(self, scope: Scope) -> tuple[int, str] | None:
        """Return the HTTP status and reason for rejecting a request, or None to allow it."""
        headers = Headers(scope=scope)
        host = headers.get("host", "")
        if scope["type"] != "http" or not is_loopback_host(host):
            return 400, "The web UI is available only on 127.0.0.1."
        parts = scope["path"].split("/", 2)
        if len(parts) < 3 or not compare_digest(parts[1].encode(), self._secret):
            return (
                404,
                (
                    "This address lacks the secret part of the web UI's URL. Open the full URL "
                    "that `waggle web` printed when it started."
                ),
            )
        if scope["method"] in READ_METHODS:
            return None
        if not is_from_origin(headers, f"http://{host}"):
            return 403, CROSS_ORIGIN_MESSAGE
        return None
