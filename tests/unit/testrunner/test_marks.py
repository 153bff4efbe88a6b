"""Every run that a reporter has begun must have an end."""

from __future__ import annotations

import pytest

from waggle.testrunner.runs.reporting.marks import explain_missing_end

NO_END = "exited without reporting the end of its run"


@pytest.mark.parametrize(
    ("marks", "expected"),
    [
        ("", ""),
        ("begin a,begin b,end a,end b,silent c", ""),
        ("begin a,begin b,end b", f"a {NO_END}"),
        ("begin a,begin a,end a", f"a {NO_END}"),
        ("end a,begin a", f"a {NO_END}"),
        ("begin a,en", f"a {NO_END}"),
        ("begin a,stop a,begin a,end a", "a stopped before it had run all its tests"),
    ],
)
def test_end_counts_only_for_a_run_of_the_same_runner(marks: str, expected: str) -> None:
    assert explain_missing_end(marks.split(",")) == expected
