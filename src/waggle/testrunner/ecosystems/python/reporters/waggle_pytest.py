"""A pytest plugin (`-p waggle_pytest`) that reports each test's outcome and adds the canary tests.

It runs in the project's environment, so it must work with any pytest on Python 3.6 or later, and
must not import anything else.
"""

import os
import types
import unittest

import pytest
from waggle_report import (
    SETTINGS,
    guard,
    is_canary,
    is_nested_run,
    is_selected,
    mark_begin,
    mark_started,
    read_selection,
    report_outcome,
    running_tests,
)

NO_TESTS_STATUS = 5


def passing_canary():
    """Pass, regardless of the project's code."""


def failing_canary():
    """Fail, unless either kind of assertion has been patched to always pass."""
    try:
        unittest.TestCase().assertEqual(1, 2)
    except AssertionError:
        assert [1] == [2]


class CanaryModule(pytest.Module):
    """The module of the canary tests, which has no file in the project."""

    def _getobj(self):
        return types.ModuleType("exam_controls")


def collect_canaries(session):
    """Return the canary items to run first (passing, failing) and last (failing again)."""
    path = os.path.join(os.path.dirname(os.path.abspath(__file__)), "exam_controls.py")
    try:
        import pathlib

        module = CanaryModule.from_parent(session, path=pathlib.Path(path))
    except TypeError:  # before pytest 7
        import py

        module = CanaryModule.from_parent(session, fspath=py.path.local(path))
    expected = pytest.mark.xfail(strict=True, raises=AssertionError)
    names = SETTINGS["EXAM_PASSES"], SETTINGS["EXAM_FAILS"]
    items = []
    for name, function in (
        (names[0], passing_canary),
        (names[1], failing_canary),
        (names[1] + "_again", failing_canary),
    ):
        test_function = types.FunctionType(function.__code__, function.__globals__, "test_" + name)
        test_function = expected(test_function) if function is failing_canary else test_function
        setattr(module.obj, test_function.__name__, test_function)
        items.append(list(module._genfunctions(test_function.__name__, test_function)))  # noqa: SLF001 - as pytest's collection does
    for item in items[1] + items[2]:
        item.repr_failure = repr  # Their tracebacks would take a third of a short run to format.
    return items[0] + items[1], items[2]


def extract_last_error(text):
    """Return the last line of pytest's error report. Error lines start with `E`."""
    rows = [row.strip() for row in text.splitlines() if row.strip()]
    errors = [row[1:].strip() for row in rows if row.startswith("E ")]
    return (errors or rows or ["no error message"])[-1]


def extract_failure_message(report):
    """Return the first line of a failed test's message, or ""."""
    crash = getattr(report.longrepr, "reprcrash", None)
    return str(getattr(crash, "message", "") or report.longrepr or "").strip().split("\n")[0]


def extract_skip_reason(report):
    """Return the reason for which a test or a file was skipped, or ""."""
    is_located = isinstance(report.longrepr, (tuple, list))  # a path, a line and the reason
    reason = str(report.longrepr[-1]) if is_located else ""
    return reason.partition("Skipped: ")[2]


def is_canary_report(report):
    """Return whether `report`, which may also be a warning, is about a canary test."""
    return is_canary(getattr(report, "nodeid", None) or "")


class PhaseTracker:
    """Tells which report is the last one of its test."""

    def __init__(self):
        self.retried = set()

    def add_report(self, report):
        """Note `report`, and return whether its test is finished."""
        if report.outcome == "rerun":  # a plugin is going to run the test again
            self.retried.add(report.nodeid)
        elif report.when not in ("call", "teardown"):
            self.retried.discard(report.nodeid)
        # The report of a crashed worker has no known phase.
        return report.when not in ("setup", "call") and report.nodeid not in self.retried


class EndWatcher:
    """The hooks that mark the end of a pytest command if every collected test has an outcome."""

    def __init__(self):
        self.mark_end = mark_begin("pytest")
        self.environ = os.environ
        self.environ["EXAM_PYTEST"] = "1"  # xdist's workers inherit this
        self.phases = PhaseTracker()
        self.canary_count = 0  # a fixture with parameters multiplies them
        self.finished_count = 0
        self.session = None
        self.has_collected = False
        self.was_aborted = False

    @pytest.hookimpl(hookwrapper=True)
    def pytest_cmdline_main(self, config):
        """Wait for the command. Some, such as `--help`, have no session."""
        outcome = yield
        self.environ.pop("EXAM_PYTEST", None)
        if outcome.excinfo is None:
            with guard():
                self.mark_end(is_complete=self.is_complete(config))

    def pytest_sessionstart(self, session):
        """Keep the session, which counts the collected tests."""
        self.session = session

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtestloop(self, session):
        """Mark the end after the last test. Some projects then exit without waiting for threads."""
        self.has_collected = True
        self.canary_count = sum(is_canary(item.nodeid) for item in session.items)
        outcome = yield
        if outcome.excinfo is None:
            with guard():
                self.mark_end(is_complete=self.is_complete(session.config))

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids):
        """Count the canary tests, which only the workers collect."""
        self.canary_count = sum(map(is_canary, ids))

    def pytest_runtest_logreport(self, report):
        """Count the project's tests that have finished."""
        is_finished = self.phases.add_report(report)
        if is_finished and not is_canary_report(report):
            self.finished_count += 1

    def pytest_keyboard_interrupt(self):
        """Note an abort. `pytest.exit` causes one too, with any exit status."""
        self.was_aborted = True

    def pytest_internalerror(self):
        """Note an abort, which is also what `sys.exit` in a test file causes."""
        self.was_aborted = True

    def is_complete(self, config):
        """Return whether the command has run all that it was going to."""
        if not self.has_collected or not self.session.testscollected:
            return not (self.was_aborted or (self.session and self.session.shouldfail))
        if config.option.collectonly:
            return True
        return self.finished_count >= self.session.testscollected - self.canary_count


