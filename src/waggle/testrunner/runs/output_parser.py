"""Parse a test command's output: whether tests ran, how many, and which failed.

Runners fail with many different messages and exit statuses. What matters is whether any test ran
and, if none did, whether a code change could fix that: a test that imports a module that is yet to
be written cannot load until it is. Per-test reports take precedence; the output is parsed only for
runners that cannot be made to report. The code under test can print to the output too, but it can
only falsify details, because the exit status decides.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cached_property
from types import MappingProxyType

from msgspec import Struct

from waggle.base.utils.terminal_codes import strip_terminal_codes
from waggle.testrunner.ecosystems import ECOSYSTEMS, REPORTING_COMMAND
from waggle.testrunner.ecosystems.base import RunnerSummary, SummaryCounts
from waggle.testrunner.runs.results import NAME_CHARS_MAX, TestResults

LINE_CHARS_MAX = 160
QUOTED_LINES_MAX = 12
QUOTED_LINE_CHARS_MAX = 300
FAILED_NAMES_MAX = 10_000
_EMPTY: Mapping[str, str] = MappingProxyType({})


def _compile_output_pattern(field: str, *shared: str) -> re.Pattern[str]:
    """Combine every ecosystem's pattern for `field` with the `shared` patterns."""
    return re.compile(
        "|".join(
            filter(
                None,
                (*shared, *(getattr(ecosystem.output_patterns, field) for ecosystem in ECOSYSTEMS)),
            )
        ),
        re.MULTILINE,
    )


_PASSED = _compile_output_pattern(
    "passed", r"\b[1-9]\d* (?:tests? )?pass(?:ed|ing)\b", r"^ok \d+\b(?!.*# *(?i:skip))"
)
_FAILED = _compile_output_pattern(
    "failed", r"\b[1-9]\d* (?:tests? )?fail(?:ed|ing|ures?)\b", r"^not ok \d"
)
_ASSERTED = _compile_output_pattern("asserted", r"\bAssertionError\b|\bassertion\b.* failed")
_NONE_RAN = _compile_output_pattern("none_ran")
_UNLOADED = _compile_output_pattern("unloaded")
_NEEDS_CODE = _compile_output_pattern("needs_code")
_NEEDS_CODE_OR_SETUP = _compile_output_pattern("needs_code_or_setup")
_MISSING_NAME = _compile_output_pattern("missing_name", _NEEDS_CODE.pattern)
_RUNNERS = re.compile(rf"(?<![\w./-])(?:\S*/)?(?:{REPORTING_COMMAND})(?![\w./-])")
"""Matches runners that always report test cases, so that no report means that none ran."""
_ERROR_LINE = re.compile(r"(?:Error|Exception|[Ee]rror|ERROR|[Ff]atal|panic|[Bb]ail out!)\b.*\S")
_EXCEPTION = re.compile(
    r"^(?:[A-Z]+>? +)?((?!\w+ while )[\w.]*(?:Error|Exception|Exit)\b(?::\n +\S.*|.*))",
    re.MULTILINE,
)


