"""Finds the tables of a project or a user, and the table that a row's id belongs to."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.git import table_dirs
from waggle.base.git.locate import Repository
from waggle.base.git.space_repositories import find_table, find_table_home, list_table_homes
from waggle.base.utils import local_files
from waggle.base.utils.ids import normalize_id_prefix

if TYPE_CHECKING:
    from waggle.agents.tables.output_writers import OutputWriters
    from waggle.interfaces.commands.context import Context

ROW_COMMANDS = frozenset(
    {"approve", "choose", "publish", "race", "reject", "show", "task edit", "task remove",
     "task show", "transcript", "vote"}
)  # fmt: skip
"""The commands that also take the id of a table's row, or of an answer to one."""
ID_CHARS_MIN = 8
"""A shorter prefix that was mistyped would often match one of a large table's ids."""
_LOOKUP_ERROR_CODES = frozenset({"invalid", "no_repository", "not_found", "not_initialised"})
_ID_FIELDS = ("task", "id", "result", "results", "candidate")


def find_table_stores(context: Context) -> dict[str, str]:
    """Return the store directory of each table that can be named here, by the table's name."""
    if context.in_race or context.is_authenticated:  # rows are not for the agents of other tasks
        return {}
    stores: dict[str, str] = {}
    for home in list_table_homes(context.cwd, context.environ):
        for name in table_dirs.list_table_names(home.store_dir):
            table = Repository(table_dirs.get_table_dir(home.store_dir, name), None)
            if local_files.JOURNAL.exists(table.store_dir):
                stores.setdefault(name, table.store_dir)
    return stores


def list_tables(context: Context) -> list[str]:
    """Return the tables of the project, or outside a repository those of the user.

    A project also has those of the user's that were run in it, as before its `git init`.
    """
    stores = find_table_stores(context)
    if not stores:
        return []
    from waggle.agents.tables.output_history import load_places  # few projects need it

    home = find_table_home(context.cwd, context.environ)
    own = table_dirs.list_table_names(home.store_dir)
    root = os.path.join(os.path.realpath(home.work_tree or home.git_dir), "")

    def was_run_here(name: str) -> bool:
        directories = load_places(stores[name]).directories
        return any(os.path.join(directory, "").startswith(root) for directory in directories)

    return [name for name in stores if name in own or was_run_here(name)]


def find_output_writers(context: Context) -> OutputWriters:
    """Return which of the tables that can be named here have written which outputs."""
    from waggle.agents.tables.output_writers import OutputWriters  # few projects need it

    return OutputWriters(find_table_stores(context))


def require_table(context: Context, name: str) -> str:
    """Return the git directory of the table `name`, or raise `not_found`."""
    table = find_table(context.cwd, context.environ, name)
    if table is None:
        raise WaggleError(
            "not_found", f"there is no table {name!r} here", "`waggle status` lists the tables."
        )
    return table.git_dir


def use_personal_tables(context: Context) -> None:
    """Let a command that shows tables work outside a repository, if the user has any there."""
    if list_tables(context):
        context.may_use_personal_store = True


def is_in_personal_store(context: Context) -> bool:
    """Return whether `context` is outside a repository, where there are only tables."""
    return context.repository.git_dir == table_dirs.get_personal_git_dir(context.environ)


def find_table_of_request(
    context: Context, command: str, request: object, error: WaggleError
) -> str | None:
    """Return the one table that has what `request` names, if `command` has not found that here."""
    if command not in ROW_COMMANDS or error.code not in _LOOKUP_ERROR_CODES:
        return None
    prefixes = list(_iter_id_prefixes(request))
    if not prefixes or table_dirs.is_table_name(context.space_name):
        return None
    found = [name for name in find_table_stores(context) if _has_id(context, name, prefixes[0])]
    return found[0] if len(found) == 1 else None


def _iter_id_prefixes(request: object) -> Iterator[str]:
    for field in _ID_FIELDS:
        value = getattr(request, field, None)
        for text in value if isinstance(value, tuple) else [value]:
            if isinstance(text, str) and len(text) >= ID_CHARS_MIN:
                with suppress(WaggleError):  # it may be the name of an agent
                    yield normalize_id_prefix(text)


def _has_id(context: Context, table: str, prefix: str) -> bool:
    from waggle.core.state.tasks import find_task
    from waggle.core.votes.candidates import resolve_id

    with closing(context.create_child(table)) as child:
        for find in (find_task, resolve_id):
            try:
                find(child.space.refresh_view(), prefix)
            except WaggleError as error:
                if error.code != "ambiguous":
                    continue
            return True
    return False
