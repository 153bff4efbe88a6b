"""Runs the console examples of the tutorials and walkthroughs, and checks their output.

A `console` block is a shell session. A line that starts with `$ ` is a command, lines that start
with `> ` continue it, and everything up to the next command is its output, including stderr. All
commands of a document run in order, in bash, in one initially empty directory; `cd` and `$?` carry
over.

Output that varies between runs is matched as follows:

  520cf762            an id (8 or more hex digits, with at least one letter and one digit)
                      matches any id, and the same one from then on; commands that contain
                      it receive the real id
  2026-01-01 00:00:00Z, 23:00:05, 0.3 s, 27 ms
                      a time matches any time
  [..]                matches anything within a line
  [...]               on its own line, matches any number of lines

`<!-- capture NAME: PATTERN -->` before a block applies PATTERN, a regular expression with one
group, to all output so far. Later commands get the last match as `$NAME`.
"""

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
from tests.support import model_server

DOCS = Path(__file__).parents[3] / "docs"
EXAMPLES = DOCS.with_name("examples")
DOCUMENTS = {
    path.stem: path
    for directory in (DOCS / "tutorial", EXAMPLES / "walkthroughs")
    for path in directory.glob("*.md")
}
FORGE_TUTORIAL = "first-pull-request"
"""It needs a forge, so test_forge_tutorial.py runs it."""
MODEL_TUTORIAL = "local-model"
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


@pytest.mark.parametrize("name", sorted(DOCUMENTS.keys() - {FORGE_TUTORIAL, MODEL_TUTORIAL}))
def test_document_output_matches(name: str, shell_session: ShellSession) -> None:
    commands = run_examples(shell_session, name, DOCUMENTS[name].read_text())
    assert commands > 3, "the document shows nothing"


def test_model_tutorial_output_matches(shell_session: ShellSession) -> None:
    """A real model's replies vary, so a fake gives those that the tutorial shows."""

    def reply(request: model_server.Request) -> model_server.Completion:
        if "planet" in request.prompt:
            return model_server.text("ANSWER: Mercury")
        return model_server.text("23")

    with model_server.run_model_server(model_server.Ollama(["smollm2"]), reply) as server:
        shell_session.env["OLLAMA_HOST"] = server.url
        run_examples(shell_session, MODEL_TUTORIAL, DOCUMENTS[MODEL_TUTORIAL].read_text())
    assert len(server.chat_requests) == 3


def test_expected_documents_exist() -> None:
    names = DOCUMENTS.keys()
    assert names >= {"first-race", "voting-by-hand", "crash-and-resume", "secrets-are-held"}
    assert names >= {"three-clones", "live", "judged-elsewhere", "first-queue-run", "three-devices"}


def test_mismatches_are_detected(tmp_path: Path) -> None:
    """Wrong text, a changed id, and a missing or extra line must all fail."""
    session = ShellSession(tmp_path)
    assert session.match_lines(["task a1b2c3d4 in 0.1 s", "[...]", "x [..] z"],
                         ["task 00ff00ff in 7.3 s", "1", "2", "x y z"])  # fmt: skip
    assert session.real_ids == {"a1b2c3d4": "00ff00ff"}
    assert session.match_lines(["again a1b2c3d4"], ["again 00ff00ff"])
    assert not session.match_lines(["again a1b2c3d4"], ["again 00ff00fe"])
    assert not session.match_lines(["words"], ["word"])
    assert not session.match_lines(["one"], ["one", "two"])
    assert not session.match_lines(["one", "two"], ["one"])
    assert not session.match_lines([], ["more"])
