"""Where tables are kept. Each has a repository of its own, with one space that has its name.

Rows are often private, and a log is permanent. In the project's store, any version's `sync` would
publish them, and nothing could delete them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from waggle.base.utils import local_files
from waggle.base.utils.files import list_dir_if_present
from waggle.base.utils.user_dirs import get_home_dir

TABLE_PREFIX = "table-"
TABLE_HASH_CHARS = 12


def is_table_name(name: str) -> bool:
    """Return whether `name` has the form of a table's name."""
    return re.fullmatch(rf"{TABLE_PREFIX}[0-9a-f]{{{TABLE_HASH_CHARS}}}", name) is not None


def get_table_dir(store_dir: str, name: str) -> str:
    """Return the git directory of the table `name` in the store at `store_dir`."""
    return local_files.TABLES.get_path(store_dir, name)


def find_table_dir(store_dir: str, name: str) -> str | None:
    """Do as `get_table_dir` if there is such a table, and otherwise return None."""
    if not name.startswith(TABLE_PREFIX) or not is_table_name(name):
        return None
    directory = get_table_dir(store_dir, name)
    return directory if os.path.isdir(directory) else None


def list_table_names(store_dir: str) -> list[str]:
    """Return the tables in the store at `store_dir`."""
    names = list_dir_if_present(local_files.TABLES.get_dir(store_dir))
    return sorted(filter(is_table_name, names))


def get_personal_git_dir(environ: Mapping[str, str]) -> str:
    """Return the repository whose store has the tables that were run outside any repository."""
    default = os.path.join(get_home_dir(environ), ".local", "share")
    data_dir = environ.get("XDG_DATA_HOME") or default
    return os.path.abspath(local_files.PERSONAL_REPOSITORY.get_path(data_dir))
