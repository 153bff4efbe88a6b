"""Where the store keeps the files of each target."""

from __future__ import annotations

import os
from urllib.parse import quote, unquote

from waggle.base.utils.files import list_dir_if_present

_TARGETS_DIR = "targets"


def get_target_file(store_dir: str, onto: str, name: str) -> str:
    """Return the path of the file `name` for the branch `onto`, or for the primary target if ""."""
    if not onto:
        return os.path.join(store_dir, name)
    return os.path.join(store_dir, _TARGETS_DIR, quote(onto, safe=""), name)


def list_further_targets(store_dir: str) -> list[str]:
    """Return the branches that have files apart from those of the primary target."""
    return sorted(map(unquote, list_dir_if_present(os.path.join(store_dir, _TARGETS_DIR))))
