"""A slow, obvious oracle that computes the facts from raw entries in plain Python.

It is written from the definitions in state/facts.py, not from the implementation that it checks.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable

from waggle.core.log.format.entry import Entry
from waggle.core.state.facts import FactAssert, FactBody, FactRetract
from waggle.core.state.registers import ALWAYS

Pair = tuple[str, str]


def get_body(entry: Entry) -> FactBody:
    assert isinstance(entry.body, FactAssert | FactRetract)
    return entry.body


def get_register_key(entry: Entry) -> Pair:
    return get_body(entry).entity, get_body(entry).attribute


def get_value(entry: Entry) -> str | None:
    return entry.body.value if isinstance(entry.body, FactAssert) else None


def get_sort_key(entry: Entry) -> tuple[int, str, str]:
    return entry.at, entry.replica, entry.id


def tokenize(text: str) -> list[str]:
    """Split `text` into tokens, without case or accents."""
    unaccented = "".join(
        char for char in unicodedata.normalize("NFD", text) if not unicodedata.combining(char)
    )
    return re.findall(r"[^\W_]+", unaccented.lower())


def contains_phrase(word: str, text: str) -> bool:
    """Return whether `word`'s tokens are consecutive in `text`, the last one as a prefix."""
    *leading, last_prefix = tokenize(word)
    text_tokens = tokenize(text)
    return any(
        text_tokens[n : n + len(leading)] == leading
        and text_tokens[n + len(leading)].startswith(last_prefix)
        for n in range(len(text_tokens) - len(leading))
    )


class FactOracle:
    """Answers queries about the facts in a set of entries."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        self.entries = {entry.id: entry for entry in entries}

    def list_registers(self) -> list[Pair]:
        """Return every (entity, attribute) pair that has a fact."""
        return sorted({get_register_key(entry) for entry in self.entries.values()})

    def get_history(self, pair: Pair, as_of: int = 2**63) -> list[Entry]:
        """Return a register's facts up to `as_of`, newest first."""
        all_entries = self.entries.values()
        matching = [
            entry for entry in all_entries if get_register_key(entry) == pair and entry.at <= as_of
        ]
        return sorted(matching, key=get_sort_key, reverse=True)

    def get_heads(self, pair: Pair, as_of: int = 2**63) -> list[Entry]:
        """Return a register's facts that no other fact supersedes."""
        facts = self.get_history(pair, as_of)
        superseded = {other for entry in facts for other in get_body(entry).supersedes}
        return [entry for entry in facts if entry.id not in superseded]

    def get_superseded_at(self, entry: Entry) -> int:
        """Return the first timestamp at which another fact supersedes `entry`."""
        facts = self.get_history(get_register_key(entry))
        return min(
            (other.at for other in facts if entry.id in get_body(other).supersedes), default=ALWAYS
        )

    def list_conflicts(self) -> list[Pair]:
        """Return the registers whose heads have different values."""
        return [
            pair
            for pair in self.list_registers()
            if len(set(map(get_value, self.get_heads(pair)))) > 1
        ]

    def search(self, query: str) -> set[str]:
        """Return the ids of the heads that contain every word."""
        return {
            head.id
            for pair in self.list_registers()
            for head in self.get_heads(pair)
            if (value := get_value(head)) is not None
            and all(
                any(contains_phrase(word, text) for text in (*pair, value))
                for word in query.split()
            )
        }
