"""Write the test case report, for the reporters in this directory."""

import json
import os

_WORST_FIRST = ("failed", "skipped", "xfailed", "xpassed", "passed")


def is_nested_run():
    """Return whether one of the project's tests started this run, which is then not reported."""
    return bool(os.environ.get("EXAM_INSIDE") or os.environ.get("PYTEST_CURRENT_TEST"))


def mark_started():
    """Record that a runner that reports every test has started."""
    with open(os.environ["EXAM_REPORT"] + ".begun", "a"):
        pass


def read_selection():
    """Return the prefixes of the names of the tests to run, or None if all tests run."""
    if not os.environ.get("EXAM_ONLY"):
        return None
    with open(os.environ["EXAM_ONLY"], encoding="utf-8") as file:
        return set(file.read().split("\n")[:-1])


def is_selected(name, prefixes):
    """Return whether `prefixes` select the test, or the file, called `name`."""
    text = name.replace(os.environ["EXAM_ROOT"] + "/", "") + "::"
    return any(text[:end] in prefixes for end in range(len(text) + 1))


def report_outcome(test, outcomes, unloaded="", message=""):
    """Append a test's worst outcome, or the reason why a file failed to load, to the report.

    `message` is the failure message of a failed test. Each line is a single write, because other
    processes append to the same file.
    """
    record = {
        "test": test,
        "result": min(outcomes, key=_WORST_FIRST.index),
        "unloaded": unloaded,
        "why": message[:300],
    }
    line = json.dumps(record) + "\n"
    handle = os.open(os.environ["EXAM_REPORT"], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    try:
        os.write(handle, line.encode())
    finally:
        os.close(handle)
