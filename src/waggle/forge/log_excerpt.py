"""Choose the lines of a long log that explain why a job failed. All of this is pure.

The patterns only set priorities. A log in which none of them matches yields its last lines.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

LINE_CHARS_MAX = 500
"""The length to which the caller shortens a line. Only that much of one is read and counted."""
GAP = "[...]"
_SUMMARY_LINES = 8
_SUMMARY_LINE_CHARS_MAX = 160
_ERRORS_MAX = 10
_UNFILTERED_LINES = 100

_CLEAN_UP = re.compile(
    r"Post job cleanup\.|Running after.script|Cleaning up project directory"
    r"|(?:Uploading artifacts|Saving cache) for failed job"
)
_STEP_END = re.compile(
    r"##\[error\](?:Process completed with|The operation was canceled)|\s*❌ +Failure - Main"
)
_RUNNER_ERROR = re.compile(r"##\[error\]|ERROR: Job failed|\s*❌ +Failure - ")
_PASSED = re.compile(r"\s*(?:[✓✔√]|ok\s|PASS\b|--- PASS|=== [A-Z]+ )|.* (?:PASSED\b|\.\.\. ok$)")
_CAUSE = re.compile(
    r"^E {2}|^\s*(?:● (?!Console)|--- FAIL|not ok |panic: |Traceback \()|panicked at"
    r"|Assertion(?:Failed)?Error|^(?:fatal )?error(?:\[\w+\])?: |[\d)](?::| -) (?:fatal )?error\b"
    r"|^##\[error\](?!Process completed)"
)
_FAILED = re.compile(r"\bFAIL(?:ED|URES?)?\b|^\s*[✕✖✗✘]|^\[ERROR\]")
_SUSPECT = re.compile(r"error|fail|fatal|exception|expected", re.IGNORECASE)
_SEARCHES = ((_CAUSE, 3), (_FAILED, 0), (_CAUSE, 15), (_FAILED, 10), (_CAUSE, 50))
"""What to look for, and how many lines to take on each side of it, most useful first."""


def select_lines(lines: Sequence[str], chars_max: int) -> list[str]:
    """Return the most useful `lines` that fit, in their order and with `GAP` where some are cut."""
    kept: set[int] = set()
    for index in _rank_lines([line[:LINE_CHARS_MAX] for line in lines]):
        if index not in kept and lines[index] != GAP:
            new_gaps = 1 - len(kept & {index - 1, index + 1})
            chars_max -= min(len(lines[index]), LINE_CHARS_MAX) + 1 + new_gaps * (len(GAP) + 1)
            if chars_max < 0:
                break
            kept.add(index)
    pieces = (
        (lines[index],) if index - 1 in kept else (GAP, lines[index]) for index in sorted(kept)
    )
    return [line for piece in pieces for line in piece][1:]


def _rank_lines(lines: Sequence[str]) -> Iterator[int]:
    """Yield indexes of `lines`, most useful first and with repeats, leaving out the clean-up."""
    stop = next((index for index, line in enumerate(lines) if _CLEAN_UP.match(line)), len(lines))
    errors = [index for index, line in enumerate(lines) if _RUNNER_ERROR.match(line)]
    ends = [index + 1 for index in errors if index < stop and _STEP_END.match(lines[index])]
    if ends and not any(ends[-1] <= index < stop for index in errors):
        stop = ends[-1]  # the later steps only collect the remains
    yield from errors[-1:]
    for end in [*ends[:1], stop]:
        # Long lines would leave no room for the cause, but the last two usually are the verdict.
        yield from (
            index
            for index in reversed(range(end)[-_SUMMARY_LINES:])
            if index >= end - 2 or len(lines[index]) <= _SUMMARY_LINE_CHARS_MAX
        )
    # The first errors are preferred, because they may have caused the others.
    useful = [index for index in range(stop) if not _PASSED.match(lines[index])]
    for pattern, radius in _SEARCHES:
        found = [place for place, index in enumerate(useful) if pattern.search(lines[index])]
        for place in found[:_ERRORS_MAX]:
            yield from useful[place : place + radius + 1]
            yield from reversed(useful[max(0, place - radius) : place])
    suspects = [place for place, index in enumerate(useful) if _SUSPECT.search(lines[index])]
    for place in (*suspects[-_ERRORS_MAX:], *suspects[:_ERRORS_MAX]):
        yield from useful[max(0, place - 1) : place + 3]
    yield from reversed(useful)
    yield from reversed(range(stop)[-_UNFILTERED_LINES:])
