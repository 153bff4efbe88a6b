"""A run's own copies of the shared files, and its agent's edits to them.

The initial content of the copies is saved where the agent cannot reach it, so its own changes can
be identified however long it works. edit_checkpoints.py saves them while it works, and
edit_offers.py takes those of a result to the log.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.runs import edit_checkpoints
from waggle.agents.runs.edit_offers import FileEdits, format_edited_paths
from waggle.base.errors import NotFoundError, WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.files import remove_if_present, write_file
from waggle.base.utils.spelling import StoredNames
from waggle.core.files.disk import SharedFiles, UnshareableFileError, find_shared_root, is_shareable
from waggle.core.files.known_versions import VersionStore
from waggle.core.files.merged_text import remove_file_stamps
from waggle.core.files.secret_lines import strip_secret_lines
from waggle.core.files.textmerge.merge import Text, merge_text
from waggle.core.files.wanted_text import apply_unwritten_saves
from waggle.isolation.onboarding import claude_memory
from waggle.isolation.onboarding.installer import read_text_file, resolve_work_tree_path
from waggle.isolation.onboarding.managed_blocks import UnsafeEditError
from waggle.isolation.onboarding.shared_excludes import build_exclude_patterns
from waggle.isolation.sandbox import mounts
from waggle.isolation.worktree import commits, provided_files, run_dirs

if TYPE_CHECKING:
    from waggle.core.log.format.entry import Agent
    from waggle.core.log.space import LocalSpace
    from waggle.isolation.sandbox.base import Sandbox
    from waggle.isolation.worktree.run_dirs import Worktree

BASE_COPIES_DIR = "shared"
"""The subdirectory of a run that holds the shared files as they were when it started."""
OFFERS_MAX = 200
"""The number of shared files that one run can change."""
_FILES_SPACE = "main"
"""The only space whose saves reach the disk."""


class CollectedEdits(Struct, frozen=True, kw_only=True):
    """What a run has done to the shared files."""

    edits: FileEdits = {}
    handled_paths: frozenset[str] = frozenset()
    """The copies that are unchanged or in `edits`."""
    losses: tuple[str, ...] = ()
    """A sentence for each reason why an edit is not in `edits`."""


class RunCopies(Struct, kw_only=True):
    """The shared files of one run."""

    space: LocalSpace
    task: str
    run: str
    """The run's label."""
    by: Agent
    warn: Callable[[str], None]
    _recorded: FileEdits = {}
    """The edits in this run's checkpoint."""

    def provide(
        self, tree: Worktree, inherited: FileEdits, sandbox: Sandbox, *, is_fresh: bool
    ) -> None:
        """Give `tree` the current shared files with the `inherited` edits, unless it has them.

        Files are written only if the tree `is_fresh`, so that no agent has worked in it.
        """
        self._recorded = self._read_recorded_edits()
        inherited = self._recorded or inherited
        shared_paths = _list_shared_paths(self.space)
        if shared_paths and not os.path.exists(get_base_dir(tree)):
            if is_fresh:
                self._copy_user_files(tree, shared_paths)
                self._point_client_to_memory(tree, sandbox)
            _save_base_copies(tree, shared_paths)
            if is_fresh:
                _merge_edits_into_run(self.space, tree, shared_paths, inherited)
        if is_fresh:  # the checkpoint carries the edits to files that this device does not share
            self._record(inherited)

    def _read_recorded_edits(self) -> FileEdits:
        space = self.space
        try:
            return edit_checkpoints.read_run_edits(space, self.task, self.run, space.replica) or {}
        except NotFoundError as error:
            self.warn(
                "The agent continues without its earlier edits to shared files, because "
                f"{error.message}."
            )
            return {}

    def _copy_user_files(self, tree: Worktree, shared_paths: list[str]) -> None:
        """Write the user's shared files into `tree`, whatever its sandbox has provided.

        A sandbox copies only ignored files, may have listed them long ago, and prefers the copies
        from the project's setup.
        """
        repository = self.space.repository
        root = repository.work_tree
        if root is None:
            return
        run_dirs.exclude_patterns(tree, build_exclude_patterns(root, shared_paths), fresh=True)
        listing = commits.open_common_git(repository).run(
            "ls-tree", "-r", "-z", "--name-only", tree.base, "--", *shared_paths
        )
        tracked = set(map(os.fsdecode, listing.split(b"\0")))
        texts = dict(_iter_file_texts(root, shared_paths, _load_locations(self.space)))
        if self.space.name == _FILES_SPACE:
            # The daemon may not have written yet what the previous task's agent has learned.
            with closing(VersionStore(self.space.store_dir)) as store:
                texts = apply_unwritten_saves(self.space, store, texts)
        _unmount_single_files(tree, texts)
        provided = _read_run_texts(tree, shared_paths)
        untracked = sorted({*texts, *provided} - tracked)
        provided_files.keep_out_of_candidates(tree.run_dir, untracked)
        for path in untracked:
            if texts.get(path) != provided.get(path):
                _write_copy(tree, path, texts.get(path))

    def _point_client_to_memory(self, tree: Worktree, sandbox: Sandbox) -> None:
        """Make Claude Code use the run's copy of its memory, if that memory is shared."""
        if claude_memory.MEMORY_DIR not in _load_locations(self.space):
            return
        path = claude_memory.SETTINGS_FILE
        directory = os.path.join(tree.tree, claude_memory.MEMORY_DIR)
        git = commits.open_common_git(self.space.repository)
        provisions = mounts.read_provisions(tree) or mounts.Provisions()
        source = tree.tree
        if find_shared_root(path, provisions.mounts):
            source = self.space.repository.work_tree or source
        try:
            if git.run("ls-tree", "--name-only", tree.base, "--", path):
                raise UnsafeEditError("git tracks it")
            text = claude_memory.point_to_copy(
                read_text_file(resolve_work_tree_path(source, path)),
                sandbox.to_sandbox_path(tree, directory),
            )
        except (UnsafeEditError, OSError) as error:
            self.warn(
                f"This agent starts without the shared memory, and what it adds to its own memory "
                f"is not kept, because waggle cannot edit its copy of {path}: {error}."
            )
            return
        _unmount_single_files(tree, [path])
        run_dirs.exclude_patterns(tree, [f"/{path}"], fresh=True)
        provided_files.keep_out_of_candidates(tree.run_dir, [path])
        _write_copy(tree, path, text)
        if not os.path.lexists(directory):
            os.mkdir(directory)

    def record_progress(self, tree: Worktree) -> None:
        """Save the edits in `tree` if they have changed, so that they outlive the run."""
        if os.path.exists(get_base_dir(tree)):
            self._record(self.collect(tree).edits)

    def _record(self, edits: FileEdits) -> None:
        if edits == self._recorded:
            return
        try:
            edit_checkpoints.save_run_edits(self.space, edits, self.task, self.run, self.by)
        except WaggleError as error:
            self.warn(
                "waggle could not save the agent's edits to shared files so far, so they may be "
                f"lost if the run is interrupted: {error.message}."
            )
        else:
            self._recorded = edits

    def remove_from_commit(self, base: str, commit: str) -> str:
        """Return `commit` without the shared files that it adds to `base`.

        A `.gitignore` can override the patterns that hide them.
        """
        shared_paths = _list_shared_paths(self.space)
        if not shared_paths:
            return commit
        added = [
            change.path
            for change in commits.list_file_changes(self.space.repository, base, commit)
            if change.is_new
            and is_shareable(change.path)
            and find_shared_root(change.path, shared_paths)
        ]
        return commits.commit_with_paths_reverted(self.space.repository, base, commit, added)

    def collect(self, tree: Worktree, committed_paths: Collection[str] = ()) -> CollectedEdits:
        """Return the run's edits to shared files, except for the files in its commit."""
        shared_paths = []
        if os.path.exists(get_base_dir(tree)):
            shared_paths = _list_shared_paths(self.space)
        edits = {
            path: texts
            for path, texts in self._recorded.items()
            if not find_shared_root(path, shared_paths)
        }
        before = dict(_iter_file_texts(get_base_dir(tree), shared_paths))
        after = _read_run_texts(tree, shared_paths)
        deleted = [path for path in before.keys() - after if _is_deleted(tree, path)]
        unreadable = (_list_run_files(tree, shared_paths) | before.keys()) - {*after, *deleted}
        losses = self._explain_unreadable(unreadable, before)
        if vanished := _find_vanished_shares(shared_paths, deleted, before, after):
            losses.append(
                f"It deleted all of the shared files in {format_edited_paths(vanished)}, which "
                "waggle treats as an accident, so they stay."
            )
            deleted = [path for path in deleted if not find_shared_root(path, vanished)]
        for path in sorted([*after, *deleted]):
            if before.get(path) == after.get(path) or path in committed_paths:
                continue
            base = remove_file_stamps(self.space, path, before.get(path))
            text = remove_file_stamps(self.space, path, after.get(path))
            if base != text:
                edits[path] = base, text
        kept = self._select_publishable(edits, losses)
        handled = {*after, *deleted} - (edits.keys() - kept.keys())
        return CollectedEdits(edits=kept, handled_paths=frozenset(handled), losses=tuple(losses))

    def _explain_unreadable(self, paths: Collection[str], before: Collection[str]) -> list[str]:
        root = self.space.repository.work_tree or os.devnull
        # One that the user has but the run did not start with was unreadable all along.
        user_files = SharedFiles(root, root, _load_locations(self.space) if paths else {})
        spoiled = [
            path
            for path in paths
            if path in before or not os.path.lexists(user_files.get_full_path(path))
        ]
        if not spoiled:
            return []
        names = format_edited_paths(sorted(spoiled))
        return [f"These files are too large, are not text, or are not regular files: {names}."]

    def _select_publishable(self, edits: FileEdits, losses: list[str]) -> FileEdits:
        """Return those of `edits` that the log takes, and explain the others in `losses`."""
        if edits and self.space.name != _FILES_SPACE:
            losses.append(f"Only tasks in the space “{_FILES_SPACE}” can change shared files.")
            return {}
        paths = list(edits)
        if excess := paths[OFFERS_MAX:]:
            names = format_edited_paths(excess)
            losses.append(
                f"One run can change at most {OFFERS_MAX} shared files, so these were left out: "
                f"{names}."
            )
        kept = {}
        for path in paths[:OFFERS_MAX]:
            find_secrets = partial(self.space.scan_for_secrets, place=path)
            before, after = edits[path]
            base = strip_secret_lines(before, find_secrets)
            text = strip_secret_lines(after, find_secrets)
            if _to_line_set(after) - _to_line_set(text) - _to_line_set(before):
                losses.append(f"Lines that look like secrets were left out of {path}.")
            if base != text:
                kept[path] = base, text
        return kept


