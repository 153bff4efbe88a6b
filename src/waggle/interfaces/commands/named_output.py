"""Supplies the devices' names and the current time to the output that people read."""

from __future__ import annotations

import functools
import sqlite3
import threading
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.base.actions import format_lines
from waggle.base.errors import WaggleError
from waggle.core.log.format.device_labels import show_device_names
from waggle.interfaces.commands.local_time import use_current_time

if TYPE_CHECKING:
    from waggle.interfaces.commands.context import Context
    from waggle.interfaces.commands.operation import AnyOperation


def load_device_names(context: Context) -> Mapping[str, str]:
    """Return the names in the view as it is. Updating it would slow a write and could fail."""
    if not context.has_open_space:
        return {}
    from waggle.core.state.device_names import load_shown_names

    space = context.space
    try:
        return load_shown_names(space.snapshots.get_snapshot(space.view.db, space.replica))
    except WaggleError, sqlite3.Error:  # a label must not hide the result or the real error
        return {}


def use_current_names(context: Context) -> AbstractContextManager[None]:
    """Show names in the messages of a running command, which may outlast a name or a trust."""
    owner = threading.get_ident()

    def load_in_owning_thread() -> Mapping[str, str]:
        if threading.get_ident() != owner:  # a space belongs to one thread
            return {}
        return load_device_names(context)

    return show_device_names(load_in_owning_thread)


@contextmanager
def prepare_report(context: Context) -> Iterator[None]:
    """Show names in one report or page, loaded at most once, and today's times without a date."""
    load_names = functools.cache(lambda: load_device_names(context))
    with show_device_names(load_names), use_current_time(context.runtime.now_ms()):
        yield


def format_result(context: Context, operation: AnyOperation, result: Struct) -> list[str]:
    """Return the lines that show `result`. Call it before `context` is closed."""
    with prepare_report(context):
        return list(format_lines(operation.show(result)))
