"""The environment in which test runners report their results, and the format of a report."""

from __future__ import annotations

import io
import os
import re
import shutil
import stat
from collections.abc import Iterator, Mapping, Sequence
from typing import Literal

from msgspec import Struct

from waggle.base.utils.files import read_file, write_file
from waggle.base.utils.parsing import (
    InputLimitError,
    read_limited,
)

TestOutcome = Literal["passed", "failed", "skipped", "xfailed", "xpassed"]
"""The outcome of a test. The prefix x marks a test that is expected to fail."""
REPORT_BYTES_MAX = 64 * 1024 * 1024
"""The maximum size of one report."""
REPORT_LINES_MAX = 2_000_000
"""The maximum number of lines in one report, or of tags if it is XML."""
REPORT_LINE_BYTES_MAX = 4 * 1024 * 1024
"""The maximum size of one such line or tag."""
REPORTED_TESTS_MAX = 100_000
"""The maximum number of tests in all reports of one command."""
MESSAGE_CHARS_MAX = 300
"""The maximum length of the failure message that is kept for a test."""
RESULTS_FILE = "results"
"""The file in the report directory to which reporters append one line for each test."""
STARTED_FILE = f"{RESULTS_FILE}.begun"
"""An empty file that shows that a runner whose reporter covers every test was started."""
MARKS_FILE = f"{RESULTS_FILE}.marks"
"""The file in which reporters mark where each run begins and ends; see reporting/marks.py."""


class IncompleteReportError(Exception):
    """A report is cut off or damaged. Its reader raises this after the tests that it could read."""


class ReportedTest(Struct, frozen=True):
    """The outcome of one test: one JSON line of the report.

    A file, module or package that fails to load is a single line with its name and `failed`. The
    names of its tests start with that name, followed by `::`, `.`, `/` or a space.

    The failing canary test must be reported as `xfailed`. If a runner has no expected failures, the
    canary runs a failing test internally, passes if that test failed, and is then recorded as
    `xfailed`.
    """

    test: str
    """The test's name, relative to `file` if that is set."""
    result: TestOutcome
    file: str = ""
    """Its file, absolute or relative to the checkout; empty if the name includes it."""
    unloaded: str = ""
    """The runner's last error line, if a whole file or module failed to load.

    With `skipped`, any text says that the file skipped itself before it had listed its tests.
    """
    why: str = ""
    """The failure message or the reason for a skip, if the reporter provides one."""