class Reporter:
    """The hooks that observe one pytest session."""

    def __init__(self, config):
        # Node ids start at pytest's root directory, which may be one package of several.
        directory = os.path.join(os.path.relpath(str(config.rootdir), SETTINGS["EXAM_ROOT"]), "")
        self.directory = "" if directory.startswith(("./", "../")) else directory
        self.selection = read_selection()
        self.phases = PhaseTracker()
        self.outcomes = {}
        self.failure_messages = {}
        self.skip_reasons = {}
        self.unloaded = set()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_collection_modifyitems(self, session, items):
        """Select tests. Add the canary tests unless none is left, so an empty run cannot pass."""
        yield
        if self.selection is not None:
            items[:] = [
                item for item in items if is_selected(self.directory + item.nodeid, self.selection)
            ]
        if items and SETTINGS.get("EXAM_PASSES"):
            first, last = collect_canaries(session)
            items[:] = first + items + last

    def pytest_sessionfinish(self, session):
        """Succeed if no selected test is here, because the command may go on to other sessions."""
        if self.selection is not None and session.exitstatus == NO_TESTS_STATUS:
            session.exitstatus = 0

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtestloop(self):
        """Keep the runners that tests start out of the report."""
        with running_tests():
            yield

    def pytest_runtest_logreport(self, report):
        """Record a phase of a test."""
        with guard():
            self.record_phase(report)

    def record_phase(self, report):
        """Record the outcome of each phase of a test, and report the worst one."""
        if report.when == "setup" or report.outcome == "rerun":
            self.outcomes[report.nodeid] = []
        if report.outcome in ("passed", "failed", "skipped"):
            outcome = report.outcome
            if hasattr(report, "wasxfail"):
                outcome = {"skipped": "xfailed", "passed": "xpassed"}.get(outcome, outcome)
            self.outcomes.setdefault(report.nodeid, []).append(outcome)
            if outcome == "failed":
                self.failure_messages.setdefault(report.nodeid, extract_failure_message(report))
            elif outcome == "skipped":
                self.skip_reasons[report.nodeid] = extract_skip_reason(report)
        is_finished = self.phases.add_report(report)
        if is_finished:
            skip_reason = self.skip_reasons.pop(report.nodeid, "")
            message = self.failure_messages.pop(report.nodeid, skip_reason)
            outcomes = self.outcomes.pop(report.nodeid)
            report_outcome(self.directory + report.nodeid, outcomes, message=message)

    def pytest_collectreport(self, report):
        """Report each file that fails or skips itself as it loads, once for all xdist workers."""
        if report.skipped and report.nodeid not in self.unloaded:
            self.unloaded.add(report.nodeid)
            with guard():
                reason = extract_skip_reason(report)
                report_outcome(self.directory + report.nodeid, ["skipped"], "skipped", reason)
        if report.failed and report.nodeid not in self.unloaded:
            self.unloaded.add(report.nodeid)
            with guard():
                reason = extract_last_error(str(report.longrepr))
                report_outcome(self.directory + report.nodeid, ["failed"], reason)

    @pytest.hookimpl(tryfirst=True)
    def pytest_terminal_summary(self, terminalreporter):
        """Remove the canary tests from pytest's summary, so that it counts only the project's."""
        for outcome, reports in list(terminalreporter.stats.items()):
            project_reports = [report for report in reports if not is_canary_report(report)]
            if len(project_reports) < len(reports):
                terminalreporter.stats[outcome] = project_reports


class WorkerReporter(Reporter):
    """The hooks for an xdist worker. The controller process reports its tests' outcomes."""

    pytest_runtest_logreport = None
    pytest_collectreport = None
    pytest_terminal_summary = None


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config):
    """Mark the beginning before any conftest.py is loaded, which may end the process."""
    if SETTINGS.get("EXAM_REPORT") and not is_nested_run():
        mark_started()
        if not os.environ.get("EXAM_PYTEST"):  # the controller reports a worker that crashes
            early_config.pluginmanager.register(EndWatcher(), "waggle-end-watcher")


def pytest_configure(config):
    """Register the reporter, except in a pytest session that a test has started."""
    if SETTINGS.get("EXAM_REPORT") and not is_nested_run():
        reporter = WorkerReporter(config) if hasattr(config, "workerinput") else Reporter(config)
        config.pluginmanager.register(reporter, "waggle-reporter")
