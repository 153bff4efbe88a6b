"""The text that an agent gets about its draft."""

from waggle.interfaces.diagnostics.draft_feedback import format_result
from waggle.interfaces.diagnostics.findings import make_error, make_ok


def test_an_error_comes_before_the_findings_that_are_fine():
    findings = [make_ok("ci", "lint is run"), make_error("tests", "pytest fails", "Fix it.")]
    lines = format_result(findings, failing=(), unrun=()).splitlines()
    assert [line.split(maxsplit=1) for line in lines] == [
        ["error", "pytest fails"],
        ["ok", "lint is run"],
    ]
