"""Tells a person's edit of a cell from what a spreadsheet does to a cell that it saves. Pure."""

from __future__ import annotations

import re
from decimal import Decimal
from enum import Enum, auto

from waggle.agents.tables.input_rows import read_cell_text

_NUMBER = re.compile(r"[+-]?(\d+[.,]?\d*|[.,]\d+)([eE][+-]?\d{1,3})?")
_SHOWN_DIGITS_MIN = 9
"""Without an exponent, a spreadsheet rounds no number to fewer digits."""
_WORD = re.compile(r"[^\W\d_]+")
_WORDS_OF_DATE_MAX = 2
_BOOLEAN_SPELLINGS = {"true": ("true", "1.0"), "false": ("false", "0.0")}
"""pandas writes the numbers if the column also has an empty cell."""
_MISSING_VALUE = re.compile(r"[#<-]?(n/?a|nan|null|none)>?", re.IGNORECASE)
"""A data frame reads such text as a missing value, and saves an empty cell or NA."""
_NOT_ASCII = re.compile(r"[^\0-\x7f]|\?")


class CellChange(Enum):
    """What has happened to a cell."""

    NONE = auto()
    UNCLEAR = auto()
    """A program may have done it, as when it writes a date in its own format."""
    EDITED = auto()


def compare_cells(written: object, saved: object) -> CellChange:
    """Return what has turned the JSON value `written` into the cell `saved`."""
    old, new = (read_cell_text(cell).lstrip("'").strip() for cell in (written, saved))
    if old == new or new.casefold() in _BOOLEAN_SPELLINGS.get(old.casefold(), ()):
        return CellChange.NONE
    if _NUMBER.fullmatch(old) and _NUMBER.fullmatch(new):
        return _compare_numbers(old, new)
    if (old, new) == ("", "NA") or (not new and _MISSING_VALUE.fullmatch(old)):
        return CellChange.UNCLEAR
    if _may_be_converted(old, new) or _may_have_lost_letters(old, new):
        return CellChange.UNCLEAR
    return CellChange.EDITED


def _compare_numbers(old: str, new: str) -> CellChange:
    exact, shown = (Decimal(text.replace(",", ".")) for text in (old, new))
    if exact == shown:
        return CellChange.NONE
    if old.replace(",", "") == new.replace(",", ""):  # the comma separates thousands
        return CellChange.UNCLEAR
    _, digits, exponent = shown.normalize().as_tuple()
    is_shorter = len(digits) < len(exact.normalize().as_tuple().digits)
    may_be_rounded = "e" in new.lower() or len(digits) >= _SHOWN_DIGITS_MIN
    if is_shorter and may_be_rounded and abs(exact - shown) < Decimal(1).scaleb(int(exponent)):
        return CellChange.NONE
    return CellChange.EDITED


def _may_be_converted(old: str, new: str) -> bool:
    """Return whether `new` may be the date, time or amount `old` in another format."""
    for text in (old, new):
        is_prose = len(_WORD.findall(text)) > _WORDS_OF_DATE_MAX
        if is_prose or not any(map(str.isdigit, text)) or text.startswith(("[", "{")):
            return False
    return _extract_format(old) != _extract_format(new) or _list_digits(old) == _list_digits(new)


def _extract_format(text: str) -> str:
    return re.sub(r"\d+", "0", _WORD.sub("a", text))


def _list_digits(text: str) -> tuple[list[str], list[str]]:
    """Return the parts of `text` without their order, padding, century or case."""
    numbers = sorted(part[-2:].lstrip("0") for part in re.findall(r"\d+", text))
    return numbers, _WORD.findall(text.casefold())


def _may_have_lost_letters(old: str, new: str) -> bool:
    """Return whether `new` may be `old` after a save in another encoding."""
    if old.isascii() or not _NOT_ASCII.search(new):
        return False
    rest = _NOT_ASCII.sub("", old)
    if rest != _NOT_ASCII.sub("", new):
        return False
    # Any two words of another script have the same rest.
    is_misread = old.encode().decode("cp1252", errors="replace") == new
    return any(map(str.isalpha, rest)) or is_misread or "?" in new or "\ufffd" in new
