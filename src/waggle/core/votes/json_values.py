"""Reading and writing the JSON in answers without rounding a number. Pure.

A number with more digits than a float holds is a `Decimal`. Rounding it would merge different
answers, and deliver one that no agent gave.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterable
from decimal import MIN_EMIN, Context, Decimal, DecimalException, Inexact
from operator import itemgetter

_EXACT_FLOAT_MAX = 2**53
_encode_scalar = json.JSONEncoder(ensure_ascii=False).encode


class _Written(str):
    """A part of the output, unlike a string that has yet to be quoted."""

    __slots__ = ()


def is_json(text: str) -> bool:
    """Return whether all of `text` is one JSON value."""
    try:
        decode_json(text)
    except ValueError:  # only the parser can tell
        return False
    return True


def decode_json(text: str) -> object:
    """Return the JSON value `text`, in which 1.0 is 1. Raise ValueError if it is not JSON."""
    try:
        return _DECODER.decode(text)
    except RecursionError as error:
        raise ValueError("it is nested too deeply") from error


def _parse_number(text: str) -> float | Decimal:
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(f"{text} is not a JSON number")
    # The caller's own context could round, or have other traps.
    context = Context(prec=len(text), Emin=MIN_EMIN, traps=[Inexact])
    try:
        exact = context.create_decimal(text)
    except DecimalException as error:
        raise ValueError(f"{text} is too close to zero") from error
    if exact != Decimal(repr(number)):
        return context.normalize(exact)
    if number.is_integer() and abs(number) < _EXACT_FLOAT_MAX:
        return int(number)
    return number


_DECODER = json.JSONDecoder(parse_float=_parse_number, parse_constant=_parse_number)


def round_numbers(value: object) -> object:
    """Return the JSON `value` with a float in place of each `Decimal`."""
    return json.loads(format_json(value))


def encode_json(value: object) -> str:
    """Return `value` as JSON with sorted keys and no white space."""
    return _write_json(value, sorts_keys=True, space="")


def format_json(value: object) -> str:
    """Return `value` as one line of JSON for people, with its keys in their order."""
    return _write_json(value, sorts_keys=False, space=" ")


def _write_json(value: object, *, sorts_keys: bool, space: str) -> str:
    """Do as `json.dumps`, which cannot write a `Decimal` as a number."""
    output = []
    pending = [value]  # recursion would fail on a depth that the parser accepts
    while pending:
        part = pending.pop()
        if isinstance(part, _Written | Decimal):
            output.append(str(part))
        elif isinstance(part, dict):
            items = list(part.items())
            if sorts_keys:
                items.sort(key=itemgetter(0))
            members = ((f"{_encode_scalar(key)}:{space}", item) for key, item in items)
            pending += reversed(_list_parts("{", members, "}", space))
        elif isinstance(part, list | tuple):
            members = (("", item) for item in part)
            pending += reversed(_list_parts("[", members, "]", space))
        else:
            output.append(_encode_scalar(part))
    return "".join(output)


def _list_parts(
    opening: str, members: Iterable[tuple[str, object]], closing: str, space: str
) -> list[object]:
    """Return the values of the labeled `members`, with the text that goes around them."""
    parts: list[object] = [_Written(opening)]
    separator = ""
    for label, value in members:
        parts += [_Written(separator + label), value]
        separator = f",{space}"
    return [*parts, _Written(closing)]
