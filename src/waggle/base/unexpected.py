"""What to report for an exception that nothing has handled, such as one that an upgrade causes."""

from __future__ import annotations

import os
from errno import EACCES, EDQUOT, EIO, ENOSPC, EROFS

from waggle.base.errors import WaggleError


def _identify_installation() -> tuple[int, int] | None:
    """Return the identity of the file that holds the version, which every upgrade rewrites."""
    package_dir = os.path.dirname(os.path.dirname(__file__))
    try:
        status = os.stat(os.path.join(package_dir, "__init__.py"))
    except OSError:  # it is being replaced, or has been uninstalled
        return None
    return status.st_ino, status.st_mtime_ns


_INSTALLATION_AT_START = _identify_installation()


def _is_installation_replaced() -> bool:
    """Return whether a module that is imported now may belong to another version of waggle."""
    return _identify_installation() != _INSTALLATION_AT_START


def needs_restart(error: WaggleError) -> bool:
    """Return whether `error` may come from mixing two versions' code, which no retry undoes."""
    return error.code == "internal" and _is_installation_replaced()


def wrap_unexpected_error(error: BaseException, report_hint: str) -> WaggleError:
    """Convert an uncaught exception into an `in_doubt` disk error or an `internal` error.

    `report_hint` tells the user how to report an internal error.
    """
    if isinstance(error, OSError) and error.errno in {EACCES, EDQUOT, EIO, ENOSPC, EROFS}:
        location = f" for {error.filename}" if error.filename else ""
        next_step = (
            "Free some disk space or make the directory writable, then run the command again."
        )
        return WaggleError(
            "in_doubt",
            f"disk operation failed{location} and may be incomplete: {error.strerror}",
            next_step,
        )
    message = f"{type(error).__name__}: {error}"
    if _is_installation_replaced():
        return WaggleError(
            "internal",
            f"waggle's files were replaced while this process was running, and then it failed with "
            f"{message}",
            "Restart this process, so that it runs the version that is installed now.",
        )
    return WaggleError("internal", message, report_hint)
