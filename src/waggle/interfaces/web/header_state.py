"""The few words in the header of every page that say whether work can go on."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from waggle.base.utils.text import format_count
from waggle.core.sync.last_sync import read_last_sync_ms
from waggle.interfaces.commands.attention.reader import Attention
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output.last_sync import find_last_sync
from waggle.interfaces.commands.table_lookup import is_in_personal_store
from waggle.interfaces.web.inbox import format_time_ago
from waggle.workqueue.attention.worker_states import list_worker_states


class HeaderState(Struct, frozen=True):
    """A state, and the color of its dot. It is green only while a worker is alive."""

    text: str
    tone: Literal["on", "warn", "lost", ""] = ""


def read_header_state(context: Context, attention: Attention) -> HeaderState:
    """Return the most important of what this device knows about its workers and its data."""
    if is_in_personal_store(context):  # tables need no worker
        return HeaderState("")
    return _read_project_state(context, attention)


def _read_project_state(context: Context, attention: Attention) -> HeaderState:
    kinds = {item.kind for item in attention.items}
    if "no worker" in kinds:
        return HeaderState("worker ended", "lost")
    if kinds & {"blocked", "worker"}:
        return HeaderState("work is blocked", "lost")
    if "paused" in kinds:
        return HeaderState("work is paused", "warn")
    # A connection to the server does not show that the server has what other devices wrote.
    last_sync = find_last_sync(context)
    if last_sync and not last_sync.is_current:
        return HeaderState(_describe_sync_age(context), "warn")
    alive = sum(worker.state == "alive" for worker in list_worker_states(attention.facts))
    if alive or attention.facts.has_worker:  # an older worker keeps no record
        return HeaderState(f"{format_count(max(alive, 1), 'worker')} alive", "on")
    return HeaderState("no worker here")


def _describe_sync_age(context: Context) -> str:
    synced_ms = read_last_sync_ms(context.space)
    if not synced_ms:
        return "not synced yet"
    return f"last synced {format_time_ago(synced_ms, context.runtime.now_ms())}"
