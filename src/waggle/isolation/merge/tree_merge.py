"""Merge changes into a tree in memory, one after another, and write a commit for each.

The outcome is that of `git merge`. A change that cannot interact with the tree's other changes is
applied directly; every other change is merged by git (three_way.py).
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from hashlib import sha256

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.fsck import (
    GITLINK,
    find_missing_blobs,
    is_forbidden_path,
    needs_fsck,
    passes_fsck,
)
from waggle.base.git.libgit2 import Objects
from waggle.base.git.locate import Repository
from waggle.base.git.pack import Pack
from waggle.base.git.private_refs import format_private_ref
from waggle.base.git.removed_commits import RemovedCommitError, load_removed_commits
from waggle.base.git.scratch import UnmergedEntry, has_merge_tree, open_scratch_repository
from waggle.base.git.small_packs import consolidate_small_packs
from waggle.base.git.subprocess_git import ZERO_OID, MissingObjectError, TooLargeError
from waggle.base.git.trees import TreeBuilder
from waggle.isolation.merge.authorship import Authorship
from waggle.isolation.merge.three_way import (
    MERGED_BYTES_MAX,
    ChangesOrConflict,
    Hunk,
    MergeConflict,
    PathChange,
    Resolver,
    keep_both_insertions,
    keep_independent_insertions,
    load_change,
    merge_trees,
    remove_insertion,
)
from waggle.isolation.merge.tree_diff import (
    FileEntry,
    FileVersions,
    ObjectPair,
    TreeDiff,
    diff_commits,
    iter_parent_dirs,
    list_changed_files,
    read_tree_id,
)
from waggle.isolation.merge.tree_reader import TreeReader

__all__ = [
    "MemoryTree",
    "MergeCache",
    "MergeConflict",
    "NewCommit",
    "PathChange",
    "WrittenCommit",
    "write_commits",
]

CACHED_BYTES_MAX = 256 * 1024 * 1024
"""The approximate memory for the results of merges; the least recently used go first."""
CACHED_CHECKS_MAX = 4096
_PATH_OVERHEAD_BYTES = 512
_WHOLE_CHANGE = MergeConflict((".",))


class MergeCache:
    """A cache of the differences, trees and merges of one repository, none of which can change."""

    def __init__(self, repository: Repository, *, is_read_only: bool = False) -> None:
        self.is_read_only = is_read_only
        """Whether the repository must gain no objects. Commits then get ids but are not stored."""
        self.objects = Objects(repository.common_dir)
        self.store_dir = repository.store_dir
        self.trees = TreeReader(self.objects)
        self._diffs: dict[ObjectPair, TreeDiff | None] = {}
        self._complete: set[ObjectPair] = set()
        """The differences whose new blobs are known to exist."""
        self._merges: dict[bytes, ChangesOrConflict] = {}
        self._cached_bytes = 0
        self._passes_fsck = lru_cache(CACHED_CHECKS_MAX)(passes_fsck)
        self._last_chain: tuple[str, Sequence[NewCommit], Sequence[WrittenCommit]] = ("", (), ())

    def write_chain(
        self, repository: Repository, onto: str, new_commits: Sequence[NewCommit]
    ) -> list[WrittenCommit]:
        """Do what `write_commits` does, but skip the commits that the previous call wrote."""
        if self.is_read_only:
            return _pack_commits(self.objects, Pack(zlib.Z_NO_COMPRESSION), onto, new_commits)
        last_onto, last_commits, last_written = self._last_chain
        written: list[WrittenCommit] = []
        # Only the ref guarantees that `git gc` has kept the earlier commits.
        if (
            last_written
            and last_onto == onto
            and self.objects.refs.get(LAST_WRITTEN_REF) == last_written[-1].commit
        ):
            for old, new, commit in zip(last_commits, new_commits, last_written, strict=False):
                if old != new:
                    break
                written.append(commit)
        if rest := new_commits[len(written) :]:
            written += write_commits(repository, written[-1].commit if written else onto, rest)
        self._last_chain = onto, tuple(new_commits), tuple(written)
        return written

    def create_memory_tree(self, commit: str) -> MemoryTree:
        """Return a tree that starts as the tree of `commit`."""
        return MemoryTree(self, commit)

    def prefetch_diffs(self, pairs: Iterable[ObjectPair]) -> None:
        """Compare many pairs of commits, and look for their files with one git process."""
        missing_pairs = [pair for pair in dict.fromkeys(pairs) if pair not in self._diffs]
        # If an object is missing, the error is raised when the affected pair is requested.
        with suppress(WaggleError):
            self._find_missing_blobs(missing_pairs)

    def get_changed_paths(self, before: str, after: str) -> frozenset[str]:
        """Return the paths that differ between two commits.

        Raise `limit` if there are too many, and the same errors as `get_diff`.
        """
        diff = self.get_diff(before, after)
        if diff is None:
            raise WaggleError(
                "limit",
                f"the difference between the commits {before[:12]} and {after[:12]} is too large",
                "Nothing was written. Add generated files to .gitignore.",
            )
        return frozenset(diff)

    def get_diff(self, before: str, after: str) -> TreeDiff | None:
        """Return the diff between two commits, or None if it is too large to list.

        Raise WaggleError if an object is missing or corrupt.
        """
        pair = before, after
        if before == after:
            return {}
        if pair not in self._diffs:
            self._diffs[pair] = diff_commits(self.objects, before, after)
        return self._diffs[pair]

    def require_blobs(self, pair: ObjectPair) -> None:
        """Raise MissingObjectError unless every file that a cached diff adds or changes exists."""
        if pair not in self._complete and (missing := self._find_missing_blobs([pair])):
            raise MissingObjectError(min(missing))

    def _find_missing_blobs(self, pairs: Sequence[ObjectPair]) -> set[str]:
        blobs = {
            pair: {new.blob for _, new in diff.values() if new and new.mode != GITLINK}
            for pair in pairs
            if (diff := self.get_diff(*pair))
        }
        missing = find_missing_blobs(self.objects, set[str]().union(*blobs.values()))
        self._complete.update(pair for pair, oids in blobs.items() if missing.isdisjoint(oids))
        return missing

    def is_valid_file(self, change: PathChange) -> bool:
        """Return whether git accepts the name, type and content of the file in `change`."""
        path, file = change.path, change.file
        if file is None:
            return True
        if is_forbidden_path(path) or file.blob == ZERO_OID:
            return False
        return not needs_fsck(path) or self._passes_fsck(
            self.objects, path, file.mode, file.blob, change.data
        )

    def get_or_compute_merge(
        self, key: bytes, merge: Callable[[], ChangesOrConflict]
    ) -> ChangesOrConflict:
        """Return the result cached under `key`, calling `merge` if there is none."""
        result = self._merges.pop(key, None)
        if result is None:
            result = merge()
            self._cached_bytes += _estimate_size(result)
        while self._merges and self._cached_bytes > CACHED_BYTES_MAX:
            self._cached_bytes -= _estimate_size(self._merges.pop(next(iter(self._merges))))
        self._merges[key] = result
        return result


def _estimate_size(result: ChangesOrConflict) -> int:
    if isinstance(result, MergeConflict):
        return _PATH_OVERHEAD_BYTES * len(result.paths)
    return _PATH_OVERHEAD_BYTES + sum(
        _PATH_OVERHEAD_BYTES + len(change.data or b"") for change in result
    )


class MemoryTree:
    """The tree of a commit, plus the changes that were merged into it."""

    def __init__(self, cache: MergeCache, commit: str) -> None:
        self.cache = cache
        self.commit = commit
        """The commit that the tree started as."""
        self.files: dict[str, PathChange] = {}
        """The changes since then, by path."""
        self._directories: set[str] = set()
        """The directories that contain those paths; each ends with `/`."""
        self._removed_commits = load_removed_commits(cache.store_dir)
        self._history = commit.encode()
        """A digest of the commit and of the changes merged so far, which identifies the tree."""

    def copy(self) -> MemoryTree:
        """Return an independent tree with the same content."""
        other = MemoryTree(self.cache, self.commit)
        other.files, other._directories = self.files.copy(), self._directories.copy()
        other._history = self._history
        return other

    def merge(self, before: str, after: str, *, is_replay: bool = False) -> ChangesOrConflict:
        """Merge the change from commit `before` to commit `after`, and return what changed here.

        The result is empty if the tree has the whole change already. On a conflict the tree stays
        as it was. It also does when a missing or corrupt object raises WaggleError.

        Two insertions at the same place are both kept if the tree's came from candidates: changes
        that were merged into it, or commits with waggle's trailer. They must also be independent,
        unless this `is_replay` of a merge that was published: earlier versions did not check that.
        """
        if after in self._removed_commits:
            raise RemovedCommitError(after)
        resolve = keep_both_insertions if is_replay else keep_independent_insertions
        return self._merge_change(before, after, resolve)

    def preview_merge(
        self, before: str, after: str
    ) -> tuple[tuple[PathChange, ...], list[str], tuple[UnmergedEntry, ...]]:
        """Return a merge's changes to a work tree, its conflicted paths, and their index entries.

        Raise WaggleError as `merge` does, and if the result could not be checked out.
        """
        result = self.copy().merge(before, after)
        if not isinstance(result, MergeConflict):
            return result, [], ()
        objects = self.cache.objects
        attributes = {
            path: content + b"\n* !conflict-marker-size\n"
            for path, content in self._read_attributes(
                self.cache.get_changed_paths(before, after)
            ).items()
        }
        ours, pack = self._pack_tree(before, self.cache.get_diff(before, after) or {})
        with open_scratch_repository(objects.common_dir) as scratch:
            base, theirs = read_tree_id(objects, before), read_tree_id(objects, after)
            scratch.prepare_merge(pack, base, ours, theirs, attributes)
            outcome = scratch.merge()
            files = list_changed_files(scratch.git, ours, outcome.tree)
            changes = tuple(load_change(scratch, path, file, ()) for path, file in files.items())
        if self._find_invalid_file_conflict(changes):
            raise WaggleError(
                "invalid",
                "the changes cannot be merged, because git rejects the merged content of a file "
                "as invalid",
                "Nothing was merged.",
            )
        # A file whose name a directory needs is left as NAME~COMMIT.
        moved = {path.rpartition("~")[0]: path for path, file in files.items() if file}
        conflicts = [moved.get(path, path) for path in outcome.conflicts or result.paths]
        return changes, conflicts, outcome.unmerged

    def merge_strictly(self, before: str, after: str) -> ChangesOrConflict:
        """Merge like `merge`, but report two insertions at one place as a conflict, as git does."""
        return self._merge_change(before, after, _resolve_nothing)

    def revert(self, before: str, after: str) -> ChangesOrConflict:
        """Undo the change from `before` to `after`; the result and the errors are as for `merge`.

        Unlike `git revert`, this can remove an insertion that `merge` put next to another one.
        """
        if after in self._removed_commits:  # its base may contain what the filter removed
            return _WHOLE_CHANGE
        return self._merge_change(after, before, remove_insertion)

    def _merge_change(self, before: str, after: str, resolve: Resolver) -> ChangesOrConflict:
        change = self.cache.get_diff(before, after)
        if change is None:
            return _WHOLE_CHANGE
        if not change:
            return ()
        history = sha256(self._history + f"{before}{after}{resolve.__name__}".encode()).digest()
        result = self.cache.get_or_compute_merge(
            history, lambda: self._compute_merge(before, after, change, resolve)
        )
        if isinstance(result, MergeConflict) or not result:
            return result
        for new in result:
            self.files[new.path] = new
            self._directories.update(iter_parent_dirs(new.path))
        self._history = history
        return result

    def _compute_merge(
        self, before: str, after: str, change: TreeDiff, resolve: Resolver
    ) -> ChangesOrConflict:
        self.cache.require_blobs((before, after))
        incoming = [PathChange(path=path, file=new) for path, (_, new) in change.items()]
        if invalid := self._find_invalid_file_conflict(incoming):
            return invalid
        if all(self._can_merge_path_trivially(*item, before, after) for item in change.items()):
            return tuple(new for new in incoming if new.file != self._find_file(new.path))
        # Newer versions of git fail on such a tree, and all devices must get the same result.
        if repeated := [path for path in change if self._has_repeated_name(after, path)]:
            return MergeConflict(tuple(repeated))
        return self._merge_with_git(before, after, change, resolve)

    def _has_repeated_name(self, commit: str, path: str) -> bool:
        """Return whether `path` or a parent is both a file and a directory in `commit`."""
        trees = self.cache.trees
        return any(
            trees.find_file(commit, directory[:-1]) and trees.find_directory(commit, directory)
            for directory in iter_parent_dirs(f"{path}/")
        )

    def _find_invalid_file_conflict(self, changes: Sequence[PathChange]) -> MergeConflict | None:
        """Find files that git refuses, or that a malformed tree put inside another file."""
        written = {change.path for change in changes if change.file}
        paths = [
            change.path
            for change in changes
            if not self.cache.is_valid_file(change)
            or (
                change.file
                and any(parent[:-1] in written for parent in iter_parent_dirs(change.path))
            )
        ]
        return MergeConflict(tuple(sorted(paths))) if paths else None

    # --- reading ---------------------------------------------------------------------------

    def _find_file(self, path: str) -> FileEntry | None:
        change = self.files.get(path)
        return change.file if change else self.cache.trees.find_file(self.commit, path)

    def _has_directory(self, directory: str) -> bool:
        """Return whether any file is in `directory`, which ends with `/`."""
        listing = self.cache.trees.list_directory(self.commit, directory)
        if directory not in self._directories:
            return bool(listing.files or listing.directories)
        return (
            any(self._find_file(directory + name) for name in listing.files)
            or any(self._has_directory(f"{directory}{name}/") for name in listing.directories)
            or any(new.file and path.startswith(directory) for path, new in self.files.items())
        )

    def _is_obstructed(self, path: str) -> bool:
        """Return whether `path` is a directory, or one of its parents is a file."""
        return self._has_directory(f"{path}/") or any(
            self._find_file(directory[:-1]) for directory in iter_parent_dirs(path)
        )

    # --- merging ---------------------------------------------------------------------------

    def _can_merge_path_trivially(
        self, path: str, versions: FileVersions, before: str, after: str
    ) -> bool:
        """Return whether git would certainly take the new version of `path` and do nothing else.

        A rename of a file matters only if the other side touched its old or new path. A rename of a
        directory matters only if one side removed the directory and the other added to it.
        """
        (old, new), current, trees = versions, self._find_file(path), self.cache.trees
        if old and new:
            return current in versions
        if current != old:
            return False
        if new:
            return not self._is_obstructed(path) and all(
                self._has_directory(directory) or not trees.find_directory(before, directory)
                for directory in iter_parent_dirs(path)
            )
        return all(
            trees.find_directory(after, directory)
            or self._is_directory_unchanged(directory, before)
            for directory in iter_parent_dirs(path)
        )

    def _is_directory_unchanged(self, directory: str, since: str) -> bool:
        find = self.cache.trees.find_directory
        is_touched = directory in self._directories
        return not is_touched and find(self.commit, directory) == find(since, directory)

    def _merge_with_git(
        self, before: str, after: str, change: TreeDiff, resolve: Resolver
    ) -> ChangesOrConflict:
        """Let git merge a change, and check that the resulting tree is valid."""
        since = self.cache.get_diff(self.commit, before)
        if since is None:
            return _WHOLE_CHANGE
        objects = self.cache.objects
        ours, pack = self._pack_tree(before, change)
        stored = {file.blob for file, _ in since.values() if file}
        stored |= {file.blob for _, file in change.values() if file}
        stored |= {new.file.blob for new in self.files.values() if new.file and new.data is None}
        paths = [*change]
        if any(old and not self._find_file(path) for path, (old, _) in change.items()):
            paths += [*since, *self.files]  # the file may have been renamed to any of these
        try:
            attributes = self._read_attributes(paths)
        except TooLargeError:  # reported as a conflict, for a person or an agent to resolve
            return _WHOLE_CHANGE
        with open_scratch_repository(objects.common_dir) as scratch:
            base, theirs = read_tree_id(objects, before), read_tree_id(objects, after)
            scratch.prepare_merge(pack, base, ours, theirs, attributes)
            authorship = Authorship(scratch, before, self.commit, ours)
            result = merge_trees(scratch, ours, stored, partial(resolve, authorship))
        if isinstance(result, MergeConflict):
            return result
        return self._find_invalid_file_conflict(result) or result

    def _pack_tree(self, before: str, change: TreeDiff) -> tuple[str, Pack]:
        """Return the id of this tree, and a pack of the objects that git needs to merge into it."""
        objects, pack = self.cache.objects, Pack(zlib.Z_NO_COMPRESSION)
        root = TreeBuilder(objects, read_tree_id(objects, self.commit))
        needs_every_blob = not has_merge_tree(objects.common_dir)
        for path, new in self.files.items():
            _apply_change_to_tree(root, new)
            # merge-tree reads only the files that both sides touched and possible rename targets.
            if new.data is not None and (
                needs_every_blob or path in change or not self.cache.trees.find_file(before, path)
            ):
                pack.add("blob", new.data)
        return root.write(pack), pack

    def _read_attributes(self, paths: Iterable[str]) -> Mapping[str, bytes]:
        """Return the contents of this tree's .gitattributes files that apply to `paths`."""
        contents = dict[str, bytes]()
        for directory in {
            "",
            *(directory for path in paths for directory in iter_parent_dirs(path)),
        }:
            path = f"{directory}.gitattributes"
            file = self._find_file(path)
            if file and file.is_regular_file and not is_forbidden_path(path):
                data = self.files[path].data if path in self.files else None
                if data is None:
                    data = self.cache.objects.read_bytes(file.blob, MERGED_BYTES_MAX)
                contents[path] = data
        return contents


