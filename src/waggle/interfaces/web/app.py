"""The routes of the web UI."""

from __future__ import annotations

import os
import traceback
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.middleware import Middleware
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from waggle.base.errors import WaggleError
from waggle.base.unexpected import wrap_unexpected_error
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.named_output import prepare_report
from waggle.interfaces.web import (
    candidate_diffs,
    chain_page,
    compare_page,
    form_body,
    form_reply,
    item_page,
    live_updates,
    log_page,
    pages,
    queue_page,
    race_page,
    running_page,
    table_download,
    table_page,
    task_list_page,
)
from waggle.interfaces.web.auth import AuthMiddleware
from waggle.interfaces.web.public_auth import PublicAuthMiddleware
from waggle.interfaces.web.site import WEB_DIR, PageRequest, PageView, Site

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.types import ASGIApp, Receive, Scope, Send

    from waggle.interfaces.web.passphrase_gate import PassphraseGate
    from waggle.interfaces.web.sign_ins import SignIns

Page: TypeAlias = Callable[[Context, PageRequest], PageView]
PAGES: dict[str, Page] = {
    "/": pages.build_overview_page,
    "/item/{item}": item_page.build_item_page,
    "/next": queue_page.build_queue_page,
    "/diff/{candidate}": candidate_diffs.build_diff_page,
    "/tasks": task_list_page.build_task_list_page,
    "/task/{task}": partial(running_page.add_running_agents, compare_page.build_task_page),
    "/race/{task}": partial(running_page.add_running_agents, race_page.build_race_page),
    "/chain/{task}": chain_page.build_chain_page,
    "/table/{name}": table_page.build_table_page,
    "/follow/{task}/{slot}": running_page.build_news_page,
    "/transcript/{task}/{slot}": race_page.build_transcript_page,
    "/changes/{task}/{slot}": race_page.build_checkpoint_diff_page,
    "/agents": pages.build_agents_page,
    "/facts": pages.build_facts_page,
    "/log": log_page.build_log_page,
}
FORM_BYTES_MAX = form_body.FORM_BYTES_MAX  # the released name
_RETRY_CODES = frozenset({"invalid", "not_allowed"})
"""The errors that a person can correct in the form, such as a wrong passphrase."""
_HTTP_STATUS_BY_CODE = {
    "not_found": 404,
    "ambiguous": 404,
    "invalid": 400,
    "usage": 400,
    "not_allowed": 403,
}


def create_app(site: Site) -> Starlette:
    """Return the ASGI application, wrapped in the access-control middleware."""
    return _create_guarded_app(site, Middleware(AuthMiddleware, secret=site.secret))


def create_public_app(
    site: Site, origin: str, sign_ins: SignIns, gate: PassphraseGate
) -> Starlette:
    """Return the ASGI application for the listener to which the proxy of `origin` forwards."""
    middleware = Middleware(
        PublicAuthMiddleware, site=site, origin=origin, sign_ins=sign_ins, gate=gate
    )
    app = _create_guarded_app(site, middleware)
    app.router.redirect_slashes = False  # it would redirect to the address behind the proxy
    return app


def route_by_listener(local_app: ASGIApp, local_port: int, public_app: ASGIApp) -> ASGIApp:
    """Return an application that gives `local_app` only the requests that reach `local_port`."""

    async def route_request(scope: Scope, receive: Receive, send: Send) -> None:
        # This is the address of the socket, which no header can change.
        _, port = scope.get("server") or (None, None)
        app = local_app if port == local_port else public_app
        await app(scope, receive, send)

    return route_request


def _create_guarded_app(site: Site, access_control: Middleware) -> Starlette:
    static = StaticFiles(directory=os.path.join(WEB_DIR, "static"))
    routes = [
        *(
            Route(path, _create_endpoint(site, page), methods=["GET"])
            for path, page in PAGES.items()
        ),
        Route("/do/{name:path}", _submit_form_and_redirect, methods=["POST"]),
        Route("/table/{name}/download", _download_table, methods=["POST"]),
        Route("/live", live_updates.stream_events, methods=["GET"]),
        Mount("/static", static),
    ]
    app = Starlette(routes=routes, middleware=[access_control])
    app.state.site = site
    return app


