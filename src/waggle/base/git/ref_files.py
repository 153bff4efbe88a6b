"""Read refs from their files, which takes a small part of the time that starting git does.

This follows gitrepository-layout(5) only as far as the answer is certain, and raises
`NeedsGitError` for the rest: reftable, corrupt files, links and unusual names. Every call reads the
files again, so a ref that has moved is never reported at its old place.

Like git, read a loose ref before `packed-refs`. Git writes that file before it removes a loose ref
that it packs, and removes a deleted ref from that file first.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from functools import lru_cache

from waggle.base.git.locate import NeedsGitError

PACKED_REFS_BYTES_MAX = 256 * 1024
"""About 4,000 refs. In a longer file, git's binary search is faster than reading it all."""
LISTED_LOOSE_REFS_MAX = 100
"""One git process lists more files than this faster."""
_SYMBOLIC_PREFIX = "ref: "
_SYMBOLIC_DEPTH_MAX = 4
_LOOSE_BYTES_MAX = 4096
_PLAIN_NAME = re.compile(r"refs(?:/[\w,+=-]+(?:\.(?!lock(?:/|\Z))[\w,+=-]+)*)+", re.ASCII)
"""A subset of the valid names, which no file system spells in another way."""
_WORKTREE_PREFIXES = ("refs/bisect/", "refs/rewritten/", "refs/worktree/")
"""The refs that each working tree has for itself."""
_OID = re.compile(r"(?!0{40})[0-9a-f]{40}")
_PACKED_ROW = re.compile(rf"({_OID.pattern}) (refs/[^\n]+)\n(?:\^[0-9a-f]{{40}}\n)?|.+", re.DOTALL)
"""Captures one ref, or else consumes the malformed rest."""


class RefFiles:
    """The refs of a repository, as one working tree sees them."""

    def __init__(self, git_dir: str, common_dir: str, environ: Mapping[str, str]) -> None:
        self._common_dir = common_dir
        self._is_linked_worktree = git_dir != common_dir
        self._head = _read_loose_ref(f"{git_dir}/HEAD")  # another backend leaves an invalid one
        has_other_backend = "GIT_REFERENCE_BACKEND" in environ or os.path.exists(
            f"{common_dir}/reftable"
        )
        if self._head is None or has_other_backend:
            raise NeedsGitError

    def resolve(self, name: str) -> tuple[str, str | None]:
        """Follow symbolic refs from `name`. Return the last name, and its id if it exists."""
        for _ in range(_SYMBOLIC_DEPTH_MAX):
            value = self._read_value(name)
            if value is None or not value.startswith(_SYMBOLIC_PREFIX):
                return name, value
            name = value.removeprefix(_SYMBOLIC_PREFIX)
        raise NeedsGitError

    def list_refs(self, patterns: Sequence[str]) -> dict[str, tuple[str, str]]:
        """Return the id and the symbolic target ("" if none) of each ref that matches a pattern."""
        if not patterns or (self._is_linked_worktree and _may_match_worktree_refs(patterns)):
            raise NeedsGitError
        matcher = _compile_patterns(tuple(patterns))
        stems = tuple(pattern.removesuffix("*") for pattern in patterns)
        refs: dict[str, tuple[str, str]] = {}
        for name in filter(matcher.match, self._list_loose_names(stems)):
            last_name, oid = self.resolve(name)
            if oid is None:  # just deleted, or a symbolic ref that leads nowhere
                raise NeedsGitError
            refs[name] = oid, "" if last_name == name else last_name
        packed = self._read_packed_refs()
        for name in filter(matcher.match, packed):
            _require_plain_name(name)
            refs.setdefault(name, (packed[name], ""))
        return dict(sorted(refs.items()))

    def _read_value(self, name: str) -> str | None:
        if name == "HEAD":
            return self._head
        _require_plain_name(name)
        if self._is_linked_worktree and name.startswith(_WORKTREE_PREFIXES):
            raise NeedsGitError
        return _read_loose_ref(f"{self._common_dir}/{name}") or self._read_packed_refs().get(name)

    def _list_loose_names(self, stems: tuple[str, ...]) -> list[str]:
        """Return the names of the ref files that may start with one of `stems`."""
        names, directories = list[str](), ["refs/"]
        while directories:
            directory = directories.pop()
            entries = self._scan_directory(directory, stems)
            if len(names) + len(entries) > LISTED_LOOSE_REFS_MAX:
                raise NeedsGitError
            for entry in entries:
                if entry.is_symlink():
                    raise NeedsGitError
                if entry.is_dir():
                    directories.append(f"{directory}{entry.name}/")
                elif not entry.name.endswith(".lock"):
                    names.append(directory + entry.name)
        return names

    def _scan_directory(self, directory: str, stems: tuple[str, ...]) -> list[os.DirEntry[str]]:
        """Return the entries of `directory` that start with one of `stems` or lead to one."""
        below = [stem.removeprefix(directory) for stem in stems if stem.startswith(directory)]
        steps = {rest.partition("/")[0] for rest in below}
        try:
            with os.scandir(f"{self._common_dir}/{directory}") as entries:
                return [
                    entry
                    for entry in entries
                    if entry.name in steps or (directory + entry.name).startswith(stems)
                ]
        except OSError as error:  # git may have just packed the directory's refs
            raise NeedsGitError from error

    def _read_packed_refs(self) -> Mapping[str, str]:
        content = _read_small_file(f"{self._common_dir}/packed-refs", PACKED_REFS_BYTES_MAX)
        return _parse_packed_refs(content or "")


