"""The lines in `.git/info/exclude` that hide shared files from git, so that nobody commits them."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.globs import escape_ignore_pattern
from waggle.core.files.disk import is_shareable
from waggle.isolation.onboarding.installer import read_text_file, write_or_delete_file
from waggle.isolation.onboarding.managed_blocks import MarkedLines, UnsafeEditError

_DIRECTORY_PATTERNS = ("[!.]*.md", "[!.]*.txt", "[!.]*/**/[!.]*.md", "[!.]*/**/[!.]*.txt")
"""What is shared in a directory. A negation could expose what the user's own patterns hide."""


def build_exclude_patterns(root: str, shared_paths: Sequence[str]) -> list[str]:
    """Return the ignore patterns for the files that `shared_paths` share below `root`."""
    patterns = []
    for path in shared_paths:
        pattern = escape_ignore_pattern(path)
        if is_shareable(path) and not os.path.isdir(os.path.join(root, path)):
            patterns.append(pattern)
        else:
            patterns += [f"{pattern}/{name}" for name in _DIRECTORY_PATTERNS]
    return patterns


def update_shared_excludes(
    repository: Repository, shared_paths: Sequence[str], warn: Callable[[str], None]
) -> None:
    """Make waggle's lines hide exactly `shared_paths`, or `warn` that this failed."""
    path = os.path.join(repository.common_dir, "info", "exclude")
    patterns = build_exclude_patterns(repository.work_tree or "", shared_paths)
    try:
        _write_patterns(path, patterns)
    except (WaggleError, UnsafeEditError, OSError) as error:
        warn(
            f"waggle could not update {path}, which tells git to ignore the files that you share "
            f"with `waggle share`: {error}. git may therefore list shared files as untracked, or "
            "ignore files that are no longer shared. Fix that problem, and then run `waggle "
            "share` again."
        )


def _write_patterns(path: str, patterns: Sequence[str]) -> None:
    block = MarkedLines(
        begin="# waggle-share:begin",
        end="# waggle-share:end",
        body="\n".join((" (maintained by `waggle share`)", *patterns)),
    )
    before = read_text_file(path)
    if patterns:
        after = block.add(before).text
    elif before is not None:
        after = block.remove(before).text
    else:
        return
    if after == before:
        return
    if before is not None and not os.access(path, os.W_OK):  # replacing it would still succeed
        raise PermissionError(errno.EACCES, "it is read-only")
    write_or_delete_file(path, after)
