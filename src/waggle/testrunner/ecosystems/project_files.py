"""Bounded reads of an untrusted project's files."""

from __future__ import annotations

import glob
import os
import re
import shutil
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from itertools import islice
from pathlib import Path

from waggle.base.utils.files import read_first_bytes
from waggle.base.utils.parsing import (
    get_table,
    parse_json,
    parse_toml,
)

CACHED_PATHS_MAX = 200_000
"""A question that is asked about every path of every tree keeps this many answers."""
FILE_BYTES_MAX = 1_000_000
"""Maximum bytes read from one file. Lock files may be larger, but test settings are not."""
FILES_MAX = 20_000
"""Maximum number of files that are searched for tests, shallowest first."""
SOURCES_MAX = 200
"""Maximum number of test files that are read to find their imports."""
_NON_SOURCE_DIRS = frozenset(
    ("node_modules", "site-packages", "target", "build", "dist", "vendor", "third_party", "venv")
)
AUXILIARY_DIR = re.compile(
    r"(?i)(?:^|/)_*(?:tests?|testdata|(?:test[-_]?)?fixtures?|examples?|samples?|demos?|docs?"
    r"|templates?|playgrounds?|bench(?:es|marks?)?|fuzz|vendored|third-party|external|deps)_*(?:/|$)"
)
"""Directories whose packages are data, illustrations or other people's code."""


class Project:
    """A project's files. They are untrusted: reads are bounded and broken files count as empty."""

    def __init__(self, root: str, environ: Mapping[str, str]) -> None:
        self.root = os.path.abspath(root)
        self.environ = environ
        self.ancestors: tuple[Project, ...] = ()
        """The directories through which `enter` reached this one, nearest first."""

    def enter(self, directory: str) -> Project:
        """Return the project in a subdirectory."""
        project = self
        for name in filter(None, directory.split("/")):
            parent, project = project, project._enter_directory(name)
            project.ancestors = (parent, *parent.ancestors)
        return project

    def _enter_directory(self, name: str) -> Project:
        return Project(self.resolve_path(name), self.environ)

    def has_directory(self, name: str) -> bool:
        return os.path.isdir(self.resolve_path(name))

    def glob(self, pattern: str) -> list[str]:
        """Return the paths that match `pattern`, including hidden ones."""
        root = Path(self.root)
        if "**" in pattern:  # unlike `glob`, this does not follow a loop of symbolic links
            return [str(path.relative_to(root)) for path in root.glob(pattern)]
        # And this tolerates a directory that a running build removes.
        return [str(Path(path)) for path in glob.glob(pattern, root_dir=root, include_hidden=True)]

    def resolve_path(self, name: str) -> str:
        return os.path.join(self.root, name)

    def find_existing(self, *names: str) -> str | None:
        """Return the first of the files or directories in `names` that exists, or None."""
        return next((name for name in names if os.path.exists(self.resolve_path(name))), None)

    def read_text(self, name: str) -> str:
        """Return the first `FILE_BYTES_MAX` bytes of a file as text, or "" if it is missing."""
        path = self.resolve_path(name)
        if not os.path.isfile(path):  # reading a pipe would block
            return ""
        try:
            return read_first_bytes(path, FILE_BYTES_MAX).decode(errors="replace")
        except OSError:  # treat an unreadable file as missing
            return ""

    def read_toml_or_json(self, name: str) -> dict[str, object]:
        """Return the content of a TOML or JSON file, or {} if it is malformed."""
        try:
            text = self.read_text(name)
            return get_table(
                parse_json(text or "{}") if name.endswith(".json") else parse_toml(text)
            )
        except ValueError:  # the project's own tools will report it
            return {}

    @cached_property
    def files(self) -> tuple[str, ...]:
        """The project's own files, shallowest first, up to `FILES_MAX`."""
        return tuple(islice(self.walk_files(), FILES_MAX))

    def walk_files(self) -> Iterator[str]:
        """Yield the project's own files, shallowest first."""
        directories = [""]
        for directory in directories:  # breadth first: the list grows during the loop
            try:
                entries = sorted(
                    os.scandir(self.resolve_path(directory)), key=lambda entry: entry.name
                )
            except OSError, ValueError:  # deleted, not readable, or not a path
                continue
            for entry in entries:
                name = os.path.join(directory, entry.name)
                if not entry.is_dir(follow_symlinks=False):
                    yield name
                elif _is_source_dir(entry):
                    directories.append(name)

    def find_program(self, *names: str) -> str | None:
        """Return the first of the programs in `names` that is installed, or None."""
        path = self.environ.get("PATH", os.defpath)
        return next((name for name in names if shutil.which(name, path=path)), None)

    def is_program_installed(self, program: str) -> bool:
        """Return whether `program` is installed. Assume so if the environment is unknown."""
        return not self.environ or self.find_program(program) is not None

    def has_top_level_source(self, *suffixes: str) -> bool:
        """Return whether the root directory directly contains a file with one of `suffixes`."""
        return any(name.endswith(suffixes) for name in self.files if os.sep not in name)


def _is_source_dir(entry: os.DirEntry[str]) -> bool:
    return not (
        is_skipped_path(entry.name) or os.path.exists(os.path.join(entry.path, "pyvenv.cfg"))
    )


def is_skipped_path(directory: str) -> bool:
    """Return whether `directory` is hidden, or holds installed, vendored or built files."""
    return any(name.startswith(".") or name in _NON_SOURCE_DIRS for name in directory.split("/"))


def collect_parent_dirs(paths: Iterable[str]) -> set[str]:
    """Return the directories that contain any of `paths`, excluding the root."""
    innermost = {path[: path.rfind("/") + 1] for path in paths}
    return set().union(*map(list_parent_dirs, innermost))


def list_parent_dirs(path: str) -> set[str]:
    """Return the directories that contain `path`, excluding the root."""
    return {path[:index] for index, char in enumerate(path) if char == "/"}
