"""Read the reports that runners write themselves: JUnit XML and TAP, recognized by content.

They are in the checkout, where the code under test can write too, so a symbolic link, a device or
garbage in their place is ignored. Only files written since the test run started are read.

tap.py parses TAP. JUnit XML has no specification, so this module reads the elements that all its
writers agree on.
"""

from __future__ import annotations

import codecs
import glob
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from xml.parsers import expat  # every document type declaration is rejected

from waggle.base.utils.files import write_file
from waggle.base.utils.globs import filter_matching_paths
from waggle.base.utils.parsing import (
    NESTING_MAX,
    InputLimitError,
)
from waggle.base.utils.text import sanitize_line
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.reporter_env import (
    REPORT_LINE_BYTES_MAX,
    REPORT_LINES_MAX,
    REPORTED_TESTS_MAX,
    IncompleteReportError,
    ReportedTest,
    ReporterEnv,
    TestOutcome,
    read_report_file,
    require_count_within,
)
from waggle.testrunner.runs.reporting import tap

FILES_MAX = 10_000
"""The maximum number of reports that one command may write."""
NAME_CHARS_MAX = 80
_REPORT_SUFFIXES = (".xml", ".tap")
_START_MARKER = "begun"
"""A file in the report directory whose timestamp is the start of the test run."""
_CHUNK_BYTES = 1 << 18
_OUTCOME_BY_TAG: dict[str, TestOutcome] = {
    "failure": "failed",
    "error": "failed",
    "skipped": "skipped",
}
_NOT_RUN = frozenset({"notrun", "disabled", "skipped"})
_WILDCARD = re.compile(r"[*?\[]")
_ILLEGAL_XML_BYTES = bytes({*range(32)} - {*b"\t\n\r"})
"""Control characters that XML forbids, but that runners copy from test output, mostly for color."""
_ILLEGAL_XML_REFERENCE = re.compile(
    rb"&#(?:0*(?:[0-8]|1[124-9]|2[0-9]|3[01])|x0*(?:[0-8bcefBCEF]|1[0-9a-fA-F]));"
)
"""The same characters as some writers escape them, which XML forbids too."""
_DECLARATION = re.compile(rb"\A\s*<\?xml[^>]*>")
_OTHER_ENCODING = re.compile(
    rb"""\s*<\?xml[^>]*\sencoding\s*=\s*["'](?!utf-?8["'])""", re.IGNORECASE
)


def write_start_marker(reporter_env: ReporterEnv) -> None:
    write_file(os.path.join(reporter_env.report_dir, _START_MARKER), b"")


def read_reports(reporter_env: ReporterEnv) -> list[Iterator[ReportedTest]]:
    """Return a reader for each report that this test run wrote; raise InputLimitError."""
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
    paths = sorted({*requested, *_find_report_files(reporter_env, globs)})
    written = [path for path in paths if os.lstat(path).st_ctime_ns > started_ns]
    require_count_within(len(written), FILES_MAX, "files")
    return [_read_report(path, wrapped_canaries) for path in written]


def _read_report(path: str, wrapped_canaries: Sequence[str]) -> Iterator[ReportedTest]:
    """Yield the tests in the report at `path`. Raise IncompleteReportError if it has no end."""
    name = sanitize_line(os.path.basename(path), NAME_CHARS_MAX)
    report = read_report_file(path)
    if not report and name.endswith(_REPORT_SUFFIXES):  # its writer died with a full buffer
        raise IncompleteReportError(f"the report {name} is empty")
    try:
        for item in parse_report(report):
            is_wrapped_canary = item.result == "passed" and any(
                canary in item.test for canary in wrapped_canaries
            )
            yield ReportedTest(item.test, "xfailed") if is_wrapped_canary else item
    except IncompleteReportError as error:
        raise IncompleteReportError(f"the report {name} {error}") from error


def parse_report(report: bytes) -> Iterator[ReportedTest]:
    """Yield the tests in one report, or none if it is neither JUnit XML nor TAP.

    Raise InputLimitError if the report exceeds a limit, and after its last readable test,
    IncompleteReportError if it has no end.
    """
    if report.startswith((b"\xff\xfe", b"\xfe\xff")):  # UTF-16: a shell re-encoded it
        report = b"".join(_recode_chunks(report, "utf-16"))
        report = _DECLARATION.sub(b"", report, count=1)
    if report[:_CHUNK_BYTES].lstrip(b"\xef\xbb\xbf \t\r\n").startswith(b"<"):
        yield from _parse_junit(report)
    elif tap.is_tap(report):
        yield from tap.parse_tap(report)