class ReporterEnv(Struct, frozen=True, kw_only=True):
    """What the test runners of one test run need in order to report.

    Two directories are written to: the checkout and the report directory. The sandbox mounts them
    elsewhere, so each has two paths. Files are written through the host path, and environment
    variables name the sandbox path.
    """

    checkout_dir: str
    """The host path of the checkout."""
    sandbox_checkout_dir: str
    """The path of the checkout inside the sandbox."""
    lower_dir: str = ""
    """The host path of another checkout, which is visible wherever this one has no file."""
    files: Sequence[str]
    """The paths of the base's files, relative to the checkout."""
    report_dir: str
    """The host path of the directory to which the reporters write."""
    sandbox_report_dir: str
    """The path of that directory inside the sandbox."""
    report_globs: Sequence[str] = ()
    """Globs of the reports that the test command writes itself."""
    only_tests: Sequence[str] = ()
    """The names of the tests to run, as an earlier run reported them. If empty, all tests run.

    A runner may run more. The name of a file, class or suite stands for all its tests.
    """
    overlay_changes_dir: str = ""
    """The host path of the directory that receives the run's changes to mounted directories."""
    passing_canary: str
    failing_canary: str
    """The names of the canary tests: letters and digits, starting with a capital letter.

    Both are empty if the project does not tolerate canary tests. Then only reporters are installed.
    """

    @property
    def canary_container_name(self) -> str:
        """The name of a class or module for both canary tests. It contains neither's name."""
        return f"In{self.passing_canary[1:]}"

    def fill_canary_names(self, template: str) -> str:
        """Substitute the canary names for {passes}, {fails} and {container} in `template`."""
        return template.format(
            passes=self.passing_canary,
            fails=self.failing_canary,
            container=self.canary_container_name,
        )

    def read_text(self, path: str) -> str | None:
        """Return the text of a file in the checkout, or None if it does not exist.

        A path that is or passes through a symbolic link, which a candidate may have planted, counts
        as missing.
        """
        target = os.path.join(self._find_visible_layer(path), path)
        if os.path.realpath(target) != target or not os.path.isfile(target):
            return None
        return read_file(target).decode(errors="surrogateescape")

    def write_text(self, path: str, text: str) -> None:
        """Write a file in the checkout if its directory exists and no symbolic link is involved."""
        target, directory = (
            os.path.join(os.path.realpath(self.checkout_dir), path),
            os.path.dirname(path),
        )
        visible_dir = os.path.normpath(os.path.join(self._find_visible_layer(directory), directory))
        if os.path.realpath(visible_dir) == visible_dir and os.path.isdir(visible_dir):
            os.makedirs(os.path.dirname(target), exist_ok=True)  # it may exist only in lower_dir
            if os.path.realpath(target) == target:
                write_file(target, text.encode(errors="surrogateescape"))

    def _find_visible_layer(self, path: str) -> str:
        """Return the checkout layer whose file or directory is visible at `path`."""
        upper = os.path.realpath(self.checkout_dir)
        parents = [path[: item.start()] for item in re.finditer("/", path)]
        is_obstructed = any(
            os.path.lexists(target) and (os.path.islink(target) or not os.path.isdir(target))
            for target in (os.path.join(upper, item) for item in parents)
        )
        if is_obstructed or not self.lower_dir or os.path.lexists(os.path.join(upper, path)):
            return upper
        return os.path.realpath(self.lower_dir)

    def copy_to_report_dir(self, source: str, name: str) -> str:
        """Copy a bundled file or directory to the report directory. Return its sandbox path."""
        target = os.path.join(self.report_dir, name)
        if os.path.isdir(source):
            shutil.copytree(source, target, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            os.makedirs(os.path.dirname(target), exist_ok=True)
            shutil.copy(source, target)
        return os.path.join(self.sandbox_report_dir, name)

    def write_to_report_dir(self, name: str, text: str) -> str:
        """Write a file in the report directory. Return its sandbox path."""
        write_file(os.path.join(self.report_dir, name), text.encode(errors="replace"))
        return os.path.join(self.sandbox_report_dir, name)

    def install_wrapper(self, environ: Mapping[str, str], wrapper: str, *programs: str) -> None:
        """Put `wrapper` first on PATH under the name of each of `programs` that is installed.

        The wrapper gets the program's name as $0, and finds the real program in the PATH entries
        after its own directory.
        """
        for program in programs:
            if shutil.which(program, path=environ.get("PATH")):
                target = os.path.join(self.report_dir, "bin", program)
                os.makedirs(os.path.dirname(target), exist_ok=True)
                shutil.copyfile(wrapper, target)
                os.chmod(target, 0o700)


def read_report_file(path: str) -> bytes:
    """Return the content of a file that a test run wrote, or b"" if it is not a regular file.

    The writer may be hostile: a symbolic link could point to the user's files, and a pipe would
    block forever. Raise InputLimitError if it is too large.
    """
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
    try:
        handle = os.open(path, flags)
    except OSError:  # a symbolic link, or deleted
        return b""
    with open(handle, "rb") as file:
        is_regular = stat.S_ISREG(os.fstat(handle).st_mode)
        return read_limited(file, REPORT_BYTES_MAX) if is_regular else b""


def require_count_within(count: int, limit: int, noun: str) -> None:
    """Raise InputLimitError if a report has more than `limit` of what the plural `noun` names."""
    if count > limit:
        raise InputLimitError(f"it exceeds the limit of {limit:,} {noun}")


def iterate_report_lines(report: bytes) -> Iterator[bytes]:
    """Yield the lines of `report`, or raise InputLimitError if they are too many or too long."""
    require_count_within(max(map(report.count, b"\r\n")), REPORT_LINES_MAX, "lines")
    stream = io.TextIOWrapper(io.BytesIO(report), "latin-1")  # recognizes all three line ends
    while line := stream.readline(REPORT_LINE_BYTES_MAX + 2):
        line = line.removesuffix("\n")
        require_count_within(len(line), REPORT_LINE_BYTES_MAX, "bytes in one line")
        yield line.encode("latin-1")