class TestOutput(Struct, frozen=True, kw_only=True, dict=True):
    """What is known about one run of a test command.

    Properties that scan the output are cached, because it can be large and they use each other.
    """

    command: str
    text: str
    """Its output, without color codes."""
    results: TestResults | None = None
    """The test cases that its runner reported."""
    reporter_started: bool = False
    """Whether a runner that reports every test case was started."""

    @property
    def unloaded(self) -> Mapping[str, str]:
        """The test files that failed to load, with the reason for each."""
        return self.results.unloaded if self.results else _EMPTY

    @cached_property
    def has_pass_or_assertion_failure(self) -> bool:
        """Whether any test passed or failed an assertion."""
        return self.has_run_tests is not False and self._shows_working_tests

    @cached_property
    def has_run_tests(self) -> bool | None:
        """Whether any test ran, or None if that is unknown."""
        outcomes = self.results.outcomes if self.results else {}
        if outcomes:
            return any(
                outcome != "skipped" and name not in self.unloaded
                for name, outcome in outcomes.items()
            )
        if self.reporter_started and not self._shows_passed_tests:
            return False
        return True if self._shows_working_tests or _FAILED.search(self.text) else None

    @property
    def test_count_if_all_skipped(self) -> int:
        """The number of tests if all of them were skipped, otherwise 0."""
        outcomes = self.results.outcomes if self.results else {}
        return len(outcomes) if set(outcomes.values()) == {"skipped"} else 0

    @cached_property
    def found_no_tests(self) -> bool:
        """Whether the runner found no test to run, and reported no other error."""
        if self.has_run_tests or self.test_count_if_all_skipped or self.unloaded:
            return False
        return bool(_NONE_RAN.search(self.text)) and not _ERROR_LINE.search(self.text)

    @cached_property
    def has_unloaded_files(self) -> bool:
        """Whether some test files failed to load."""
        return bool(self.unloaded or _UNLOADED.search(self.text))

    @cached_property
    def uses_test_runner(self) -> bool:
        """Whether the command used a runner that reports test cases."""
        is_reported = self.reporter_started or self.has_unloaded_files
        return bool(is_reported or _RUNNERS.search(self.command) or _NONE_RAN.search(self.text))

    @cached_property
    def last_exception(self) -> str:
        """The last exception in the output, or ""."""
        exceptions = _EXCEPTION.findall(self.text)
        return " ".join(exceptions[-1].split())[:LINE_CHARS_MAX] if exceptions else ""

    @cached_property
    def blames_code(self) -> bool:
        """Whether every error that kept tests from running points to the project's code alone.

        Look for a missing package or program first, because that causes the same errors.
        """
        reasons = list(self.unloaded.values()) or [self.last_exception or self.text]
        if any(map(_NEEDS_CODE_OR_SETUP.search, (self.text, *reasons))):
            return False
        return all(is_fixable_by_code(text) or is_assertion_failure(text) for text in reasons)

    @cached_property
    def error_line(self) -> str:
        """The last line of the output that describes an error."""
        rows = [row.strip() for row in self.text.splitlines() if row.strip()]
        error_rows = (
            [row for row in rows if _ERROR_LINE.search(row)]
            or rows
            or ["the command printed nothing"]
        )
        return self.last_exception or error_rows[-1][:LINE_CHARS_MAX]

    def quote_first_error(self) -> str:
        """Return the lines of the output around its first error, or else its last lines."""
        rows = [row.rstrip() for row in _remove_noise(self.text).splitlines() if row.strip()]
        messages = (
            [*self.unloaded.values(), *self.results.messages.values()] if self.results else []
        )
        reported = next(filter(None, messages), "").strip().partition("\n")[0]
        errors = [number for number, row in enumerate(rows) if reported and reported in row]
        if not errors:  # a reporter may have joined the lines of its message, or cut off its start
            errors = [
                number
                for number, row in enumerate(rows)
                if _ERROR_LINE.search(row) and " ".join(row.split()) in reported
            ]
        for pattern in (_EXCEPTION, _ERROR_LINE):
            errors = errors or [number for number, row in enumerate(rows) if pattern.search(row)]
        end = errors[0] + QUOTED_LINES_MAX // 2 if errors else len(rows)
        quoted = rows[:end][-QUOTED_LINES_MAX:] or ["(the command printed nothing)"]
        return "\n".join(f"| {row[:QUOTED_LINE_CHARS_MAX]}" for row in quoted)

    @cached_property
    def _shows_passed_tests(self) -> bool:
        return _PASSED.search(self.text) is not None

    @cached_property
    def _shows_working_tests(self) -> bool:
        if self._shows_passed_tests or _ASSERTED.search(self.text):
            return True
        summary = parse_summary(self.text)
        return summary is not None and summary.tests > summary.fails


def is_fixable_by_code(text: str) -> bool:
    """Return whether a code change could fix the error that prevents tests from running."""
    return _NEEDS_CODE.search(text) is not None


def reports_missing_name(text: str) -> bool:
    """Return whether the error in `text` may mean that a test uses a name that the code lacks."""
    return _MISSING_NAME.search(text) is not None


def is_assertion_failure(text: str) -> bool:
    """Return whether a test file failed to load because of an assertion, so is a test itself."""
    return _ASSERTED.search(text) is not None or text.startswith("assert ")


# --- runner summaries -------------------------------------------------------------------------

