"""Live updates over server-sent events. They change numbers and states, never prose.

A running agent's transcript is the exception: page.js appends to it in a box of fixed size.
Only a visible page subscribes. Numbers are updated in place, the text that the user is reading does
not move, and a notice offers to load anything new.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

import msgspec
from starlette.concurrency import run_in_threadpool
from starlette.responses import StreamingResponse

from waggle.interfaces import system
from waggle.interfaces.web import inbox, race_page, running_page, table_page
from waggle.interfaces.web.header_state import read_header_state
from waggle.interfaces.web.site import Site, count_accepted_entries

if TYPE_CHECKING:
    from starlette.requests import Request

POLL_INTERVAL_S = 1.0


def _collect_live_values(
    site: Site, race_task: str, table: str, input_id: str
) -> dict[str, object]:
    with site.open_context() as context:
        attention = site.get_attention(context)
        running = site.actions.running
        return {
            **(race_page.collect_live_values(context, race_task) if race_task else {}),
            **(table_page.collect_live_values(context, table, input_id) if table else {}),
            **running_page.collect_live_values(context),
            "mark": count_accepted_entries(context.space.view.get_accepted_heads()),
            "needed": len(attention.inbox_items),
            "heading": inbox.format_heading(len(attention.inbox_items)),
            "state": read_header_state(context, attention),
            "trials": site.actions.compute_trials_version(),
            "actions": {
                action.key: (system.now_ms() - action.started_ms) // 1000 for action in running
            },
        }


async def stream_events(request: Request) -> StreamingResponse:
    """Send a page its live values whenever they change."""
    site: Site = request.app.state.site
    race_task = request.query_params.get("race", "")
    table = request.query_params.get("table", "")
    input_id = request.query_params.get("input", "")
    # A sign-in can expire or be revoked while its stream is open.
    is_still_admitted = request.scope.get("is_still_admitted", lambda: True)

    async def generate_events() -> AsyncIterator[bytes]:
        last = b""
        yield b"retry: 1000\n\n"
        while not site.is_stopping() and not await request.is_disconnected():
            values = await run_in_threadpool(_collect_live_values, site, race_task, table, input_id)
            if not await run_in_threadpool(is_still_admitted):
                return
            current = site.hide_secret(msgspec.json.encode(values).decode()).encode()
            yield b": \n\n" if current == last else b"data: %s\n\n" % current
            last = current
            await asyncio.sleep(POLL_INTERVAL_S)

    return StreamingResponse(generate_events(), media_type="text/event-stream")
