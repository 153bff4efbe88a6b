"""The URL of the running web UI, so that other commands can print it."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_file, write_private_file
from waggle.base.utils.sqlite import hold_lock

_LOCK = "page"
_FILE = "page.link"


@contextmanager
def publish_web_url(store_dir: str, url: str) -> Iterator[None]:
    """Publish `url` for the duration of the context. If several web UIs run, the first one wins."""
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(store_dir, _LOCK, wait_ms=0))
        except WaggleError:  # another web UI has the lock, or the disk is full; the URL is optional
            yield
            return
        path = os.path.join(store_dir, _FILE)
        write_private_file(path, url)
        stack.callback(_remove_url_file, path)
        yield


def _remove_url_file(path: str) -> None:
    with suppress(OSError):  # the file is ignored without its lock
        os.remove(path)


def get_running_web_url(store_dir: str) -> str | None:
    """Return the URL of the running web UI, or None. A leftover file is ignored."""
    try:
        url = read_file(os.path.join(store_dir, _FILE)).decode()
        with hold_lock(store_dir, _LOCK, wait_ms=0):
            return None
    except FileNotFoundError:
        return None
    except WaggleError as error:
        return url if error.code == "busy" else None