_COUNT = re.compile(
    r"(\d+) (?:tests? )?(passed|failed|passing|failing|errors?)\b|\b(pass|fail) +(\d+)"
)
_SKIP_COUNT = re.compile(
    r"\b(\d+) (?:skipped|skips|pendings?|omissions|ignored)\b"
    r"|(?i:skip(?:ped)?|incomplete)[:=] *(\d+)"
)
_SKIP_COUNT_LINE = re.compile(
    r"^ +(\d+) (?:pending|tests? skipped)$|^(?:#|\u2139) skipped (\d+)$", re.MULTILINE
)
"""Some runners print that number on a line of its own."""
_SKIPPED_TEST_LINE = re.compile(
    r"^(?:ok\b.*# *(?i:skip)|--- SKIP: |\t *\d+ - \S+ \(Skipped\)$)", re.MULTILINE
)
"""TAP, Go and CTest print no such number."""
_SKIPPED_FILE_LINE = re.compile(r"^\S+ \.{2,} skipped: ", re.MULTILINE)
"""A TAP harness prints this for a file that skips itself, which is not part of its total."""
_NOISE = re.compile(r"\r|^\S+ test\S*: ", re.MULTILINE)
"""Carriage returns, and the package names that some tools print before each line."""
_ENDLESS_NUMBER = re.compile(r"\d{100,}")
"""No count is this long, and `int` refuses much longer ones."""
_TIME = re.compile(r" (?:# time=)?\(?\d[\d.]* ?m?s\)?$")


def _remove_noise(output: str) -> str:
    return _NOISE.sub("", strip_terminal_codes(output))


def parse_summary(output: str) -> TestResults | None:
    """Return the test results summarized in `output`, or None if it has no summary."""
    text = _ENDLESS_NUMBER.sub("*", _remove_noise(output))
    for patterns in (summary for ecosystem in ECOSYSTEMS for summary in ecosystem.summaries):
        totals = list(re.finditer(patterns.totals, text, re.MULTILINE))
        if totals:
            counts = _count_tests(patterns, totals, text)
            failed_names = re.findall(patterns.failed_names, text, re.MULTILINE)[:FAILED_NAMES_MAX]
            names = sorted({_TIME.sub("", name).strip()[:NAME_CHARS_MAX] for name in failed_names})
            return TestResults(
                tests=counts.ran,
                fails=counts.failed or len(names),
                failing=tuple(names),
                unnamed_skips=counts.skipped + len(_SKIPPED_FILE_LINE.findall(text)),
            )
    return None


def _count_tests(patterns: RunnerSummary, totals: list[re.Match[str]], text: str) -> SummaryCounts:
    """Return the sums of the summaries `totals`, which `patterns` has found in `text`."""
    if patterns.count:
        return patterns.count("\n".join(summary[0] for summary in totals), text)
    ran, fails = map(sum, zip(*map(_parse_counts, totals), strict=True))
    if patterns.passed and ran == fails:
        ran += len(re.findall(patterns.passed, text, re.MULTILINE))
    skips = _count_skips(text, totals)
    groups = totals[0].groupdict()
    if groups and "skipped" not in groups:  # such a total includes the skipped tests
        ran = max(fails, ran - skips)
    return SummaryCounts(ran=ran, failed=fails, skipped=skips)


def _count_skips(text: str, totals: list[re.Match[str]]) -> int:
    """Return the number of skipped tests in the summaries `totals`, or else elsewhere in `text`."""
    counts = [count for summary in totals for count in _SKIP_COUNT.findall(summary[0])]
    counts = counts or _SKIP_COUNT_LINE.findall(text)
    if counts:
        return sum(int(before or after) for before, after in counts)
    return len(_SKIPPED_TEST_LINE.findall(text))


def _parse_counts(summary: re.Match[str]) -> tuple[int, int]:
    groups = summary.groupdict()
    if groups:
        skipped, failed, errors = (
            int(groups.get(group) or 0) for group in ("skipped", "failed", "errors")
        )
        return int(groups["ran"]) - skipped, failed + errors
    ran = fails = 0
    for number, word, mark, count in _COUNT.findall(summary[0]):
        amount = int(number or count)
        ran += amount
        fails += 0 if (word or mark).startswith("pass") else amount
    return ran, fails
