"""Which errors of real tools point to the project's code alone."""

import pytest

from waggle.testrunner.runs import output_parser, results

NO_HEADER = "a.c:1:10: fatal error: zork.h: No such file or directory\n    1 | #include "


@pytest.mark.parametrize(
    ("text", "unloaded", "expected"),
    [
        ("SyntaxError: invalid syntax", "", True),
        ("a.rb:1: syntax error, unexpected end-of-input", "", True),
        ("Error: Cannot find module './app'", "", True),
        ("Error: Cannot find module 'left-pad'", "", False),
        (NO_HEADER + '"zork.h"', "", True),
        (NO_HEADER + "<zork.h>", "", False),
        ("error: this file contains an unclosed delimiter", "cargo could not compile it", True),
        ("error: linking with `cc` failed: exit status: 1", "cargo could not compile it", False),
        ("", "it does not build", True),
        ("", "the test binary failed: panic: pq: role app does not exist", False),
        ('psycopg.OperationalError: role "app" does not exist', "", False),
    ],
)
def test_only_an_unambiguous_error_blames_the_code(text, unloaded, expected):
    reported = results.TestResults(unloaded={"app": unloaded}) if unloaded else None
    output = output_parser.TestOutput(command="make test", text=text, results=reported)
    assert output.blames_code is expected
