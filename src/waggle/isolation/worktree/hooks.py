"""The user's commit hooks: where they are, and how a sandboxed checkout gets them."""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Iterator, Mapping

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.isolation.worktree import commits, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

HOOK_NAMES = ("pre-commit", "prepare-commit-msg", "commit-msg")
"""The hooks that can refuse a commit, in the order in which git runs them."""
_MANAGER_FILES = (
    ".husky", ".pre-commit-config.yaml", "lefthook.yml", "lefthook.yaml", ".lefthook.yml",
    ".lefthook",
)  # fmt: skip
"""Tracked paths from which hook managers read what to run."""


class CommitHooks(Struct, frozen=True, kw_only=True):
    """The commit hooks of a repository on this machine."""

    names: tuple[str, ...]
    """The hooks that exist."""
    directory: str
    """Their absolute path on this machine."""
    checkout_path: str | None
    """The same directory relative to the root of a checkout; None if it is outside."""
    definitions: tuple[str, ...]
    """Paths in the working tree that determine what the hooks do."""


def find_commit_hooks(
    repository: Repository, base: str | None = None, environ: Mapping[str, str] | None = None
) -> CommitHooks:
    """Find the hooks that git would run for a commit on `base`, or else in the user's checkout."""
    git = Git(repository.git_dir, environ=environ)
    # The last value is waggle's own, which turns hooks off for its git commands.
    values = git.read_config_values("core.hooksPath", "path")[:-1]
    root = repository.work_tree or repository.git_dir
    configured_dir = os.path.join(root, values[-1]) if values else f"{repository.common_dir}/hooks"
    directory = os.path.realpath(configured_dir)
    in_git_dir = _get_path_within(directory, repository.common_dir)
    in_work_tree = None if in_git_dir else _get_path_in_work_tree(repository, directory)
    paths = {name: os.path.join(directory, name) for name in HOOK_NAMES}
    names = {name for name, path in paths.items() if _is_hook(path)}
    if base and in_work_tree:
        hook_paths = (os.path.join(in_work_tree, name) for name in HOOK_NAMES)
        rows = git.run_text("ls-tree", "-z", "--full-tree", base, "--", *hook_paths).split("\0")
        runnable = (row for row in rows if row.startswith(("100755", commits.LINK)))
        names |= {os.path.basename(row.partition("\t")[2]) for row in runnable}
    linked = (_get_path_in_work_tree(repository, path) for path in paths.values())
    own_directory = None if in_work_tree == os.curdir else in_work_tree
    return CommitHooks(
        names=tuple(name for name in HOOK_NAMES if name in names),
        directory=directory,
        checkout_path=f".git/{in_git_dir}" if in_git_dir else in_work_tree,
        definitions=tuple(filter(None, (own_directory, *linked, *_MANAGER_FILES))),
    )


def has_push_hook(repository: Repository, environ: Mapping[str, str]) -> bool:
    """Return whether git would run a `pre-push` hook in the user's checkout."""
    directory = find_commit_hooks(repository, None, environ).directory
    return _is_hook(os.path.join(directory, "pre-push"))


def _is_hook(path: str) -> bool:
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        return False
    # husky installs a stub for every hook, which runs the script of its name one level up.
    directory, name = os.path.split(path)
    is_stub = os.path.basename(directory) == "_" and os.path.exists(f"{directory}/h")
    return not is_stub or os.path.exists(os.path.join(os.path.dirname(directory), name))


def _get_path_within(path: str, root: str) -> str | None:
    relative = os.path.relpath(os.path.realpath(path), os.path.realpath(root))
    return None if relative.split(os.sep)[0] == os.pardir else relative


def _get_path_in_work_tree(repository: Repository, path: str) -> str | None:
    if repository.work_tree is None or _get_path_within(path, repository.common_dir):
        return None
    return _get_path_within(path, repository.work_tree)


def digest_hooks(repository: Repository, hooks: CommitHooks, base: str) -> str:
    """Return a hash that changes when the hooks, or their definitions in `base`, do."""
    git = commits.open_common_git(repository)
    digest = hashlib.sha256(git.run("ls-tree", "--full-tree", base, "--", *hooks.definitions))
    digest.update(os.fsencode(f"{hooks.directory} {hooks.names}"))
    for path in _list_files(hooks.directory, recursive=False):
        with open(path, "rb") as file:
            digest.update(os.fsencode(path) + hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()


def commit_with_base_hook_definitions(
    repository: Repository, hooks: CommitHooks, base: str, commit: str
) -> str:
    """Return `commit` with the hook definitions of `base`, so it cannot pick its own checks."""
    changed = [
        change.path
        for change in commits.list_file_changes(repository, base, commit)
        if any(
            f"{change.path}/".startswith(f"{path}/") or path.startswith(f"{change.path}/")
            for path in hooks.definitions
        )
    ]
    return commits.commit_with_paths_reverted(repository, base, commit, changed)


def install_hooks(repository: Repository, hooks: CommitHooks, checkout: Worktree) -> list[str]:
    """Copy the hook files that a new `checkout` lacks, and return the external paths it needs."""
    # Hooks in `core.hooksPath` often call those in `.git/hooks`.
    directories = {os.path.join(repository.common_dir, "hooks"): ".git/hooks"}
    if hooks.checkout_path not in {None, os.curdir}:
        directories[hooks.directory] = hooks.checkout_path or ""
    external_paths = [] if hooks.checkout_path else [hooks.directory]
    for directory, checkout_path in directories.items():
        for source in _list_files(directory, recursive=True):
            path = os.path.join(checkout_path, os.path.relpath(source, directory))
            if run_dirs.is_path_free(checkout.tree, path):
                _install_file(repository, source, checkout, path)
    targets = [os.path.realpath(os.path.join(hooks.directory, name)) for name in hooks.names]
    return external_paths + [path for path in targets if external_paths and os.path.exists(path)]


def _install_file(repository: Repository, source: str, checkout: Worktree, path: str) -> None:
    destination = os.path.join(checkout.tree, path)
    os.makedirs(os.path.dirname(destination), exist_ok=True)
    linked = _get_path_in_work_tree(repository, source)
    if linked and linked != path and os.path.lexists(os.path.join(checkout.tree, linked)):
        os.symlink(os.path.relpath(linked, os.path.dirname(path)), destination)
    else:
        shutil.copy(source, destination)


def _list_files(directory: str, *, recursive: bool) -> Iterator[str]:
    for root, subdirectories, names in os.walk(directory):
        paths = (os.path.join(root, name) for name in sorted(names) if not name.endswith(".sample"))
        yield from (path for path in paths if os.path.isfile(path) and os.access(path, os.R_OK))
        if not recursive:
            subdirectories.clear()