def _find_vanished_shares(
    shared_paths: Collection[str],
    deleted: Collection[str],
    before: Mapping[str, str],
    after: Mapping[str, str],
) -> list[str]:
    """Return the shares of which a run has left no file, as `git clean -x` does."""
    renamed = {path for path in deleted if before[path] in after.values()}
    survivors = (before.keys() - deleted) | renamed
    affected = {find_shared_root(path, shared_paths) or path for path in deleted}
    return sorted(affected - {find_shared_root(path, shared_paths) for path in survivors})


def _to_line_set(text: Text) -> set[str]:
    return set((text or "").splitlines())


def get_base_dir(tree: Worktree) -> str:
    """Return the directory with the shared files that the agent in `tree` started with."""
    return os.path.join(tree.run_dir, BASE_COPIES_DIR)


def _save_base_copies(tree: Worktree, shared_paths: list[str]) -> None:
    """Save the copies in `tree` atomically, because a missing one would look like a new file."""
    staging_dir = f"{get_base_dir(tree)}.new"
    run_dirs.remove_run_dir(staging_dir)
    os.mkdir(staging_dir)
    for path, text in _read_run_texts(tree, shared_paths).items():
        _write_text(os.path.join(staging_dir, path), text)
    os.rename(staging_dir, get_base_dir(tree))


