"""Work in a run directory that the candidate lacks. Such a directory is marked and kept.

A candidate contains what git would commit. It lacks work in submodules, ignored files (build
artifacts do not count as work; see sandbox/ignored_files.py), and work on other branches or in
stashes. Ignored files need nothing else in the directory, so only they outlast their task.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Collection, Sequence
from urllib.parse import quote, unquote

import msgspec
from msgspec import Struct

from waggle.agents.runs import side_commits
from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_cache_file, remove_if_present, write_private_file
from waggle.base.utils.text import format_truncated_list
from waggle.isolation.sandbox import build_output, ignored_files, mounts
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree import capture
from waggle.isolation.worktree.commits import to_display_path
from waggle.isolation.worktree.run_dirs import Worktree

NAMES_SHOWN_MAX = 5
"""The maximum number of names that are listed for each kind of work."""
_LOCAL_FILE = re.compile(
    r"\.(?:bak|orig|rej|tmp|db|sqlite3?)(?:-journal|-shm|-wal)?$|(?:^|/)\.env(?:\.[^/]*)?$"
    r"|\.egg-info/|(?:^|/)\.(?:idea|vscode)/|\.local\.\w+$|[.-]lockb?(?:\.json|\.yaml)?$"
)
"""Backups, databases, lock files and one machine's settings, which projects ignore on purpose."""
_NOTE_FILE = re.compile(r"\.(?:md|rst)$|^[^/]*\.txt$")
_MARKER_FILE = "leftover.json"
_IGNORED_PATHS_FILE = "leftover-paths.json"
"""The ignored files, percent-encoded. It exists only if they are all the work that was missed."""


class UncapturedWork(Struct, frozen=True):
    """Descriptions of what a candidate lacks, one for each kind of work."""

    kept: Sequence[str] = ()
    """Everything that the run directory is kept for."""
    missed: Sequence[str] = ()
    """What may be source, so that the candidate needs review."""
    notes: str = ""
    """The names of the ignored documents that the agent wrote, which are only worth a warning."""


def find_artifact_lists(task_dir: str) -> list[str]:
    """Return the files that list what the tests generate, for the task with logs in `task_dir`."""
    own_lists = glob.glob(os.path.join(glob.escape(task_dir), "*.made"))
    # A race has its own baseline. The queue's tasks share the target's, which is logged by tree.
    runs_dir = glob.escape(os.path.dirname(task_dir))
    return own_lists or glob.glob(os.path.join(runs_dir, "*", "base-*", "*.made"))


def record_uncaptured_work(
    repository: Repository,
    sandbox: Sandbox,
    tree: Worktree,
    candidate_commit: str | None,
    artifact_lists: Sequence[str] = (),
    captured_paths: Collection[str] = (),
) -> UncapturedWork:
    """Describe the work in `tree` that `candidate_commit` lacks, and save that in a marker file.

    `artifact_lists` are the files that list what the project's tests generate. `captured_paths`
    reach the candidate by another route.
    """
    submodules = capture.find_changed_submodules(repository, tree)
    ignored = ignored_files.list_ignored_paths_changed_by_run(repository, tree, artifact_lists)
    files = [file for file in ignored if file not in captured_paths]
    names = [
        name if repo_dir == os.curdir else f"{name} in {to_display_path(repo_dir)}"
        for repo_dir, name in side_commits.find_uncaptured_commits(
            repository, sandbox, tree, candidate_commit
        )
    ]
    descriptions = _describe_work(submodules, files, names)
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
    written = [file for file in files if _may_be_work(tree.tree, file)]
    notes = [file for file in written if _NOTE_FILE.search(file)]
    sources = [file for file in written if not _NOTE_FILE.search(file)]
    missed = _describe_work(submodules, sources, names)
    if exposed := capture.find_exposed_files(repository, tree):
        missed.append(f"files that git ignores in your checkout: {_format_files(exposed)}")
    return UncapturedWork(descriptions, missed, _format_files(notes))


def _format_files(paths: Sequence[str]) -> str:
    return format_truncated_list([to_display_path(path) for path in paths], NAMES_SHOWN_MAX)


def _may_be_work(root: str, path: str) -> bool:
    """Return whether the ignored file `path` is none of those that ordinary work leaves behind."""
    if _LOCAL_FILE.search(path):
        return False
    return not build_output.is_build_output(root, path)


def _describe_work(
    submodules: Sequence[str], files: Sequence[str], branches: Sequence[str]
) -> list[str]:
    kinds = {
        "work in submodules": submodules,
        "files that git ignores": [to_display_path(file) for file in files],
        "work on other branches or in stashes": branches,
    }
    return [
        f"{kind}: {format_truncated_list(names, NAMES_SHOWN_MAX)}"
        for kind, names in kinds.items()
        if names
    ]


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
