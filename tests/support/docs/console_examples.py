"""Runs the `console` blocks of a page in a shell, and compares their output with the page."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

DOCS = Path(__file__).parents[3] / "docs"
EXAMPLES = DOCS.with_name("examples")
DOCUMENTS = {
    path.stem: path
    for directory in (DOCS / "tutorial", EXAMPLES / "walkthroughs")
    for path in directory.glob("*.md")
}
FORGE_TUTORIAL = "first-pull-request"
"""It needs a forge, so test_forge_tutorial.py runs it."""
PLATFORM_TUTORIAL = "personal-platform"
"""It needs three machines and a mail server, so test_platform_tutorial.py runs it."""
BLOCK = re.compile(
    r"<!-- capture (\w+): (.*?) -->|^```console\n(.*?)^```$", re.DOTALL | re.MULTILINE
)
ID = r"\b(?=[0-9a-f]*[0-9])(?=[0-9a-f]*[a-f])[0-9a-f]{8,64}\b"
TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\dZ|\b\d\d:\d\d(?::\d\d)?\b|\b\d+(?:\.\d)? s\b|\b\d+ ms\b"
PART = re.compile(rf"(?P<any>\[\.\.\])|(?P<time>{TIME})|(?P<id>{ID})")
COMMAND_S = 240


class ShellSession:
    """The shell state of a document that is being run."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.cwd = directory
        self.status = 0
        self.real_ids: dict[str, str] = {}
        self.printed = ""
        self._groups: list[int] = []
        bin_dir = os.path.dirname(sys.executable)
        inherited = {
            name: text
            for name, text in os.environ.items()
            if not name.startswith(("WAGGLE_", "PYTEST_"))
        }
        self.env = {
            **inherited,
            "PATH": f"{bin_dir}{os.pathsep}{os.environ['PATH']}",
            "USER": "you",
            "PYTHONDONTWRITEBYTECODE": "1",
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",  # a reader has none of this project's plugins
            "PYTEST_ADDOPTS": "-p no:unraisableexception",  # its garbage collections are slow
            "PS1": "",
        }

    def capture(self, name: str, pattern: str) -> None:
        """Store the last match of `pattern` in the environment variable `name`."""
        matches = re.findall(pattern, self.printed)
        assert matches, f"nothing matches {pattern!r} for {name}"
        self.env[name] = matches[-1]

    def run(self, command: str) -> list[str]:
        """Run a command with the directory and exit status that the previous one left."""
        for shown, real in self.real_ids.items():
            command = re.sub(rf"\b{shown}\b", real, command)
        cwd_file = self.directory.parent / "where"
        script = f"cd {str(self.cwd)!r}\n(exit {self.status})\n{command}\nwas=$?\npwd > {str(cwd_file)!r}\nexit $was\n"  # noqa: E501 - one script
        with subprocess.Popen(
            ["bash", "-c", script], env=self.env, stdin=subprocess.DEVNULL, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True,
        ) as process:  # fmt: skip
            self._groups.append(process.pid)
            try:
                printed, _ = process.communicate(timeout=COMMAND_S)
            except BaseException:
                self.kill_background_jobs()  # Otherwise leaving the block waits forever.
                raise
        self.status, self.cwd = process.returncode, Path(cwd_file.read_text().rstrip("\n"))
        self.printed += printed
        return printed.splitlines()

    def kill_background_jobs(self) -> None:
        """Kill any process that the commands left running."""
        for group in self._groups:
            with suppress(ProcessLookupError):  # the whole group has already exited
                os.killpg(group, signal.SIGKILL)

    def match_lines(self, expected: list[str], actual: list[str]) -> bool:
        """Return whether `actual` matches `expected`, recording the ids that it reveals."""
        if not expected:
            return not actual
        if expected[0] == "[...]":
            return any(
                self.match_lines(expected[1:], actual[index:]) for index in range(len(actual) + 1)
            )
        if not actual:
            return False
        learned = self._match_line(expected[0], actual[0])
        if learned is None:
            return False
        before = dict(self.real_ids)
        self.real_ids.update(learned)
        if self.match_lines(expected[1:], actual[1:]):
            return True
        self.real_ids = before
        return False

    def _match_line(self, expected: str, actual: str) -> dict[str, str] | None:
        """Return the new ids in a matching line, or None if the line does not match."""
        pattern, ids, offset = "", [], 0
        for part in PART.finditer(expected):
            pattern += re.escape(expected[offset : part.start()])
            offset = part.end()
            if part["any"]:
                pattern += ".*"
            elif part["time"]:
                pattern += f"(?:{TIME})"
            elif part["id"] in self.real_ids:
                pattern += re.escape(self.real_ids[part["id"]])
            else:
                pattern += f"([0-9a-f]{{{len(part['id'])}}})"
                ids.append(part["id"])
        match = re.fullmatch(pattern + re.escape(expected[offset:]), actual)
        return None if match is None else dict(zip(ids, match.groups(), strict=True))


def parse_steps(block: str) -> list[tuple[str, list[str]]]:
    """Return the commands of a block, each with its expected output."""
    steps: list[tuple[str, list[str]]] = []
    for line in block.splitlines():
        if line.startswith("$ "):
            steps.append((line[2:], []))
        elif line.startswith(">") and steps and not steps[-1][1]:
            steps[-1] = (f"{steps[-1][0]}\n{line[2:]}", [])
        else:
            assert steps, f"output before the first command: {line!r}"
            steps[-1][1].append(line)
    return steps


@pytest.fixture
def shell_session(tmp_path: Path) -> Iterator[ShellSession]:
    """Yield a session in an empty directory, and kill its processes afterwards."""
    directory = tmp_path / "work"
    directory.mkdir()
    session = ShellSession(directory)
    yield session
    session.kill_background_jobs()


def run_examples(shell_session: ShellSession, name: str, text: str) -> int:
    """Run the commands in `text`, a part of the document `name`, and return their number."""
    commands = 0
    for match in BLOCK.finditer(text):
        if match[1]:
            shell_session.capture(match[1], match[2])
            continue
        for command, expected in parse_steps(match[3]):
            actual = shell_session.run(command)
            commands += 1
            if not shell_session.match_lines(expected, actual):
                shown = "\n".join(actual)
                wanted = "\n".join(expected)
                pytest.fail(
                    f"{name}: $ {command}\n--- expected\n{wanted}\n--- printed\n{shown}",
                    pytrace=False,
                )
    return commands


def run_until_command(shell_session: ShellSession, name: str, command: str) -> None:
    """Run the document `name` up to the block that starts with `command`."""
    text = DOCUMENTS[name].read_text()
    run_examples(shell_session, name, text[: text.index(f"```console\n$ {command}\n")])
