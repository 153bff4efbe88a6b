"""Which paths may be shared."""

from __future__ import annotations

import os
from collections.abc import Mapping

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.spelling import StoredNames
from waggle.core.files.disk import UnshareableFileError, is_shareable, read_text_file


def resolve_shared_path(root: str, cwd: str, path: str) -> str:
    """Return `path`, as typed in `cwd`, relative to the working tree `root`; raise `invalid`."""
    directory = os.path.realpath(os.path.join(cwd, os.path.dirname(path.rstrip("/"))))
    full_path = os.path.join(directory, os.path.basename(path.rstrip("/")))
    relative = os.path.relpath(full_path, os.path.realpath(root)).replace(os.sep, "/")
    if relative.startswith("..") or relative == "." or not is_shareable(f"{relative}/a.md"):
        raise WaggleError(
            "invalid",
            f"{path} cannot be shared, because it is hidden, or is not a file or directory inside "
            f"{root}",
            "Name files or directories inside the repository whose names do not start with a dot.",
        )
    return relative


def require_shareable(repository: Repository, path: str, environ: Mapping[str, str]) -> None:
    """Raise `invalid` if `path` cannot be shared safely."""
    full_path = os.path.join(repository.work_tree or "", path)
    stored = StoredNames(repository.work_tree or "").find_spelling(path)
    if stored != path:
        raise WaggleError(
            "invalid",
            f"{path} is spelled {stored} on this disk, and other devices may tell the two apart",
            "Nothing was shared. Copy that spelling into the command, or rename the file.",
        )
    if os.path.islink(full_path):
        raise WaggleError(
            "invalid",
            f"{path} cannot be shared, because it is a symbolic link",
            "Share its target instead.",
        )
    if not os.path.isdir(full_path):
        if not is_shareable(path) and os.path.exists(full_path):
            raise WaggleError(
                "invalid",
                f"{path} cannot be shared, because it is not a .md or .txt file, and merging it "
                "line by line could corrupt it",
                "Share only notes and lists.",
            )
        try:
            read_text_file(full_path)
        except UnshareableFileError as error:
            hint = (
                "Share only plain text notes and lists. For a file that `waggle render` wrote, "
                "use `waggle import` instead."
            )
            raise WaggleError("invalid", f"{path} cannot be shared: {error}", hint) from error
    git = Git(repository.git_dir, repository.work_tree, environ)
    if git.run("ls-files", "-z", "--", f":(literal){path}"):
        raise WaggleError(
            "invalid",
            f"{path} cannot be shared, because git tracks it, so switching branches would look "
            f"like an edit. `git rm -r --cached {path}` untracks it, and keeps it on disk",
            "Untrack it, commit that, and try again.",
        )
