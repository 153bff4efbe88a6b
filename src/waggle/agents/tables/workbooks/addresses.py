"""The names of columns, cells and ranges in a sheet. Columns and rows count from 1. Pure."""

from __future__ import annotations

import re
from functools import cache
from string import ascii_uppercase

from msgspec import Struct

COLUMNS_MAX = 16_384
ROWS_MAX = 1_048_576
_CORNER = re.compile(r"\$?([A-Z]{0,3})\$?([0-9]{0,7})")


@cache
def read_column(letters: str) -> int:
    """Return 1 for `A` and 27 for `AA`. Raise ValueError."""
    if not re.fullmatch("[A-Z]{1,3}", letters):
        raise ValueError("a cell has an invalid address")
    column = 0
    for letter in letters:
        column = 26 * column + ascii_uppercase.index(letter) + 1
    return column


@cache
def name_column(column: int) -> str:
    """Return `A` for 1 and `AA` for 27."""
    letters = ""
    while column:
        column, index = divmod(column - 1, 26)
        letters = ascii_uppercase[index] + letters
    return letters


class Area(Struct, frozen=True):
    """A rectangle of cells."""

    left: int
    top: int
    right: int
    bottom: int

    def format(self, anchor: str = "") -> str:
        """Return its name, such as `A1:C9`, or `$A$1:$C$9` with the `anchor` `$`."""
        first = f"{anchor}{name_column(self.left)}{anchor}{self.top}"
        return f"{first}:{anchor}{name_column(self.right)}{anchor}{self.bottom}"


def read_area(name: str) -> Area:
    """Return the range `name`, which may also be one cell or whole columns. Raise ValueError."""
    corners = name.upper().split(":")
    first = _CORNER.fullmatch(corners[0])
    last = _CORNER.fullmatch(corners[-1])
    if not (name and first and last):
        raise ValueError(f"the range {name!r} is invalid")
    return Area(
        left=read_column(first[1] or "A"),
        top=int(first[2] or 1),
        right=read_column(last[1] or name_column(COLUMNS_MAX)),
        bottom=int(last[2] or ROWS_MAX),
    )
