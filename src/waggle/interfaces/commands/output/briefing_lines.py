"""Formats what a candidate's author and reviewer wrote, for the terminal."""

from __future__ import annotations

import os
from collections.abc import Iterator

from waggle.base.utils.text import ELLIPSIS, count_columns, sanitize_line, shorten_prose
from waggle.core.votes.briefing_text import list_follow_ups
from waggle.core.votes.briefings import Briefing, ChangeReview

COLUMNS_MIN = 60
COLUMNS_MAX = 100
INDENT_COLUMNS = 11
"""What is left free for a caller's indentation and the margin of a quotation."""
BRIEF_LINES_MAX = 3


def get_output_columns() -> int:
    """Return the width to lay out text for: the terminal's, within limits."""
    try:
        columns = os.get_terminal_size().columns or COLUMNS_MAX
    except OSError:
        return COLUMNS_MAX
    return max(COLUMNS_MIN, min(columns, COLUMNS_MAX))


def wrap_untrusted(text: str, columns: int) -> list[str]:
    """Return `text` as lines that fit into `columns` and are safe to print."""
    import textwrap  # imported lazily, because `status` should start quickly

    text, chars_max = sanitize_line(text, len(text)), columns
    while True:
        lines = textwrap.wrap(text, chars_max, break_on_hyphens=False)
        widest = max(map(count_columns, lines), default=0)
        if widest <= columns:
            return lines
        chars_max = chars_max * columns // widest


def shorten_to_columns(text: str, columns: int) -> str:
    """Return untrusted `text` as one line that fits into `columns`."""
    lines = (shorten_prose(text, chars_max) for chars_max in range(columns, 0, -1))
    return next(line for line in lines if count_columns(line) <= columns)


def shorten_outside_commands(text: str, columns: int) -> str:
    """Return `text` like `shorten_to_columns`, but without a part of a command in backticks."""
    line = shorten_to_columns(text, columns)
    if line.endswith(ELLIPSIS) and line.count("`") % 2:
        return line.rpartition("`")[0].rstrip() + ELLIPSIS
    return line


def keep_first_lines(lines: list[str], count: int, columns: int) -> list[str]:
    """Return the first `count` of `lines`, ending in an ellipsis if there are more."""
    kept = lines[:count]
    if kept and len(lines) > count:
        kept[-1] = shorten_to_columns(f"{kept[-1]}{ELLIPSIS}", columns)
    return kept


def format_briefing(briefing: Briefing, *, brief: bool = False) -> Iterator[str]:
    """Yield the review, the report and the follow-ups. If `brief`, shorten the long texts."""
    import shlex  # imported lazily, like textwrap

    if briefing.review:
        yield from _format_review(briefing.review, brief=brief)
    if briefing.report:
        yield "the author's report, in the agent's own words:"
        yield from quote_text(briefing.report, brief=brief)
    for text, role in list_follow_ups(briefing):
        if brief:
            yield f"the {role} suggests a follow-up task:"
            yield from quote_text(text)
        else:
            title = sanitize_line(text, len(text))
            separator = "-- " if title.startswith("-") else ""
            yield (
                f"the {role} suggests a follow-up task, which waggle has not added. To add it, a "
                "person can run:"
            )
            yield f"  waggle task add {separator}{shlex.quote(title)}"


def _format_review(review: ChangeReview, *, brief: bool) -> Iterator[str]:
    grade = f"{review.risk} risk" if review.risk else "no risk grade"
    heading = f"{grade}, {review.decision} by the agent {sanitize_line(review.reviewer, 40)}"
    yield f"{heading}, in its own words:" if review.check or review.reason else heading
    if review.check:
        yield from quote_text(f"Check: {review.check}")
    if not (brief and review.check):
        yield from quote_text(review.reason, brief=brief)


def quote_text(text: str, *, brief: bool = False) -> list[str]:
    """Wrap an agent's `text` behind a margin, so that no line can pass for waggle's own."""
    columns = get_output_columns() - INDENT_COLUMNS
    lines = []
    for line in text.strip().splitlines():
        lines += wrap_untrusted(line, columns) or [""]
    if brief:
        lines = keep_first_lines([line for line in lines if line], BRIEF_LINES_MAX, columns)
    return [f"  | {line}".rstrip() for line in lines]
