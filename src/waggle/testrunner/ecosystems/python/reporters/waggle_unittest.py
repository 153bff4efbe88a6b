"""Reporting and canary tests for unittest's runner. Loaded by sitecustomize.py."""

import os
import re
import sys
import unittest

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

_OUTCOME_BY_METHOD = {
    "addSuccess": "passed",
    "addFailure": "failed",
    "addError": "failed",
    "addSkip": "skipped",
    "addExpectedFailure": "xfailed",
    "addUnexpectedSuccess": "failed",
}


def patch_runner(runner):
    """Patch a runner class to add the canary tests and to report each outcome."""
    original = runner.run

    def run(self, test):
        if is_nested_run():
            return original(self, test)
        mark_started()
        mark_end = mark_begin("unittest")
        tracker = OutcomeTracker()
        make_result = self._makeResult
        self._makeResult = lambda: instrument_result(make_result(), tracker)
        environ = os.environ
        environ["EXAM_INSIDE"] = "1"
        try:
            with running_tests():
                result, test_count = run_selected_tests(lambda tests: original(self, tests), test)
        finally:
            environ.pop("EXAM_INSIDE", None)  # a test may have cleared it
            del self._makeResult
        # Fewer tests also start if their class fails to set up, but that failure stands for them.
        was_stopped = getattr(result, "shouldStop", False) and tracker.started_count < test_count
        mark_end(is_complete=not was_stopped)
        return result

    runner.run = run


def run_selected_tests(run, test):
    """Pass the selected part of `test` and the canaries to `run`. Return its result and size."""
    selection = read_selection()
    is_selecting = selection is not None and isinstance(test, unittest.BaseTestSuite)
    if is_selecting:
        remove_unselected_tests(test, selection)
    test_count = test.countTestCases()
    if test_count and SETTINGS.get("EXAM_PASSES"):
        passes, fails, fails_again = build_canaries()
        test = unittest.TestSuite([passes, fails, test, fails_again])
    result = run(test)
    if is_selecting and not test_count:
        result.testsRun = 1  # otherwise unittest fails, and ends a longer command
    return result, test_count


def remove_unselected_tests(suite, selection):
    """Remove tests from `suite` in place, because a subclass may run them in its own way."""
    removed = set()
    for test in suite:
        if isinstance(test, unittest.BaseTestSuite):
            remove_unselected_tests(test, selection)
        elif type(test).__name__ != "_FailedTest":
            file = getattr(sys.modules.get(type(test).__module__), "__file__", None) or ""
            if not any(is_selected(name, selection) for name in (test.id(), os.path.abspath(file))):
                removed.add(id(test))
    suite._tests = [test for test in suite._tests if id(test) not in removed]  # noqa: SLF001 - it has no method for this


def build_canaries():
    """Return a passing test, an expected failure, and that expected failure again.

    A run that stops at the first failure never reaches the last one.
    """

    def passes(self):
        self.assertEqual([1], [1])

    @unittest.expectedFailure
    def fails(self):
        self.assertEqual([1], [2])

    names = SETTINGS["EXAM_PASSES"], SETTINGS["EXAM_FAILS"]
    case = type("Control", (unittest.TestCase,), {names[0]: passes, names[1]: fails})
    return [case(name) for name in (*names, names[1])]


class OutcomeTracker:
    """Collects the outcomes of the tests that are running."""

    def __init__(self):
        self.outcomes = {}
        self.failure_messages = {}
        self.skip_reasons = {}
        self.started_count = 0

    def start_test(self, test):
        """Start tracking `test`."""
        self.outcomes[id(test)] = []
        if not is_canary(test.id()):
            self.started_count += 1

    def add_outcome(self, test, outcome, error=None):
        """Record an outcome. A test that failed to load or set up was never started."""
        rows = list_error_lines(error)
        message = f"{error[0].__name__}: {rows[0]}" if rows else ""
        if outcome == "skipped":
            message = str(error or "")
        if type(test).__name__ == "_FailedTest" and rows:
            self.outcomes.pop(id(test), None)
            report_outcome(get_test_name(test), [outcome], rows[-1])
        elif id(test) in self.outcomes:
            self.outcomes[id(test)].append(outcome)
            if outcome == "failed":
                self.failure_messages.setdefault(id(test), message)
            elif outcome == "skipped":
                self.skip_reasons[id(test)] = message
        else:
            has_message = outcome in ("failed", "skipped")
            report_outcome(get_test_name(test), [outcome], message=message if has_message else "")

    def add_subtest_outcome(self, test, _part, error):
        """Record the outcome of a subtest."""
        if error is not None:
            self.add_outcome(test, "failed", error)

    def stop_test(self, test):
        """Report the outcome of `test`. If it has none, all its subtests passed."""
        if id(test) in self.outcomes:
            message = self.failure_messages.pop(id(test), self.skip_reasons.pop(id(test), ""))
            report_outcome(
                get_test_name(test), self.outcomes.pop(id(test)) or ["passed"], message=message
            )


def instrument_result(result, tracker):
    """Patch a unittest result object to pass each test's outcome to `tracker`."""
    callbacks = {
        "startTest": tracker.start_test,
        "stopTest": tracker.stop_test,
        "addSubTest": tracker.add_subtest_outcome,
    }
    for name, outcome in _OUTCOME_BY_METHOD.items():
        callbacks[name] = lambda test, *details, outcome=outcome: tracker.add_outcome(
            test, outcome, *details[:1]
        )
    for name, callback in callbacks.items():
        original = getattr(result, name, None)
        if original is not None:
            setattr(result, name, wrap_with_callback(original, callback))
    return result


def list_error_lines(error):
    """Return the lines of the message of what was passed to a result method, if it is an error."""
    if not isinstance(error, tuple):
        return []
    try:
        rows = str(error[1]).split("\n")
    except Exception:  # noqa: BLE001 - a test can raise anything
        rows = ["an error that cannot be printed"]
    return [row.strip() for row in rows if row.strip()]


def wrap_with_callback(original, callback):
    """Return a function that passes its arguments to `callback` and then to `original`."""

    def wrapper(*args, **options):
        with guard():
            callback(*args)
        return original(*args, **options)

    return wrapper


def get_test_name(test):
    """Return a test's name, or that of its module or class if their setup failed."""
    name = test.id().replace("unittest.loader._FailedTest.", "")
    fixture_error = re.match(r"(?:setUp|tearDown)(?:Class|Module) \((.+)\)$", name)
    return fixture_error.group(1) if fixture_error else name
