"""What to report for an exception that nothing has handled, such as one that an upgrade causes."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from errno import EACCES, EDQUOT, EIO, ENOSPC, EROFS

from waggle.base.errors import InternalError, WaggleError

_PACKAGE_DIR = os.path.dirname(os.path.dirname(__file__))
_REMOVABLE_PACKAGES = ("isolation", "testrunner", "agents", "workqueue", "forge", "interfaces.web")


class ReplacedImportError(InternalError, ImportError):
    """An import failed after an upgrade. A program may be written to catch either base class."""

    def __reduce__(self) -> tuple[type[WaggleError], tuple[str, str, str]]:
        """Keep both base classes on the way out of a process pool."""
        return ReplacedImportError, (self.code, self.message, self.next_step)


def _identify_installation() -> tuple[int, int] | None:
    """Return the identity of the file that holds the version, which every upgrade rewrites."""
    try:
        status = os.stat(os.path.join(_PACKAGE_DIR, "__init__.py"))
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


def _find_deleted_package(error: BaseException) -> str | None:
    """Return the package that `error` did not find, if an installation can do without it."""
    removable = [f"waggle.{package}" for package in _REMOVABLE_PACKAGES]
    if isinstance(error, ModuleNotFoundError) and error.name in removable:
        return error.name
    return None


def _is_own_import(error: ImportError) -> bool:
    """Return whether waggle's code has failed to import waggle's code, rather than a user's."""
    from traceback import walk_tb  # imported lazily: every command loads this module

    frames = [frame for frame, _ in walk_tb(error.__traceback__)]
    modules = [str(frame.f_globals.get("__name__")) for frame in frames]
    packages = [module.partition(".")[0] for module in modules]
    importers = [package for package in packages if package != "importlib"]
    imported = (error.name or "").partition(".")[0]
    return importers[-1] == imported == "waggle"


@contextmanager
def explain_failed_imports() -> Iterator[None]:
    """Raise a WaggleError for an import that fails because files were deleted or replaced."""
    try:
        yield
    except ReplacedImportError:  # an inner block has explained it
        raise
    except ImportError as error:
        if _is_own_import(error) and (_find_deleted_package(error) or _is_installation_replaced()):
            raise wrap_unexpected_error(error, "") from error
        raise


def wrap_unexpected_error(error: BaseException, report_hint: str) -> WaggleError:
    """Convert an uncaught exception into an `in_doubt`, `environment` or `internal` error.

    `report_hint` tells the user how to report an internal error.
    """
    if isinstance(error, OSError) and error.errno in {EACCES, EDQUOT, EIO, ENOSPC, EROFS}:
        location = f" for {error.filename}" if error.filename else ""
        next_step = (
            "Free some disk space or make the directory writable, then run the command again."
        )
        return WaggleError(
            "in_doubt",
            f"a disk operation failed{location}, so the command may have done only part of its "
            f"work: {error.strerror}",
            next_step,
        )
    message = f"{type(error).__name__}: {error}"
    if _is_installation_replaced():
        error_class = ReplacedImportError if isinstance(error, ImportError) else WaggleError
        return error_class(
            "internal",
            f"waggle's files were replaced while this process was running, and then it failed with "
            f"{message}",
            "Restart this process, so that it runs the version that is installed now.",
        )
    if package := _find_deleted_package(error):
        return WaggleError(
            "environment",
            f"this cannot be done, because the Python package {package} is missing from this "
            "installation of waggle",
            "Install waggle again, with all of its packages.",
        )
    return WaggleError("internal", f"an unexpected error occurred: {message}", report_hint)
