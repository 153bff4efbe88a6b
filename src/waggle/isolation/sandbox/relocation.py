"""Making a copy refer to itself instead of the original, in its text files and symlinks."""

from __future__ import annotations

import os
import re
import stat
import threading
from collections.abc import Iterable, Mapping

from waggle.base.utils.debug import log_debug
from waggle.base.utils.files import read_file, translate_write_errors, write_file
from waggle.isolation.sandbox.file_trees import (
    StatsByPath,
    contains_any,
    get_version,
    translate_read_errors,
)

PathMap = Mapping[str, str]
"""The path of each copy, by the path of its original."""
_Findings = dict[str, tuple[tuple[int, ...], bool]]
"""For each file: the version that was read, and whether it mentions a path."""
SCANS_KEPT_MAX = 4096
"""The number of files and directories for which the result of a scan is remembered."""
_PATH_START = re.compile(r"(?<![\w.~@*})-])|(?<=\W-[A-Za-z])|(?<=:-)|(?<=\\[nt])")
"""Matches where an absolute path can begin, which includes `-I/a` and `${X:-/a}`."""
_SOURCE_SUFFIXES = (
    ".js", ".cjs", ".mjs", ".jsx", ".ts", ".tsx", ".vue", ".html", ".map", ".snap", ".py", ".rb",
    ".go", ".rs", ".java", ".kt", ".cs", ".php", ".ex", ".exs", ".md",
)  # fmt: skip


class MentionScanner:
    """Finds the text files that mention a path. It reads a file again only if it has changed."""

    def __init__(self) -> None:
        self._findings: dict[tuple[str, tuple[bytes, ...]], _Findings] = {}
        self._lock = threading.Lock()

    def find_mentions(self, root: str, listing: StatsByPath, paths: Iterable[str]) -> list[str]:
        """Return the entries in the `listing` of `root` that contain any of `paths`."""
        needles = tuple(sorted(set(map(os.fsencode, paths))))
        if not needles:
            return []
        with self._lock, translate_read_errors(root):  # concurrent runs wait for the first scan
            known = self._findings.pop((root, needles), {})
            findings: _Findings = {}
            read_count = 0
            for entry, status in listing.items():
                if stat.S_ISREG(status.st_mode):
                    version, finding = get_version(status), known.get(entry)
                    if finding is None or finding[0] != version:
                        finding = version, contains_any(root + entry, needles, text_only=True)
                        read_count += 1
                    findings[entry] = finding
            self._findings[root, needles] = findings
            if len(self._findings) > SCANS_KEPT_MAX:
                del self._findings[next(iter(self._findings))]
        if read_count:
            log_debug("copies", f"scanned {root}: {read_count} of {len(findings)} files")
        return [entry for entry, (_, has_mention) in findings.items() if has_mention]


def replace_paths(text: str, path_map: PathMap, *, is_source_code: bool = False) -> str:
    """Replace the paths in `text`, longest first. `/a/b` matches neither `/a/bc` nor `./a/b`.

    In source code, a top-level path such as `/app` may well be a URL's. There it is replaced only
    if it is followed by a name that exists in it.
    """
    if not path_map:
        return text
    # A copy may be below its original, and must not be moved a second time.
    complete_map = {**{path: path for path in path_map.values()}, **path_map}
    roots = "|".join(map(re.escape, sorted(complete_map, key=len, reverse=True)))

    def replace_match(match: re.Match[str]) -> str:
        root, child = match[1], match[2]
        is_ambiguous = is_source_code and root.count("/") == 1
        if not _PATH_START.match(text, match.start()) or (
            is_ambiguous and not (child and os.path.lexists(root + child))
        ):
            return root
        return complete_map[root]

    return re.sub(rf"({roots})(?![\w.-])(?=(/[\w.-]+)?)", replace_match, text)


def rewrite_file(path: str, path_map: PathMap) -> None:
    """Replace paths in a text file. Its new timestamp makes build tools redo what depends on it."""
    with translate_write_errors(path):
        try:
            text = read_file(path).decode(errors="surrogateescape")
        except FileNotFoundError:  # the original was removed before it was copied
            return
        new_text = replace_paths(text, path_map, is_source_code=path.endswith(_SOURCE_SUFFIXES))
        if new_text != text:
            mode = stat.S_IMODE(os.stat(path).st_mode)
            os.chmod(path, mode | stat.S_IWUSR)
            write_file(path, new_text.encode(errors="surrogateescape"))
            os.chmod(path, mode)


def find_counterpart(path: str, path_map: PathMap) -> str | None:
    """Return the copy's counterpart of `path`, or None if it is not within an original."""
    for root in sorted((*path_map, *path_map.values()), key=len, reverse=True):
        if f"{path}/".startswith(f"{root}/"):
            return path_map[root] + path[len(root) :] if root in path_map else None
    return None


def redirect_symlink(original: str, copy: str, path_map: PathMap) -> None:
    """Make the `copy` of the symlink `original` lead to the counterpart of its destination.

    That includes a link that leaves the project and returns through others, as `npm link` creates.
    A relative link to anywhere else becomes absolute, because the copy is in another directory.
    """
    with translate_write_errors(copy):
        try:
            destination = os.readlink(copy)
        except FileNotFoundError:  # the original was removed before it was copied
            return
        parent = os.path.realpath(os.path.dirname(original))
        next_hop = os.path.normpath(os.path.join(parent, destination))
        counterpart = find_counterpart(next_hop, path_map)
        if counterpart == os.path.normpath(os.path.join(os.path.dirname(copy), destination)):
            return
        new_destination = (
            counterpart or find_counterpart(os.path.realpath(next_hop), path_map) or next_hop
        )
        if new_destination != destination:
            directory = os.path.dirname(copy)
            os.chmod(directory, os.stat(directory).st_mode | stat.S_IWUSR)
            os.remove(copy)
            os.symlink(new_destination, copy)
