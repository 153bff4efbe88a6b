"""Read the reports that runners write themselves: JUnit XML and TAP, recognized by content.

They are in the checkout, where the code under test can write too, so a symbolic link, a device or
garbage in their place is ignored. Only files written since the test run started are read.

tap.py parses TAP. JUnit XML has no specification, so this module reads the elements that all its
writers agree on.
"""

from __future__ import annotations

import glob
import itertools
import os
import re
from collections.abc import Iterable, Iterator
from xml.parsers import expat  # every document type declaration is rejected

from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.reporter_env import ReportedTest, ReporterEnv, read_report_file
from waggle.testrunner.reporting import tap
from waggle.testrunner.results import TestOutcome
from waggle.utils.files import decode_text
from waggle.utils.globs import filter_matching_paths

FILES_MAX = 10_000
TESTS_MAX = 100_000
"""Maximum number of tests read from one file."""
_START_MARKER = "begun"
"""A file in the report directory whose timestamp is the start of the test run."""
_CHUNK_BYTES = 1 << 16
_OUTCOME_BY_TAG: dict[str, TestOutcome] = {
    "failure": "failed",
    "error": "failed",
    "skipped": "skipped",
}
_NOT_RUN = frozenset({"notrun", "disabled", "skipped"})
_WILDCARD = re.compile(r"[*?\[]")
_ILLEGAL_XML_BYTES = bytes({*range(32)} - {*b"\t\n\r"})
"""Control characters that XML forbids, but that runners copy from test output, mostly for color."""
_DECLARATION = re.compile(r"\A\s*<\?xml[^>]*>")
_OTHER_ENCODING = re.compile(
    rb"""\s*<\?xml[^>]*\sencoding\s*=\s*["'](?!utf-?8["'])""", re.IGNORECASE
)


def write_start_marker(reporter_env: ReporterEnv) -> None:
    with open(os.path.join(reporter_env.report_dir, _START_MARKER), "wb"):
        pass


def read_reports(reporter_env: ReporterEnv) -> Iterator[ReportedTest]:
    """Yield the test cases in the reports that this test run wrote."""
    configured = (
        item for item in reporter_env.report_globs if item.strip("/") and "\0" not in item
    )
    globs = [*configured, *_list_default_report_globs(reporter_env)]
    wrapped_canaries = [
        reporter_env.fill_canary_names(item.wrapped_canary_name)
        for item in ECOSYSTEMS
        if item.wrapped_canary_name and reporter_env.passing_canary
    ]
    started_ns = os.stat(os.path.join(reporter_env.report_dir, _START_MARKER)).st_ctime_ns
    requested = glob.glob(
        f"{glob.escape(reporter_env.report_dir)}/*.xml"
    )  # requested by an added option
    for index, path in enumerate(sorted({*requested, *_find_report_files(reporter_env, globs)})):
        if index < FILES_MAX and os.stat(path).st_ctime_ns > started_ns:
            for item in parse_report(read_report_file(path)):
                is_wrapped_canary = item.result == "passed" and any(
                    name in item.test for name in wrapped_canaries
                )
                yield ReportedTest(item.test, "xfailed") if is_wrapped_canary else item


def parse_report(report: bytes) -> Iterator[ReportedTest]:
    """Return the tests in one report, or none if it is neither JUnit XML nor TAP."""
    if report.startswith((b"\xff\xfe", b"\xfe\xff")):  # UTF-16: a shell re-encoded it
        report = _DECLARATION.sub("", decode_text(report)).encode()
    is_xml = report[:_CHUNK_BYTES].lstrip(b"\xef\xbb\xbf \t\r\n").startswith(b"<")
    reported: Iterable[ReportedTest] = ()
    if is_xml:
        reported = _parse_junit(report)
    elif tap.is_tap(report):
        reported = tap.parse_tap(report)
    return itertools.islice(reported, TESTS_MAX)


def _list_default_report_globs(reporter_env: ReporterEnv) -> Iterator[str]:
    reports = {
        marker: globs for ecosystem in ECOSYSTEMS for marker, globs in ecosystem.report_globs
    }
    for path in reporter_env.files:
        directory, name = os.path.split(path)
        yield from (
            os.path.join(glob.escape(directory), report) for report in reports.get(name, ())
        )


def _find_report_files(reporter_env: ReporterEnv, globs: Iterable[str]) -> set[str]:
    """Return the files that match `globs`, in the checkout and in its changes to mounts."""
    matches = set()
    for root in {
        os.path.realpath(layer)
        for layer in (reporter_env.checkout_dir, reporter_env.overlay_changes_dir)
        if layer
    }:
        for pattern in globs:
            literal_prefix = _WILDCARD.split(pattern, maxsplit=1)[0].lstrip("/")
            start = os.path.join(root, os.path.dirname(literal_prefix))
            paths = (
                [os.path.join(root, literal_prefix)]
                if literal_prefix == pattern.lstrip("/")
                else _walk_files(start)
            )
            relative_paths = [
                os.path.relpath(path, root) for path in paths if _is_regular_file(path)
            ]
            matches |= {
                os.path.join(root, path)
                for path in filter_matching_paths(relative_paths, [pattern])
            }
    return matches


def _walk_files(directory: str) -> Iterator[str]:
    for parent, subdirs, names in os.walk(directory):
        if ".git" in subdirs:
            subdirs.remove(".git")
        yield from (os.path.join(parent, name) for name in names)


def _is_regular_file(path: str) -> bool:
    """Return whether `path` is a regular file with no symbolic link or `..` on the way."""
    return os.path.isfile(path) and os.path.realpath(path) == path


class _DoctypeError(Exception):
    """The document declares a type, which could define entities. No report needs one."""


def _parse_junit(report: bytes) -> list[ReportedTest]:
    """Parse JUnit XML up to the first error, because the runner may have been killed."""
    reported: list[ReportedTest] = []
    case: list[str] = []
    outcomes: list[TestOutcome] = []

    def handle_start_tag(tag: str, attributes: dict[str, str]) -> None:
        if tag == "testcase":
            names = (attributes.get("classname"), attributes.get("name"))
            case[:] = [".".join(name for name in names if name)]
            outcomes[:] = ["skipped"] if attributes.get("status") in _NOT_RUN else []
        elif case and tag in _OUTCOME_BY_TAG:
            expected = str(attributes.get("type")).endswith(".xfail")
            outcomes.append("xfailed" if expected else _OUTCOME_BY_TAG[tag])

    def handle_end_tag(tag: str) -> None:
        if tag == "testcase" and case:
            result = "failed" if "failed" in outcomes else outcomes[0] if outcomes else "passed"
            reported.append(ReportedTest(case.pop(), result))

    def reject_doctype(*_: object) -> None:
        raise _DoctypeError

    if not _OTHER_ENCODING.match(report):  # a test may have printed invalid UTF-8
        report = report.decode(errors="replace").encode()
    report = report.translate(None, _ILLEGAL_XML_BYTES)
    parser = expat.ParserCreate()
    parser.StartElementHandler, parser.EndElementHandler = handle_start_tag, handle_end_tag
    parser.StartDoctypeDeclHandler = parser.EntityDeclHandler = reject_doctype
    try:
        for offset in range(0, len(report), _CHUNK_BYTES):
            parser.Parse(report[offset : offset + _CHUNK_BYTES])
    except (_DoctypeError, expat.ExpatError, ValueError, LookupError):  # the last two: bad encoding
        pass
    return reported
