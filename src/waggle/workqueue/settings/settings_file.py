"""Edit `.waggle.toml` in the working tree, keeping the user's comments and layout."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, MutableMapping
from contextlib import suppress
from typing import Any

from waggle.base.errors import WaggleError
from waggle.base.utils.files import decode_text, open_atomic_write
from waggle.base.utils.parsing import parse_toml
from waggle.base.utils.user_files import read_user_file
from waggle.workqueue.settings.policy import POLICY_FILE, parse_policy

SettingsTable = MutableMapping[str, Any]


class LocalPolicyFile:
    """The file as it was when a command started. Opening it raises `environment` or `invalid`."""

    def __init__(self, work_tree: str | None) -> None:
        self._work_tree = work_tree
        self._path = os.path.join(self._work_tree or "", POLICY_FILE)
        self.content = self._read()
        self.policy = parse_policy(self.content)

    def _read(self) -> bytes:
        if self._work_tree and not os.path.lexists(self._path):
            return b""
        if not self._work_tree or os.path.islink(self._path) or not os.path.isfile(self._path):
            raise WaggleError(
                "environment",
                "nothing was changed, because waggle can write its settings only if "
                f"{POLICY_FILE} is a regular file in a working tree",
                "Run the command in a checkout in which that file is missing or is a regular "
                "file, not a symbolic link.",
            )
        return read_user_file(self._path)

    def write(self, content: bytes) -> bool:
        """Replace the file atomically with `content`, and return whether that changed it.

        Raise `invalid` if `content` is, and `would_lose` if someone edited the file meanwhile.
        """
        parse_policy(content)
        if self._read() != self.content:
            raise WaggleError(
                "would_lose",
                f"waggle did not write its settings to {POLICY_FILE}, because the file was edited "
                "while this command ran",
                "Your edit was kept. Run the command again.",
            )
        if content == self.content:
            return False
        with open_atomic_write(self._path) as file:
            file.write(content)
        return True


def edit_settings(content: bytes, edit: Callable[[SettingsTable], None]) -> bytes:
    """Return the valid TOML `content` after `edit`, with its comments and line endings."""
    import tomlkit

    text = decode_text(content)
    document = tomlkit.parse(text.replace("\r\n", "\n"))
    before = document.unwrap()
    # tomlkit refuses to extend some layouts, and misplaces keys in others.
    with suppress(ValueError):
        edit(document)
        after = document.unwrap()
        if after == before:
            return content
        edited = tomlkit.dumps(document)
        if parse_toml(edited) == after:
            return edited.replace("\n", "\r\n" if "\r\n" in text else "\n").encode()
    raise WaggleError(
        "invalid",
        f"nothing was written, because waggle cannot safely add settings to {POLICY_FILE} in the "
        "way that the file is laid out",
        "Write `tests` as a list, and put each table under its own header, such as "
        "[services.NAME]. Then run the command again.",
    )


def add_settings(content: bytes, proposal: str) -> bytes:
    """Return `content` with the keys, tables and commands of the TOML `proposal` that it lacks."""
    import tomlkit

    if not content:
        return proposal.encode()
    return edit_settings(content, lambda table: _add_missing(table, tomlkit.parse(proposal)))


def _add_missing(table: SettingsTable, proposed: Mapping[str, Any]) -> None:
    for key, value in proposed.items():
        if key not in table:
            table[key] = value
        elif isinstance(value, dict):
            _add_missing(table[key], value)
        elif isinstance(value, list):
            commands = set(map(_get_command, table[key]))
            table[key].extend(entry for entry in value if _get_command(entry) not in commands)
        elif key == "setup" and table[key] in value:  # it also installs what the new tests need
            table[key] = value


def _get_command(entry: object) -> object:
    return entry["run"] if isinstance(entry, dict) else entry
