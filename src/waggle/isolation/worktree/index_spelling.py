"""Keeping waggle's index of a run exact on a disk that ignores case or Unicode normalization.

There, `git add` misses a rename that changes only the spelling. If a commit has two files that
the disk cannot tell apart, it also records the content of one under the name of the other.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from unicodedata import normalize

from waggle.base.git.subprocess_git import Git
from waggle.base.utils.grouping import group_by
from waggle.base.utils.spelling import (
    NameFolder,
    StoredNames,
    detect_fold,
    group_spellings,
    list_prefixes,
)
from waggle.isolation.worktree.commits import SUBMODULE

_UPDATE_EXACTLY = ("-c", "core.ignorecase=false", "update-index", "-z")


def stage_spelling_changes(git: Git, root: str, base: str) -> list[str]:
    """Stage what `git add` would get wrong in `root`, and return the paths that it must skip."""
    fold = detect_fold(root)
    if fold is None:
        return []
    rows = os.fsdecode(git.run("ls-files", "--stage", "-z")).split("\0")[:-1]
    entries = {path: entry for entry, _, path in (row.partition("\t") for row in rows)}
    files = [path for path, entry in entries.items() if not entry.startswith(SUBMODULE)]
    groups = [twins for twins in group_by(files, fold).values() if len(twins) > 1]
    colliding = {path for twins in groups for path in twins}
    names = StoredNames(root)
    if groups:
        visible = [path for twins in groups for path in _select_visible(twins, root, names)]
        options = ("--remove", "--ignore-skip-worktree-entries", "--stdin")
        git.run(*_UPDATE_EXACTLY, *options, data=_join_paths(visible))
    respelled = {
        path: stored
        for path in files
        if (stored := names.find_spelling(path)) != path
        and path not in colliding
        and os.path.lexists(os.path.join(root, path))
    }
    if respelled:
        _stage_renames(git, base, entries, respelled, fold)
    return sorted(colliding)


def _select_visible(twins: Collection[str], root: str, names: StoredNames) -> Collection[str]:
    """Return the one of `twins` that the disk holds, or all of them if the file was deleted."""
    path = min(twins)
    if not os.path.lexists(os.path.join(root, path)):
        return twins
    stored = names.find_spelling(path)
    # A checkout writes files in index order, so the last one has replaced the others.
    same_name = [twin for twin in twins if os.path.basename(twin) == os.path.basename(stored)]
    return [max(same_name or twins, key=os.fsencode)]


def _stage_renames(
    git: Git, base: str, entries: dict[str, str], respelled: dict[str, str], fold: NameFolder
) -> None:
    """Move index `entries` to their `respelled` paths where the agent, not the disk, chose them."""
    base_files = os.fsdecode(git.run("ls-tree", "-r", "-z", "--name-only", base)).split("\0")[:-1]
    merged_dirs = {
        name
        for paths in (base_files, entries)
        for name, spellings in group_spellings(paths, fold).items()
        if len(spellings) > 1
    }
    setting = git.read_config_value("core.precomposeUnicode", "bool")
    rows = []
    for path, stored in respelled.items():
        new_path = "/".join(
            old
            if fold(prefix) in merged_dirs
            else _choose_name(old, new, precompose=setting == "true")
            for prefix, old, new in zip(
                list_prefixes(path), path.split("/"), stored.split("/"), strict=True
            )
        )
        if new_path != path:
            rows += [f"0 {'0' * len(base)}\t{path}", f"{entries[path]}\t{new_path}"]
    if rows:
        git.run(*_UPDATE_EXACTLY, "--index-info", data=_join_paths(rows))


def _choose_name(indexed: str, stored: str, *, precompose: bool) -> str:
    """Return the name that git should record. With `precompose`, it reads all names as NFC."""
    if not precompose:
        return stored
    composed = normalize("NFC", stored)
    return indexed if composed == normalize("NFC", indexed) else composed


def _join_paths(paths: Iterable[str]) -> bytes:
    return b"".join(os.fsencode(path) + b"\0" for path in paths)
