"""Tell the hooks that a repository tracks from a person's own.

Git starts a tracked hook directly, through a link, or through a file that a hook manager has
generated. A generated file counts only in its known form, because its owner may have added to it.
"""

from __future__ import annotations

import glob
import os
import re

from msgspec import Struct

from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_file
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.hooks import CommitHooks, get_checkout_path, is_readable_file

_COMMENT_OR_BLANK_LINE = re.compile(r"^[ \t]*(#.*)?\n", re.MULTILINE)
_HUSKY_STUB = re.compile(r"""\. "(\$\(dirname (-- )?"\$0"\)|\$\{0%/\*\})/h"\n""")
_PRE_COMMIT_SHIM = re.compile(
    r"""INSTALL_PYTHON=(\S+|'[^']*')
ARGS=\(hook-impl --config=(?P<config>\S+)( --[\w=-]+)*\)
HERE="\$\(cd "\$\(dirname "\$0"\)" && pwd\)"
ARGS\+=\(--hook-dir "\$HERE" -- "\$@"\)
if \[ -x "\$INSTALL_PYTHON" \]; then
 +exec "\$INSTALL_PYTHON" -mpre_commit "\$\{ARGS\[@\]\}"
elif command -v pre-commit > /dev/null; then
 +exec pre-commit "\$\{ARGS\[@\]\}"
else
 +echo '[^']*' 1>&2
 +exit 1
fi
"""
)
_LEFTHOOK_SHIM = re.compile(
    r"""(if \[ "\$LEFTHOOK[^]\n]*\]; then\n +(set -x|exit 0)\nfi\n)*call_lefthook\(\)
\{
( .*\n)+\}
call_lefthook run "?[\w-]+"? "\$@"
"""
)
"""The function's body, which only searches for lefthook, differs from version to version."""
_LEFTHOOK_FILES = ("lefthook.yml", "lefthook.yaml", ".lefthook.yml")
_REFERS_TO_GIT_DIR = re.compile(rb"\.git\b|rev-parse|GIT_DIR")


class TrackedHook(Struct, frozen=True):
    """A hook whose commands are all in the repository."""

    path: str
    """The tracked file that has the commands."""
    is_script: bool
    """Whether that file is a program. Otherwise it configures a hook manager."""


def find_tracked_hook(
    repository: Repository, hooks: CommitHooks, name: str, commit: str
) -> TrackedHook | None:
    """Return the hook file `name` if `commit` tracks it, and it starts no personal hook."""
    git = open_common_git(repository)

    def is_tracked(path: str | None) -> bool:
        return bool(path and lookups.find_tree_entry(git, commit, path))

    started = os.path.realpath(os.path.join(hooks.directory, name))
    possible = [TrackedHook(get_checkout_path(repository, started) or "", is_script=True)]
    possible += _list_sources_of_shim(repository, started)
    hook = next((hook for hook in possible if is_tracked(hook.path)), None)
    if hook is None:
        return None
    # A tracked hook can hand over to a personal one, such as `pre-commit.local`, `pre-commit.d/*`,
    # or the `pre-commit.legacy` that the pre-commit framework found when it was installed.
    root = repository.work_tree or repository.git_dir
    patterns = [f"{glob.escape(os.path.join(hooks.directory, name))}*"]
    if hook.is_script:
        patterns.append(f"{glob.escape(os.path.join(root, hook.path))}*")
        if _REFERS_TO_GIT_DIR.search(lookups.read_committed_file(git, commit, hook.path)):
            patterns.append(f"{glob.escape(repository.common_dir)}/hooks/{name}*")
    elif hook.path in _LEFTHOOK_FILES:
        patterns += [f"{glob.escape(root)}/{dot}lefthook-local.*" for dot in ("", ".")]
    for pattern in patterns:
        for path in map(os.path.realpath, glob.glob(pattern) + glob.glob(f"{pattern}/*")):
            may_run = os.path.isfile(path) and not path.endswith((".sample", ".old"))
            if may_run and path != started and not is_tracked(get_checkout_path(repository, path)):
                return None
    return hook


def _list_sources_of_shim(repository: Repository, path: str) -> list[TrackedHook]:
    """Return the files from which the hook `path` may take its commands, if a manager wrote it."""
    if not is_readable_file(path):
        return []
    code = _COMMENT_OR_BLANK_LINE.sub("", f"{os.fsdecode(read_file(path))}\n")
    if _HUSKY_STUB.fullmatch(code):
        directory, name = os.path.split(path)
        script = get_checkout_path(repository, os.path.join(os.path.dirname(directory), name))
        return [TrackedHook(script or "", is_script=True)]
    if match := _PRE_COMMIT_SHIM.fullmatch(code):
        config = os.path.join(repository.work_tree or repository.git_dir, match["config"])
        return [TrackedHook(get_checkout_path(repository, config) or "", is_script=False)]
    if _LEFTHOOK_SHIM.fullmatch(code):
        return [TrackedHook(name, is_script=False) for name in _LEFTHOOK_FILES]
    return []
