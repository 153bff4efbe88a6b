"""The `web` command, which serves the web UI on this machine until Ctrl-C."""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Annotated

from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.core.log.journal import operator_key, web_url
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.operation import operation, opt
from waggle.isolation.sandbox.landlock import hide_own_process

if TYPE_CHECKING:
    from waggle.interfaces.web.site import Site

GRACE_S = 10
"""How long Ctrl-C waits for requests to end. Live updates end at their next poll."""


class WebUiStopped(Model, frozen=True, kw_only=True):
    """The result of `waggle web` after the server has stopped."""

    link: str
    """The URL that it served."""


PageClosed = WebUiStopped  # the released name


def _format_shutdown_message(_result: WebUiStopped) -> Iterator[str]:
    yield "The web UI has stopped. All commands work without it."


@operation(
    "web",
    example="waggle web",
    show=_format_shutdown_message,
    progress_style="events",
    race_refusal="the web UI is only for the operator",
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
) -> WebUiStopped:
    """Open the web UI.

    The web UI shows what needs your attention and lets you review, approve and land candidates.
    """
    on_start: Callable[[Site], None] | None = None
    if demo:
        from waggle.interfaces.web.demo import prepare_web_demo

        context, on_start = prepare_web_demo(context)
    ensure_store(context)
    if not demo:
        _prompt_to_set_key_passphrase(context)
    listener = _open_listener(port)
    secret = context.runtime.entropy(16).hex()
    url = f"http://127.0.0.1:{listener.getsockname()[1]}/{secret}/"
    hide_own_process()  # it may hold a passphrase
    _run_server(context, listener, secret, url, on_start)
    return WebUiStopped(link=url)


def _prompt_to_set_key_passphrase(context: Context) -> None:
    """Prompt on the terminal for a passphrase if the operator key does not have one."""
    with contextlib.suppress(WaggleError):  # the UI works without one
        if context.interactive and not operator_key.has_passphrase(context.environ):
            operator_key.load_private_key(context.environ)


def _open_listener(port: int) -> socket.socket:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError as error:
        raise WaggleError(
            "busy",
            f"cannot listen on port {port}: {os.strerror(error.errno or 0)}",
            "Omit --port to use a free one.",
        ) from error


def _run_server(
    context: Context,
    listener: socket.socket,
    secret: str,
    url: str,
    on_start: Callable[[Site], None] | None,
) -> None:
    import uvicorn  # imported lazily: it takes as long to load as most commands take to run

    from waggle.interfaces.web.app import create_app
    from waggle.interfaces.web.site import Site

    store_dir = context.repository.store_dir
    with (
        contextlib.closing(Site(context, secret)) as site,
        web_url.publish_web_url(store_dir, url),
    ):
        if on_start is not None:
            on_start(site)
        settings = uvicorn.Config(
            create_app(site),
            log_level="warning",
            access_log=False,
            server_header=False,
            timeout_graceful_shutdown=GRACE_S,
        )
        server = uvicorn.Server(settings)
        site.is_stopping = lambda: server.should_exit
        context.emit("page", url)
        with contextlib.suppress(KeyboardInterrupt):  # Ctrl-C is the normal way to stop
            server.run(sockets=[listener])
