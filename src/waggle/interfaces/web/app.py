"""The routes of the web UI."""

from __future__ import annotations

import os
import traceback
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, TypeAlias
from urllib.parse import parse_qs

from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.middleware import Middleware
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from waggle.base.errors import WaggleError, wrap_unexpected_error
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.named_output import use_cached_names
from waggle.interfaces.web import (
    chain_page,
    compare_page,
    live_updates,
    log_page,
    pages,
    race_page,
    running_page,
)
from waggle.interfaces.web.auth import AuthMiddleware
from waggle.interfaces.web.site import WEB_DIR, PageRequest, PageView, Site

if TYPE_CHECKING:
    from starlette.requests import Request

Page: TypeAlias = Callable[[Context, PageRequest], PageView]
PAGES: dict[str, Page] = {
    "/": pages.build_overview_page,
    "/next": pages.build_merge_queue_page,
    "/tasks": pages.build_task_board_page,
    "/task/{task}": partial(running_page.add_running_agents, compare_page.build_task_page),
    "/race/{task}": partial(running_page.add_running_agents, race_page.build_race_page),
    "/chain/{task}": chain_page.build_chain_page,
    "/follow/{task}/{slot}": running_page.build_news_page,
    "/transcript/{task}/{slot}": race_page.build_transcript_page,
    "/changes/{task}/{slot}": race_page.build_checkpoint_diff_page,
    "/agents": pages.build_agents_page,
    "/facts": pages.build_facts_page,
    "/log": log_page.build_log_page,
}
FORM_BYTES_MAX = 1 << 20
_HTTP_STATUS_BY_CODE = {
    "not_found": 404,
    "ambiguous": 404,
    "invalid": 400,
    "usage": 400,
    "not_allowed": 403,
}


def create_app(site: Site) -> Starlette:
    """Return the ASGI application, wrapped in the access-control middleware."""
    static = StaticFiles(directory=os.path.join(WEB_DIR, "static"))
    routes = [
        *(
            Route(path, _create_endpoint(site, page), methods=["GET"])
            for path, page in PAGES.items()
        ),
        Route("/do/{name:path}", _submit_form_and_redirect, methods=["POST"]),
        Route("/live", live_updates.stream_events, methods=["GET"]),
        Mount("/static", static),
    ]
    auth_middleware = Middleware(AuthMiddleware, secret=site.secret)
    app = Starlette(routes=routes, middleware=[auth_middleware])
    app.state.site = site
    return app


def _create_endpoint(site: Site, page: Page) -> Callable[[Request], Response]:
    def handle_request(request: Request) -> Response:
        # Read the actions before the data. Otherwise an action that ends in between would be shown
        # as finished on a page that lacks its result, and that page would not reload.
        actions = site.actions.list_running_and_recent(request.query_params.get("action", ""))
        with site.open_context() as context, use_cached_names(context):
            page_request = PageRequest(
                path=request.path_params,
                query=request.query_params,
                needs=site.get_attention_items(context),
            )
            try:
                view = page(context, page_request)
                return HTMLResponse(site.render_page(context, view, actions), view.status)
            except Exception as error:  # noqa: BLE001 - report a bug like any other error
                view = _build_error_view(error)
            return HTMLResponse(site.render_page(context, view, actions), view.status)

    return handle_request


def _build_error_view(error: Exception) -> PageView:
    if not isinstance(error, WaggleError):
        traceback.print_exception(error)
        hint = "Please report this bug and include the output of `waggle web`."
        error = wrap_unexpected_error(error, hint)
    return PageView(
        template="error.html",
        title="Something went wrong",
        values={"error": error},
        status=_HTTP_STATUS_BY_CODE.get(error.code, 500),
    )


async def _submit_form_and_redirect(request: Request) -> Response:
    """Run a form's command, then redirect to the page that submitted it."""
    site: Site = request.app.state.site
    data = b""
    async for chunk in request.stream():
        data += chunk
        if len(data) > FORM_BYTES_MAX:
            return Response("The form is too large. Nothing was done.", 413)
    fields = parse_qs(data.decode(errors="replace"), keep_blank_values=True)
    try:
        action = await run_in_threadpool(
            site.actions.submit_form, request.path_params["name"], fields
        )
    except Exception as error:  # noqa: BLE001 - as above
        status = 400 if isinstance(error, WaggleError) else 500
        return HTMLResponse(await run_in_threadpool(_render_error_page, site, error), status)
    back = (fields.get("back") or ["/"])[0]
    path = back if back.startswith("/") and not back.startswith("//") else "/"
    separator = "&" if "?" in path else "?"
    return RedirectResponse(f"{site.root}{path}{separator}action={action.key}", 303)


def _render_error_page(site: Site, error: Exception) -> str:
    with site.open_context() as context:
        return site.render_page(context, _build_error_view(error), site.actions.running)
