"""Moves Claude Code's memory into a shared directory and back."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import open_atomic_write, read_file
from waggle.core.files.textmerge.merge import merge_text
from waggle.isolation.onboarding import claude_memory
from waggle.isolation.onboarding.managed_blocks import UnsafeEditError


def require_compatible_settings(repository: Repository) -> None:
    """Raise `invalid` if Claude Code's settings conflict with sharing or cannot be edited."""
    work_tree = repository.work_tree or ""
    try:
        configured_dir = claude_memory.read_configured_memory_dir(work_tree)
    except UnsafeEditError as error:
        hint = "Fix the file and try again."
        raise WaggleError("invalid", f"{claude_memory.SETTINGS_FILE}: {error}", hint) from error
    if (
        configured_dir
        and os.path.basename(os.path.normpath(configured_dir)) != claude_memory.MEMORY_DIR
    ):
        raise WaggleError(
            "invalid",
            f"nothing was changed, because {claude_memory.SETTINGS_FILE} already sets Claude "
            f"Code's memory directory to {configured_dir}",
            "Remove `autoMemoryDirectory` from that file, move the files in that directory to "
            f"{claude_memory.MEMORY_DIR}/, and try again.",
        )
    if Git(repository.git_dir, work_tree).run("ls-files", "-z", "--", claude_memory.SETTINGS_FILE):
        raise WaggleError(
            "invalid",
            f"nothing was changed, because git tracks {claude_memory.SETTINGS_FILE}, and waggle "
            "has to put a path into it that is valid only on this device",
            "Stop tracking the file in git, but keep it on disk, then try again.",
        )


def start_sharing(repository: Repository, environ: Mapping[str, str]) -> None:
    """Point Claude Code at the shared directory, and move its existing memory there."""
    work_tree = repository.work_tree or ""
    claude_memory.configure_memory_dir(work_tree, repository.common_dir, remove=False)
    os.makedirs(os.path.join(work_tree, claude_memory.MEMORY_DIR), exist_ok=True)
    _move_files(
        claude_memory.get_default_memory_dir(work_tree, environ),
        os.path.join(work_tree, claude_memory.MEMORY_DIR),
    )


def stop_sharing(repository: Repository, environ: Mapping[str, str]) -> None:
    """Point Claude Code back at its own directory, and move all files there."""
    work_tree = repository.work_tree or ""
    claude_memory.configure_memory_dir(work_tree, repository.common_dir, remove=True)
    _move_files(
        os.path.join(work_tree, claude_memory.MEMORY_DIR),
        claude_memory.get_default_memory_dir(work_tree, environ),
    )


def _move_files(source: str, target: str) -> None:
    """Move all files from `source` to `target`, merging files that exist in both."""
    for directory, _, names in os.walk(source, topdown=False):
        for name in names:
            path = os.path.join(directory, name)
            if not os.path.islink(path):
                _move_or_merge_file(path, os.path.join(target, os.path.relpath(path, source)))
        with contextlib.suppress(OSError):  # The directory is not empty.
            os.rmdir(directory)


def _move_or_merge_file(path: str, destination: str) -> None:
    data = read_file(path)
    os.makedirs(os.path.dirname(destination), exist_ok=True)
    if os.path.exists(destination):
        existing = read_file(destination)
        try:
            data = (merge_text(None, existing.decode(), data.decode()) or "").encode()
        except UnicodeDecodeError:  # Binary files cannot be merged, so both stay.
            return
    with open_atomic_write(destination) as file:
        file.write(data)
    os.remove(path)
