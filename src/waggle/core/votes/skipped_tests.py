"""What a passing test run did not cover, as stored in the log and as users read it.

`testrunner/suites/skips.py` works it out. It never holds a change, because many projects skip
tests by platform.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, sanitize_line
from waggle.core.log.format.entry import Count

FILES_MAX = 10
"""A record names at most this many wholly skipped files."""
TEXT_CHARS_MAX = 200
FILES_SHOWN_MAX = 3
_Text = Annotated[str, Meta(max_length=TEXT_CHARS_MAX)]


class SkippedFile(Model, frozen=True, kw_only=True):
    """A test file in which every test was skipped."""

    name: _Text
    """Its path, or the module, class or package that the runner reports instead."""
    reason: _Text = ""
    """The first reason that the runner gave, if any."""


class SkippedTests(Model, frozen=True, kw_only=True):
    """The tests that a run skipped."""

    count: Count
    """How many were skipped. A file that skips itself before it lists its tests counts as one."""
    files: Annotated[tuple[SkippedFile, ...], Meta(max_length=FILES_MAX)] = ()
    """The first files in which nothing ran."""
    file_count: Count = 0
    """How many such files there are."""


def format_skipped_count(skipped: SkippedTests) -> str:
    """Return the number of `skipped` tests, as in `9 tests skipped`."""
    return f"{format_count(skipped.count, 'test')} skipped"


def append_skipped_count(claim: str, skipped: SkippedTests | None) -> str:
    """Return the `claim` of a pass, followed by the number of `skipped` tests if there are any."""
    if skipped is None:
        return claim
    return f"{claim}; {format_skipped_count(skipped)}"


def format_skipped_files(skipped: SkippedTests, files_max: int = FILES_SHOWN_MAX) -> str:
    """List the wholly `skipped` files with their reasons, safe to print; "" if there are none."""
    shown = [
        sanitize_line(file.name) + (f" ({sanitize_line(file.reason)})" if file.reason else "")
        for file in skipped.files[:files_max]
    ]
    hidden_count = skipped.file_count - len(shown)
    if shown and hidden_count > 0:
        return f"{', '.join(shown)} and {hidden_count} more"
    return ", ".join(shown)


def describe_skipped_tests(skipped: SkippedTests, files_max: int = FILES_SHOWN_MAX) -> str:
    """Return the number of `skipped` tests and the files in which nothing ran, safe to print."""
    if files := format_skipped_files(skipped, files_max):
        return f"{format_skipped_count(skipped)}; nothing ran in {files}"
    return format_skipped_count(skipped)
