"""The text that `show` prints for the changes to test files in a candidate under review."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.shared_types import ReviewDiff
from waggle.base.utils.text import escape_invisible, format_count, shorten_id


def format_review_diff(diff: ReviewDiff) -> Iterator[str]:
    """Yield `diff` with invisible characters escaped, and the command that shows the rest."""
    if diff.lines:
        yield "changes to test files:"
        yield from (f"  {escape_invisible(line)}" for line in diff.lines)
    if diff.omitted:
        yield f"  … {format_count(diff.omitted, 'more line')}"
    if diff.error:
        yield f"waggle could not show all changes to test files: {diff.error}"
    elif not diff.lines:
        yield "no test files changed"
    name = shorten_id(diff.candidate)
    yield f"To see the whole change, run `waggle diff {name}`."
    yield f"To accept it, run `waggle approve {name}`."
    yield f"To reject it, run `waggle reject {name} --reason TEXT`."
