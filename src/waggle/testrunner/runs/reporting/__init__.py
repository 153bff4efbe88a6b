"""Make an unmodified test command report each test case, and prove that its tests can fail.

Each ecosystem's `install_reporters` puts canary tests where they will be compiled or collected, and
returns the environment variables that make its runners report. A run gets those of all ecosystems
together. Code that runs in the project's interpreters imports nothing from waggle and is configured
by variables: EXAM_REPORT is the file to which it appends one line for each test (`ReportedTest` as
JSON), EXAM_PASSES and EXAM_FAILS are the names of the canary tests, EXAM_ROOT is the checkout, and
EXAM_ONLY is empty or the file that selects tests (`_write_selection`). `junit` and `tap` read the
reports that runners write themselves, and `marks` tells whether waggle's reporters saw the end.

There are two canary tests, both with random names: one passes, and one is expected to fail. They
expose a runner or an assertion that was patched to let everything pass.
"""

from __future__ import annotations

import os
import re
import shlex
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from hashlib import blake2b
from typing import Final, Literal

from msgspec import structs

from waggle.base.utils.parsing import InputLimitError, decode_json
from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.reporter_env import (
    MARKS_FILE,
    MESSAGE_CHARS_MAX,
    REPORTED_TESTS_MAX,
    RESULTS_FILE,
    STARTED_FILE,
    IncompleteReportError,
    ReportedTest,
    ReporterEnv,
    TestOutcome,
    iterate_report_lines,
    read_report_file,
    require_count_within,
)
from waggle.testrunner.runs.reporting import junit, marks
from waggle.testrunner.runs.results import NAME_CHARS_MAX, TestResults, build_results

ReportingMode = Literal["controls", "witnesses", "bare"]
"""What is added to a test command. The values are stored with baselines."""
WITH_CANARIES: Final = "controls"
"""The command runs with reporters and canary tests."""
WITHOUT_CANARIES: Final = "witnesses"
"""The command runs with reporters only."""
WITHOUT_REPORTERS: Final = "bare"
"""The command runs unchanged."""
_PREFIX = "waggle-exam-"
FAILURE_MESSAGES_MAX = 500
"""Maximum number of failed tests whose messages are kept."""
_VARYING = re.compile(r"(?<=\b0x)[0-9a-fA-F]{6,}|(?<=\w@)[0-9a-f]{5,8}\b|(?<=[\w\]]:)\d{5}\b")
"""Object addresses as some languages print them, and port numbers. Both vary between runs."""

_NAME_SEPARATORS = ("::", ".", "/", " > ")
"""What follows the name of a file, class or suite in the names of its tests."""


def create_reporter_env(
    sandbox: Sandbox,
    tree: Worktree,
    files: Sequence[str],
    mode: ReportingMode,
    report_globs: Sequence[str] = (),
) -> ReporterEnv:
    """Create the report directory and choose random names for the canary tests.

    `report_globs` match the reports that the command writes itself.
    """
    report_dir = tempfile.mkdtemp(prefix=_PREFIX, dir=tree.tmp)
    # The directory name is random, so names derived from it are too.
    digest = blake2b(report_dir.encode(errors="surrogateescape"), digest_size=12).hexdigest()
    passes, fails = (f"Q{digest[:12]}", f"Q{digest[12:]}") if mode == WITH_CANARIES else ("", "")
    reporter_env = ReporterEnv(
        checkout_dir=tree.tree,
        lower_dir="".join(mounts.list_tree_layers(tree)[1:]),
        sandbox_checkout_dir=sandbox.to_sandbox_path(tree, tree.tree),
        files=files,
        report_dir=report_dir,
        sandbox_report_dir=sandbox.to_sandbox_path(tree, report_dir),
        report_globs=report_globs,
        overlay_changes_dir=mounts.get_overlay_upper_dir(tree, "tree"),
        passing_canary=passes,
        failing_canary=fails,
    )
    junit.write_start_marker(reporter_env)
    return reporter_env