def _create_endpoint(site: Site, page: Page) -> Callable[[Request], Response]:
    def handle_request(request: Request) -> Response:
        # Read the actions before the data. Otherwise an action that ends in between would be shown
        # as finished on a page that lacks its result, and that page would not reload.
        actions = site.actions.list_running_and_recent(request.query_params.get("action", ""))
        is_public = "public_origin" in request.scope
        render_page = partial(site.render_page, is_public=is_public)
        with site.open_context() as context, prepare_report(context):
            try:
                attention = site.get_attention(context)
            except WaggleError as error:  # every template needs it, even that for errors
                message = f"This page could not be read: {error.message}. Reload it to try again."
                return PlainTextResponse(site.hide_secret(message), 500)
            page_request = PageRequest(
                path=request.path_params,
                query=request.query_params,
                attention=attention,
                is_public=is_public,
            )
            try:
                view = page(context, page_request)
                return HTMLResponse(render_page(context, view, actions), view.status)
            except Exception as error:  # noqa: BLE001 - report a bug like any other error
                view = _build_error_view(error)
            return HTMLResponse(render_page(context, view, actions), view.status)

    return handle_request


def _report_error(error: Exception) -> WaggleError:
    """Return `error` as the user sees it, and print the traceback of a bug."""
    if isinstance(error, WaggleError):
        return error
    traceback.print_exception(error)
    hint = "Please report this bug and include the output of `waggle web`."
    return wrap_unexpected_error(error, hint)


def _build_error_view(cause: Exception) -> PageView:
    error = _report_error(cause)
    return PageView(
        template="error.html",
        title="Something went wrong",
        values={"error": error},
        status=_HTTP_STATUS_BY_CODE.get(error.code, 500),
    )


async def _submit_form_and_redirect(request: Request) -> Response:
    """Run a form's command, then redirect to the page that submitted it, or tell its script."""
    site: Site = request.app.state.site
    public_origin: str | None = request.scope.get("public_origin")
    body = await form_body.read_body(request)
    if body is None:
        return Response(form_body.TOO_LARGE_MESSAGE, 413)
    fields = form_body.parse_fields(body)
    try:
        action = await run_in_threadpool(
            site.actions.submit_form, request.path_params["name"], fields
        )
    except Exception as error:  # noqa: BLE001 - as above
        return await _refuse_form(request, error)
    if form_reply.is_from_script(request):
        return form_reply.build_action_reply(action)
    path = form_body.get_back_path(fields, can_retry=action.error_code in _RETRY_CODES)
    separator = "&" if "?" in path else "?"
    root = public_origin or site.root
    return RedirectResponse(f"{root}{path}{separator}action={action.key}", 303)


async def _download_table(request: Request) -> Response:
    """Return a table's output as a file. It is a POST, so that the guards of a write apply."""
    site: Site = request.app.state.site
    body = await form_body.read_body(request)
    if body is None:
        return Response(form_body.TOO_LARGE_MESSAGE, 413)
    fields = form_body.parse_fields(body)
    try:
        return await run_in_threadpool(
            table_download.build_download, site, request.path_params["name"], fields
        )
    except Exception as error:  # noqa: BLE001 - as above
        return await _refuse_form(request, error)


async def _refuse_form(request: Request, error: Exception) -> Response:
    site: Site = request.app.state.site
    status = 400 if isinstance(error, WaggleError) else 500
    if form_reply.is_from_script(request):
        return form_reply.build_refusal(_report_error(error), status)
    is_public = "public_origin" in request.scope
    html = await run_in_threadpool(_render_error_page, site, error, is_public=is_public)
    return HTMLResponse(html, status)


def _render_error_page(site: Site, error: Exception, *, is_public: bool) -> str:
    view = _build_error_view(error)
    with site.open_context() as context:
        return site.render_page(context, view, site.actions.running, is_public=is_public)
