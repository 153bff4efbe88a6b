"""A project as one commit has it, together with what the user has installed for it."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath

from waggle.base.utils.globs import compile_globs
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.ecosystems import ECOSYSTEMS, MARKERS, TOOLS
from waggle.testrunner.ecosystems.project_files import (
    Project,
    collect_parent_dirs,
    is_skipped_path,
)
from waggle.testrunner.ecosystems.readers.shell import join_path

_INSTALL_DIRS = frozenset({"node_modules", ".venv", "venv", "env"})
_SETTINGS = compile_globs(
    [
        f"**/{name.lower()}"
        for name in (
            *MARKERS,
            *(name for item in ECOSYSTEMS for name in item.lock_files),
            *(name for tool in TOOLS for name in (*tool.files, *tool.task_files)),
            ".pre-commit-config.yaml",
        )
    ]
)


class CommitProject(Project):
    """Reads files from a commit, because the working tree may hold a change that is not accepted.

    Only installed packages, which no commit has, are looked up in the working tree at `root`.
    """

    def __init__(
        self, files: CommitFiles, root: str, environ: Mapping[str, str], directory: str = ""
    ) -> None:
        super().__init__(root, environ)
        self._files = files
        self._directory = directory

    def _enter_directory(self, name: str) -> Project:
        directory = join_path(self._directory, name)
        return CommitProject(self._files, self.resolve_path(name), self.environ, directory)

    def find_existing(self, *names: str) -> str | None:
        return next(filter(self._has_path, names), None)

    def _has_path(self, name: str) -> bool:
        path = join_path(self._directory, name)
        if path in self._files.entries or self.has_directory(name):
            return True
        is_installed = not _INSTALL_DIRS.isdisjoint(path.split("/"))
        return is_installed and os.path.exists(self.resolve_path(name))

    def has_directory(self, name: str) -> bool:
        path = join_path(self._directory, name)
        return not path or any(entry.startswith(f"{path}/") for entry in self._files.entries)

    def read_text(self, name: str) -> str:
        return self._files.read_text(join_path(self._directory, name))

    def walk_files(self) -> Iterator[str]:
        own = [path for path in self._list_paths() if not is_skipped_path(os.path.dirname(path))]
        return iter(sorted(own, key=lambda path: (path.count("/"), path)))

    def glob(self, pattern: str) -> list[str]:
        paths = self._list_paths()
        if "**" not in pattern:  # this spares matching every file of a large project
            depth = pattern.count("/") + 1
            paths = list({"/".join(path.split("/")[:depth]) for path in paths})
        else:
            paths += collect_parent_dirs(paths)
        return [path for path in paths if PurePosixPath(path).full_match(pattern)]

    def describe_inputs(self) -> list[tuple[str, str]]:
        """Return the blob of each file that was read, each manifest and each tool's settings."""
        entries = self._files.entries
        read = set(self._files.list_read_paths())
        paths = (path for path in entries if path in read or _SETTINGS.fullmatch(path.lower()))
        return [(path, entries[path].blob) for path in sorted(paths)]

    def _list_paths(self) -> list[str]:
        prefix = f"{self._directory}/" if self._directory else ""
        return [
            path.removeprefix(prefix) for path in self._files.entries if path.startswith(prefix)
        ]