def install_reporters(
    reporter_env: ReporterEnv, environ: Mapping[str, str], mode: ReportingMode = WITH_CANARIES
) -> dict[str, str]:
    """Install canary tests and reporters for all runners. Return the environment variables."""
    variables = dict(item for ecosystem in ECOSYSTEMS for item in ecosystem.test_variables)
    if mode == WITHOUT_REPORTERS:
        return variables
    variables |= {
        "EXAM_REPORT": os.path.join(reporter_env.sandbox_report_dir, RESULTS_FILE),
        "EXAM_PASSES": reporter_env.passing_canary,
        "EXAM_FAILS": reporter_env.failing_canary,
        "EXAM_ROOT": reporter_env.sandbox_checkout_dir,
        "EXAM_ONLY": _write_selection(reporter_env) if reporter_env.only_tests else "",
    }
    for ecosystem in ECOSYSTEMS:
        variables.update(ecosystem.install_reporters(reporter_env, environ) or {})
    exports = (f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    reporter_env.write_to_report_dir("variables.sh", "".join(exports))  # for wrappers to restore
    wrapper_dir = os.path.join(reporter_env.sandbox_report_dir, "bin")
    return {**variables, "PATH": f"{wrapper_dir}{os.pathsep}{environ.get('PATH') or os.defpath}"}


def _write_selection(reporter_env: ReporterEnv) -> str:
    """Write the file that selects `only_tests`, and return its path in the sandbox.

    Each line is a prefix. A test is selected if its name, followed by `::`, starts with one. So a
    file, class or suite selects its tests, and reporters need not normalize names: a prefix ends
    where normalization may have changed the name, or at a line break.
    """
    prefixes = set()
    for name in reporter_env.only_tests:
        for unnumbered in {name, re.sub(r" \(\d+\)$", "", name)}:
            intact = re.split(r"[*\r\n]", unnumbered)[0]
            is_whole = intact == unnumbered and 0 < len(intact) < NAME_CHARS_MAX
            prefixes |= {intact + end for end in (_NAME_SEPARATORS if is_whole else ("",))}
    return reporter_env.write_to_report_dir(
        "only", "".join(f"{prefix}\n" for prefix in sorted(prefixes))
    )


def preserve_reporters(command: str) -> str:
    """Return `command`, adjusted so that it does not disable the reporters."""
    for ecosystem in ECOSYSTEMS:
        command = ecosystem.adapt_command_to_keep_reporters(command)
    return command


def mentions_reporter(output: str) -> bool:
    """Return whether `output` names a reporter. If nothing was reported, it broke the run."""
    return _PREFIX in output or "waggle_pytest" in output


def complains_about_canaries(reporter_env: ReporterEnv, output: str) -> bool:
    """Return whether `output` complains about the canary tests in the checkout.

    They pass, so a runner has no reason to print their source. A compiler or linter may, and so may
    a test that checks the project's list of files.
    """
    error_texts = [
        reporter_env.fill_canary_names(template).lower()
        for ecosystem in ECOSYSTEMS
        for template in ecosystem.canary_error_texts
    ]
    return bool(reporter_env.passing_canary) and any(
        error_text in output.lower() for error_text in error_texts
    )


def read_results(reporter_env: ReporterEnv) -> TestResults | None:
    """Return the outcome of each test case from the reports alone, or None if there are none.

    Reports that exceed a limit yield no outcomes at all, because the rest could hide a failure.
    """
    if not os.path.isdir(reporter_env.report_dir):
        return TestResults(incomplete="the tests deleted the temporary directory of their report")
    try:
        run_marks = list(_read_marks(reporter_env))
        reported_tests, damage = _read_all_reports(reporter_env)
    except InputLimitError as error:
        return TestResults(refusal=f"the test report was refused because {error}")
    results = _summarize_tests(reporter_env, reported_tests)
    if results:
        results = structs.replace(results, silent_packages=marks.list_silent_packages(run_marks))
    if incomplete := marks.explain_missing_end(run_marks) or damage:
        return structs.replace(results or TestResults(), incomplete=incomplete)
    return results


def _read_all_reports(reporter_env: ReporterEnv) -> tuple[list[ReportedTest], str]:
    """Return the tests in all reports, and how the first incomplete one is damaged, or ""."""
    damage = ""
    tests: list[ReportedTest] = []
    for report in (_read_reported_tests(reporter_env), *junit.read_reports(reporter_env)):
        try:
            for test in report:
                tests.append(test)
                require_count_within(len(tests), REPORTED_TESTS_MAX, "tests")
        except IncompleteReportError as error:
            damage = damage or str(error)
    return tests, damage


def _summarize_tests(
    reporter_env: ReporterEnv, reported_tests: Sequence[ReportedTest]
) -> TestResults | None:
    """Return the results of `reported_tests`, among which are the canaries, or None if none ran."""
    tests: list[tuple[str, TestOutcome]] = []
    unloaded: dict[str, str] = {}
    messages: dict[str, str] = {}
    skip_reasons: dict[str, str] = {}
    canary_checks: dict[str, set[bool]] = {
        name: set() for name in (reporter_env.passing_canary, reporter_env.failing_canary) if name
    }
    for reported in reported_tests:
        name = _normalize_test_name(reporter_env, reported)
        canary = next(
            (canary_name for canary_name in canary_checks if canary_name.lower() in name.lower()),
            None,
        )
        if canary is None and reported.result == "skipped":
            if reported.why or reported.unloaded:
                skip_reasons[name[:NAME_CHARS_MAX]] = reported.why[:MESSAGE_CHARS_MAX]
            if not reported.unloaded:  # otherwise it would seem to vanish once its tests do run
                tests.append((name, reported.result))
        elif canary is None:
            tests.append((name, reported.result))
            if reported.unloaded:
                unloaded[name[:NAME_CHARS_MAX]] = reported.unloaded[:MESSAGE_CHARS_MAX]
            if reported.why and len(messages) < FAILURE_MESSAGES_MAX:
                messages[name[:NAME_CHARS_MAX]] = reported.why[:MESSAGE_CHARS_MAX]
        elif reported.result != "skipped":
            canary_checks[canary].add(
                reported.result
                == ("passed" if canary == reporter_env.passing_canary else "xfailed")
            )
    if not tests and not any(canary_checks.values()):
        return None
    has_wrong_outcome = any(False in checks for checks in canary_checks.values())
    canaries_ok = (
        False
        if has_wrong_outcome
        else (bool(canary_checks) and all(canary_checks.values())) or None
    )
    # A file with reported tests did load, and only failed afterwards.
    loaded_files = {name.partition("::")[0] for name, _ in tests if "::" in name}
    unloaded_files = {name: reason for name, reason in unloaded.items() if name not in loaded_files}
    return structs.replace(
        build_results(tests, canaries_ok=canaries_ok),
        unloaded=unloaded_files,
        messages=messages,
        skip_reasons=skip_reasons,
    )


def has_reporter_started(reporter_env: ReporterEnv) -> bool:
    """Return whether a runner whose reporter covers every test was started."""
    return os.path.lexists(os.path.join(reporter_env.report_dir, STARTED_FILE))


def _read_reported_tests(reporter_env: ReporterEnv) -> Iterator[ReportedTest]:
    """Yield the tests that reporters wrote. Then raise IncompleteReportError if a line is lost."""
    report = read_report_file(os.path.join(reporter_env.report_dir, RESULTS_FILE))
    has_lost_line = False
    for line in filter(None, iterate_report_lines(report)):
        try:
            yield decode_json(line.decode(errors="replace").encode(), ReportedTest)
        except ValueError, RecursionError:  # truncated, or written by something else
            has_lost_line = True
    if has_lost_line:
        raise IncompleteReportError("a line of the reporter's output cannot be read")


def _read_marks(reporter_env: ReporterEnv) -> Iterator[str]:
    """Yield the reporters' marks, with the paths in them relative to the checkout."""
    root = reporter_env.sandbox_checkout_dir
    content = read_report_file(os.path.join(reporter_env.report_dir, MARKS_FILE))
    for line in iterate_report_lines(content):
        yield line.decode(errors="replace").replace(f"{root}/", "").replace(root, ".")


def _normalize_test_name(reporter_env: ReporterEnv, reported: ReportedTest) -> str:
    """Return a test's name in a form that is the same in every checkout and every run."""
    file = reported.file.removeprefix("file://")
    if os.path.isabs(file):
        file = os.path.relpath(file, reporter_env.sandbox_checkout_dir)
    name = "::".join(part for part in (file, reported.test) if part).replace(
        f"{reporter_env.sandbox_checkout_dir}/", ""
    )
    return _VARYING.sub("*", name)
