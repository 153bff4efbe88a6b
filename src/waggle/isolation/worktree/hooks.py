"""The user's hooks for commits and pushes: where they are, and how a checkout gets them.

A hook is a file, or a command in git's configuration. The program that such a command starts by its
path is treated like a hook file.
"""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.git.hook_config import HOOK_NAMES, PRE_PUSH, ConfiguredHook
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file
from waggle.isolation.worktree import commits, husky, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

_LEFTHOOK_FILES = (
    f"{prefix}lefthook{scope}.{extension}"
    for prefix in ("", ".", ".config/")
    for scope in ("", "-local")
    for extension in ("yml", "yaml", "toml", "json", "jsonc")
)
_MANAGER_FILES = (
    ".husky", ".pre-commit-config.yaml", ".lefthook", ".lefthook-local", *_LEFTHOOK_FILES,
)  # fmt: skip
"""Tracked paths from which hook managers read what to run."""
_ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")
_HOME_VARIABLE = re.compile(r"\$(HOME\b|\{HOME\})(?=\"?/)")
_LFS_PUSH_HOOK = re.compile(
    rb"""#!/bin/sh
(command -v git-lfs >/dev/null 2>&1 \|\| \{ (echo|printf) >&2( "[^"`$]*")+; exit 2; \}
)?git lfs pre-push "\$@"\s*"""
)
"""The hook that `git lfs install` writes, whose message differs from version to version."""
_REPOSITORY_ROOT = "$(git rev-parse --show-toplevel)"


class CommitHooks(Struct, frozen=True, kw_only=True):
    """The hooks that a repository has on this machine for a commit, or for a push."""

    names: tuple[str, ...]
    """The events that have a hook of either kind."""
    directory: str
    """The absolute path of the hook files on this machine."""
    checkout_path: str | None
    """The same directory relative to the root of a checkout; None if it is outside."""
    definitions: tuple[str, ...]
    """Paths in the working tree that determine what the hooks do."""
    configured: tuple[ConfiguredHook, ...] = ()
    """The hooks in git's configuration, in the order in which git runs them."""
    programs: tuple[str, ...] = ()
    """The absolute paths of the programs that `configured` start by a path."""
    skipped: tuple[str, ...] = ()
    """The events whose hook file must not run. Their configured hooks still do."""
    startup_files: tuple[str, ...] = ()
    """The absolute paths of husky's start-up files that may check a commit."""
    startup_hook: str = ""
    """The first event for which husky reads `startup_files`; "" if there are none."""


def find_commit_hooks(
    repository: Repository, base: str | None = None, environ: Mapping[str, str] | None = None
) -> CommitHooks:
    """Find the hooks that git would run for a commit on `base`, or else in the user's checkout."""
    return _find_hooks(repository, base, environ, HOOK_NAMES)


def find_push_hooks(repository: Repository, base: str, environ: Mapping[str, str]) -> CommitHooks:
    """Find the hooks that git would run for a push of commits that are based on `base`."""
    hooks = _find_hooks(repository, base, environ, (PRE_PUSH,))
    path = os.path.join(hooks.directory, PRE_PUSH)
    # waggle does the job of Git LFS's hook itself, unless the hook would miss its program.
    is_lfs_hook = is_readable_file(path) and _LFS_PUSH_HOOK.fullmatch(read_file(path))
    if is_lfs_hook and shutil.which("git-lfs") and not hooks.configured:
        hooks = replace(hooks, names=())
    return replace(hooks, startup_files=(), startup_hook="")


def _find_hooks(
    repository: Repository,
    base: str | None,
    environ: Mapping[str, str] | None,
    events: Sequence[str],
) -> CommitHooks:
    git = Git(repository.git_dir, repository.work_tree, environ)
    directory = _find_hook_directory(repository, git)
    in_git_dir = _get_path_within(directory, repository.common_dir)
    in_work_tree = None if in_git_dir else _get_path_in_work_tree(repository, directory)
    paths = {name: os.path.join(directory, name) for name in events}
    names = {name for name, path in paths.items() if _is_hook(path)}
    if base and in_work_tree:
        hook_paths = (os.path.join(in_work_tree, name) for name in events)
        rows = git.run_text("ls-tree", "-z", "--full-tree", base, "--", *hook_paths).split("\0")
        runnable = (row for row in rows if row.startswith(("100755", commits.LINK)))
        names |= {os.path.basename(row.partition("\t")[2]) for row in runnable}
    first_file = next((name for name in events if name in names), "")
    startup_files = husky.list_startup_files(directory, git.environ) if first_file else ()
    configured = [hook for name in events for hook in git.list_configured_hooks(name)]
    names |= {hook.event for hook in configured}
    programs = _list_programs(repository, configured, git.environ.get("HOME", ""))
    linked = [_get_path_in_work_tree(repository, path) for path in (*paths.values(), *programs)]
    if repository.work_tree:  # a change must not redirect a link on the way to a program either
        root = f"{repository.work_tree}/"
        linked += [path.removeprefix(root) for path in programs if path.startswith(root)]
    own_directory = None if in_work_tree == os.curdir else in_work_tree
    return CommitHooks(
        names=tuple(name for name in events if name in names),
        directory=directory,
        checkout_path=f".git/{in_git_dir}" if in_git_dir else in_work_tree,
        definitions=tuple(filter(None, (own_directory, *linked, *_MANAGER_FILES))),
        configured=tuple(configured),
        programs=tuple(programs),
        startup_files=startup_files,
        startup_hook=first_file if startup_files else "",
    )


