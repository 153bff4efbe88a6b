"""Managed blocks: the content that waggle maintains in a file that belongs to the user."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Protocol

from msgspec import Struct

from waggle.base.utils.parsing import (
    parse_toml,
)


class UnsafeEditError(ValueError):
    """The text cannot be edited without losing something, so nothing was changed."""


class EditResult(Struct, frozen=True):
    """The result of an edit."""

    text: str | None
    """The new content of the file, or None if the file should not exist."""
    note: str | None = None
    """A note for the user that explains why something was left unchanged."""


class ManagedBlock(Protocol):
    """A block of content in a file that may be missing (None) or contain anything else.

    For every text without the block, `remove(add(text))` equals the text and `add(add(text))`
    equals `add(text)`. All methods may raise UnsafeEditError.
    """

    @property
    def manual_edit_hint(self) -> str:
        """A one-line description of what to add manually if the file cannot be edited."""

    def add(self, text: str | None) -> EditResult:
        """Add the block, or update it."""

    def remove(self, text: str) -> EditResult:
        """Remove the block."""

    def is_present_in(self, text: str) -> bool:
        """Return whether `text` contains the current or an older version of the block."""


def detect_line_ending(text: str) -> str:
    """Return the line ending that `text` uses."""
    return "\r\n" if "\r\n" in text else "\n"


# --- marked lines --------------------------------------------------------------------------------
# A block of lines between two markers in a text file such as `AGENTS.md`.
#
# It is appended after one empty line. The block ends with a newline only if the original text did,
# so removing it restores the same bytes. Only a file that was created for the block both starts
# with it and ends with a newline.


class MarkedLines(Struct, frozen=True, kw_only=True):
    """The lines from one that starts with `begin` to one that starts with `end`."""

    begin: str
    """The start of the opening marker, which must be unique in the file."""
    end: str
    """The complete closing marker."""
    body: str
    """The rest of the opening marker and the lines after it, without a final newline."""

    @property
    def manual_edit_hint(self) -> str:
        return "the lines that `waggle init` would write if the file did not exist"

    @property
    def _text_with_markers(self) -> str:
        return f"{self.begin}{self.body}\n{self.end}"

    def add(self, text: str | None) -> EditResult:
        """Append the lines to `text`, or replace an older version of them."""
        if text is None:
            return EditResult(f"{self._text_with_markers}\n")
        span = self._find_span(text)
        eol = detect_line_ending(text if span is None else text[slice(*span)])
        block = self._text_with_markers.replace("\n", eol)
        if span is not None:
            return EditResult(text[: span[0]] + block + text[span[1] :])
        if not text:
            return EditResult(block)
        if text.endswith("\n"):
            return EditResult(f"{text}{eol}{block}{eol}")
        return EditResult(f"{text}{eol}{eol}{block}")

    def remove(self, text: str) -> EditResult:
        """Remove the lines and the empty line before them."""
        span = self._find_span(text)
        if span is None:
            return EditResult(text)
        start, stop = span
        eol = detect_line_ending(text[start:stop])
        before, after = text[:start], text[stop:]
        if not before and after == eol:
            return EditResult(None)
        before = before.removesuffix(eol)
        if not after:
            return EditResult(before.removesuffix(eol))
        return EditResult(before + after.removeprefix(eol))

    def is_present_in(self, text: str) -> bool:
        """Return whether `text` contains the lines or an older version of them."""
        return self._find_span(text) is not None

    def _find_span(self, text: str) -> tuple[int, int] | None:
        """Return the block's span, or None. Raise UnsafeEditError if the markers are unpaired."""
        begins = [match.start() for match in re.finditer(f"(?m)^{re.escape(self.begin)}", text)]
        ends = [match.end() for match in re.finditer(f"(?m)^{re.escape(self.end)}", text)]
        if not begins and not ends:
            return None
        if len(begins) != 1 or len(ends) != 1 or ends[0] < begins[0]:
            raise UnsafeEditError(
                f"the lines {self.begin!r} and {self.end!r}, which mark waggle's part of it, must "
                "each appear once, in that order"
            )
        return begins[0], ends[0]


