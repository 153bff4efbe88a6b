"""A simulated person who types into real vim and nano in a terminal, and runs sed."""

from __future__ import annotations

import os
import pty
import re
import select
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

from bench.shared_files.notes import EditRecord, pick_line, revise_line

EDITOR_WEIGHTS: Mapping[str, int] = {"vim": 6, "nano": 2, "sed": 2}
THINK_TIME_S = (2.0, 20.0)
RESPONSE_TIMEOUT_S = 30.0


class Terminal:
    """A program that runs in a pseudoterminal."""

    def __init__(self, argv: Sequence[str], directory: Path) -> None:
        master_fd, slave_fd = pty.openpty()
        self._master_fd = master_fd
        environ = {**os.environ, "TERM": "xterm", "LINES": "40", "COLUMNS": "120"}
        self.process = subprocess.Popen(
            argv, cwd=directory, env=environ, stdin=slave_fd, stdout=slave_fd, stderr=slave_fd,
            start_new_session=True,
        )  # fmt: skip
        os.close(slave_fd)
        self._output = b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        os.close(self._master_fd)

    def type(self, keys: str) -> None:
        """Type keys, and discard the output so far."""
        self._output = b""
        os.write(self._master_fd, keys.encode())

    def wait_for(self, pattern: bytes) -> bytes:
        """Wait until the output matches `pattern`. Raises `TimeoutError`."""
        deadline = time.monotonic() + RESPONSE_TIMEOUT_S
        while not (match := re.search(pattern, self._output, re.DOTALL)):
            remaining_s = deadline - time.monotonic()
            if remaining_s <= 0 or not select.select([self._master_fd], [], [], remaining_s)[0]:
                raise TimeoutError(
                    f"expected {pattern!r}, but the output was {self._output[-500:]!r}"
                )
            self._output += os.read(self._master_fd, 65536)
        return match[0]

    def confirm_overwrite(self, prompt: bytes, saved_pattern: bytes) -> None:
        """Answer yes if the program asks whether to overwrite a file that has changed."""
        if re.fullmatch(prompt, self.wait_for(b"%b|%b" % (prompt, saved_pattern))):
            self.type("y")
            self.wait_for(saved_pattern)


def run_turn(account: EditRecord, writer: str, file: Path, scratch_dir: Path) -> None:
    """Run one turn of the person and record what they wrote. Copies go to `scratch_dir`."""
    (kind,) = account.random.choices([*EDITOR_WEIGHTS], [*EDITOR_WEIGHTS.values()])
    {"vim": edit_with_vim, "nano": edit_with_nano, "sed": edit_with_sed}[kind](
        account, writer, file, scratch_dir
    )


def edit_with_vim(account: EditRecord, writer: str, file: Path, scratch_dir: Path) -> None:
    """Open the file, wait, change or delete a line, add one, and save."""
    before_copy, after_copy = scratch_dir / "had.md", scratch_dir / "wrote.md"
    for copy in (before_copy, after_copy):
        copy.unlink(missing_ok=True)
    with Terminal(("vim", "-Nu", "NONE", "-c", f"w! {before_copy}", file.name), file.parent) as vim:
        vim.wait_for(_build_saved_pattern("had.md"))
        time.sleep(account.random.uniform(*THINK_TIME_S))
        text = before_copy.read_text("utf-8")
        line = pick_line(account.random, text)
        if line:
            vim.type(f"/{re.escape(line.rpartition(' ')[2])}\r")
            vim.type(
                "dd" if account.random.random() < 0.3 else f"cc{revise_line(account, line)}\x1b"
            )
        vim.type(f"Go{account.create_line()}\x1b")
        vim.type(f":w! {after_copy}\r")
        vim.wait_for(_build_saved_pattern("wrote.md"))
        vim.type(":w\r")
        vim.confirm_overwrite(rb"\(y/n\)", _build_saved_pattern(file.name))
        account.record_edit(writer, text, after_copy.read_text("utf-8"))
        vim.type(":q\r")
        vim.process.wait(RESPONSE_TIMEOUT_S)


def _build_saved_pattern(name: str) -> bytes:
    """Return the pattern of vim's message after a write, which contains cursor movements."""
    return rb'%b".{0,80}?\d+L, ' % re.escape(name).encode()


def edit_with_nano(account: EditRecord, writer: str, file: Path, scratch_dir: Path) -> None:  # noqa: ARG001
    """Open the file, wait, add a line at the end, and save."""
    with Terminal(("nano", "--ignorercfiles", file.name), file.parent) as nano:
        nano.wait_for(b"Exit")
        time.sleep(account.random.uniform(*THINK_TIME_S))
        line = account.create_line()
        nano.type(f"\x1b/{line}")
        nano.type("\x0f")
        nano.wait_for(b"Write")
        nano.type("\r")
        nano.confirm_overwrite(rb"modified since|changed on disk|has changed", rb"Wrote \d+")
        account.record_edit(writer, "", line)
        nano.type("\x18")
        nano.process.wait(RESPONSE_TIMEOUT_S)


def edit_with_sed(account: EditRecord, writer: str, file: Path, scratch_dir: Path) -> None:
    """Replace one line immediately, if it is still there."""
    line = pick_line(account.random, file.read_text("utf-8"))
    new, changed_file = revise_line(account, line), scratch_dir / "done"
    mark = re.escape(line.rpartition(" ")[2])
    subprocess.run(
        ["sed", "-i", f"s/^.*{mark}$/{new}/w {changed_file}", file.name],
        cwd=file.parent,
        check=True,
    )
    if changed_file.read_text("utf-8"):
        account.record_edit(writer, line, new)