def _apply_change_to_tree(root: TreeBuilder, change: PathChange) -> None:
    mode, blob = change.file or ("", "")
    root.set_entry(change.path.encode(errors="surrogateescape"), mode.encode(), blob)


# --- commits -------------------------------------------------------------------------------------


LAST_WRITTEN_REF = format_private_ref("laid")
"""Keeps the most recently written commits reachable."""


class NewCommit(Struct, frozen=True, kw_only=True):
    """A commit to write. The name and email address are used for author and committer."""

    changes: tuple[PathChange, ...]
    message: str
    name: str
    email: str
    at_s: int
    """Seconds since 1970."""


class WrittenCommit(Struct, frozen=True):
    """A commit that was written, and its tree."""

    commit: str
    tree: str


_INVALID_IDENTITY_CHARS = re.compile(r"[\x00-\x20\x7f<>]+")
"""Characters that git does not allow in a name or address, because they would end it."""
TIMESTAMP_S_MAX = 2**40


def _resolve_nothing(_authorship: Authorship, _hunk: Hunk) -> None:
    """Leave a conflict as it is."""


def write_commits(
    repository: Repository, onto: str, new_commits: Sequence[NewCommit]
) -> list[WrittenCommit]:
    """Write `new_commits` as a chain on top of `onto`.

    The same input gives the same ids on every device. The commits are durable when this returns,
    and `git gc` keeps them until the next call, so point a ref at any that must be kept.
    """
    objects, pack = Objects(repository.common_dir), Pack()
    written = _pack_commits(objects, pack, onto, new_commits)
    if written and objects.refs.get(LAST_WRITTEN_REF) != written[-1].commit:
        objects.import_pack(bytes(pack))
        objects.refs.set_ref(LAST_WRITTEN_REF, written[-1].commit)
        with suppress(WaggleError):  # another process is repacking; a later call will do it
            consolidate_small_packs(objects.git)
    return written


