"""The `web` command, which serves the web UI on this machine until Ctrl-C."""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Annotated, NamedTuple

from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count
from waggle.core.events import Event
from waggle.core.log.journal import operator_key, web_url
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.commands.table_lookup import use_personal_tables
from waggle.interfaces.web.passphrase_gate import PassphraseGate
from waggle.interfaces.web.public_origin import parse_public_url
from waggle.interfaces.web.sign_ins import LINK_VALID_MINUTES, SignIns
from waggle.isolation.sandbox.landlock import hide_own_process

if TYPE_CHECKING:
    from starlette.types import ASGIApp

    from waggle.interfaces.web.site import Site

GRACE_S = 10
"""How long Ctrl-C waits for requests to end. Live updates end at their next poll."""


class WebUiStopped(Model, frozen=True, kw_only=True, omit_defaults=True):
    """The result of `waggle web` after the server has stopped, or of an option that starts none."""

    link: str
    """The local URL that it served, the link of `--sign-in`, or else nothing."""
    is_sign_in_link: bool = False
    """Whether `link` is that of `--sign-in`."""
    signed_out: int | None = None
    """The number of browsers that were signed out."""
    forgot_public_url: bool = False
    """Whether notifications no longer link to the web UI."""


PageClosed = WebUiStopped  # the released name


class _Listeners(NamedTuple):
    """The sockets of the server. `public` is the one to which the proxy of `origin` forwards."""

    local: socket.socket
    public: socket.socket | None
    origin: str | None


def _format_result(result: WebUiStopped) -> Iterator[str]:
    if result.signed_out is not None:
        browsers = format_count(result.signed_out, "browser")
        yield f"Signed out {browsers}. Earlier sign-in links no longer work."
    if result.forgot_public_url:
        yield "Notifications no longer link to the web UI."
    if result.link and not result.is_sign_in_link:
        yield "The web UI has stopped. All commands work without it."


@operation(
    "web",
    example="waggle web",
    show=_format_result,
    progress_style="events",
    race_refusal="only a person may use the web UI, and not an agent",
)
def web(
    context: Context,
    *,
    port: Annotated[
        int, opt("the port to listen on; 0 picks a free one", "N", minimum=0, maximum=65535)
    ] = 0,
    demo: Annotated[
        bool, opt("create a sample project in which scripted agents vote, race and work")
    ] = False,
    public_url: Annotated[
        str | None,
        opt(
            "also serve the web UI at this https address, such as for a phone; your proxy must "
            "forward it to --port",
            "URL",
        ),
    ] = None,
    sign_in: Annotated[bool, opt("print a new sign-in link for the public URL, and exit")] = False,
    sign_out_all: Annotated[
        bool, opt("sign out every browser at the public URL, and exit")
    ] = False,
    forget_public_url: Annotated[
        bool, opt("sign out every browser, stop linking notifications to the public URL, and exit")
    ] = False,
) -> WebUiStopped:
    """Open the web UI.

    The web UI shows what needs your attention and lets you review, approve and land candidates.

    With `--public-url`, a phone can use it through your own TLS proxy. The phone signs in once with
    a QR code, and every change needs your passphrase. The local URL then has another port.
    """
    if sign_in or sign_out_all or forget_public_url:
        if port or demo or public_url is not None or (sign_in and forget_public_url):
            raise WaggleError(
                "usage",
                "nothing was done: these options cannot be combined",
                "Use --sign-in, --sign-out-all or --forget-public-url without other options.",
            )
        return _manage_sign_ins(
            context, sign_in=sign_in, sign_out=sign_out_all, forget=forget_public_url
        )
    origin = None if public_url is None else _validate_public_options(public_url, port, demo=demo)
    on_start: Callable[[Site], None] | None = None
    if demo:
        from waggle.interfaces.web.demo import prepare_web_demo

        context, on_start = prepare_web_demo(context)
    use_personal_tables(context)
    ensure_store(context)
    if not demo:
        _prompt_to_set_key_passphrase(context)
    if origin is not None:
        operator_key.require_passphrase(context.environ, "the web UI did not start")
    listeners = _open_listeners(port, origin)
    secret = context.runtime.entropy(16).hex()
    url = f"http://127.0.0.1:{listeners.local.getsockname()[1]}/{secret}/"
    hide_own_process()  # it may hold a passphrase
    _run_server(context, listeners, secret, url, on_start)
    return WebUiStopped(link=url)


