"""Tell from the marks of waggle's reporters whether every runner reached the end of its run. Pure.

A reporter appends `begin NAME` before its runner loads any test. Afterwards it appends `end NAME`,
or `stop NAME` if the runner gave up with tests left to run. An exit status cannot replace that: a
test can exit with 0, and a failure that is excused explains any other status.

`silent PACKAGE` means that a package exited with 0 before its first test. A Go package may skip its
tests in that way, so only a comparison with the base shows whether that is a fault.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from waggle.base.utils.text import sanitize_line

RUNNER_CHARS_MAX = 80


def explain_missing_end(marks: Iterable[str]) -> str:
    """Return which runner in `marks` did not reach its end, or "" if all did."""
    open_runs = Counter[str]()
    for mark in marks:
        kind, _, name = mark.partition(" ")
        runner = sanitize_line(name, RUNNER_CHARS_MAX)
        if kind == "stop":
            return f"{runner} stopped before it had run all its tests"
        if kind == "begin":
            open_runs[runner] += 1
        elif kind == "end" and open_runs[runner]:
            open_runs[runner] -= 1
    for runner, count in sorted(open_runs.items()):
        if count:
            return f"{runner} exited without reporting the end of its run"
    return ""


def list_silent_packages(marks: Iterable[str]) -> tuple[str, ...]:
    """Return the packages in `marks` that exited with 0 before their first test."""
    names = {mark.removeprefix("silent ") for mark in marks if mark.startswith("silent ")}
    return tuple(sorted(names))
