"""Jobs that run beside a worker's loop, and whose exceptions must not be lost."""

from __future__ import annotations

import asyncio
import contextlib
import traceback
from collections.abc import Coroutine, Iterator
from typing import Any

from waggle.base.errors import WaggleError
from waggle.base.unexpected import wrap_unexpected_error


@contextlib.contextmanager
def run_in_background(job: Coroutine[Any, Any, None]) -> Iterator[None]:
    """Run `job` until the block ends, and then raise its exception if it has died."""
    task = asyncio.create_task(job)
    try:
        yield
    finally:
        if not task.cancel():
            task.result()


def to_waggle_error(error: Exception) -> WaggleError:
    """Return `error` in a form that can be reported. An unexpected one names where it arose."""
    if isinstance(error, WaggleError):
        return error
    frame = traceback.extract_tb(error.__traceback__)[-1]
    hint = (
        "This is a bug in waggle. Please run `waggle bug`, and report its output with this "
        f"location: {frame.filename}:{frame.lineno}."
    )
    return wrap_unexpected_error(error, hint)
