"""Finds the keys of facts that differ from a given one only in case or spacing."""

from __future__ import annotations

import sqlite3
import unicodedata
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice

from waggle.core.state.facts import FACTS

SIMILAR_KEYS_MAX = 5
NAMES_COMPARED_MAX = 16
"""If more names than this have a prefix, the search goes on with longer prefixes."""
_SPACES = " \N{NO-BREAK SPACE}\N{IDEOGRAPHIC SPACE}"

ListNames = Callable[[str, int], list[str]]
"""Returns the first names that start with a prefix, up to a limit."""


def list_similar_keys(
    db: sqlite3.Connection, entity: str, attribute: str | None
) -> list[tuple[str, str | None]]:
    """Return other spellings of a key that have a value. Without `attribute`, return entities."""
    return list(islice(_iter_similar_keys(db, entity, attribute), SIMILAR_KEYS_MAX))


def _iter_similar_keys(
    db: sqlite3.Connection, entity: str, attribute: str | None
) -> Iterator[tuple[str, str | None]]:
    for subject in _find_spellings(entity, partial(FACTS.list_subjects, db)):
        names: list[str | None] = [None]
        if attribute is not None:
            names = [*_find_spellings(attribute, partial(FACTS.list_attributes, db, subject))]
        for name in names:
            if (subject, name) != (entity, attribute) and _has_value(db, subject, name):
                yield subject, name


def _has_value(db: sqlite3.Connection, entity: str, attribute: str | None) -> bool:
    registers = FACTS.read_registers(db, entity, attribute).values()
    return any(head.value is not None for register in registers for head in register.heads)


def _fold_name(name: str) -> str:
    return "".join(unicodedata.normalize("NFC", name).casefold().split())


def _find_spellings(name: str, list_names: ListNames) -> list[str]:
    """Return the names that equal `name` apart from case and spacing, in order.

    Every write calls this, so it follows the possible prefixes through the index of names instead
    of reading all of them.
    """
    folded = _fold_name(name)
    spellings = set()
    prefixes = [""]
    while prefixes:
        prefix = prefixes.pop()
        names = list_names(prefix, NAMES_COMPARED_MAX + 1)
        spellings |= {other for other in names if _fold_name(other) == folded}
        if len(names) <= NAMES_COMPARED_MAX:
            continue
        position = len(_fold_name(prefix))
        letter = folded[position : position + 1]
        if not letter:  # the prefix itself came first, and no name ends with a space
            continue
        # The letters of `name` cover the forms that folding loses, such as a final sigma.
        longer = (prefix + char for char in {letter, letter.upper(), *name, *_SPACES})
        prefixes += [text for text in longer if folded.startswith(_fold_name(text))]
    return sorted(spellings)
