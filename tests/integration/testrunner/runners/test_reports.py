"""Parsing the reports that runners write themselves: JUnit XML, TAP, and garbage."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.testrunner.toolchains import make_reporter_env, write_files

from waggle.testrunner.ecosystems.python import PYTHON
from waggle.testrunner.ecosystems.reporter_env import (
    IncompleteReportError,
    ReportedTest,
    TestOutcome,
)
from waggle.testrunner.runs.reporting import junit

JUNIT = """\
<?xml version="1.0" encoding="iso-8859-1"?>
<testsuites><testsuite name="all">
  <testcase classname="a.B" name="good"><system-out>&lt;failure&gt;</system-out></testcase>
  <testcase classname="a.B" name="b\xe4d"><failure message="m">why</failure></testcase>
  <testcase classname="a.B" name="torn"><skipped/><error/></testcase>
  <testcase classname="a.B" name="later"><skipped message="not yet"/></testcase>
  <testcase classname="a.B" name="known"><skipped type="pytest.xfail"/></testcase>
  <testcase name="off" status="notrun"/>
</testsuite></testsuites>
"""
TAP = """\
TAP version 14
# Subtest: group
    ok 1 - inner # time=3.1ms
    not ok 2 - other
not ok 1 - group
ok 2 - later # SKIP no network
not ok 3 - known # TODO write it
ok 4
1..4
"""
DIRECTIVES: dict[str, tuple[str, TestOutcome]] = {
    # Examples from the specification. The first three are what Perl's Test::More prints.
    "ok 2 # skip no db": ("(without a name)", "skipped"),
    "not ok 3 # TODO later": ("(without a name)", "xfailed"),
    "not ok 4 # TODO & SKIP both": ("(without a name)", "xfailed"),
    "ok 1 - do it later # Skipped": ("do it later", "skipped"),
    "ok 2 - works on windows # Skipped: only run on windows": ("works on windows", "skipped"),
    "ok 3 - #SkIp case insensitive": ("(without a name)", "skipped"),
    "ok 2 - must not be skipped test \\# SKIP": ("must not be skipped test # SKIP", "passed"),
    "ok 2 see https://example.com/page.html#skip it": (
        "see https://example.com/page.html#skip it", "passed"
    ),
    "ok 5 - hello \\\\# todo hash \\# character": ("hello \\", "xpassed"),
    "ok 7 - hello # description # todo": ("hello # description # todo", "passed"),
    "ok 8 - C #3 compiles # SKIP no compiler": ("C #3 compiles", "skipped"),
    "ok 42nd street": ("42nd street", "passed"),
    "not ok": ("(without a name)", "failed"),
}  # fmt: skip
YAML = """\
TAP version 13\r
not ok 1 - asked\r
  ---\r
  printed: |\r
    ok 1 - of another\r

  not ok 2 - neither\r
  ...\r
# Subtest: inner
    ok 1 - a \u2028 line
      ---
      ok 5 - cut off, without an end
    not ok 2 - b
