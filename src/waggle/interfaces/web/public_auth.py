"""Access control at the public origin: a read needs a cookie, and a write also the passphrase.

The proxy has a listener of its own, and this middleware sees every request that arrives there. So
no header can make a request local, and no route can forget a check. Signing in and out are the only
requests that it answers itself.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response

from waggle.base.errors import WaggleError
from waggle.interfaces.web import form_reply, sign_in_page
from waggle.interfaces.web.auth import (
    CROSS_ORIGIN_MESSAGE,
    READ_METHODS,
    add_security_headers,
    is_from_origin,
    is_loopback_host,
)
from waggle.interfaces.web.form_body import (
    TOO_LARGE_MESSAGE,
    get_back_path,
    parse_fields,
    read_body,
)
from waggle.interfaces.web.sign_ins import REMEMBERED_MS, SIGN_IN_PATH, SIGN_IN_VALID_MS
from waggle.interfaces.web.site import PageView

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from starlette.types import ASGIApp, Message, Receive, Scope, Send

    from waggle.interfaces.web.passphrase_gate import PassphraseGate
    from waggle.interfaces.web.sign_ins import SignIns, TokenState
    from waggle.interfaces.web.site import Site

SIGN_OUT_PATH = "/sign-out"
COOKIE_MAX_AGE_S = (SIGN_IN_VALID_MS + REMEMBERED_MS) // 1000
"""The cookie outlives its sign-in, or an expired one would look like a missing one."""


def get_cookie_name(origin: str) -> str:
    """Return the name of the cookie. It has the port, because all ports of a host share cookies."""
    port = urlsplit(origin).port
    return "__Host-waggle" if port is None else f"__Host-waggle-{port}"


class PublicAuthMiddleware:
    """Admits the requests of signed-in browsers, and their writes only with the passphrase."""

    def __init__(
        self, app: ASGIApp, site: Site, origin: str, sign_ins: SignIns, gate: PassphraseGate
    ) -> None:
        self._app = app
        self._site = site
        self._origin = origin
        self._sign_ins = sign_ins
        self._gate = gate
        self._cookie_name = get_cookie_name(origin)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request to the application, or answer it."""
        if scope["type"] == "lifespan":
            await self._app(scope, receive, send)
            return
        if scope["type"] != "http":
            await send({"type": "websocket.close"})
            return
        send = add_security_headers(send)
        request = Request(scope, receive)
        response = await run_in_threadpool(self._intercept, request)
        if response is None and request.method not in READ_METHODS:
            body = await read_body(request)
            response = await run_in_threadpool(self._refuse_write, request, body)
            receive = _replay_body(body or b"", receive)
        if response is not None:
            await response(scope, receive, send)
            return
        inner_scope = {
            **scope,
            "public_origin": self._origin,
            "is_still_admitted": lambda: self._get_cookie_state(request) == "valid",
        }
        await self._app(inner_scope, receive, send)

    def _intercept(self, request: Request) -> Response | None:
        """Return the response to `request`, or None if it is a signed-in one for the pages."""
        host = request.headers.get("host", "").lower().removesuffix(":443")
        # Some proxies send the address of this listener instead of the one that the browser used.
        if f"https://{host}" != self._origin and not is_loopback_host(host):
            return PlainTextResponse("The web UI is not available at this address.", 400)
        is_write = request.method not in READ_METHODS
        if is_write and not is_from_origin(request.headers, self._origin):
            return PlainTextResponse(CROSS_ORIGIN_MESSAGE, 403)
        path = request.scope["path"]
        state = self._get_cookie_state(request)
        if path.startswith(SIGN_IN_PATH):
            return self._sign_in(request, path.removeprefix(SIGN_IN_PATH), state)
        if state != "valid":
            return sign_in_page.build_refusal("cookie", state, is_write=is_write)
        if path == SIGN_OUT_PATH and request.method == "POST":
            return self._sign_out(request)
        return None

    def _get_cookie_state(self, request: Request) -> TokenState:
        cookie = request.cookies.get(self._cookie_name, "")
        return self._sign_ins.get_state("cookie", self._origin, cookie)

    def _sign_in(self, request: Request, link_secret: str, cookie_state: TokenState) -> Response:
        """Show or handle the button that signs in. Previews fetch links, so GET uses none up."""
        home = RedirectResponse(f"{self._origin}/", 303)
        state = self._sign_ins.get_state("link", self._origin, link_secret)
        if state != "valid":
            if cookie_state == "valid":  # for example, the button was pressed twice
                return home
            return sign_in_page.build_refusal("link", state)
        if request.method != "POST":
            return sign_in_page.build_invitation()
        try:
            cookie = self._sign_ins.redeem_link(self._origin, link_secret)
        except WaggleError:  # its message has paths, which are not for a stranger
            return sign_in_page.build_storage_error("You were not signed in")
        if cookie is None:  # another request was faster
            return sign_in_page.build_refusal("link", "used")
        # With `strict`, a link from a notification would arrive without the cookie.
        home.set_cookie(
            self._cookie_name, cookie, COOKIE_MAX_AGE_S, secure=True, httponly=True, samesite="lax"
        )
        return home

    def _sign_out(self, request: Request) -> Response:
        try:
            self._sign_ins.revoke_cookie(self._origin, request.cookies[self._cookie_name])
        except WaggleError:
            return sign_in_page.build_storage_error("You are still signed in")
        return RedirectResponse(f"{self._origin}/", 303)

    def _refuse_write(self, request: Request, body: bytes | None) -> Response | None:
        """Return the response that refuses a write, or None if `body` has the passphrase."""
        if body is None:
            return PlainTextResponse(TOO_LARGE_MESSAGE, 413)
        state = self._get_cookie_state(request)  # again, because a body can take long to arrive
        if state != "valid":
            return sign_in_page.build_refusal("cookie", state, is_write=True)
        fields = parse_fields(body)
        try:
            self._gate.require_passphrase(fields.get("passphrase", [""])[0])
        except WaggleError as error:
            if form_reply.is_from_script(request):
                return form_reply.build_refusal(error, _get_status(error), needs_passphrase=True)
            return self._build_retry_page(error, fields)
        return None

    def _build_retry_page(
        self, error: WaggleError, fields: Mapping[str, Sequence[str]]
    ) -> Response:
        """Return a page that explains `error` and can submit `fields` again, as they were typed."""
        kept = [(name, text) for name in fields if name != "passphrase" for text in fields[name]]
        view = PageView(
            template="passphrase.html",
            title="Nothing was done",
            values={"error": error, "fields": kept, "back": get_back_path(fields)},
            status=_get_status(error),
        )
        with self._site.open_context() as context:
            return HTMLResponse(self._site.render_page(context, view, is_public=True), view.status)


def _get_status(error: WaggleError) -> int:
    """Return the HTTP status for an `error` of the passphrase gate."""
    return 429 if error.code == "limit" else 403


def _replay_body(body: bytes, receive: Receive) -> Receive:
    """Return a `receive` that first gives `body`, which has already been read."""
    pending: list[Message] = [{"type": "http.request", "body": body, "more_body": False}]

    async def receive_again() -> Message:
        return pending.pop() if pending else await receive()

    return receive_again
