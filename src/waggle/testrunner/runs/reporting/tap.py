"""Parse TAP, the Test Anything Protocol, versions 12 to 14.

The specification is at https://testanything.org/tap-version-14-specification.html. Older producers
write directives in lower case. No existing parser package supports subtests.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import islice

from msgspec import structs

from waggle.base.utils.parsing import (
    NESTING_MAX,
)
from waggle.base.utils.terminal_codes import strip_terminal_codes
from waggle.testrunner.ecosystems.reporter_env import (
    MESSAGE_CHARS_MAX,
    REPORTED_TESTS_MAX,
    IncompleteReportError,
    ReportedTest,
    TestOutcome,
    iterate_report_lines,
    require_count_within,
)

_NAME_CHARS_MAX = 2000
_START = re.compile(
    rb"^(?:\xef\xbb\xbf|\x1b\[[\d;]*m)*+(?:TAP version \d|1\.\.\d|(?:not )?ok 1(?!\S))",
    re.MULTILINE,
)
_PLAN = re.compile(r"1\.\.(\d{1,9})(?!\d)")
_TEST_LINE = re.compile(
    r"(?P<indent> *)(?P<not>not )?ok(?:\s+\d+(?!\S))?(?:\s+-(?!\S))?(?P<rest>|\s.*)"
)
_TEST_START = re.compile(rb"\n *+(?:not )?ok\s")
"""Counts tests much faster than parsing them does."""
_SKIP_REASON = re.compile(r"(?<!\\)#\s*+skip\S*+(.*)", re.IGNORECASE)
_SUBTEST = re.compile(r"( *)# Subtest: (.+)")
_YAML_START = re.compile(r"(\s+)---\s*")
_DIAGNOSTIC = re.compile(
    r"\s*+#\s++(?!(?:duration_ms|location|failureType|type):|(?:tests|pass|fail|suites) +\d)(.+)"
)
"""A comment that may explain a failure, unlike a timing or the final counts."""
_ESCAPED = re.compile(r"\\([\\#])")
_DIRECTIVE = re.compile(
    r"(?:(?:^|\s)#\s*|#\s+)(?P<word>skip|todo)"  # with a space before, after, or on both sides
    r"|(?:^|\s)#(?=\s)(?P<other>\s*time=)?",  # an unknown directive is part of the name
    re.IGNORECASE,
)


def is_tap(report: bytes) -> bool:
    """Return whether `report` is TAP, which has a version line, a plan or a first test."""
    may_match = any(text in report for text in (b"1..", b"TAP version", b"ok 1"))  # much faster
    return may_match and _START.search(report) is not None


def parse_tap(report: bytes) -> Iterator[ReportedTest]:
    """Yield the tests in `report`. A subtest's name is prefixed with those of its parents.

    Then raise IncompleteReportError if it has fewer tests than its plans announce.
    """
    test_starts = islice(_TEST_START.finditer(report), REPORTED_TESTS_MAX + 1)
    require_count_within(sum(1 for _ in test_starts), REPORTED_TESTS_MAX, "tests")
    parents: list[tuple[int, str]] = []  # the indentation and full name of each open subtest
    lines = (
        strip_terminal_codes(line.decode(errors="replace")).removeprefix("\ufeff")
        for line in iterate_report_lines(report)
    )
    tests: list[ReportedTest] = []
    progress = _Progress()
    for line in _comment_out_yaml_blocks(lines):
        progress.add_line(line)
        if subtest := _SUBTEST.fullmatch(line):
            indent = len(subtest[1])
            parents = [parent for parent in parents if parent[0] < indent]
            parents.append((indent, _prefix_name(parents, indent, subtest[2])))
            require_count_within(len(parents), NESTING_MAX, "levels of nesting")
        elif match := _TEST_LINE.fullmatch(line):
            name, directive = _split_description(match["rest"])
            full_name = _prefix_name(parents, len(match["indent"]), name or "(without a name)")
            outcome = _determine_outcome(directive, failed=bool(match["not"]))
            reason = _SKIP_REASON.search(match["rest"]) if outcome == "skipped" else None
            tests.append(ReportedTest(full_name, outcome, why=reason[1].strip() if reason else ""))
        elif tests and tests[-1].result == "failed" and (comment := _DIAGNOSTIC.match(line)):
            why = f"{tests[-1].why} {comment[1].strip()}".strip()
            tests[-1] = structs.replace(tests[-1], why=why[:MESSAGE_CHARS_MAX])
    yield from tests
    progress.require_end()


class _Progress:
    """Compares the top-level tests with the plans. A file may hold several streams in a row."""

    def __init__(self) -> None:
        self._version_count = 0
        self._plans: list[int] = []
        self._test_count = 0
        self._has_bailed_out = False

    def add_line(self, line: str) -> None:
        """Count `line` if it belongs to the top level."""
        if line.startswith("TAP version "):
            self._version_count += 1
        elif plan := _PLAN.match(line):
            self._plans.append(int(plan[1]))
        elif line.lower().startswith("bail out!"):
            self._has_bailed_out = True
        elif not line.startswith(" ") and _TEST_LINE.fullmatch(line):
            self._test_count += 1

    def require_end(self) -> None:
        """Raise IncompleteReportError unless every stream has a plan, and all its tests."""
        if self._has_bailed_out:
            raise IncompleteReportError("bails out")
        if len(self._plans) < max(self._version_count, 1):
            raise IncompleteReportError("lacks the plan that says how many tests it has")
        if self._test_count < sum(self._plans):
            raise IncompleteReportError(f"has {self._test_count} of {sum(self._plans)} tests")


def _prefix_name(parents: list[tuple[int, str]], indent: int, name: str) -> str:
    """Return `name` after the full name of the innermost parent that is indented less."""
    for parent_indent, parent_name in reversed(parents):
        if parent_indent < indent:
            return f"{parent_name} > {name}"[:_NAME_CHARS_MAX]
    return name[:_NAME_CHARS_MAX]


def _comment_out_yaml_blocks(lines: Iterable[str]) -> Iterator[str]:
    """Yield `lines`, with the YAML block that may follow a test turned into comments.

    A block ends at `...` or at a line with less indentation, because its writer may have been
    killed.
    """
    test_indent = block_indent = None
    for line in lines:
        indent = len(line) - len(line.lstrip())
        if block_indent is not None:
            if line.strip() and (indent < block_indent or line.strip() == "..."):
                block_indent = None
                if line.strip() == "...":
                    continue
            else:
                yield f"#  {line}"
                continue
        if test_indent is not None and indent > test_indent and _YAML_START.fullmatch(line):
            block_indent = indent
            continue
        if _TEST_LINE.fullmatch(line):
            test_indent = indent
        elif line.strip() and not line.lstrip().startswith("#"):
            test_indent = None
        yield line


def _split_description(description: str) -> tuple[str, str]:
    """Return a test's name and its lower-case directive, which may be empty."""
    if "#" not in description and "\\" not in description:
        return description.strip(), ""
    masked = _ESCAPED.sub("\0\0", description)  # mask escapes, keeping the length
    match = _DIRECTIVE.search(masked)
    is_name = match is None or not (match["word"] or match["other"])
    end = len(description) if match is None or is_name else match.start()
    directive = (match["word"] or "").lower() if match else ""
    return _ESCAPED.sub(r"\1", description[:end]).strip(), directive


def _determine_outcome(directive: str, *, failed: bool) -> TestOutcome:
    if directive == "skip":
        return "skipped"
    if directive == "todo":
        return "xfailed" if failed else "xpassed"
    return "failed" if failed else "passed"
