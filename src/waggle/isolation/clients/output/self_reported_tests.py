"""Test counts as an agent reports them, in its messages or in the output of its tools."""

from __future__ import annotations

import re

SUMMARY_CHARS = 2000
"""Test runners print their summary last, so only this much of the end is searched."""
_PASS_COUNT = re.compile(
    r"\bpassing (?P<a>\d{1,6})/(?P<of_a>\d{1,6})"
    r"|\b(?P<b>\d{1,6}) ?(?:of|/) ?(?P<of_b>\d{1,6}) (?:tests? )?pass"
    r"|\b(?:(?P<not_c>\d{1,6}) failed, )?(?P<c>\d{1,6}) passed(?:; (?P<not_d>\d{1,6}) failed)?"
)
"""Matches the usual ways in which agents and test runners report passing tests."""


def parse_pass_count(text: str) -> tuple[int, int] | None:
    """Return the last (passed, total) test count that `text` mentions, or None."""
    counts = None
    for match in _PASS_COUNT.finditer(text):
        if match["c"]:
            passed = int(match["c"])
            counts = passed, passed + int(match["not_c"] or 0) + int(match["not_d"] or 0)
        else:
            name = "a" if match["a"] else "b"
            passed, total = int(match[name]), int(match[f"of_{name}"])
            counts = (passed, total) if passed <= total else counts
    return counts
