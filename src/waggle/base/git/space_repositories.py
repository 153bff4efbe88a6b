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


def list_table_homes(cwd: str, environ: Mapping[str, str]) -> list[Repository]:
    """Return `find_table_home`, and then the user's own, which has the tables from before it."""
    home = find_table_home(cwd, environ)
    personal = Repository(table_dirs.get_personal_git_dir(environ), None)
    if personal.git_dir == home.git_dir:
        return [home]
    return [home, personal]


def find_table(cwd: str, environ: Mapping[str, str], name: str) -> Repository | None:
    """Return the repository of the table `name`, with the working tree that contains `cwd`."""
    homes = list_table_homes(cwd, environ)
    for home in homes:
        if table_dir := table_dirs.find_table_dir(home.store_dir, name):
            return Repository(table_dir, homes[0].work_tree)
    return None


def find_space_repository(
    cwd: str, environ: Mapping[str, str], space: str, *, may_be_personal: bool
) -> Repository:
    """Return the repository that holds `space`, with the working tree that contains `cwd`.

    Raise `no_repository` outside of one, unless `space` is a table or it `may_be_personal`.
    """
    if space.startswith(table_dirs.TABLE_PREFIX) and (table := find_table(cwd, environ, space)):
        return table
    if may_be_personal:
        return find_table_home(cwd, environ)
    return require_git_safe(find_store_repository(cwd, environ), environ)