# --- whole files ---------------------------------------------------------------------------------


class WholeFile(Struct, frozen=True, kw_only=True):
    """A file that waggle owns. A file without the `marker` line belongs to someone else."""

    text: str
    marker: str
    """The line that marks the file as generated by waggle."""

    @property
    def manual_edit_hint(self) -> str:
        """A one-line description of what to add manually if the file cannot be edited."""
        return "the content that `waggle init` would write if the file did not exist"

    def add(self, text: str | None) -> EditResult:
        """Create or update the file."""
        if text is None or self.is_present_in(text):
            return EditResult(self.text)
        return EditResult(
            text,
            "This file was not written by waggle, so it was left unchanged. To get waggle's "
            "version, move the file away and run the command again.",
        )

    def remove(self, text: str) -> EditResult:
        """Delete the file if waggle wrote it."""
        return EditResult(None if self.is_present_in(text) else text)

    def is_present_in(self, text: str) -> bool:
        """Return whether waggle wrote the file."""
        return self.marker in text.splitlines()


# --- TOML entries --------------------------------------------------------------------------------
# A block that is one table of a TOML file, between markers, such as Codex's `mcp_servers.waggle`.
#
# A table with its own header can always be appended. The text is parsed before and after the edit
# with the standard library (TOML 1.0), and an edit that changes anything else is rejected.


class TomlEntry(Struct, frozen=True, kw_only=True):
    """The table `parent_key.name`, whose lines are given by `marked`."""

    parent_key: str
    name: str
    marked: MarkedLines
    inline: str
    """The same table as a single line, which can be placed before all other tables."""

    @property
    def manual_edit_hint(self) -> str:
        return self.inline

    def add(self, text: str | None) -> EditResult:
        """Append the table. Leave an unmarked table of the same name unchanged."""
        if text is None:
            return self.marked.add(None)
        user_text = self.marked.remove(text).text or ""
        if self.name in self._parse_parent_table(user_text):
            return EditResult(
                text,
                f"This file already has your own table [{self.parent_key}.{self.name}], which was "
                "left unchanged.",
            )
        edited = self.marked.add(text)
        self._verify_edit(user_text, edited.text or "")
        return edited

    def remove(self, text: str) -> EditResult:
        edited = self.marked.remove(text)
        if edited.text == text:
            has_user_table = self.name in self._parse_parent_table(text)
            note = (
                f"The table [{self.parent_key}.{self.name}] in this file was not written by "
                "waggle, so it was left unchanged."
                if has_user_table
                else None
            )
            return EditResult(text, note)
        self._verify_edit(edited.text or "", text)
        return edited

    def is_present_in(self, text: str) -> bool:
        return self.name in self._parse_parent_table(text)

    def _parse_parent_table(self, text: str) -> Mapping[str, Any]:
        tables = _parse_toml(text).get(self.parent_key, {})
        if not isinstance(tables, dict):
            raise UnsafeEditError(f"the value of {self.parent_key!r} in it is not a TOML table")
        return tables

    def _verify_edit(self, text_without: str, text_with: str) -> None:
        """Raise UnsafeEditError unless the two texts differ only in this table."""
        after = _parse_toml(text_with)
        after[self.parent_key].pop(self.name, None)
        before = _parse_toml(text_without)
        before.setdefault(self.parent_key, {})
        if after != before:
            raise UnsafeEditError(
                "waggle cannot change it without risking damage to its formatting or content"
            )


def _parse_toml(text: str) -> dict[str, Any]:
    try:
        return parse_toml(text.removeprefix("\ufeff"))
    except ValueError as error:
        raise UnsafeEditError(f"it is not valid TOML ({error})") from error
