"""The turns of an agent, which reads the file, thinks, and writes it once or twice.

Writes are recorded from the client's own report, so one that the client refused is not counted.
"""

from __future__ import annotations

import re
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from bench.shared_files.client import RunningClient
from bench.shared_files.notes import (
    EditRecord,
    find_marks,
    pick_line,
    revise_line,
    rewrite_text,
    strip_stamp,
)
from waggle.core.files.disk import read_text_file

TURN_WEIGHTS: Mapping[Sequence[str], int] = {
    ("edit",): 2,
    ("write",): 2,
    ("shell",): 2,
    ("append",): 2,
    ("edit", "edit"): 2,
    ("write", "write"): 2,
    ("edit", "write"): 1,
}
"""Edits use the client's own tools or a shell, which does not check if the file has changed."""
THINK_TIME_S = (1.0, 12.0)
SECOND_THINK_TIME_S = (6.0, 12.0)
"""Long enough for the daemon to save the first edit and renew the stamp."""
RETRY_THINK_TIME_S = (1.0, 3.0)
TRIES_MAX = 8
_NUMBERED_LINES = re.compile(r"(?:^ *\d+\t.*\n?)+", re.MULTILINE)


class PlannedEdit(Struct, frozen=True):
    """A tool call, and the text that the model expects the file to have after it."""

    tool: str
    arguments: Mapping[str, str]
    text: str


class AgentTurn:
    """One turn. The model reads again only after the client has refused an edit."""

    def __init__(self, account: EditRecord, writer: str, file: Path, client: RunningClient) -> None:
        self._account = account
        self._writer = writer
        self._file = file
        self._client = client
        self._known_text = ""
        """The text that the model last read, with its own edits since then."""
        self._own_marks: set[str] = set()
        """The lines that those edits added or removed."""

    def run(self, kinds: Sequence[str]) -> None:
        """Make an edit of each of `kinds`. Raise `RuntimeError` if one cannot be completed."""
        self._read_file()
        think_time_s = THINK_TIME_S
        for kind in kinds:
            self._complete_edit(kind, think_time_s)
            think_time_s = SECOND_THINK_TIME_S

    def _read_file(self) -> None:
        result = self._client.call_tool("Read", {"file_path": str(self._file)})
        match = _NUMBERED_LINES.search(result.text)
        if result.is_error or match is None:
            raise RuntimeError(f"{self._writer} read nothing: {result.text}")
        self._known_text = strip_line_numbers(match[0])
        self._own_marks.clear()

    def _complete_edit(self, kind: str, think_time_s: tuple[float, float]) -> None:
        for _ in range(TRIES_MAX):
            time.sleep(self._account.random.uniform(*think_time_s))
            if self._try_edit(self._plan_edit(kind)):
                return
            self._read_file()
            think_time_s = RETRY_THINK_TIME_S
        raise RuntimeError(f"Claude Code refused an edit of {self._writer} {TRIES_MAX} times")

    def _plan_edit(self, kind: str) -> PlannedEdit:
        path = str(self._file)
        text = self._known_text
        if kind == "edit":
            old = pick_line(self._account.random, text)
            new = f"{revise_line(self._account, old)}\n{self._account.create_line()}"
            arguments = {"file_path": path, "old_string": old, "new_string": new}
            return PlannedEdit("Edit", arguments, text.replace(old, new))
        if kind == "append":
            line = self._account.create_line()
            return PlannedEdit("Bash", {"command": f"echo '{line}' >> {path}"}, f"{text}{line}\n")
        content = rewrite_text(self._account, text)
        if kind == "write":
            return PlannedEdit("Write", {"file_path": path, "content": content}, content)
        return PlannedEdit("Bash", {"command": f"cat > {path} <<'END'\n{content}END"}, content)

    def _try_edit(self, edit: PlannedEdit) -> bool:
        """Make the tool call, record its outcome, and return whether it succeeded."""
        text_before = self._peek()
        result = self._client.call_tool(edit.tool, edit.arguments)
        if result.is_error:
            # Another write may arrive between the first look and the client's check.
            self._record_refusal(edit, result.text, (text_before, self._peek()))
            return False
        if edit.tool != "Bash" and differs_only_in_stamp(self._known_text, text_before):
            self._account.count_outcome("after_renewal")
        self._account.record_edit(self._writer, self._known_text, edit.text)
        self._own_marks |= find_marks(self._known_text) ^ find_marks(edit.text)
        self._known_text = edit.text
        return True

    def _record_refusal(self, edit: PlannedEdit, message: str, disk_texts: Sequence[str]) -> None:
        for text in disk_texts:
            if has_foreign_change(self._known_text, text, self._own_marks):
                self._account.count_outcome("refused_after_change")
                return
        self._account.count_outcome("refused_without_change")
        print(f"{edit.tool} was refused although nobody else changed a line: {message}", flush=True)

    def _peek(self) -> str:
        """Return the file's text without changing its access time, which the daemon looks at."""
        return read_text_file(str(self._file)) or ""


def choose_edit_kinds(account: EditRecord) -> Sequence[str]:
    """Return the kinds of the edits of a random turn."""
    return account.random.choices([*TURN_WEIGHTS], [*TURN_WEIGHTS.values()])[0]


def has_foreign_change(known_text: str, disk_text: str, own_marks: set[str]) -> bool:
    """Return whether the texts differ in a line other than those in `own_marks`.

    If waggle undoes the agent's own edit, the text changes, but no other writer is to blame.
    """
    changed_marks = find_marks(known_text) ^ find_marks(disk_text)
    return bool(changed_marks - own_marks)


def differs_only_in_stamp(known_text: str, disk_text: str) -> bool:
    """Return whether a stamp is the only difference between the texts."""
    return known_text != disk_text and strip_stamp(known_text) == strip_stamp(disk_text)


def strip_line_numbers(numbered: str) -> str:
    """Return a text without the line numbers that the client added."""
    return "\n".join(line.partition("\t")[2] for line in numbered.rstrip("\n").split("\n"))