def _require_plain_name(name: str) -> None:
    if not _PLAIN_NAME.fullmatch(name):
        raise NeedsGitError


def _may_match_worktree_refs(patterns: Sequence[str]) -> bool:
    stems = [pattern.removesuffix("*") for pattern in patterns]
    return any(
        stem.startswith(prefix) or prefix.startswith(stem)
        for stem in stems
        for prefix in _WORKTREE_PREFIXES
    )


@lru_cache
def _compile_patterns(patterns: tuple[str, ...]) -> re.Pattern[str]:
    """Translate patterns of `git for-each-ref`, in which `*` does not match a slash."""
    alternatives = []
    for pattern in patterns:
        stem = pattern.removesuffix("*")
        _require_plain_name(f"{stem}x")
        if pattern.endswith("*"):
            alternatives.append(rf"{re.escape(stem)}[^/]*\Z")
        elif pattern.endswith("/"):
            alternatives.append(re.escape(stem))
        else:
            alternatives.append(rf"{re.escape(stem)}(?:/|\Z)")
    return re.compile("|".join(alternatives))


def _read_small_file(path: str, bytes_max: int) -> str | None:
    """Return the content of a file, or None if there is no file at `path`."""
    try:
        # Git takes a link for a symbolic ref.
        with open(path, "rb", buffering=0, opener=_open_without_following) as file:
            size = os.fstat(file.fileno()).st_size
            if size > bytes_max:
                raise NeedsGitError
            return file.readall().decode("latin-1")
    except FileNotFoundError, IsADirectoryError, NotADirectoryError:
        return None
    except OSError as error:
        raise NeedsGitError from error


def _open_without_following(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW)


def _read_loose_ref(path: str) -> str | None:
    """Return the id or the `ref: NAME` in a ref's file, or None if there is no such file."""
    content = _read_small_file(path, _LOOSE_BYTES_MAX)
    if content is None:
        return None
    value = content.removesuffix("\n")
    if value.startswith(_SYMBOLIC_PREFIX):
        _require_plain_name(value.removeprefix(_SYMBOLIC_PREFIX))
    elif not _OID.fullmatch(value):
        raise NeedsGitError
    return value


@lru_cache(maxsize=4)
def _parse_packed_refs(content: str) -> Mapping[str, str]:
    """Return the refs in `packed-refs`. The cache is keyed by content, so it cannot be stale."""
    header, newline, rest = content.partition("\n")
    has_header = header.startswith("# pack-refs with:") and newline
    rows = _PACKED_ROW.findall(rest if has_header else content)
    refs = {name: oid for oid, name in rows}
    if "" in refs or len(refs) != len(rows):
        raise NeedsGitError
    return refs
