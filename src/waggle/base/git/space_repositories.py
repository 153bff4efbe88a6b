"""Which repository a command uses: the project's, a table's, or the one with the user's tables."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.base.errors import NoRepositoryError
from waggle.base.git import table_dirs
from waggle.base.git.locate import Repository, find_store_repository, is_owned_by_other_user


def require_git_safe(repository: Repository, environ: Mapping[str, str]) -> Repository:
    """Return `repository`; raise `environment` if git refuses to work in it."""
    if is_owned_by_other_user(repository, environ):
        from waggle.base.git.subprocess_git import check_safe_directory

        check_safe_directory(repository.work_tree or repository.git_dir, environ)
    return repository


def find_table_home(cwd: str, environ: Mapping[str, str]) -> Repository:
    """Return the repository whose store keeps tables: the project's, or else the user's own."""
    try:
        return require_git_safe(find_store_repository(cwd, environ), environ)
    except NoRepositoryError:
        if environ.get("GIT_DIR"):
            raise
        return Repository(table_dirs.get_personal_git_dir(environ), None)


def find_space_repository(
    cwd: str, environ: Mapping[str, str], space: str, *, may_be_personal: bool
) -> Repository:
    """Return the repository that holds `space`, with the working tree that contains `cwd`.

    Raise `no_repository` outside of one, unless `space` is a table or it `may_be_personal`.
    """
    if space.startswith(table_dirs.TABLE_PREFIX):
        home = find_table_home(cwd, environ)
        if table_dir := table_dirs.find_table_dir(home.store_dir, space):
            return Repository(table_dir, home.work_tree)
    if may_be_personal:
        return find_table_home(cwd, environ)
    return require_git_safe(find_store_repository(cwd, environ), environ)
