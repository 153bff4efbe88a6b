"""Apply `core.sharedRepository` to what waggle writes without git. libgit2 ignores the setting."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from waggle.base.git.subprocess_git import Git

_GROUP_VALUES = frozenset({"group", "true", "yes", "on", "1"})
_EVERYBODY_VALUES = frozenset({"all", "world", "everybody", "2"})


class SharedMode(NamedTuple):
    """The permissions that a shared repository gives its files (git-config(1))."""

    bits: int
    is_exact: bool
    """Whether `bits` replace the permissions that the umask allows, instead of adding to them."""

    def apply_to(self, mode: int) -> int:
        """Return the permissions for a file or directory whose `st_mode` is `mode`."""
        bits = self.bits if mode & stat.S_IWUSR else self.bits & ~0o222
        if mode & stat.S_IXUSR:
            bits |= (bits & 0o444) >> 2
        permissions = stat.S_IMODE(mode) & ~(0o777 if self.is_exact else 0) | bits
        inherits_group = stat.S_ISDIR(mode) and permissions & 0o060
        return permissions | stat.S_ISGID if inherits_group else permissions


def read_shared_mode(git: Git) -> SharedMode | None:
    """Return the repository's shared mode, or None if only the umask applies."""
    entries = [entry for entry in git.list_config() if entry.name == "core.sharedrepository"]
    if not entries:
        return None
    setting = entries[-1].value
    value = "true" if setting is None else setting.lower()
    if re.fullmatch(r"[0-7]+", value):
        if (number := int(value, 8)) > 2:
            return SharedMode(number & 0o666, is_exact=True)
        value = str(number)
    if value in _GROUP_VALUES:
        return SharedMode(0o660, is_exact=False)
    return SharedMode(0o664, is_exact=False) if value in _EVERYBODY_VALUES else None


def share_paths(shared_mode: SharedMode, paths: Iterable[str]) -> None:
    """Give `paths` the shared permissions, skipping any that are gone or another user's."""
    for path in paths:
        with suppress(FileNotFoundError, PermissionError):  # pruned, or shared by its owner
            mode = os.stat(path).st_mode
            if (wanted := shared_mode.apply_to(mode)) != stat.S_IMODE(mode):
                os.chmod(path, wanted)


def share_object_directories(shared_mode: SharedMode, common_dir: str) -> None:
    """Repair the directories of loose objects, which earlier versions did not share."""
    with os.scandir(os.path.join(common_dir, "objects")) as entries:
        share_paths(shared_mode, [entry.path for entry in entries if len(entry.name) == 2])


def share_store_for_reading(shared_mode: SharedMode, store_dir: str) -> None:
    """Let those who may read the repository, and nobody else, read the store's directory.

    Only its owner may write to it, because the store is one device with one private key.
    """
    with suppress(PermissionError):  # it is another user's, which opening the journal reports
        os.chmod(store_dir, shared_mode.apply_to(os.stat(store_dir).st_mode) & ~0o022)