def _split_chunks(report: bytes) -> Iterator[bytes]:
    return (report[start : start + _CHUNK_BYTES] for start in range(0, len(report), _CHUNK_BYTES))


def _recode_chunks(report: bytes, encoding: str) -> Iterator[bytes]:
    """Yield `report` in pieces of valid UTF-8."""
    return (text.encode() for text in codecs.iterdecode(_split_chunks(report), encoding, "replace"))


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


def _parse_junit(report: bytes) -> Iterator[ReportedTest]:
    """Yield the tests in JUnit XML up to its first error."""
    reported: list[ReportedTest] = []
    case: list[str] = []
    outcomes: list[TestOutcome] = []
    messages: list[str] = []
    depth = 0
    root = ""

    def handle_start_tag(tag: str, attributes: dict[str, str]) -> None:
        nonlocal depth, root
        depth += 1
        root = root or tag
        require_count_within(depth, NESTING_MAX, "levels of nesting")
        if tag == "testcase":
            names = (attributes.get("classname"), attributes.get("name"))
            case[:] = [".".join(name for name in names if name)]
            outcomes[:] = ["skipped"] if attributes.get("status") in _NOT_RUN else []
            messages.clear()
        elif case and tag in _OUTCOME_BY_TAG:
            expected = str(attributes.get("type")).endswith(".xfail")
            outcomes.append("xfailed" if expected else _OUTCOME_BY_TAG[tag])
            keys = ("message",) if tag == "skipped" else ("type", "message")
            messages.extend(attributes[key] for key in keys if attributes.get(key))

    def handle_end_tag(tag: str) -> None:
        nonlocal depth
        depth -= 1
        if tag == "testcase" and case:
            result = "failed" if "failed" in outcomes else outcomes[0] if outcomes else "passed"
            why = ": ".join(messages[:2]) if result in {"failed", "skipped"} else ""
            reported.append(ReportedTest(case.pop(), result, why=why))

    def reject_doctype(*_: object) -> None:
        raise _DoctypeError

    test_count = report.count(b"<testcase")
    require_count_within(test_count, REPORTED_TESTS_MAX, "tests")
    require_count_within(report.count(b"<"), REPORT_LINES_MAX, "tags")
    parser = expat.ParserCreate()
    parser.StartElementHandler, parser.EndElementHandler = handle_start_tag, handle_end_tag
    parser.StartDoctypeDeclHandler = parser.EntityDeclHandler = reject_doctype
    try:
        is_valid = _feed_parser(parser, _ILLEGAL_XML_REFERENCE.sub(b"", report))
    except _DoctypeError:  # no runner writes such a report
        return
    yield from reported
    is_other_document = root and not root.startswith("testsuite") and not test_count
    has_only_trailing_text = root and not depth and len(reported) == test_count
    if not (is_valid or is_other_document or has_only_trailing_text):
        raise IncompleteReportError("is cut off or is not valid XML")


def _feed_parser(parser: expat.XMLParserType, report: bytes) -> bool:
    """Pass `report` to `parser` in pieces. Return whether it is valid; raise InputLimitError."""
    is_utf8 = not _OTHER_ENCODING.match(report)  # then a test may have printed invalid bytes
    chunks = _recode_chunks(report, "utf-8") if is_utf8 else _split_chunks(report)
    fed_bytes = parsed_bytes = 0
    try:
        for chunk in chunks:
            legal_chunk = chunk.translate(None, _ILLEGAL_XML_BYTES)
            parser.Parse(legal_chunk)
            fed_bytes += len(legal_chunk)
            if parser.CurrentByteIndex >= 0:  # unknown while expat postpones a long tag
                parsed_bytes = parser.CurrentByteIndex
            require_count_within(
                fed_bytes - parsed_bytes, REPORT_LINE_BYTES_MAX, "bytes in one tag"
            )
        parser.Parse(b"", True)  # noqa: FBT003 - positional only; parses what was postponed
    except InputLimitError:
        raise
    except expat.ExpatError, ValueError, LookupError:  # the last two: bad encoding
        return False
    return True
