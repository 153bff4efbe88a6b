"""Makes Python import a run's copy of the project instead of the user's working tree.

An editable install names the working tree by its absolute path, and it can be in any environment:
one of Poetry, Hatch or conda, or the user's site-packages. Without a sandbox that path still leads
to the original. Each run therefore gets this file as `sitecustomize`, with the two paths in a file
beside it. It runs in the project's interpreter, so it imports nothing from waggle and needs only
Python 3.7.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False  # importing `typing` would slow down every interpreter's start
if TYPE_CHECKING:
    from collections.abc import Sequence
    from importlib.machinery import ModuleSpec
    from types import ModuleType

PATHS_FILE = "paths"
"""Holds the real paths of the working tree and of its copy, separated by a null byte."""


def _is_within(path: str, directory: str) -> bool:
    return f"{path}{os.sep}".startswith(f"{directory}{os.sep}")


class ImportRedirector:
    """An import hook that sends every import of an original to the copy."""

    def __init__(self, original: str, copy: str) -> None:
        self._original, self._copy = original, copy
        prefixes = map(os.path.realpath, (sys.prefix, sys.base_prefix))
        # The working tree can contain the interpreter, and even the runs if it is the home.
        kept = (*prefixes, os.path.dirname(copy))
        self._kept = [path for path in kept if path != original and _is_within(path, original)]
        self._finders = [
            finder
            for finder in sys.meta_path
            if hasattr(finder, "find_spec")
            and finder.__module__ not in {"_frozen_importlib", "_distutils_hack", "_virtualenv"}
        ]

    def redirect_path(self, path: str) -> str:
        """Return the copy's counterpart of `path`, or `path` if it is not part of the project."""
        real = os.path.realpath(path)
        if (
            not _is_within(real, self._original)
            or any(_is_within(real, kept) for kept in self._kept)
            or "site-packages" in real[len(self._original) :].split(os.sep)
        ):
            return path
        return self._copy + real[len(self._original) :]

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of a module in the copy, if another finder finds its original."""
        for finder in self._finders:
            spec = finder.find_spec(name, path, target)
            if spec is None or spec.origin is None or not spec.has_location:
                continue
            origin = self.redirect_path(spec.origin)
            if origin == spec.origin:
                return None
            if not os.path.exists(origin):
                raise ModuleNotFoundError(f"No module named {name!r}", name=name)
            from importlib.util import spec_from_file_location

            return spec_from_file_location(name, origin)
        return None


def _redirect_imports(directory: str) -> None:
    with open(os.path.join(directory, PATHS_FILE), "rb") as file:
        redirector = ImportRedirector(*os.fsdecode(file.read()).split("\0"))
    sys.path[:] = map(redirector.redirect_path, sys.path)
    sys.meta_path.insert(0, redirector)


def _run_shadowed_sitecustomize(directory: str) -> None:
    """Run the `sitecustomize` that this one shadows, such as a test reporter's."""
    sys.path[:] = [entry for entry in sys.path if os.path.abspath(entry) != directory]
    own_module = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, own_module)


if __name__ == "sitecustomize":
    _directory = os.path.dirname(os.path.abspath(__file__))
    _redirect_imports(_directory)
    _run_shadowed_sitecustomize(_directory)
