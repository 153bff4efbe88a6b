"""The commit that a rebase starts from, and the conflicts that its agent has left unresolved."""

from __future__ import annotations

import asyncio
import re
from collections import Counter

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.records.runs import list_rebase_runs
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.scratch import UnmergedEntry
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates
from waggle.isolation.merge.tree_merge import MergeCache, NewCommit, write_commits
from waggle.isolation.worktree import commits
from waggle.testrunner.verdicts.verdict import Evidence

_SEPARATOR = b"======="
_MARKER = re.compile(rb"(?m)^(?:[<>|]{7} [^\r\n]*|<{7}|>{7}|={7})(?=\r?$)")


class AppliedChange(Struct, frozen=True):
    """An earlier change, merged onto another base as far as git can."""

    commit: str
    marked: tuple[str, ...]
    """The files that have conflict markers."""
    unmarked: tuple[str, ...]
    """The other conflicts: deleted, renamed or binary files."""
    unmerged: tuple[UnmergedEntry, ...] = ()
    """The entries that git's index has for the conflicts."""


def apply_change(
    repository: Repository, change: tuple[str, str], base: str
) -> AppliedChange | None:
    """Merge `change` onto `base`, keeping its conflicts. Return None if it cannot be used."""
    try:
        tree = MergeCache(repository).create_memory_tree(base)
        changes, conflicts, unmerged = tree.preview_merge(*change)
    except WaggleError:  # it is damaged, or a history filter has removed it
        return None
    new_commit = NewCommit(
        changes=changes,
        message="earlier progress\n",
        name="waggle",
        email="waggle@localhost",
        at_s=0,
    )
    with_markers = {new.path for new in changes if _MARKER.search(new.data or b"")}
    return AppliedChange(
        write_commits(repository, base, [new_commit])[0].commit if changes else base,
        marked=tuple(path for path in conflicts if path in with_markers),
        unmarked=tuple(path for path in conflicts if path not in with_markers),
        unmerged=unmerged,
    )


async def add_unresolved_conflicts(
    space: LocalSpace, task: str, base: str, commit: str, evidence: Evidence
) -> Evidence:
    """Return `evidence` with the conflicts that `commit` keeps from the rebases of `task`.

    This applies to all later candidates too, because a retry continues from a failed rebase.
    """
    view = space.read_snapshot()
    repository = space.repository
    runs = list_rebase_runs(view, task)
    untouched: set[str] = set()
    for run in runs:
        old = candidates.get_origin(view.db, run.rebases or "")
        old_change = (old.base or "", old.commit or "")
        applied = await asyncio.to_thread(apply_change, repository, old_change, base)
        if applied is None:
            continue
        paths = await asyncio.to_thread(
            list_files_with_markers, repository, old_change, (base, commit), applied
        )
        if paths:
            reason = f"keeps conflict markers in {commits.format_paths(paths)}"
            return replace(evidence, unfinished=evidence.unfinished or reason)
        if command_lines.is_client(run.command):  # a plain command does not start from the merge
            edits = commits.list_file_changes(repository, applied.commit, commit)
            untouched |= set(applied.unmarked) - {edit.path for edit in edits}
    return replace(evidence, untouched_conflicts=commits.format_paths(sorted(untouched)))


def adds_conflict_markers(repository: Repository, base: str, commit: str) -> bool:
    """Return whether the change from `base` to `commit` adds the start of a conflict to a file."""
    added = _count_added_markers(repository, base, commit).values()
    return any(line.startswith(b"<") for markers in added for line in markers.elements())


def list_files_with_markers(
    repository: Repository, old: tuple[str, str], new: tuple[str, str], applied: AppliedChange
) -> list[str]:
    """Return the files to which the change `new` adds conflict markers that `old` did not add."""
    added = _count_added_markers(repository, *new)
    excess = Counter[bytes]()  # counted over all files, since they may have been renamed
    for markers in added.values():
        excess.update(markers)
    for markers in _count_added_markers(repository, *old).values():
        excess.subtract(markers)
    paths = []
    for path, markers in added.items():
        if path not in applied.marked:
            del markers[_SEPARATOR]  # it also underlines headings
        if markers & excess:
            paths.append(path)
    return paths


def _count_added_markers(
    repository: Repository, base: str, commit: str
) -> dict[str, Counter[bytes]]:
    """Return how many more of each marker line a changed file has in `commit` than in `base`."""
    changes = commits.list_file_changes(repository, base, commit)
    files = [change for change in changes if not change.is_submodule]
    blobs = [blob for file in files for blob in (file.old_blob, file.blob) if blob.strip("0")]
    contents = commits.read_blobs(repository, blobs)
    added = {}
    for file in files:
        added[file.path] = Counter(_MARKER.findall(contents.get(file.blob, b"")))
        added[file.path].subtract(_MARKER.findall(contents.get(file.old_blob, b"")))
    return added
