"""Remember on this device which commit hooks have passed, so that none runs twice on one tree."""

from __future__ import annotations

import hashlib
import os

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.utils import local_files
from waggle.base.utils.files import prune_cache

_RECORDS_MAX = 4000
"""How many records a device keeps. A commit has up to five."""


class MessageEdit(Struct, frozen=True):
    """A commit message before and after the hooks."""

    original: str
    edited: str


class HookRecords:
    """The stored results for one commit. A missing record means that the hook has to run."""

    def __init__(
        self, repository: Repository, change_key: str, inputs_key: str, patch_key: str
    ) -> None:
        """Use the records of one commit.

        `change_key` identifies the hooks and the change, on whatever base. `inputs_key` identifies
        everything else that decides their result, except the message. `patch_key` identifies the
        hooks, their environment and the changed lines, whatever else the files contain.
        """
        self._store_dir = repository.store_dir
        self._change_key = change_key
        self._patch_name = self._build_name(f"patch {patch_key}")
        self.key = f"{change_key}{inputs_key}"

    def has_passed(self, message: str | None) -> bool:
        """Return whether the message hooks have accepted `message`, or with None, `pre-commit`."""
        name = self._build_pass_name(message)
        return local_files.HOOK_RECORD.load(self._store_dir, bool, name) is True

    def record_pass(self, message: str | None) -> None:
        """Record that the message hooks have accepted `message`, or with None, `pre-commit`."""
        self._write(self._build_pass_name(message), True)  # noqa: FBT003 - it is the content

    def has_patch_passed(self) -> bool:
        """Return whether `pre-commit` has accepted the same changed lines, in any tree."""
        return local_files.HOOK_RECORD.load(self._store_dir, bool, self._patch_name) is True

    def record_pre_commit_pass(self) -> None:
        """Record that `pre-commit` has accepted this tree, and so its changed lines."""
        self.record_pass(None)
        self._write(self._patch_name, True)  # noqa: FBT003 - it is the content

    def find_edit(self, message: str) -> MessageEdit | None:
        """Return the edit that has `message` as its input or its result, on any base."""
        name = self._build_name(f"{self._change_key}{message}")
        stored = local_files.HOOK_RECORD.load(self._store_dir, MessageEdit, name)
        return stored or self._find_edit_of_earlier_version(message)

    def _find_edit_of_earlier_version(self, message: str) -> MessageEdit | None:
        name = self._build_name(f"{self._change_key}{message}")
        edited = local_files.HOOK_RECORD.load(self._store_dir, str, name)
        return None if edited is None else MessageEdit(message, edited)

    def record_edit(self, edit: MessageEdit) -> None:
        """Record how the hooks have edited a message, so that no later run edits it again."""
        for message in {edit.original, edit.edited}:
            self._write(self._build_name(f"{self._change_key}{message}"), edit)

    def _build_pass_name(self, message: str | None) -> str:
        return self._build_name(ascii((self.key, message)))

    def _build_name(self, key: str) -> str:
        return hashlib.sha256(key.encode()).hexdigest()

    def _write(self, name: str, value: object) -> None:
        local_files.HOOK_RECORD.save(self._store_dir, value, name)
        prune_cache(os.scandir(local_files.HOOK_RECORD.get_dir(self._store_dir)), _RECORDS_MAX)