ok 2 - inner
1..2
"""
BOMB = """\
<?xml version="1.0"?>
<!DOCTYPE r [<!ENTITY a "aaaaaaaaaa"><!ENTITY b "&a;&a;&a;"><!ENTITY f SYSTEM "file:///etc/hostname">]>
<testsuite><testcase name="&b;&f;"/></testsuite>
"""


def test_junit_xml_gives_each_outcome() -> None:
    assert list(junit.parse_report(JUNIT.encode("latin-1"))) == [
        ReportedTest("a.B.good", "passed"),
        ReportedTest("a.B.b\xe4d", "failed", why="m"),
        ReportedTest("a.B.torn", "failed"),
        ReportedTest("a.B.later", "skipped", why="not yet"),
        ReportedTest("a.B.known", "xfailed"),
        ReportedTest("off", "skipped"),
    ]


def read_until_error(report: bytes) -> tuple[list[ReportedTest], str]:
    tests: list[ReportedTest] = []
    try:
        tests.extend(junit.parse_report(report))
    except IncompleteReportError as error:
        return tests, str(error)
    return tests, ""


@pytest.mark.parametrize("text", [JUNIT, TAP, "1..2\nok 1 a\nok 2 b\n", "ok 1 a\nok 2 b\n1..2\n"])
def test_no_prefix_of_a_report_passes_for_a_whole_one(text: str) -> None:
    report = text.encode("latin-1")
    whole, error = read_until_error(report)
    assert not error
    for length in range(len(report)):
        tests, error = read_until_error(report[:length])
        assert error or len(tests) in {0, len(whole)}, report[:length]


@pytest.mark.parametrize(
    ("text", "count", "error"),
    [
        (JUNIT[: JUNIT.index("torn")], 2, "is cut off or is not valid XML"),
        ('<?xml version="1.0"?>', 0, "is cut off or is not valid XML"),
        (
            '<testsuite/><testsuite><testcase name="a"/></testsuite>',
            0,
            "is cut off or is not valid XML",
        ),
        ('<testsuite><testcase name="a"/></testsuite>\nDone.', 1, ""),
        ('<testsuite>&#27;[0m&#x1B;&#0;<testcase name="a&#10;"/></testsuite>', 1, ""),
        ("<html><br></html>", 0, ""),
        ("1..3\nok 1\n    ok 1\n    ok 2\n    1..2\nok 2\n", 4, "has 2 of 3 tests"),
        ("1..1\nok 1\n1..2\nok 1\n", 2, "has 2 of 3 tests"),
        (f"{TAP}TAP version 14\nok 1\n", 7, "lacks the plan that says how many tests it has"),
        ("1..1\nok 1\nBail out! no database\n", 1, "bails out"),
        ("1..0 # SKIP no database\n", 0, ""),
    ],
)
def test_report_without_an_end_yields_its_tests_and_fails(
    text: str, count: int, error: str
) -> None:
    tests, actual_error = read_until_error(text.encode("latin-1"))
    assert (len(tests), actual_error) == (count, error)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("declared", ["", '<?xml version="1.0" encoding="UTF-8"?>\n'])
def test_report_is_read_in_any_shell_encoding(encoding: str, declared: str) -> None:
    """PowerShell converts redirected output to UTF-16 and leaves the XML declaration unchanged."""
    cases = (
        '<testcase name="gr\xfcn"/><system-out>\x1b[31mred\x1b[0m</system-out><testcase name="b"/>'
    )
    xml = f"{declared}<testsuite>{cases}</testsuite>".replace("\n", "\r\n")
    tap = "TAP version 13\r\n\x1b[32mok 1 - gr\xfcn\x1b[0m\r\nok 2 - b\r\n1..2\r\n"
    for text in (xml, tap):
        expected = [ReportedTest("gr\xfcn", "passed"), ReportedTest("b", "passed")]
        assert list(junit.parse_report(text.encode(encoding))) == expected


def test_invalid_bytes_do_not_hide_other_tests() -> None:
    xml = '<testsuite><testcase name="a\xe4"/><testcase name="b"/></testsuite>'.encode("latin-1")
    assert [reported.test for reported in junit.parse_report(xml)] == ["a\ufffd", "b"]


def test_tap_gives_each_outcome() -> None:
    assert list(junit.parse_report(TAP.encode())) == [
        ReportedTest("group > inner", "passed"),
        ReportedTest("group > other", "failed"),
        ReportedTest("group", "failed"),
        ReportedTest("later", "skipped", why="no network"),
        ReportedTest("known", "xfailed"),
        ReportedTest("(without a name)", "passed"),
    ]


@pytest.mark.parametrize("line", DIRECTIVES)
def test_tap_directive_is_separated_from_the_name(line: str) -> None:
    (reported,) = junit.parse_report(f"1..1\n{line}\n".encode())
    assert (reported.test, reported.result) == DIRECTIVES[line]


def test_tap_yaml_blocks_hold_no_tests() -> None:
    assert list(junit.parse_report(YAML.encode())) == [
        ReportedTest("asked", "failed", why="printed: | ok 1 - of another not ok 2 - neither"),
        ReportedTest("inner > a \u2028 line", "passed"),
        ReportedTest("inner > b", "failed"),
        ReportedTest("inner", "passed"),
    ]


@pytest.mark.parametrize("text", [BOMB, "ok, all went well\n", "<html><body>ok</body></html>", ""])
def test_other_content_gives_no_tests(text: str) -> None:
    assert not list(junit.parse_report(text.encode()))


@given(st.binary(), st.sampled_from([b"", b"<testsuite>", b"\xff\xfe", b"1..2\n", b"<?xml "]))
def test_garbage_raises_no_other_error(data: bytes, prefix: bytes) -> None:
    read_until_error(prefix + data)


def test_only_regular_files_written_by_this_run_are_read(tmp_path: Path) -> None:
    tree, mounted = tmp_path / "tree", tmp_path / "mounted"
    make_report = '<testsuite><testcase name="{}"/></testsuite>'.format
    write_files(
        tree,
        {
            "out/old.xml": make_report("old"),
            "out/again.xml": make_report("before"),
            "pom.xml": "<project/>",
        },
    )
    write_files(mounted, {"target/surefire-reports/TEST-old.xml": make_report("mounted before")})
    globs = ("/out/**/*.xml", "all.tap", "../*.xml", "out/link.xml", "/", "a\0*")
    reporter_env = make_reporter_env(tree, report_globs=globs, overlay_changes_dir=str(mounted))
    assert not list(junit.read_reports(reporter_env))

    while os.stat(tree).st_ctime_ns <= os.stat(reporter_env.report_dir).st_ctime_ns:
        (tree / "tick").touch()
        (tree / "tick").unlink()
    write_files(
        tree, {"out/again.xml": make_report("again"), "out/deep/er.xml": make_report("deep")}
    )
    write_files(tree, {"other.xml": make_report("no"), "all.tap": "1..1\nok 1 - tap\n"})
    write_files(tmp_path, {"outside.xml": make_report("outside")})
    write_files(mounted, {"target/surefire-reports/TEST-new.xml": make_report("mounted now")})
    (tree / "out/link.xml").symlink_to(tmp_path / "outside.xml")
    (tree / "out/away").symlink_to(tmp_path)
    os.mkfifo(tree / "out/pipe.xml")
    reports = junit.read_reports(reporter_env)
    assert {reported.test for report in reports for reported in report} == {
        "again",
        "deep",
        "tap",
        "mounted now",
    }


def test_tap_diagnostics_are_the_failure_message() -> None:
    report = b"1..3\nnot ok 1 a\n  ---\n  duration_ms: 1\n  error: refused\n  ...\n"
    report += b"ok 2 b\n# noise\nnot ok 3 c\n# no such\n# file\n# tests 3\n"
    messages = [test.why for test in junit.parse_report(report)]
    assert messages == ["error: refused", "", "no such file"]


def test_reporters_keep_the_users_tox_overrides(tmp_path: Path) -> None:
    (tree := tmp_path / "tree").mkdir()
    variables = PYTHON.install_reporters(make_reporter_env(tree), {"TOX_OVERRIDE": "a.b=c"})
    assert variables["TOX_OVERRIDE"].startswith("a.b=c;testenv.pass_env+=")
