"""The URLs of the web UI, so that other commands can print them.

The local URL contains a secret and is valid only while the web UI runs. The public URL contains
none, and is kept while the web UI is stopped, so that a notification can still link to it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.files import (
    read_file,
    remove_if_present,
    translate_write_errors,
    write_private_file,
)
from waggle.base.utils.sqlite import hold_lock

_LOCK = "page"


@contextmanager
def publish_web_url(store_dir: str, url: str) -> Iterator[None]:
    """Publish `url` for the duration of the context. If several web UIs run, the first one wins."""
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(store_dir, _LOCK, wait_ms=0))
        except WaggleError:  # another web UI has the lock, or the disk is full; the URL is optional
            yield
            return
        path = local_files.WEB_URL.get_path(store_dir)
        write_private_file(path, url)
        stack.callback(_remove_url_file, path)
        yield


def _remove_url_file(path: str) -> None:
    with suppress(OSError):  # the file is ignored without its lock
        os.remove(path)


def get_running_web_url(store_dir: str) -> str | None:
    """Return the URL of the running web UI, or None. A leftover file is ignored."""
    try:
        url = read_file(local_files.WEB_URL.get_path(store_dir)).decode()
        with hold_lock(store_dir, _LOCK, wait_ms=0):
            return None
    except FileNotFoundError:
        return None
    except WaggleError as error:
        return url if error.code == "busy" else None


def read_public_url(store_dir: str) -> str | None:
    """Return the origin that `waggle web --public-url` last used in this clone, or None."""
    try:
        return read_file(local_files.PUBLIC_URL.get_path(store_dir)).decode().strip() or None
    except OSError, UnicodeDecodeError:  # a link is optional, so its absence is never an error
        return None


def save_public_url(store_dir: str, origin: str) -> None:
    """Record `origin`, which has no trailing slash, for `read_public_url`."""
    write_private_file(local_files.PUBLIC_URL.get_path(store_dir), origin)


def forget_public_url(store_dir: str) -> None:
    """Remove the recorded origin, if there is one."""
    with translate_write_errors(store_dir):
        remove_if_present(local_files.PUBLIC_URL.get_path(store_dir))
