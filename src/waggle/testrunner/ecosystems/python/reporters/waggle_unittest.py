"""Reporting and canary tests for unittest's runner. Loaded by sitecustomize.py."""

import os
import re
import sys
import unittest

from waggle_report import is_nested_run, is_selected, mark_started, read_selection, report_outcome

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
        make_result = self._makeResult
        self._makeResult = lambda: instrument_result(make_result())
        os.environ["EXAM_INSIDE"] = "1"
        selection = read_selection()
        try:
            if selection is not None and isinstance(test, unittest.BaseTestSuite):
                remove_unselected_tests(test, selection)
                if not test.countTestCases():
                    result = original(self, test)
                    result.testsRun = 1  # otherwise unittest fails, and ends a longer command
                    return result
            if test.countTestCases() and os.environ.get("EXAM_PASSES"):
                passes, fails, fails_again = build_canaries()
                test = unittest.TestSuite([passes, fails, test, fails_again])
            return original(self, test)
        finally:
            del os.environ["EXAM_INSIDE"], self._makeResult

    runner.run = run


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

    names = os.environ["EXAM_PASSES"], os.environ["EXAM_FAILS"]
    case = type("Control", (unittest.TestCase,), {names[0]: passes, names[1]: fails})
    return [case(name) for name in (*names, names[1])]


class OutcomeTracker:
    """Collects the outcomes of the tests that are running."""

    def __init__(self):
        self.outcomes = {}
        self.failure_messages = {}

    def start_test(self, test):
        """Start tracking `test`."""
        self.outcomes[id(test)] = []

    def add_outcome(self, test, outcome, error=None):
        """Record an outcome. A test that failed to load or set up was never started."""
        rows = list_error_lines(error)
        message = f"{error[0].__name__}: {rows[0]}" if rows else ""
        if type(test).__name__ == "_FailedTest" and rows:
            self.outcomes.pop(id(test), None)
            report_outcome(get_test_name(test), [outcome], rows[-1])
        elif id(test) in self.outcomes:
            self.outcomes[id(test)].append(outcome)
            if outcome == "failed":
                self.failure_messages.setdefault(id(test), message)
        else:
            report_outcome(
                get_test_name(test), [outcome], message=message if outcome == "failed" else ""
            )

    def add_subtest_outcome(self, test, _part, error):
        """Record the outcome of a subtest."""
        if error is not None:
            self.add_outcome(test, "failed", error)

    def stop_test(self, test):
        """Report the outcome of `test`. If it has none, all its subtests passed."""
        if id(test) in self.outcomes:
            message = self.failure_messages.pop(id(test), "")
            report_outcome(
                get_test_name(test), self.outcomes.pop(id(test)) or ["passed"], message=message
            )


def instrument_result(result):
    """Patch a unittest result object to report each test's outcome."""
    tracker = OutcomeTracker()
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
    rows = str(error[1]).split("\n") if isinstance(error, tuple) else []
    return [row.strip() for row in rows if row.strip()]


def wrap_with_callback(original, callback):
    """Return a function that passes its arguments to `callback` and then to `original`."""

    def wrapper(*args):
        callback(*args)
        return original(*args)

    return wrapper


def get_test_name(test):
    """Return a test's name, or that of its module or class if their setup failed."""
    name = test.id().replace("unittest.loader._FailedTest.", "")
    fixture_error = re.match(r"(?:setUp|tearDown)(?:Class|Module) \((.+)\)$", name)
    return fixture_error.group(1) if fixture_error else name
