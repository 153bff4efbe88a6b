"""Glob matching for repository paths, with the syntax that users write in tasks.

A glob is matched against a whole path as git prints it: relative to the root, with ``/``.

- ``*`` matches any characters except ``/``, and ``?`` matches one. ``[abc]``, ``[a-z]`` and
  ``[!abc]`` are character classes.
- ``**`` as a whole segment matches zero or more directories, or everything inside if it is last.
- A trailing ``/`` matches the directory's contents. A leading ``/`` is ignored.
- A glob matches at any depth only if it starts with ``**/``, like git's ``:(glob)``.

A lower-case glob is case-insensitive, because macOS and Windows load ``ConfTest.py`` as
``conftest.py``. A glob with capitals is case-sensitive, because ``*Test.java`` must not protect
``latest.java``. Both sides are normalized to Unicode NFC, as on macOS.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from fnmatch import translate
from functools import lru_cache
from unicodedata import normalize

from waggle.base.utils.spelling import fold_path

_CAPITAL_AFTER_WILDCARD = re.compile(r"[*?\[][^/*?\[A-Z]*[A-Z]")


def filter_matching_paths(paths: Iterable[str], globs: Sequence[str]) -> list[str]:
    """Return the paths that match at least one glob, in their original order.

    Paths are relative to the repository root and use ``/``, as git prints them with ``-z``. The
    running time is at most proportional to the product of the paths, the globs and their lengths.
    Raise ValueError for an empty glob.
    """
    matchers = [_compile_matcher(glob) for glob in globs]
    return [path for path in paths if _matches_any(matchers, path)]


def filter_protected_paths(paths: Iterable[str], globs: Sequence[str]) -> list[str]:
    """Return the paths that match a glob, or that would on a disk that ignores case.

    There, a new `infra/job.yml` is written into `Infra/`. A glob with a capital after a wildcard,
    such as `*Test.java`, stays case-sensitive.
    """
    exact = [_compile_matcher(glob) for glob in globs]
    folded = [
        _compile_matcher(fold_path(glob))
        for glob in globs
        if not _CAPITAL_AFTER_WILDCARD.search(glob)
    ]
    return [
        path for path in paths if _matches_any(exact, path) or _matches_any(folded, fold_path(path))
    ]


def compile_globs(globs: Sequence[str]) -> re.Pattern[str]:
    """Compile globs into one regex for whole paths, which matches about fifty times faster.

    Use this only for built-in lists, because a glob with many `**` is slow to match.
    """
    any_depth = [glob.removeprefix("**/") for glob in globs if glob.startswith("**/")]
    anchored = [glob for glob in globs if not glob.startswith("**/")]
    parts = (
        *map(_translate_glob, anchored),
        f"(?:.*/)?(?:{'|'.join(map(_translate_glob, any_depth))})",
    )
    return re.compile("|".join(parts), re.DOTALL)


def _translate_glob(glob: str) -> str:
    """Translate a glob into a regular expression for whole paths."""
    regex = re.escape(glob).replace(r"\*\*/", "(?:.*/)?").replace(r"\*\*", ".+")
    regex = regex.replace(r"\*", "[^/]*").replace(r"\[", "[").replace(r"\]", "]")
    return f"(?{'i' if glob == glob.lower() else ''}:{regex})"


def _matches_any(matchers: Iterable[Callable[[str], bool]], path: str) -> bool:
    path = normalize("NFC", path)
    return any(matches(path) for matches in matchers)


_GLOBSTAR = None
"""Represents a ``**`` segment, which matches any number of directories."""


_Segment = re.Pattern[str] | None


@lru_cache(maxsize=1024)
def _compile_matcher(glob: str) -> Callable[[str], bool]:
    pattern = normalize("NFC", glob).removeprefix("/")
    if not pattern:
        raise ValueError("An empty glob matches nothing. Omit it, or use ** to match everything.")
    if pattern.endswith("/"):
        pattern += "**"
    flags = re.IGNORECASE if pattern == pattern.lower() else re.NOFLAG
    names = pattern.split("/")
    if names[-1] == "**":
        names.append("*")
    # fnmatch translates a segment into a pattern with atomic groups, which never backtracks.
    segments = [_GLOBSTAR if name == "**" else re.compile(translate(name), flags) for name in names]
    return lambda path: _match_segments(segments, path.split("/"))


def _match_segments(segments: Sequence[_Segment], names: Sequence[str]) -> bool:
    """Return whether `segments` match all of `names`, in at most the product of their lengths."""
    last = segments[-1]
    if last is not _GLOBSTAR and not last.match(names[-1]):
        return False
    # The numbers of leading names that the segments so far can match, in ascending order.
    counts: Sequence[int] = [0]
    for pattern in segments:
        if pattern is not _GLOBSTAR:
            counts = [n + 1 for n in counts if n < len(names) and pattern.match(names[n])]
        elif counts:
            counts = range(counts[0], len(names) + 1)
    return len(names) in counts


def escape_ignore_pattern(path: str) -> str:
    """Return the .gitignore pattern that matches only `path`, relative to the root."""
    return "/" + re.sub(r"([][*?\\ ])", r"\\\1", path)
