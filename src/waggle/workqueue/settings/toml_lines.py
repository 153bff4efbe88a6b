"""Finds the line of a TOML file that causes something, for an error to name."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from waggle.base.utils.parsing import parse_toml


def find_first_matching_line(text: str, predicate: Callable[[Mapping[str, Any]], bool]) -> int:
    """Return the line of the first TOML statement after which `predicate` is true.

    The parser does not report positions. But every prefix that ends with a complete statement is
    valid TOML, so the line can be found by bisection.
    """
    rows = text.split("\n")
    low, high = 0, len(rows)
    while high - low > 1:
        end = middle = (low + high) // 2
        while (document := try_parse_toml(rows[:end])) is None:
            end += 1  # skip to the end of a multi-line list
        if predicate(document):
            high = middle
        else:
            low = end
    return high


def try_parse_toml(rows: Sequence[str]) -> dict[str, Any] | None:
    """Return the document that `rows` make up, or None if they are not valid TOML."""
    try:
        return parse_toml("\n".join(rows))
    except ValueError:  # the prefix ends inside a statement
        return None
