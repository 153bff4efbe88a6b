"""Redirecting search paths, such as PATH and NODE_PATH, that lead to the original by symlinks.

`npm link`, for example, links a global package and its programs to the user's working tree.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
from collections.abc import Iterator

from waggle.isolation.sandbox.relocation import PathMap, find_counterpart

_SEARCH_VARIABLE = re.compile(r"\w*(?:PATH|LIB|_DIRS)")
_ABSOLUTE_PATH = re.compile(r"(?<![^\s\"'=:;&|(])/[^\s\"':;&|()<>$`*?]+")


def list_absolute_paths(command: str) -> list[str]:
    """Return the words in a shell `command` that are absolute paths."""
    return _ABSOLUTE_PATH.findall(command)


def redirect_aliases(command: str, path_map: PathMap) -> str:
    """Replace the absolute paths in a shell `command` that lead to an original by a symlink."""

    def redirect_path(match: re.Match[str]) -> str:
        parent, name = os.path.split(match[0])
        # An interpreter finds its environment from the path by which it was started.
        is_interpreter = name.startswith("python")
        real = (
            f"{os.path.realpath(parent)}/{name}" if is_interpreter else os.path.realpath(match[0])
        )
        return find_counterpart(real, path_map) or match[0]

    return _ABSOLUTE_PATH.sub(redirect_path, command)


class SearchPathRedirector:
    """Redirects the search paths of a race's runs, and reads each directory only once."""

    def __init__(self) -> None:
        self._links: dict[str, dict[str, str]] = {}

    def redirect_variables(
        self, env: dict[str, str], path_map: PathMap, shadows_dir: str
    ) -> dict[str, str]:
        """Return `env` with search paths that lead to the copies.

        A directory with symlinks to an original is preceded by one below `shadows_dir`, in which
        the same names lead to the copy.
        """
        return {
            name: os.pathsep.join(
                redirected
                for entry in value.split(os.pathsep)
                for redirected in self._redirect_entry(entry, path_map, shadows_dir)
            )
            if _SEARCH_VARIABLE.fullmatch(name)
            else value
            for name, value in env.items()
        }

    def _redirect_entry(self, entry: str, path_map: PathMap, shadows_dir: str) -> list[str]:
        if not os.path.isabs(entry) or entry.startswith(f"{os.path.dirname(shadows_dir)}/"):
            return [entry]
        if counterpart := find_counterpart(os.path.realpath(entry), path_map):
            return [counterpart]
        if entry not in self._links:
            self._links[entry] = dict(_iter_symlinks(entry))
        shadow = os.path.join(shadows_dir, hashlib.sha256(os.fsencode(entry)).hexdigest()[:12])
        entries = [entry]
        for name, destination in self._links[entry].items():
            if counterpart := find_counterpart(destination, path_map):
                entries = [shadow, entry]
                os.makedirs(os.path.dirname(os.path.join(shadow, name)), exist_ok=True)
                with contextlib.suppress(FileExistsError):  # from an earlier command of this run
                    os.symlink(counterpart, os.path.join(shadow, name))
        return entries


def _iter_symlinks(directory: str) -> Iterator[tuple[str, str]]:
    """Yield the name and real path of each symlink in `directory` and in its npm scopes."""
    try:
        entries = list(os.scandir(directory))
    except FileNotFoundError, NotADirectoryError, PermissionError:  # nothing is found there
        return
    for entry in entries:
        if entry.is_symlink():
            yield entry.name, os.path.realpath(entry.path)
        elif entry.name.startswith("@"):
            yield from ((f"{entry.name}/{name}", real) for name, real in _iter_symlinks(entry.path))
