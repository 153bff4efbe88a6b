"""Work in a run directory that the candidate lacks. Such a directory is marked and kept.

A candidate contains what git would commit. It lacks work in submodules, ignored files (build
artifacts do not count as work; see sandbox/ignored_files.py), and work on other branches or in
stashes. Ignored files need nothing else in the directory, so only they outlast their task.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from urllib.parse import quote, unquote

import msgspec

from waggle.agents.runs import side_commits
from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_cache_file, remove_if_present, write_private_file
from waggle.base.utils.text import format_truncated_list
from waggle.isolation.sandbox import ignored_files, mounts
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree import capture
from waggle.isolation.worktree.commits import to_display_path
from waggle.isolation.worktree.run_dirs import Worktree

NAMES_SHOWN_MAX = 5
"""The maximum number of names that are listed for each kind of work."""
_MARKER_FILE = "leftover.json"
_IGNORED_PATHS_FILE = "leftover-paths.json"
"""The ignored files, percent-encoded. It exists only if they are all the work that was missed."""


def record_uncaptured_work(
    repository: Repository,
    sandbox: Sandbox,
    tree: Worktree,
    candidate_commit: str | None,
    artifact_lists: Sequence[str] = (),
    captured_paths: Collection[str] = (),
) -> list[str]:
    """Describe the work in `tree` that `candidate_commit` lacks, and save that in a marker file.

    `artifact_lists` are the files that list what the project's tests generate. `captured_paths`
    reach the candidate by another route.
    """
    descriptions = []
    if submodules := capture.find_changed_submodules(repository, tree):
        descriptions.append(
            f"work in submodules: {format_truncated_list(submodules, NAMES_SHOWN_MAX)}"
        )
    if files := [
        file
        for file in ignored_files.list_ignored_paths_changed_by_run(
            repository, tree, artifact_lists
        )
        if file not in captured_paths
    ]:
        descriptions.append(
            "files that git ignores: "
            f"{format_truncated_list(list(map(to_display_path, files)), NAMES_SHOWN_MAX)}"
        )
    names = [
        name if repo_dir == os.curdir else f"{name} in {to_display_path(repo_dir)}"
        for repo_dir, name in side_commits.find_uncaptured_commits(
            repository, sandbox, tree, candidate_commit
        )
    ]
    if names:
        descriptions.append(
            f"work on other branches or in stashes: {format_truncated_list(names, NAMES_SHOWN_MAX)}"
        )
    paths_file = os.path.join(tree.run_dir, _IGNORED_PATHS_FILE)
    if files and not (submodules or names):
        encoded = [quote(os.fsencode(file)) for file in files]
        write_private_file(paths_file, msgspec.json.encode(encoded).decode())
    else:
        remove_if_present(paths_file)
    path = os.path.join(tree.run_dir, _MARKER_FILE)
    if descriptions:
        write_private_file(path, msgspec.json.encode(descriptions).decode())
    else:
        remove_if_present(path)  # the marker of an earlier check
    return descriptions


def mark_unsaved(directory: str) -> None:
    """Mark a run directory as holding unsaved work, until the next `record_uncaptured_work`."""
    remove_if_present(os.path.join(directory, _IGNORED_PATHS_FILE))
    write_private_file(
        os.path.join(directory, _MARKER_FILE), '["the last changes that the agent made"]'
    )


def read_uncaptured_work(directory: str) -> list[str]:
    """Return the descriptions in a run directory's marker. If empty, it is safe to remove."""
    path = os.path.join(directory, _MARKER_FILE)
    unknown = ["work whose description is damaged"] if os.path.exists(path) else []
    return read_cache_file(path, list[str]) or unknown


def list_paths_to_keep(tree: Worktree) -> list[str] | None:
    """Return the paths that hold a marked run's work, or None if its whole directory is needed."""
    paths_file = os.path.join(tree.run_dir, _IGNORED_PATHS_FILE)
    encoded = read_cache_file(paths_file, list[str])
    if not encoded:
        return None
    roots = (tree.tree, mounts.get_overlay_upper_dir(tree, "tree"))
    files = [unquote(file, errors="surrogateescape") for file in encoded]
    locations = (os.path.join(root, file) for root in roots for file in files)
    marker = os.path.join(tree.run_dir, _MARKER_FILE)
    return [marker, paths_file, *filter(os.path.lexists, locations)]