def _validate_public_options(public_url: str, port: int, *, demo: bool) -> str:
    """Return the origin of `public_url`. Raise `usage` if it cannot be served with the others."""
    origin = parse_public_url(public_url)
    if demo:
        raise WaggleError(
            "usage",
            "the web UI did not start: the demo's passphrase is known to everyone, so the demo "
            "cannot have a public URL",
            "Omit --public-url, or run it without --demo in a project of your own.",
        )
    if not port:
        raise WaggleError(
            "usage",
            "the web UI did not start: --public-url needs the port to which your proxy forwards",
            f"Run `waggle web --port 8321 --public-url {shlex.quote(origin)}` with that port.",
        )
    return origin


def _manage_sign_ins(
    context: Context, *, sign_in: bool, sign_out: bool, forget: bool
) -> WebUiStopped:
    """Change who can use the public URL. A running server notices that at its next request."""
    store_dir = context.space.store_dir
    origin = web_url.read_public_url(store_dir)
    if sign_in and origin is None:
        raise WaggleError(
            "not_found",
            "nothing was done: this clone has no public URL to sign in to",
            "To set one, run `waggle web --port PORT --public-url URL`. That also prints a "
            "sign-in link.",
        )
    sign_ins = SignIns(store_dir, context.runtime.now_ms)
    signed_out = sign_ins.revoke_all() if sign_out or forget else None
    if forget:
        web_url.forget_public_url(store_dir)
    link = ""
    if sign_in and origin is not None:
        link = sign_ins.create_link(origin)
        _emit_sign_in_link(context, link)
    return WebUiStopped(
        link=link, is_sign_in_link=sign_in, signed_out=signed_out, forgot_public_url=forget
    )


def _emit_sign_in_link(context: Context, link: str) -> None:
    message = (
        "To sign in on a phone, scan this code or open the link. "
        f"It works once, within {LINK_VALID_MINUTES} minutes."
    )
    context.on_event(Event(event="sign_in", task="", message=message, url=link))


def _prompt_to_set_key_passphrase(context: Context) -> None:
    """Prompt on the terminal for a passphrase if the operator key does not have one."""
    with contextlib.suppress(WaggleError):  # the UI works without one
        if context.interactive and not operator_key.has_passphrase(context.environ):
            operator_key.load_private_key(context.environ)


def _open_listeners(port: int, origin: str | None) -> _Listeners:
    if origin is None:
        return _Listeners(_open_listener(port, "Omit --port to use a free one."), None, None)
    # A proxy can make its requests look like local ones, so the two must not share a port.
    hint = "Stop the program that uses it, or give --port and your proxy another one."
    public = _open_listener(port, hint)
    return _Listeners(_open_listener(0, "Try again."), public, origin)


def _open_listener(port: int, hint: str) -> socket.socket:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError as error:
        reason = os.strerror(error.errno or 0)
        raise WaggleError("busy", f"cannot listen on port {port}: {reason}", hint) from error


def _run_server(
    context: Context,
    listeners: _Listeners,
    secret: str,
    url: str,
    on_start: Callable[[Site], None] | None,
) -> None:
    import uvicorn  # imported lazily: it takes as long to load as most commands take to run

    from waggle.interfaces.web.app import create_app, create_public_app, route_by_listener
    from waggle.interfaces.web.site import Site

    store_dir = context.repository.store_dir
    with (
        contextlib.closing(Site(context, secret)) as site,
        web_url.publish_web_url(store_dir, url),
    ):
        if on_start is not None:
            on_start(site)
        app: ASGIApp = create_app(site)
        sign_in_link = None
        if listeners.origin is not None:
            sign_ins = SignIns(store_dir, context.runtime.now_ms)
            gate = PassphraseGate(context.environ, system.monotonic_s)
            public_app = create_public_app(site, listeners.origin, sign_ins, gate)
            app = route_by_listener(app, listeners.local.getsockname()[1], public_app)
            sign_in_link = sign_ins.create_link(listeners.origin)
            web_url.save_public_url(store_dir, listeners.origin)
        settings = uvicorn.Config(
            app,
            log_level="warning",
            access_log=False,
            server_header=False,
            proxy_headers=False,
            timeout_graceful_shutdown=GRACE_S,
        )
        server = uvicorn.Server(settings)
        site.is_stopping = lambda: server.should_exit
        context.emit("page", url)
        if sign_in_link is not None:
            _emit_sign_in_link(context, sign_in_link)
        with contextlib.suppress(KeyboardInterrupt):  # Ctrl-C is the normal way to stop
            server.run(sockets=list(filter(None, (listeners.local, listeners.public))))
