"""A workbook's numbers and strings as the text that a prompt gets. Pure.

Only the kind of a number's format counts, and not its look. Restyling a column therefore leaves
its rows the same, and nobody pays for them again.
"""

from __future__ import annotations

import math
import re
from datetime import datetime, timedelta
from decimal import Decimal
from enum import Enum, auto

from msgspec import Struct

DIGITS_MAX = 15
"""A spreadsheet shows no more significant digits, and the others are only noise."""
_SECONDS_PER_DAY = 86_400
_DAYS_MAX = 2_957_000
"""Later dates lie beyond the year 9999."""
_EPOCH_1900 = datetime(1899, 12, 30)  # noqa: DTZ001 - a workbook has no time zone
_EPOCH_1904 = datetime(1904, 1, 1)  # noqa: DTZ001
_FALSE_LEAP_DAY = 60
"""Excel counts 29 February 1900, which did not exist."""
_LITERALS = re.compile(r'"[^"]*"|[\\_*].|\[(?![hms]+\])[^]]*\]|general')
_ESCAPED = re.compile("_x([0-9A-Fa-f]{4})_")
_NEEDS_ESCAPE = re.compile("[\0-\x08\x0b-\x1f\ud800-\udfff\ufffe\uffff]|_(?=x[0-9A-Fa-f]{4}_)")


class NumberKind(Enum):
    """What a number in a cell stands for."""

    PLAIN = auto()
    PERCENT = auto()
    DATE = auto()
    DURATION = auto()


class NumberFormat(Struct, frozen=True):
    """What a cell's format says about its number."""

    kind: NumberKind = NumberKind.PLAIN
    digits: int = 0
    """To how many digits an integer is padded with zeros, as a postcode is."""


BUILT_IN_FORMATS = {
    **dict.fromkeys([9, 10], NumberFormat(NumberKind.PERCENT)),
    **dict.fromkeys([*range(14, 23), 45, 47], NumberFormat(NumberKind.DATE)),
    # The dates of East Asian and Thai locales.
    **dict.fromkeys(
        [*range(27, 37), *range(50, 59), *range(71, 82)], NumberFormat(NumberKind.DATE)
    ),
    46: NumberFormat(NumberKind.DURATION),
}
"""The formats that a workbook names only by their ids."""


def read_format_code(code: str) -> NumberFormat:
    """Return the format with `code`, such as `dd.mm.yyyy` or `0.0%`."""
    # The later sections are for negative numbers, zero and text.
    symbols = _LITERALS.sub("", code.lower()).partition(";")[0]
    if re.search(r"\[[hms]", symbols):
        return NumberFormat(NumberKind.DURATION)
    has_digits = re.search("[0#?]", re.sub(r"s[.,]0+", "s", symbols))
    if re.search("[dmyhs]", symbols) and not has_digits:
        return NumberFormat(NumberKind.DATE)
    if "%" in symbols:
        return NumberFormat(NumberKind.PERCENT)
    if re.fullmatch("[0 -]+", symbols):
        return NumberFormat(digits=symbols.count("0"))
    return NumberFormat()


def format_number(value: str, number_format: NumberFormat, *, counts_from_1904: bool) -> str:
    """Return the number `value` of a cell as text. Raise ValueError if it is not a number."""
    exact = float(value)
    if not math.isfinite(exact):
        raise ValueError(f"{value!r} is not a number")
    kind = number_format.kind
    if kind is NumberKind.DATE and 0 <= exact < _DAYS_MAX:
        return _format_date(exact, counts_from_1904=counts_from_1904)
    if kind is NumberKind.DURATION:
        return _format_duration(exact)
    number = Decimal(f"{exact:.{DIGITS_MAX}g}")
    if kind is NumberKind.PERCENT:
        return f"{number.scaleb(2):f}%"
    text = f"{number:f}"
    if text.isdigit():
        return text.zfill(number_format.digits)
    return text


def _format_date(days: float, *, counts_from_1904: bool) -> str:
    epoch = _EPOCH_1900
    if counts_from_1904:
        epoch = _EPOCH_1904
    elif days < _FALSE_LEAP_DAY:
        epoch += timedelta(days=1)
    moment = epoch + timedelta(seconds=round(days * _SECONDS_PER_DAY))
    if days < 1:
        return moment.time().isoformat()
    return format_iso_date(moment.isoformat())


def format_iso_date(value: str) -> str:
    """Return a date or time in ISO 8601 with a space before its time, and without midnight."""
    text = re.sub(r"(\.[0-9]+)?Z?\Z", "", value).replace("T", " ").strip()
    return text.removesuffix(" 00:00:00")


def _format_duration(days: float) -> str:
    minutes, seconds = divmod(round(abs(days) * _SECONDS_PER_DAY), 60)
    hours, minutes = divmod(minutes, 60)
    sign = "-" if days < 0 else ""
    return f"{sign}{hours}:{minutes:02}:{seconds:02}"


def unescape_string(text: str) -> str:
    """Return `text` with the characters that a workbook spells as in `_x000D_`."""
    if "_x" not in text:
        return text
    units = _ESCAPED.sub(lambda match: chr(int(match[1], 16)), text)
    # A character beyond 16 bits takes two such escapes.
    return units.encode("utf-16", errors="surrogatepass").decode("utf-16", errors="replace")


def escape_string(text: str) -> str:
    """Return `text` with that spelling for each character that XML would refuse or change."""
    return _NEEDS_ESCAPE.sub(lambda match: f"_x{ord(match[0]):04X}_", text)
