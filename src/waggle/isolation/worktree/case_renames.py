"""Changes between paths that the user's disk cannot tell apart, such as `a.md` and `A.md`.

Git describes a rename as a deletion and an addition. If both name the same file on disk, the
deletion would remove the new file, so the pair is applied as an edit followed by a rename.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence

from msgspec import Struct, structs

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.spelling import NameFolder, StoredNames, group_spellings, list_prefixes
from waggle.isolation.worktree.commits import FileChange, format_paths, list_commit_files
from waggle.isolation.worktree.undo_log import Respelling


class CaseRenames(Struct, frozen=True, kw_only=True):
    """A change in which each case-only rename is one edit."""

    files: Sequence[FileChange]
    old_paths: dict[str, str] = {}
    """The path in the base of each renamed file, by its new path."""
    respellings: tuple[Respelling, ...] = ()
    """The files and directories that must be renamed on disk."""


def plan_case_renames(
    repository: Repository,
    repo_root: str,
    commit: str,
    files: Sequence[FileChange],
    fold: NameFolder,
) -> CaseRenames:
    """Pair the deletions and additions in `files` that name the same file in `repo_root`.

    Raises `would_lose` if the change involves two files of `commit` that the disk cannot both hold.
    """
    commit_files = set(list_commit_files(repository, commit))
    spellings = group_spellings(commit_files, fold)
    _require_no_collisions(files, commit_files, spellings, fold)
    names = StoredNames(repo_root)
    deleted = {
        change.path: names.find_spelling(change.path)
        for change in files
        if change.is_deleted and os.path.lexists(os.path.join(repo_root, change.path))
    }
    added = {names.find_spelling(change.path): change.path for change in files if change.is_new}
    old_paths = {added[stored]: path for path, stored in deleted.items() if stored in added}
    changes = {change.path: change for change in files if deleted.get(change.path) not in added}
    originals = {change.path: change for change in files}
    for path, old_path in old_paths.items():
        old = originals[old_path]
        changes[path] = structs.replace(changes[path], old_mode=old.old_mode, old_blob=old.old_blob)
    return CaseRenames(
        files=list(changes.values()),
        old_paths=old_paths,
        respellings=_find_respellings(deleted, spellings, names, fold),
    )


def _find_respellings(
    deleted: Collection[str], spellings: dict[str, set[str]], names: StoredNames, fold: NameFolder
) -> tuple[Respelling, ...]:
    """Return the renames for the `deleted` paths and their parents that have one new spelling."""
    respellings = {}
    for old in {prefix for path in deleted for prefix in list_prefixes(path)}:
        if len(new_spellings := spellings.get(fold(old), set())) == 1:
            (new,), stored = new_spellings, names.find_spelling(old)
            is_renamed = os.path.basename(new) not in map(os.path.basename, (old, stored))
            if is_renamed and names.find_spelling(new) == stored:
                respellings[new] = Respelling(before=os.fsencode(stored), after=os.fsencode(new))
    return tuple(respellings[path] for path in sorted(respellings))


def _require_no_collisions(
    files: Sequence[FileChange],
    commit_files: Collection[str],
    spellings: dict[str, set[str]],
    fold: NameFolder,
) -> None:
    """Raise if writing or deleting one of `files` would destroy another file of the commit."""
    added = {change.path for change in files if change.is_new}
    colliding: set[str] = set()
    for change in files:
        if change.is_deleted:
            twins = spellings.get(fold(change.path), set()) - added
            if kept := {twin for twin in twins if twin in commit_files}:
                colliding |= {change.path, *kept}
            continue
        for prefix in list_prefixes(change.path):
            twins = spellings[fold(prefix)]
            # Directories can share one name on disk without losing a file.
            if len(twins) > 1 and any(twin in commit_files for twin in twins):
                colliding |= twins
    if colliding:
        raise WaggleError(
            "would_lose",
            "this disk ignores case and Unicode normalization, so it cannot keep these paths "
            f"apart: {format_paths(sorted(colliding, key=lambda path: (fold(path), path)))}",
            "Nothing was changed. Apply the candidate in a clone on a case-sensitive disk, or "
            "choose one that gives these files distinct names.",
        )
