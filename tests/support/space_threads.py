"""Fails a test in which an event loop and another thread use the same open space.

A space has one connection to each database. Two threads that share it collide only if one starts a
transaction within the other's, which a test would see once in thousands of runs.
"""

from __future__ import annotations

import asyncio
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from functools import wraps
from weakref import WeakKeyDictionary

import pytest

from waggle.core.log.space import LocalSpace
from waggle.interfaces.space_handle import SpaceHandle

FRAMES_SHOWN_MAX = 12


@contextmanager
def forbid_shared_spaces() -> Iterator[None]:
    """Fail if a thread reads or writes a space that a running loop in another thread has used."""
    owners = WeakKeyDictionary()
    stacks = []

    def observe_use(space) -> None:
        thread = threading.get_ident()
        owner_thread, owner_loop = owners.get(space, (thread, None))
        if owner_thread != thread and owner_loop.is_running():
            stacks.append("".join(traceback.format_stack(limit=FRAMES_SHOWN_MAX)))
        elif loop := _find_running_loop():
            owners[space] = thread, loop

    def wrap_method(method):
        @wraps(method)
        def observe_and_call(space, *args, **kwargs):
            observe_use(space)
            return method(space, *args, **kwargs)

        return observe_and_call

    get_space = SpaceHandle.get_space

    def hand_over_space(handle):
        # The Python API lends a handle to one thread at a time, and each loan starts here.
        space = get_space(handle)
        owners.pop(space, None)
        return space

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SpaceHandle, "get_space", hand_over_space)
        for name in ("refresh_view", "write"):
            patch.setattr(LocalSpace, name, wrap_method(getattr(LocalSpace, name)))
        yield
    if stacks:
        pytest.fail(
            "A thread used the space of a running event loop. Do that on the loop, or open "
            f"another space in the thread:\n{stacks[0]}",
            pytrace=False,
        )


def _find_running_loop():
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
