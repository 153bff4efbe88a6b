"""The text that all writers edit, and a record of the lines written and deleted on purpose.

Each line has a marker such as `[k12.3]`, with its number and its version.
"""

from __future__ import annotations

import re
import threading
from collections import Counter
from random import Random
from typing import Literal

from msgspec import Struct

MARK = re.compile(r"\[k\d+\.\d+\]")
STAMP_LINE = re.compile(r"^<!-- waggle \w+ -->\n?", re.MULTILINE)
SECTIONS = ("Facts", "Rules", "People", "Open")
LINES_MAX = 60
"""A writer that sees more lines than this deletes some."""
_VOCABULARY = """pear plum fig lime salt river stone cloud north south early late green amber
quick slow
server token cache build test deploy retry queue branch commit label owner sprint budget"""
Outcome = Literal["after_renewal", "refused_after_change", "refused_without_change", "failed_turn"]
"""What is counted besides lines. The page of this benchmark defines each."""


class EditRecord:
    """The lines that were written, and those that were deleted by a writer that had seen them."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.written: dict[str, str] = {}
        """The writer of each marker."""
        self.deleted: set[str] = set()
        self.edits = Counter[str]()
        """The number of completed edits of each writer."""
        self.outcomes = Counter[Outcome]()
        self._count = 0
        self._lock = threading.Lock()

    def create_line(self, number: int = 0) -> str:
        """Return a new line, or a new version of the line `number`."""
        with self._lock:
            self._count += 1
            text = " ".join(self.random.choices(_VOCABULARY.split(), k=self.random.randint(4, 9)))
            return f"- {text} [k{number or self._count}.{self._count}]"

    def record_edit(self, writer: str, old_text: str, new_text: str) -> None:
        """Record that a writer changed `old_text` to `new_text`. Both may be fragments."""
        before, after = find_marks(old_text), find_marks(new_text)
        with self._lock:
            self.edits[writer] += 1
            self.written.update(dict.fromkeys(after - before, writer))
            self.deleted |= before - after

    def count_outcome(self, outcome: Outcome) -> None:
        """Count one occurrence of `outcome`."""
        with self._lock:
            self.outcomes[outcome] += 1

    def evaluate(self, text: str) -> Verdict:
        """Compare the final text with the record."""
        occurrences = Counter(MARK.findall(text))
        expected = self.written.keys() - self.deleted
        return Verdict(
            written=len(self.written),
            lost=sorted(expected - occurrences.keys()),
            doubled=sorted(mark for mark, count in occurrences.items() if count > 1),
            back=sorted(occurrences.keys() & self.deleted),
        )


class Verdict(Struct, frozen=True, kw_only=True):
    """The fate of all lines."""

    written: int
    lost: list[str]
    doubled: list[str]
    back: list[str]
    """The lines that were deleted but are still present."""


def find_marks(text: str) -> set[str]:
    """Return the markers in `text`."""
    return set(MARK.findall(text))


def strip_stamp(text: str) -> str:
    """Return `text` without the line that `share` adds."""
    return STAMP_LINE.sub("", text)


def create_initial_text(account: EditRecord) -> str:
    """Return the text that all writers start with."""
    parts = (
        f"## {name}\n\n{account.create_line()}\n{account.create_line()}\n" for name in SECTIONS
    )
    return "# Memory\n\n" + "\n".join(parts)


def pick_line(random: Random, text: str) -> str:
    """Return a random marked line, or an empty string if there is none."""
    lines = [line for line in text.splitlines() if MARK.search(line)]
    return random.choice(lines) if lines else ""


def revise_line(account: EditRecord, line: str) -> str:
    """Return a new version of a line."""
    number = re.search(r"\[k(\d+)\.", line)
    return account.create_line(int(number[1]) if number else 0)


def rewrite_text(account: EditRecord, text: str) -> str:
    """Return `text` with some lines added, changed or removed."""
    lines, random = text.splitlines(), account.random
    marked = [index for index, line in enumerate(lines) if MARK.search(line)]
    if len(marked) > LINES_MAX:
        removed = {*marked[:: random.randint(3, 6)]}
        lines = [line for index, line in enumerate(lines) if index not in removed]
    elif marked:
        index = random.choice(marked)
        lines[index] = revise_line(account, lines[index])
    for _ in range(random.randint(1, 3)):
        headings = [index for index, line in enumerate(lines) if line.startswith("## ")]
        lines.insert(random.choice(headings) + 2 if headings else len(lines), account.create_line())
    return "\n".join(lines) + "\n"
