"""Giving runs their own copies of ignored files and environments, which refer to the run."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
import stat
import threading
from collections.abc import Iterable, Mapping, Sequence

from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file, translate_write_errors, write_file
from waggle.isolation.sandbox import mounts, outside_installs, relocation
from waggle.isolation.sandbox.cloning import copy_path
from waggle.isolation.sandbox.file_trees import StatsByPath, list_tree
from waggle.isolation.sandbox.host_tools import is_within
from waggle.isolation.sandbox.relocation import MentionScanner, PathMap
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.isolation.sandbox.spare_copies import SpareCopies
from waggle.isolation.sandbox.symlinks import find_containing_worktree
from waggle.isolation.worktree.run_dirs import PlainGit, Worktree, remove_run_dir

LARGE_COPY_ENTRIES_MIN = 1000
"""A copy with this many entries is passed on between test runs, and removed in the background."""
_SYMLINK_MODE = b"120000 "
_COPY_LIST = "copies"
"""The file in a run's directory that names each copy before it is made."""


class RunCopier:
    """Makes the copies for all runs of a race, and remembers what makes the next one cheaper."""

    def __init__(self, repository: Repository, runs_dir: str, environ: Mapping[str, str]) -> None:
        self._repository = repository
        self._environ = environ
        self._scanner = MentionScanner()
        self._named_environments: dict[str, str] = {}
        self._scratch = ScratchDir(runs_dir)
        self._large_runs: set[str] = set()
        """The directories of the agents' runs that have a large copy."""
        self._listing_lock = threading.Lock()
        """Threads that list concurrently spend most of the time handing over the GIL."""
        self._large_copy_lock = threading.Lock()
        """Threads that copy concurrently are slower than one, and delay the first agent."""
        self.spares = SpareCopies(self._scratch)
        root = repository.work_tree
        self.roots = tuple(dict.fromkeys((root, os.path.realpath(root)))) if root else ()
        """The paths of the user's working tree."""

    def build_path_map(self, tree: Worktree) -> dict[str, str]:
        """Return a mapping from the user's paths to the run's copies."""
        names = {**self._named_environments, **self._active_environments}
        copies = {prefix: os.path.join(tree.overlay_dir, name) for prefix, name in names.items()}
        return dict.fromkeys(self.roots, tree.tree) | {
            prefix: path
            for prefix, path in copies.items()
            if prefix in self._active_environments or os.path.isdir(path)
        }

    def provision_files(
        self, tree: Worktree, prepared: Worktree | None, withheld: Sequence[str]
    ) -> mounts.Provisions:
        """Copy what git does not track into `tree`, preferring the version in `prepared`."""
        _remove_interrupted_copies(tree)
        copy = functools.partial(self._copy_and_relocate, tree, prepared)
        paths = mounts.list_provisionable_paths(self._repository)
        provisions = mounts.provision_files(
            self._repository, tree, paths, prepared, method="copies", withheld=withheld, copy=copy
        )
        for prefix, name in self._active_environments.items():
            installed = os.path.join(prepared.overlay_dir, name) if prepared else prefix
            is_usable = os.path.isdir(installed) and not os.path.islink(installed)
            source = installed if is_usable else os.path.realpath(prefix)
            copy(source, os.path.join(tree.overlay_dir, name))
        self._copy_submodule_repositories(tree, prepared)
        return provisions

    def remove_run(self, tree: Worktree) -> None:
        """Remove an agent's directory, in the background if that takes long."""
        if tree.run_dir in self._large_runs:
            self._large_runs.remove(tree.run_dir)
            self._scratch.discard(tree.run_dir)
        else:
            remove_run_dir(tree.run_dir)

    def copy_environments(self, tree: Worktree, prefixes: Iterable[str]) -> None:
        """Copy those of `prefixes` that are virtual environments with the project installed."""
        for prefix in prefixes:
            name = f"environment-{hashlib.sha256(os.fsencode(prefix)).hexdigest()[:12]}"
            target = os.path.join(tree.overlay_dir, name)
            is_new = prefix not in self._active_environments and not os.path.lexists(target)
            if is_new and self._needs_copy(prefix):
                self._named_environments[prefix] = name
                self._copy_and_relocate(tree, None, os.path.realpath(prefix), target, prefix)

    def relocate_files(self, tree: Worktree, paths: Iterable[str]) -> None:
        """Redirect the absolute paths in those of the files `paths` that a new run has."""
        for path in paths:
            if _is_plain_file(tree, full_path := os.path.join(tree.tree, path)):
                relocation.rewrite_file(full_path, self.build_path_map(tree))

    def relocate_tracked_files(self, tree: Worktree) -> None:
        """Redirect the absolute paths in a test run's own files, such as a Makefile or go.mod.

        An agent's files are left alone, because the change would become part of its candidate.
        """
        git, path_map = PlainGit(self._repository, tree), self.build_path_map(tree)
        patterns = [arg for path in path_map for arg in ("-e", path)]
        _, found = git.run_with_status(
            "grep", "-lIFz", "--no-color", "--no-recurse-submodules", *patterns, ok_statuses=(0, 1)
        )
        for path in map(os.fsdecode, found.split(b"\0")[:-1]):
            relocation.rewrite_file(os.path.join(tree.tree, path), path_map)
        for row in git.run("ls-files", "--stage", "-z").split(b"\0"):
            if row.startswith(_SYMLINK_MODE):
                path = os.fsdecode(row.partition(b"\t")[2])
                if os.path.islink(link := os.path.join(tree.tree, path)):
                    relocation.redirect_symlink(f"{self.roots[-1]}/{path}", link, path_map)

    def _copy_submodule_repositories(self, tree: Worktree, prepared: Worktree | None) -> None:
        """Copy the repositories of submodules, without which git refuses to work in `tree`."""
        target = os.path.join(tree.tree, ".git", "modules")
        if prepared is not None:
            source = os.path.join(os.path.realpath(prepared.tree), ".git", "modules")
            if os.path.isdir(source) and os.path.realpath(source) == source:
                _announce_copy(tree, target)
                copy_path(source, target)
            return
        source = os.path.realpath(os.path.join(self._repository.git_dir, "modules"))
        if not os.path.isdir(source):
            return
        listing, git = list_tree(source), Git(self._repository.git_dir)
        _announce_copy(tree, target)
        copy_path(source, target, listing)
        # In a linked worktree, the paths between a submodule and its repository leave the project.
        for entry in listing:
            module, _, name = entry.rpartition("/")
            if name != "config" or f"{module}/objects" not in listing:
                continue
            setting = ("config", "--file", target + entry, "core.worktree")
            path = os.fsdecode(git.run_with_status(*setting, ok_statuses=(0, 1))[1]).rstrip("\n")
            checkout = relocation.find_counterpart(
                os.path.normpath(os.path.join(source + module, path)),
                dict.fromkeys(self.roots, tree.tree),
            )
            if path and checkout and _is_plain_file(tree, git_file := f"{checkout}/.git"):
                git.run(*setting, os.path.relpath(checkout, target + module))
                write_file(
                    git_file, os.fsencode(f"gitdir: {os.path.relpath(target + module, checkout)}\n")
                )

    @functools.cached_property
    def _active_environments(self) -> dict[str, str]:
        """The name of the copy of each virtual environment on PATH that needs one."""
        prefixes = outside_installs.list_path_prefixes(self._environ.get("PATH", ""))
        return {
            prefix: f"environment-{number}"
            for number, prefix in enumerate(filter(self._needs_copy, prefixes))
        }

    def _needs_copy(self, prefix: str) -> bool:
        return outside_installs.is_virtual_environment(prefix) and bool(
            self.roots and outside_installs.find_editable_install(prefix, self.roots)
        )

    def _copy_and_relocate(
        self, tree: Worktree, prepared: Worktree | None, source: str, target: str, *aliases: str
    ) -> None:
        """Copy `source`, which is also known as `aliases`, and make the copy refer to `tree`."""
        path_map = {
            **self._build_source_map(tree, prepared, source, target),
            **dict.fromkeys(aliases, target),
        }
        with self._listing_lock:
            listing = list_tree(source)
        self._copy_path(tree, source, target, listing)
        for entry in self._scanner.find_mentions(source, listing, path_map):
            relocation.rewrite_file(target + entry, path_map)
        for entry, status in listing.items():
            if stat.S_ISLNK(status.st_mode):
                relocation.redirect_symlink(source + entry, target + entry, path_map)

    def _copy_path(self, tree: Worktree, source: str, target: str, listing: StatsByPath) -> None:
        _announce_copy(tree, target)
        if len(listing) < LARGE_COPY_ENTRIES_MIN:
            copy_path(source, target, listing)
        elif os.path.exists(os.path.join(tree.run_dir, "plain")):  # a test run
            self.spares.copy_path(source, target, listing)
        else:
            self._large_runs.add(tree.run_dir)
            with self._large_copy_lock:
                copy_path(source, target, listing)

    def _build_source_map(
        self, tree: Worktree, prepared: Worktree | None, source: str, target: str
    ) -> PathMap:
        """Return the paths that the files of `source` may mention, with their counterparts."""
        path_map = dict.fromkeys(self.roots, tree.tree)
        for prefix, name in self._active_environments.items():
            path_map[prefix] = os.path.join(tree.overlay_dir, name)
        if prepared is not None and is_within(source, [prepared.run_dir]):
            for old, new in ((prepared.tree, tree.tree), (prepared.overlay_dir, tree.overlay_dir)):
                path_map[old] = path_map[os.path.realpath(old)] = new
        elif not is_within(source, self.roots):  # the user has linked or activated it
            path_map[source] = target
            if other_worktree := find_containing_worktree(self._repository, source):
                path_map[other_worktree] = tree.tree
        return path_map


def _announce_copy(tree: Worktree, target: str) -> None:
    path = os.path.join(tree.run_dir, _COPY_LIST)
    with translate_write_errors(path), open(path, "ab") as file:
        file.write(os.fsencode(f"{os.path.relpath(target, tree.run_dir)}\0"))


def _remove_interrupted_copies(tree: Worktree) -> None:
    """Remove the copies of a killed race, which may be partial or still refer to the original."""
    path = os.path.join(tree.run_dir, _COPY_LIST)
    with translate_write_errors(path), contextlib.suppress(FileNotFoundError):  # a new run has none
        targets = read_file(path).split(b"\0")[:-1]
        for target in targets:
            remove_run_dir(os.path.join(tree.run_dir, os.fsdecode(target)))
        os.remove(path)


def _is_plain_file(tree: Worktree, path: str) -> bool:
    """Return whether `path` is a file in `tree` that is not reached through a symlink."""
    expected = os.path.realpath(tree.tree) + path.removeprefix(tree.tree)
    return os.path.isfile(path) and os.path.realpath(path) == expected
