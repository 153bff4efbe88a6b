"""Two solutions that pass the same tests and return different values."""

from __future__ import annotations

BASE = "def split(total, parts):\n    raise NotImplementedError\n"
TESTS = """import pytest
from shares import split


@pytest.mark.parametrize(("total", "parts"), [(10, 2), (9, 3)])
def test_even_shares(total, parts):
    assert split(total, parts) == [total // parts] * parts


def test_one():
    assert split(7, parts=1) == [7]
"""
FIRST = "r, q = total % parts, total // parts\n    return [q + 1] * r + [q] * (parts - r)"
LAST = "r, q = total % parts, total // parts\n    return [q] * (parts - r) + [q + 1] * r"


def build_writer_script(body: str) -> str:
    text = f"def split(total, parts):\n    {body}\n"
    return f"open('shares.py', 'w').write({text!r})\n"