def _merge_edits_into_run(
    space: LocalSpace, tree: Worktree, shared_paths: list[str], edits: FileEdits
) -> None:
    current = _read_run_texts(tree, shared_paths)
    # Deletions come first, because a renamed file may have the same name on this disk.
    for path in sorted(edits, key=lambda path: edits[path][1] is not None):
        if find_shared_root(path, shared_paths):
            base, text = edits[path]
            # A stamp would count as an edit, which brings back a file that the agent has deleted.
            copy = remove_file_stamps(space, path, current.get(path))
            _write_copy(tree, path, merge_text(base, copy, text))


# --- Where the copies are ------------------------------------------------------------------------
# A large directory is mounted instead of copied. Its shared files are in the overlay's upper layer.


def _find_layer(tree: Worktree, path: str) -> str:
    """Return the directory that holds the run's copy of `path`."""
    provisions = mounts.read_provisions(tree) or mounts.Provisions()
    if find_shared_root(path, provisions.mounts):
        return mounts.get_overlay_upper_dir(tree, "tree")
    return tree.tree


def _unmount_single_files(tree: Worktree, paths: Collection[str]) -> None:
    """Cancel the mounts of `paths` themselves, because an editor cannot replace a mount point."""
    provisions = mounts.read_provisions(tree) or mounts.Provisions()
    remaining = tuple(path for path in provisions.mounts if path not in paths)
    if remaining != provisions.mounts:
        mounts.write_provisions(tree, replace(provisions, mounts=remaining))


