"""Shares Claude Code's memory in the directory where Claude Code keeps it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import open_atomic_write, read_file
from waggle.core.files.disk import find_shared_root, is_shareable
from waggle.core.files.known_versions import VersionStore
from waggle.core.files.textmerge.merge import merge_text
from waggle.core.files.textmerge.stamp import remove_stamps
from waggle.interfaces.commands.context import Context
from waggle.isolation.onboarding import claude_memory
from waggle.isolation.onboarding.claude_memory import MEMORY_DIR
from waggle.isolation.onboarding.managed_blocks import UnsafeEditError


def start_sharing(context: Context) -> None:
    """Keep the shared memory in Claude Code's own directory. Raises `invalid`."""
    with closing(VersionStore(context.space.store_dir)) as store:
        _move_memory(context, store, claude_memory.get_config_dir(context.environ))


def follow_memory(context: Context) -> None:
    """Move a shared memory that is not where Claude Code keeps it, or warn that it cannot be.

    It may be in the working tree, or under the name that the repository had before it was moved.
    """
    repository = context.repository
    if repository.work_tree is None or repository.is_secondary_worktree:
        return
    with closing(VersionStore(repository.store_dir)) as store:
        if MEMORY_DIR not in store.list_shared_paths():
            return
        location = store.load_locations().get(MEMORY_DIR)
        try:
            if location:
                config_dir = str(Path(location).parents[2])
            elif claude_memory.was_shared_in_work_tree(repository.common_dir):
                config_dir = claude_memory.get_config_dir(context.environ)
            else:
                return  # It is shared as an ordinary directory, without `--claude`.
            directory = _move_memory(context, store, config_dir)
        except WaggleError as error:
            context.emit("warning", f"{error.message}. {error.next_step}")
            return
    if directory != location:
        context.emit(
            "warning",
            f"waggle moved Claude Code's shared memory to {directory}, where Claude Code keeps it "
            "by default and `git clean` cannot delete it. If you start Claude Code with another "
            "CLAUDE_CONFIG_DIR, run `waggle share --claude` with that variable.",
        )


def _move_memory(context: Context, store: VersionStore, config_dir: str) -> str:
    """Gather the memory in Claude Code's directory, and return that. Raises `invalid`.

    Files are copied before their location changes and removed after it, so a crash loses nothing.
    """
    repository = context.repository
    work_tree = repository.work_tree or ""
    if redirection := claude_memory.find_redirection(work_tree, config_dir):
        raise WaggleError(
            "invalid",
            f"waggle cannot share Claude Code's memory, because {redirection[0]} moves it to "
            f"{redirection[1]}",
            "Remove `autoMemoryDirectory` from that file, and run `waggle share --claude`. The "
            f"notes in that directory stay there, unless you move them to "
            f"{claude_memory.get_memory_dir(work_tree, config_dir)}.",
        )
    directory = claude_memory.get_memory_dir(work_tree, config_dir)
    previous = store.load_locations().get(MEMORY_DIR)
    in_tree = os.path.join(work_tree, MEMORY_DIR)
    try:
        # A session that began before the move still writes into the working tree.
        leftovers = {} if _is_tracked(context, in_tree) else dict(_read_files(in_tree))
        if previous != directory:
            os.makedirs(directory, exist_ok=True)
            # The previous directory stays, because this repository may be a copy of its owner.
            found = dict(_read_files(previous)) if previous else leftovers
            for name, data in (_load_known_files(store) | found).items():
                _merge_into_file(os.path.join(directory, name), data)
        for name, data in leftovers.items():
            _merge_into_file(os.path.join(directory, name), data)
        if previous != directory:
            store.set_location(MEMORY_DIR, directory)
        claude_memory.remove_own_setting(work_tree, repository.common_dir)
        _remove_moved_files(in_tree, leftovers)
    except (OSError, UnsafeEditError) as error:
        raise WaggleError(
            "environment",
            f"waggle could not finish moving Claude Code's shared memory to {directory}: {error}",
            "No note was lost. Fix that problem, and run `waggle share --claude`.",
        ) from error
    return directory


def _is_tracked(context: Context, directory: str) -> bool:
    if not os.path.isdir(directory):
        return False
    git = Git(context.repository.git_dir, context.repository.work_tree)
    return bool(git.run("ls-files", "-z", "--", MEMORY_DIR))


def _load_known_files(store: VersionStore) -> dict[str, bytes]:
    """Return the memory's files as waggle last saw them.

    After `git clean`, Claude Code may have begun a new index, which must not replace the old one.
    """
    if MEMORY_DIR not in store.list_shared_paths():
        return {}  # What was deleted after `--stop` stays deleted.
    files = {}
    for path in store.load_file_states():
        if find_shared_root(path, [MEMORY_DIR]) and (text := store.load_last_text(path)):
            files[path.removeprefix(f"{MEMORY_DIR}/")] = text.encode()
    return files


def _read_files(source: str) -> Iterator[tuple[str, bytes]]:
    """Yield the path below `source` and the content of each regular file."""
    for directory, _, names in os.walk(source):
        for name in names:
            path = os.path.join(directory, name)
            if os.path.isfile(path) and not os.path.islink(path):
                yield os.path.relpath(path, source), read_file(path)


def _merge_into_file(path: str, data: bytes) -> None:
    """Add `data` to the file `path`. What cannot be merged by lines gets a file of its own."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    if os.path.exists(path):
        existing = read_file(path)
        if existing == data:
            return
        merged = _merge_notes(existing, data) if is_shareable(os.path.basename(path)) else None
        if merged is None:
            _merge_into_file(f"{path}.other", data)
            return
        data = merged
    with open_atomic_write(path) as file:
        file.write(data)


def _merge_notes(first: bytes, second: bytes) -> bytes | None:
    try:
        texts = remove_stamps(first.decode()), remove_stamps(second.decode())
    except UnicodeDecodeError:  # It is not text, so both files are kept.
        return None
    return (merge_text(None, *texts) or "").encode()


def _remove_moved_files(source: str, moved: dict[str, bytes]) -> None:
    for name, data in moved.items():
        path = os.path.join(source, name)
        with contextlib.suppress(FileNotFoundError):  # Another command has moved it.
            if read_file(path) == data:  # A file that has changed since is moved next time.
                os.remove(path)
    for directory, _, _ in os.walk(source, topdown=False):
        with contextlib.suppress(OSError):  # The directory is not empty.
            os.rmdir(directory)