def _find_hook_directory(repository: Repository, git: Git) -> str:
    values = git.read_config_values("core.hooksPath", "path")
    if not values:
        return os.path.realpath(f"{repository.common_dir}/hooks")
    return os.path.realpath(os.path.join(repository.work_tree or repository.git_dir, values[-1]))


def expand_home_variable(command: str, home: str) -> str:
    """Return `command` with `home` for each `$HOME/`, because a sandbox has a home of its own."""
    if shlex.quote(home) != home:  # it would need quoting that depends on its place
        return command
    return _HOME_VARIABLE.sub(lambda _: home, command)


def find_program_path(command: str, root: str, home: str) -> str | None:
    """Return the path by which `command` starts its first program in `root`, if it has one.

    Arguments do not count. They may be the very files that the hook has to check.
    """
    line = expand_home_variable(command, home).replace(_REPOSITORY_ROOT, os.curdir)
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    try:
        program = next(
            (word for word in lexer if word != "exec" and not _ASSIGNMENT.match(word)), ""
        )
    except ValueError:  # an unclosed quote, which the shell will report
        return None
    if "/" not in program or "$" in program:
        return None
    if program.startswith("~/"):
        program = home + program[1:]
    return os.path.normpath(os.path.join(root, program))


def _list_programs(repository: Repository, hooks: list[ConfiguredHook], home: str) -> list[str]:
    root = repository.work_tree or repository.git_dir
    paths = (find_program_path(hook.command, root, home) for hook in hooks)
    return list(dict.fromkeys(filter(None, paths)))


def get_checkout_path(repository: Repository, path: str) -> str | None:
    """Return where a checkout has the user's file or link `path`, or None if it is outside."""
    directory, name = os.path.split(path)
    if in_git_dir := _get_path_within(directory, repository.common_dir):
        return os.path.normpath(f".git/{in_git_dir}/{name}")
    if in_work_tree := _get_path_in_work_tree(repository, directory):
        return os.path.normpath(f"{in_work_tree}/{name}")
    return None


def _is_hook(path: str) -> bool:
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        return False
    script = _find_husky_script(path)
    return script is None or os.path.exists(script)


def _find_husky_script(path: str) -> str | None:
    """Return the script that the hook `path` runs if it exists, or None unless husky wrote it."""
    # husky installs a stub for every hook, which runs the script of its name one level up.
    directory, name = os.path.split(path)
    is_stub = os.path.basename(directory) == "_" and os.path.exists(f"{directory}/h")
    return os.path.join(os.path.dirname(directory), name) if is_stub else None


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
    digest.update(" ".join(hooks.skipped).encode())
    for hook in hooks.configured:
        digest.update(ascii(hook).encode())
    programs = filter(is_readable_file, (*hooks.programs, *hooks.startup_files))
    # A hook may run those in `pre-commit.d`, or those in `.git/hooks` from another directory.
    paths = [*_list_files(hooks.directory, recursive=hooks.checkout_path != os.curdir), *programs]
    paths += _list_files(os.path.realpath(f"{repository.common_dir}/hooks"), recursive=True)
    for path in dict.fromkeys(paths):
        with open(path, "rb") as file:
            digest.update(os.fsencode(path) + hashlib.file_digest(file, "sha256").digest())
        if not os.access(path, os.X_OK):
            digest.update(b"not executable")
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
    # A stub succeeds without its script, which the user may not have committed.
    scripts = (_find_husky_script(os.path.join(hooks.directory, name)) for name in hooks.names)
    for script in filter(is_readable_file, filter(None, scripts)):
        place = get_checkout_path(repository, script)
        if place and run_dirs.is_path_free(checkout.tree, place):
            _install_file(repository, script, checkout, place)
    targets = [os.path.realpath(os.path.join(hooks.directory, name)) for name in hooks.names]
    if external_paths:
        external_paths += filter(os.path.exists, targets)
    for program in filter(os.path.isfile, hooks.programs):
        if get_checkout_path(repository, program) is None:
            external_paths += [program, os.path.realpath(program)]
    return external_paths


def _install_file(repository: Repository, source: str, checkout: Worktree, path: str) -> None:
    destination = os.path.join(checkout.tree, path)
    os.makedirs(os.path.dirname(destination), exist_ok=True)
    linked = _get_path_in_work_tree(repository, source)
    if linked and linked != path and os.path.lexists(os.path.join(checkout.tree, linked)):
        os.symlink(os.path.relpath(linked, os.path.dirname(path)), destination)
    else:
        shutil.copy(source, destination)


def is_readable_file(path: str) -> bool:
    return os.path.isfile(path) and os.access(path, os.R_OK)


def _list_files(directory: str, *, recursive: bool) -> Iterator[str]:
    for root, subdirectories, names in os.walk(directory):
        paths = (os.path.join(root, name) for name in sorted(names) if not name.endswith(".sample"))
        yield from filter(is_readable_file, paths)
        subdirectories.sort()
        if not recursive:
            subdirectories.clear()