def _list_run_files(tree: Worktree, shared_paths: list[str]) -> set[str]:
    return SharedFiles(tree.tree, tree.tree).list_files(shared_paths)


def _read_run_texts(tree: Worktree, shared_paths: list[str]) -> dict[str, str]:
    upper_dir = mounts.get_overlay_upper_dir(tree, "tree")
    texts = dict(_iter_file_texts(tree.tree, shared_paths))
    return texts | dict(_iter_file_texts(upper_dir, shared_paths))


def _is_deleted(tree: Worktree, path: str) -> bool:
    layer = _find_layer(tree, path)
    is_whiteout = Path(layer, path).is_char_device()
    return is_whiteout or not StoredNames(layer).has_exact_path(path)


def _write_copy(tree: Worktree, path: str, text: Text) -> None:
    layer = _find_layer(tree, path)
    files = SharedFiles(layer, layer)
    if files.is_shadowed(path):
        return
    # The commit's own symlink or file is in the way.
    with suppress(UnshareableFileError, NotADirectoryError, IsADirectoryError, FileExistsError):
        full_path = files.resolve_path(path)
        remove_if_present(full_path)
        if text is not None:
            _write_text(full_path, text)


def _write_text(full_path: str, text: str) -> None:
    os.makedirs(os.path.dirname(full_path), exist_ok=True)
    write_file(full_path, text.encode())


def _list_shared_paths(space: LocalSpace) -> list[str]:
    if not local_files.FILE_VERSIONS.exists(space.store_dir):
        return []
    with closing(VersionStore(space.store_dir)) as store:
        return store.list_shared_paths()


def _load_locations(space: LocalSpace) -> dict[str, str]:
    with closing(VersionStore(space.store_dir)) as store:
        return store.load_locations()


def _iter_file_texts(
    root: str, shared_paths: list[str], locations: Mapping[str, str] | None = None
) -> Iterator[tuple[str, str]]:
    files = SharedFiles(root, root, locations)
    exact_paths = [path for path in shared_paths if not files.is_shadowed(path)]
    for path in sorted(files.list_files(exact_paths)):
        try:
            text = files.read(path)
        except UnshareableFileError:  # not text, or the agent replaced it with a symlink
            continue
        if text is not None:
            yield path, text