def _pack_commits(
    objects: Objects, pack: Pack, onto: str, new_commits: Sequence[NewCommit]
) -> list[WrittenCommit]:
    """Add `new_commits` to `pack`, as a chain on top of `onto`."""
    root = TreeBuilder(objects, read_tree_id(objects, onto))
    written, parent = list[WrittenCommit](), onto
    for new_commit in new_commits:
        for change in new_commit.changes:
            if change.data is not None:
                pack.add("blob", change.data)
            _apply_change_to_tree(root, change)
        tree = root.write(pack)
        parent = pack.add("commit", _serialize_commit(new_commit, tree, parent))
        written.append(WrittenCommit(parent, tree))
    return written


def _serialize_commit(new_commit: NewCommit, tree: str, parent: str) -> bytes:
    name, email = (
        _INVALID_IDENTITY_CHARS.sub(" ", field).strip() or "unknown"
        for field in (new_commit.name, new_commit.email)
    )
    identity = (
        f"{name} <{email.replace(' ', '')}> {min(max(new_commit.at_s, 0), TIMESTAMP_S_MAX)} +0000"
    )
    text = new_commit.message.replace("\0", "").rstrip("\n") + "\n"
    return encode_commit(
        tree=tree,
        parents=(parent,),
        author=identity.encode(errors="replace"),
        text=text.encode(errors="replace").decode(),
    )
