"""Entries of every kind with each field at and beyond its bounds, generated from the types."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
from msgspec import inspect
from tests.support.properties.worlds import GENERATORS, EntryGenerator

from waggle.core.log.format.entry import Body

WRONG_TYPES: tuple[object, ...] = (None, True, -1, 1.5, "", "x", [], [[]], {}, {"x": 2**64})
"""A value of each JSON type, for fields that expect another type."""
NUMBERS = (0, 2**31, 2**53, 2**63 - 1, 2**63, -(2**63) - 1, 10**40)
TEXTS = ("\0", "\n", "\u2028", "\x1b[2J", "%s{}'\";--", "\U0001f41d", "../..", "0" * 40, "f" * 64)


def generate_boundary_values(info: inspect.Type) -> Iterator[object]:
    """Yield values at the bounds of a type, and some beyond them."""
    if isinstance(info, inspect.IntType):
        ends = [item for item in (info.ge, info.le) if item is not None]
        yield from (*NUMBERS, *ends, *(item - 1 for item in ends), *(item + 1 for item in ends))
    elif isinstance(info, inspect.StrType):
        yield from TEXTS
        for length in {info.min_length or 0, info.max_length or 0}:
            yield from ("x" * (length + more) for more in (-1, 0, 1) if length + more >= 0)
        yield "\U0001f41d" * (info.max_length or 1)
    elif isinstance(info, inspect.LiteralType):
        yield from info.values
    elif isinstance(info, inspect.UnionType):
        for one in info.types:
            yield from generate_boundary_values(one)
    elif isinstance(info, (inspect.VarTupleType, inspect.ListType)):
        for item in generate_boundary_values(info.item_type):
            yield from ([item], [item, item])
        yield ["f" * 64] * ((info.max_length or 0) + 1)
        yield [f"{n:064x}" for n in range(info.max_length or 0)]


def generate_mutated_entries(
    world: EntryGenerator, others: float = 0
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield (kind, fields) for valid entries with one field replaced by an unusual value.

    `others` is the probability, from 0 to 1, that each other field is replaced too.
    """
    for kind in GENERATORS:
        fields = inspect.type_info(kind).fields  # type: ignore[attr-defined]
        odd = {
            field.encode_name: [*generate_boundary_values(field.type), *WRONG_TYPES]
            for field in fields
        }
        for name, values in odd.items():
            for value in values:
                good: Body = GENERATORS[kind](world)
                more = {
                    other: world.random.choice(odd[other])
                    for other in odd
                    if others and world.random.random() < others
                }
                yield kind.KIND, {**msgspec.to_builtins(good), **more, name: value}
