"""The text that is left of a program's output once a terminal has applied its erasures.

This is pure, and linear in the untrusted input: the cursor never leaves its line or passes its end.
"""

from __future__ import annotations

import re
import unicodedata

from waggle.base.utils.terminal_codes import TERMINAL_CODE_PATTERN
from waggle.base.utils.text import count_columns

WRAPPED_COLUMNS_MIN = 40
"""No program wraps a shorter line."""

_HAS_CONTROL = re.compile(r"[\x08\x1b]|\r(?!\n)")
_CONTROL = re.compile(rf"([\r\x08]|{TERMINAL_CODE_PATTERN})")
_LINE_EDIT = re.compile(r"\x1b\[([0-9]{0,9})([CDGK])")
_WRAP = re.compile(r"([^\r\x08\x1b]+)(\x1b\[[0-9]{1,9}D)?\x1b\[K")
"""Matches a line that `ollama run` has wrapped, even in a file. It erases a word that it began."""


def apply_erasures(text: str) -> str:
    """Return `text` without what it has erased, and without its escape sequences."""
    if not _HAS_CONTROL.search(text):
        return text
    lines = text.split("\n")
    parts = []
    for line, next_line in zip(lines, [*lines[1:], ""], strict=True):
        content = line.removesuffix("\r")
        shown = _draw_line(content)
        parts.append(shown)
        # A line break that the model did not write would split a JSON string, and could put a
        # marker from the middle of a sentence at the start of a line.
        if not _is_wrapped(line, shown, next_line):
            parts.append(line[len(content) :] + "\n")
    return "".join(parts).removesuffix("\n")


def _is_wrapped(line: str, shown: str, next_line: str) -> bool:
    """Return whether `line`, of which `shown` is left, was broken only to fit a terminal."""
    wrap = _WRAP.fullmatch(line)
    if wrap is None or count_columns(wrap[1]) < WRAPPED_COLUMNS_MIN:
        return False
    if erased_word := wrap[1][len(shown) :]:
        return next_line.startswith(erased_word)
    return shown[-1].isspace() or count_columns(shown[-1]) > 1


def _draw_line(line: str) -> str:
    parts = _CONTROL.split(line)
    if len(parts) == 1:
        return line
    row = _TerminalLine()
    row.write(parts[0])
    for control, text in zip(parts[1::2], parts[2::2], strict=True):
        row.apply(control)
        row.write(text)
    return "".join(row.cells)


class _TerminalLine:
    """One line of a terminal, with a cell for each column."""

    def __init__(self) -> None:
        self.cells: list[str] = []
        self._cursor = 0

    def write(self, text: str) -> None:
        if text and self._cursor == 0:
            # The line is redrawn. A terminal would keep the end of a longer one, which would turn
            # `Loading 100%` and `ANSWER: 4` into `ANSWER: 400%`.
            self.cells.clear()
        cells = _split_cells(text)
        self.cells[self._cursor : self._cursor + len(cells)] = cells
        self._cursor += len(cells)

    def apply(self, control: str) -> None:
        if control == "\r":
            self._move_to(0)
        elif control == "\b":
            self._move_to(self._cursor - 1)
        elif edit := _LINE_EDIT.fullmatch(control):
            self._edit(edit[2], int(edit[1] or 0))

    def _edit(self, command: str, number: int) -> None:
        distance = max(number, 1)
        if command == "C":
            self._move_to(self._cursor + distance)
        elif command == "D":
            self._move_to(self._cursor - distance)
        elif command == "G":
            self._move_to(distance - 1)
        elif number == 0:
            del self.cells[self._cursor :]
        elif number == 2 or self._cursor >= len(self.cells) - 1:  # 1 erases up to the cursor
            self.cells.clear()
            self._cursor = 0

    def _move_to(self, column: int) -> None:
        self._cursor = max(0, min(column, len(self.cells)))


def _split_cells(text: str) -> list[str]:
    """Return the columns of `text`. A wide character takes two, and an accent none."""
    if text.isascii():
        return list(text)
    cells: list[list[str]] = []
    for char in text:
        if cells and unicodedata.category(char) in {"Mn", "Me", "Cf"}:
            cells[-1].append(char)
        elif count_columns(char) > 1:
            cells += [char], []
        else:
            cells.append([char])
    return ["".join(cell) for cell in cells]
