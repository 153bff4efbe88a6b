"""The runners that report no test cases: how to find each one's command, and read its summary."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable
from functools import partial

from msgspec import Struct

from waggle.testrunner.ecosystems.base import (
    RunnerSummary,
    SummaryCounts,
    TestCommand,
    format_first_path_and_count,
)
from waggle.testrunner.ecosystems.check_tools import RunnerTool
from waggle.testrunner.ecosystems.project_files import Project


class GenericRunner(Struct, frozen=True, kw_only=True):
    """All that waggle knows about a runner. None is known without a command and a summary."""

    tool: RunnerTool
    marker: str = ""
    """The file that marks its projects. Without one, it is used only if nothing else is found."""
    find_command: Callable[[Project], TestCommand | None]
    summaries: tuple[RunnerSummary, ...]


# --- commands ------------------------------------------------------------------------------------


def _list_files(project: Project, pattern: str) -> list[str]:
    return [name for name in project.files if re.fullmatch(pattern, name)]


def _find_test_directories(pattern: str, runner: str, project: Project) -> TestCommand | None:
    tests = _list_files(project, pattern)
    if not tests:
        return None
    # Files nested deeper than the first test may be test helpers.
    tests = [name for name in tests if name.count("/") == tests[0].count("/")]
    directories = dict.fromkeys(os.path.dirname(name) or "." for name in tests)
    return TestCommand(
        command=f"{runner} {shlex.join(directories)}", reason=format_first_path_and_count(tests)
    )


def _find_declared_tests(
    manifest: str, declaration: str, command: str, project: Project
) -> TestCommand | None:
    if declaration not in project.read_text(manifest):
        return None
    is_installed = project.is_program_installed(command.partition(" ")[0])
    return TestCommand(command=command, reason=manifest, combinable=is_installed)


def _find_mix_command(project: Project) -> TestCommand | None:
    if not _list_files(project, r"(?!deps/).*_test\.exs"):
        return None
    lacks_packages = project.find_existing("mix.lock") and not project.find_existing("deps")
    can_run = project.is_program_installed("mix") and not lacks_packages
    return TestCommand(command="mix test", reason="mix.exs", combinable=can_run)


def _is_umbrella_application(project: Project, _command: str, directory: str) -> bool:
    parent = re.search(r'\bapps_path: *"([^"]+)"', project.read_text("mix.exs"))
    return parent is not None and os.path.dirname(directory) == os.path.normpath(parent[1])


def _find_busted_command(project: Project) -> TestCommand | None:
    reasons = _list_files(project, r"\.busted|spec/.*_spec\.lua")
    return TestCommand(command="busted", reason=reasons[0]) if reasons else None


def _find_dotnet_command(project: Project) -> TestCommand | None:
    tests = _list_files(project, r"(?i).*(?:test|spec).*\.(?:cs|fs|vb)proj")
    if not tests:
        return None
    # `dotnet test` takes a single path.
    paths = _list_files(project, r"[^/]+\.slnx?")[:1] or tests
    command = " && ".join(f"dotnet test {shlex.quote(path)}" for path in paths)
    return TestCommand(command=command, reason=format_first_path_and_count(paths))


# --- summaries -----------------------------------------------------------------------------------

_MIX_TOTALS = r"^(?:\d+ [a-z]+, )*\d+ (?:doctests?|tests?|propert(?:y|ies)), .*\d+ failures?\b.*$"
_MIX_RESULT = r"^Result: (?:0 tests|[\d/]+ passed)\b.*$"
"""The summary since Elixir 1.20."""
_MIX_FAILURE = r"^ *\d+\) (.+ \([\w.]+\))$"
_BUSTED_TOTALS = r"^\d+ success(?:es)? / \d+ failures? / \d+ errors? / \d+ pending\b"
_SWIFT_TOTALS = (
    r"^Test Suite '(?:All|Selected) tests' .*\n\s+Executed \d+ .*$|^\S+ +Test run with \d+ .*$"
)
"""One run prints both that of XCTest and that of Swift Testing."""
_SWIFT_FAILURE = r"^(?:Test Case '|\S+ +Test (?!run with ))(.+?)(?:' failed \(| failed after )"
_ZIG_TOTALS = r"^All \d+ tests passed\.$|^\d+ passed; \d+ skipped; \d+ failed\.$"
_ZIG_BUILD_TOTALS = r"^Build Summary: .*; (\d+/\d+ tests passed.*)$"
_ZIG_FAILURE = r"^(?:error: '|\d+/\d+ )(.+?)(?:' failed|\.\.\.FAIL)"
_DOTNET_FAILURE = r"^  Failed (.+) \[[^]]*s\]$"


def _add_up(pattern: str, text: str) -> int:
    """Return the sum of the numbers that the one group of `pattern` captures in `text`."""
    return sum(map(int, re.findall(pattern, text)))


def _count_mix_tests(totals: str, _output: str) -> SummaryCounts:
    listed = _add_up(r"(\d+) (?!failure|excluded|invalid|skipped)[a-z]", totals)
    # Since Elixir 1.19, excluded tests are in parentheses, and not among the listed ones.
    listed += _add_up(r"\((\d+) excluded\)", totals)
    skipped = _add_up(r"(\d+) (?:skipped|excluded)", totals)
    failed = _add_up(r"(\d+) (?:failure|invalid)", totals)
    return SummaryCounts(ran=listed - skipped, failed=failed, skipped=skipped)


def _count_mix_result(totals: str, _output: str) -> SummaryCounts:
    finished = _add_up(r"(\d+) passed", totals)  # also the 5 in "4/5 passed"
    passed = _add_up(r"Result: (\d+)", totals)
    invalid = _add_up(r"(\d+) invalid", totals)
    skipped = _add_up(r"(\d+) (?:skipped|excluded)", totals)
    ran = finished + invalid
    return SummaryCounts(ran=ran, failed=ran - passed, skipped=skipped)


def _count_busted_tests(totals: str, _output: str) -> SummaryCounts:
    failed = _add_up(r"(\d+) (?:failure|error)", totals)
    ran = _add_up(r"(\d+) success", totals) + failed
    return SummaryCounts(ran=ran, failed=failed, skipped=_add_up(r"(\d+) pending", totals))


def _count_swift_tests(totals: str, output: str) -> SummaryCounts:
    listed = _add_up(r"(?:Executed|run with) (\d+)", totals)
    skipped = _add_up(r"(\d+) tests? skipped", totals)
    skipped += len(re.findall(r"(?m)^\S+ +Test (?!Case ).+ skipped[.:]", output))
    # The summaries count failed assertions, of which a test can have several.
    failed = len(re.findall(_SWIFT_FAILURE, output, re.MULTILINE))
    return SummaryCounts(ran=listed - skipped, failed=failed, skipped=skipped)


def _count_zig_tests(totals: str, _output: str) -> SummaryCounts:
    failed = _add_up(r"(\d+) failed", totals)
    ran = _add_up(r"(\d+) (?:tests )?passed", totals) + failed
    return SummaryCounts(ran=ran, failed=failed, skipped=_add_up(r"(\d+) skipped", totals))


def _count_zig_build_tests(totals: str, _output: str) -> SummaryCounts:
    tests = "\n".join(re.findall(_ZIG_BUILD_TOTALS, totals, re.MULTILINE))  # without the steps
    skipped = _add_up(r"(\d+) skipped", tests)
    ran = _add_up(r"/(\d+)", tests) - skipped
    return SummaryCounts(ran=ran, failed=ran - _add_up(r"(\d+)/", tests), skipped=skipped)


RUNNERS = (
    GenericRunner(
        tool=RunnerTool("bats", ("setup_suite.bash",)),
        find_command=partial(_find_test_directories, r"(?:.*/)?[^/]+\.bats", "bats"),
        summaries=(  # TAP
            RunnerSummary(
                r"^1\.\.(?P<ran>\d+)$", r"^not ok \d+ (?:- )?(?!.*# *(?i:skip|todo))(.+)$"
            ),
        ),
    ),
    GenericRunner(
        tool=RunnerTool("prove", (".proverc",)),
        find_command=partial(_find_test_directories, r"t/.+\.t", "prove -l"),
        summaries=(
            RunnerSummary(
                r"^Files=\d+, Tests=(?P<ran>\d+),", r"^(\S+\.t) +\(Wstat: (?!0 .*Failed: 0\)$)"
            ),
        ),
    ),
    GenericRunner(
        tool=RunnerTool(
            "mix", ("test_helper.exs",), command="mix test", reaches=_is_umbrella_application
        ),
        marker="mix.exs",
        find_command=_find_mix_command,
        summaries=(
            RunnerSummary(_MIX_TOTALS, _MIX_FAILURE, count=_count_mix_tests),
            RunnerSummary(_MIX_RESULT, _MIX_FAILURE, count=_count_mix_result),
        ),
    ),
    GenericRunner(
        tool=RunnerTool("swift test"),
        marker="Package.swift",
        # On macOS, Swift's own sandbox cannot start inside waggle's.
        find_command=partial(
            _find_declared_tests, "Package.swift", ".testTarget", "swift test --disable-sandbox"
        ),
        summaries=(RunnerSummary(_SWIFT_TOTALS, _SWIFT_FAILURE, count=_count_swift_tests),),
    ),
    GenericRunner(
        tool=RunnerTool("zig (?:build )?test"),
        marker="build.zig",
        # Without the option, a run that passes prints no summary.
        find_command=partial(
            _find_declared_tests, "build.zig", 'step("test"', "zig build test --summary all"
        ),
        summaries=(
            RunnerSummary(_ZIG_BUILD_TOTALS, _ZIG_FAILURE, count=_count_zig_build_tests),
            RunnerSummary(_ZIG_TOTALS, _ZIG_FAILURE, count=_count_zig_tests),
        ),
    ),
    GenericRunner(
        tool=RunnerTool("busted", (".busted",)),
        find_command=_find_busted_command,
        summaries=(
            RunnerSummary(
                _BUSTED_TOTALS,
                r"^(?:Failure|Error) (?:->|\u2192) \S+ @ \d+\n(.+)$",
                count=_count_busted_tests,
            ),
        ),
    ),
    GenericRunner(
        tool=RunnerTool("dotnet", ("*.runsettings", "xunit.runner.json"), command="dotnet test"),
        find_command=_find_dotnet_command,
        summaries=(
            RunnerSummary(
                r"^\w+! +- Failed: +(?P<failed>\d+), Passed: +\d+, Skipped: +(?P<skipped>\d+),"
                r" Total: +(?P<ran>\d+)",
                _DOTNET_FAILURE,
            ),
            RunnerSummary(  # if verbose; the parser drops "Total tests: " as a package's prefix
                r"^Test Run \w+\.\n(?P<ran>\d+)(?:\n +Passed: \d+)?(?:\n +Failed: (?P<failed>\d+))?"
                r"(?:\n +Skipped: (?P<skipped>\d+))?$",
                _DOTNET_FAILURE,
            ),
            RunnerSummary(  # Microsoft.Testing.Platform
                r"^ +total: (?P<ran>\d+)\n +failed: (?P<failed>\d+)\n +succeeded: \d+\n"
                r" +skipped: (?P<skipped>\d+)$",
                r"^failed (.+) \(\d[^(]*s\)$",
            ),
        ),
    ),
)
