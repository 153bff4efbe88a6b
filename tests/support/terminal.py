"""The check that output cannot control a terminal."""

from __future__ import annotations


def is_harmless(text: str) -> bool:
    return all(char.isprintable() or char in "\n\t" for char in text)
