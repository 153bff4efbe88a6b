"""Where the store keeps the files of each target."""

from __future__ import annotations

import os
from urllib.parse import quote, unquote

from waggle.base.utils import local_files
from waggle.base.utils.files import list_dir_if_present


def get_target_dir(store_dir: str, onto: str) -> str:
    """Return the directory with the files of the branch `onto`, or of the primary target if ""."""
    if not onto:
        return store_dir
    return os.path.join(local_files.TARGETS.get_path(store_dir), quote(onto, safe=""))


def list_further_targets(store_dir: str) -> list[str]:
    """Return the branches that have files apart from those of the primary target."""
    return sorted(map(unquote, list_dir_if_present(local_files.TARGETS.get_path(store_dir))))
