"""A change as a reviewer's prompt shows it: ordered by what matters, and shortened to fit."""

from __future__ import annotations

import enum
import re
from collections.abc import Collection, Sequence

from waggle.base.git.locate import Repository
from waggle.base.utils.text import format_truncated_list
from waggle.isolation.worktree.diff import build_patch, split_patch_by_file
from waggle.testrunner.changes.generated_files import list_generated_files
from waggle.testrunner.changes.path_classifier import is_test_path

DIFF_CHARS_MAX = 60_000
"""A longer diff is truncated, so that the prompt still fits in a command-line argument."""
FILE_CHARS_MIN = 2000
"""A file's share of a truncated diff is never smaller than this."""


class _FileRole(enum.IntEnum):
    """The kinds of changed files, in the order in which they are shown."""

    EDITED_TEST = 0
    NEW_TEST = 1
    WORK = 2
    GENERATED = 3


def load_prompt_diff(
    repository: Repository,
    change: tuple[str, str],
    edited_tests: Sequence[str] = (),
    chars_max: int = DIFF_CHARS_MAX,
    *,
    is_whole: bool = False,
) -> str:
    """Return the diff of `change`, a base and a commit, for a reviewer. This blocks.

    A reviewer that cannot open the files needs it to be whole, apart from the generated ones.
    """
    patch = build_patch(repository, *change)
    generated = list_generated_files(repository, *change)
    if is_whole:
        chars_max = max(chars_max, _measure_written_files(patch, generated) + FILE_CHARS_MIN)
    return format_diff_tests_first(patch, edited_tests, chars_max, generated)


def _measure_written_files(raw_patch: bytes, generated: Collection[str]) -> int:
    parts = [_decode_part(part) for part in split_patch_by_file(raw_patch)]
    return sum(
        len(part) for part in parts if _find_role(part, (), generated) != _FileRole.GENERATED
    )


def format_diff_tests_first(
    raw_patch: bytes,
    edited_tests: Sequence[str] = (),
    chars_max: int = DIFF_CHARS_MAX,
    generated: Collection[str] = (),
) -> str:
    """Return `raw_patch` with edits to existing tests first, and the `generated` files last.

    If it is too long, the generated files are truncated first, and then the largest ones, so that
    one file cannot hide the others.
    """
    roles = {}
    for raw_part in split_patch_by_file(raw_patch):
        part = _decode_part(raw_part)
        roles[part] = _find_role(part, edited_tests, generated)
    parts = sorted(roles, key=lambda part: roles[part])
    written = [part for part in parts if roles[part] != _FileRole.GENERATED]
    share = _compute_share(written, chars_max)
    shown: list[str] = []
    chars_left = chars_max
    for index, part in enumerate(parts):
        if chars_left <= 0:
            headers = [
                rest.partition("\n")[0].removeprefix("diff --git ") for rest in parts[index:]
            ]
            shown.append(f"[Not shown: {format_truncated_list(headers, 50)}]\n")
            break
        if index == len(written):
            share = _compute_share(parts[index:], chars_left)
        limit = min(chars_left, share)
        if roles[part] == _FileRole.EDITED_TEST:  # The old lines are only here.
            limit = max(limit, chars_left // 2)
        shown.append(part if len(part) <= limit else f"{part[:limit]}\n[This file is truncated.]\n")
        chars_left -= min(len(part), limit)
    return "".join(shown)


def _decode_part(part: bytes) -> str:
    """Return `part` with symbols for the bytes that a model could not see or tell apart."""
    return part.decode(errors="backslashreplace").replace("\0", "\ufffd").replace("\r", "␍")


def _find_role(part: str, edited_tests: Collection[str], generated: Collection[str]) -> _FileRole:
    header = part.partition("\n")[0]
    paths = re.split(r' "?[ab]/', header.replace('"', ""))[1:]
    if any(is_test_path(path) or path in edited_tests for path in paths):
        is_new = part.startswith(f"{header}\nnew file")
        return _FileRole.NEW_TEST if is_new else _FileRole.EDITED_TEST
    if paths and all(path in generated for path in paths):
        return _FileRole.GENERATED
    return _FileRole.WORK


def _compute_share(parts: Sequence[str], chars_max: int) -> int:
    """Return how many characters each of `parts` may keep for all to fit into `chars_max`."""
    share = chars_max
    while share > FILE_CHARS_MIN and sum(min(len(part), share) for part in parts) > chars_max:
        share = max(FILE_CHARS_MIN, share * 9 // 10)
    return share
