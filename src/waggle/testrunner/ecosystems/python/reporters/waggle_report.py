"""Write the test case report and the marks of a run, for the reporters in this directory.

Tests replace the environment and the file functions, so everything that is needed later is captured
when this module loads.
"""

import contextlib
import json
import os

SETTINGS = {name: value for name, value in os.environ.items() if name.startswith("EXAM_")}
_WORST_FIRST = ("failed", "skipped", "xfailed", "xpassed", "passed")


class _Report:
    """The files that this process appends to."""

    def __init__(self):
        # pyfakefs replaces the file functions in every module's globals, but not in an object.
        self.open = os.open
        self.write = os.write
        self.close = os.close
        self.get_pid = os.getpid
        self.dumps = json.dumps
        self.flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT
        self.has_failed = False
        self.is_running = False

    def append(self, suffix, text):
        """Append `text` in a single write, because other processes append to the same file."""
        handle = self.open(SETTINGS["EXAM_REPORT"] + suffix, self.flags, 0o600)
        try:
            self.write(handle, text.encode())
        finally:
            self.close(handle)


_report = _Report()


@contextlib.contextmanager
def guard():
    """Keep an error from reaching the suite. A result may then be missing, so no end is marked."""
    try:
        yield
    except Exception:  # noqa: BLE001 - a test can break anything
        _report.has_failed = True


def is_nested_run():
    """Return whether one of the project's tests started this run, which is then not reported."""
    has_parent = os.environ.get("EXAM_INSIDE") or os.environ.get("PYTEST_CURRENT_TEST")
    return bool(has_parent or _report.is_running)


@contextlib.contextmanager
def running_tests():
    """Treat every runner that starts in this process as nested, whatever the environment says."""
    _report.is_running = True
    try:
        yield
    finally:
        _report.is_running = False


def mark_started():
    """Record that a runner that reports every test has started."""
    with guard():
        _report.append(".begun", "")


def mark_begin(runner):
    """Mark that `runner` has begun a run, and return a function that marks its end, once."""
    pid = _report.get_pid()
    has_ended = False

    def mark_end(*, is_complete):
        nonlocal has_ended
        # A child that a test has forked may return into the runner.
        if not (has_ended or _report.has_failed) and _report.get_pid() == pid:
            has_ended = True
            with guard():
                _report.append(".marks", f"{'end' if is_complete else 'stop'} {runner}\n")

    with guard():
        _report.append(".marks", f"begin {runner}\n")
    return mark_end


def is_canary(name):
    """Return whether `name` is that of a canary test."""
    canaries = filter(None, (SETTINGS.get("EXAM_PASSES"), SETTINGS.get("EXAM_FAILS")))
    return any(canary in name for canary in canaries)


def read_selection():
    """Return the prefixes of the names of the tests to run, or None if all tests run."""
    if not SETTINGS.get("EXAM_ONLY"):
        return None
    with open(SETTINGS["EXAM_ONLY"], encoding="utf-8") as file:
        return set(file.read().split("\n")[:-1])


def is_selected(name, prefixes):
    """Return whether `prefixes` select the test, or the file, called `name`."""
    text = name.replace(SETTINGS["EXAM_ROOT"] + "/", "") + "::"
    return any(text[:end] in prefixes for end in range(len(text) + 1))


def report_outcome(test, outcomes, unloaded="", message=""):
    """Append a test's worst outcome, or the reason why a file failed to load, to the report.

    `message` is the failure message of a failed test, or the reason for a skip.
    """
    record = {
        "test": test,
        "result": min(outcomes, key=_WORST_FIRST.index),
        "unloaded": unloaded,
        "why": message[:300],
    }
    # Half of a character would make the whole line unreadable.
    record = {name: text.encode(errors="replace").decode() for name, text in record.items()}
    _report.append("", _report.dumps(record) + "\n")
