"""The edits that writers make, and the record of the lines that they wrote and removed on purpose.

Each line ends with a unique mark such as `k12`, so judging the result needs only the final text.
"""

from __future__ import annotations

import re
from random import Random

from bench.file_traces.traces import Habit, Style

_MARK = re.compile(r"\bk\d+\b")
_VOCABULARY = """pear plum fig lime salt river stone cloud north south early late green amber quick
slow server token cache build test deploy retry queue branch commit label owner sprint budget
invoice window folder"""
_WORDS = _VOCABULARY.split()
_LABELS = ("TODO: ", "Decision: ", "Note: ", "")
_INITIAL_LINES = 8
_MARKED_LINES_MIN = 4
"""A writer that sees fewer lines than this only adds."""
_ADD_SHARE = 0.6
_REWORD_SHARE = 0.25
"""The remaining edits delete a line."""
_COMMENT_KEPT_SHARE = 0.7
"""How often a careless writer keeps a comment."""


def find_marks(text: str) -> list[str]:
    """Return the marks in `text`, including repeated ones."""
    return _MARK.findall(text)


class LineRecord:
    """Makes the edits of one trace, and remembers what they were meant to do."""

    def __init__(self, style: Style) -> None:
        self.style = style
        self.written: set[str] = set()
        self.removed: set[str] = set()
        """The marks of the lines that a writer read and then deleted or reworded."""

    def create_initial_text(self, random: Random) -> str:
        """Return the text that all devices start with."""
        lines = [self.create_line(random) for _ in range(_INITIAL_LINES)]
        return "# Notes\n\n" + "".join(lines)

    def create_line(self, random: Random) -> str:
        """Return a new line."""
        if self.style == "log":
            words = random.choices(_WORDS, k=random.randint(8, 11))
            return self._join_with_new_mark(words)
        words = random.choices(_WORDS, k=random.randint(4, 8))
        label = ""
        if self.style == "label":
            label = random.choice(_LABELS)
        return f"- {label}{self._join_with_new_mark(words)}"

    def edit_text(self, text: str, random: Random, habit: Habit) -> str:
        """Return `text` with up to three lines added, or one line reworded or deleted."""
        lines = text.splitlines(keepends=True)
        if habit == "careless":
            lines = _drop_some_comments(lines, random)
        marked = sorted(filter(find_marks, lines), key=_parse_line_number)
        draw = random.random()
        if draw < _ADD_SHARE or len(marked) < _MARKED_LINES_MIN:
            self._add_lines(lines, random)
            return "".join(lines)
        if random.random() < 0.5:
            marked = marked[-3:]  # removing a new line looks most like never having seen it
        old_line = random.choice(marked)
        self.removed.add(find_marks(old_line)[0])
        index = lines.index(old_line)
        if draw < _ADD_SHARE + _REWORD_SHARE:
            lines[index] = self._reword_line(old_line, random)
        else:
            del lines[index]
        return "".join(lines)

    def _add_lines(self, lines: list[str], random: Random) -> None:
        """Insert lines below the title or, half of the time, at the end, even after a stamp."""
        below_title = random.randint(2, max(2, len(lines)))
        index = random.choice([len(lines), below_title])
        count = random.choice([1, 1, 2, 3])
        lines[index:index] = [self.create_line(random) for _ in range(count)]

    def _reword_line(self, line: str, random: Random) -> str:
        words = line.split()[:-1]
        new_word = random.choice(_WORDS)
        words[-random.randint(1, 3)] = new_word
        return self._join_with_new_mark(words)

    def _join_with_new_mark(self, words: list[str]) -> str:
        mark = f"k{len(self.written)}"
        self.written.add(mark)
        return f"{' '.join(words)} {mark}\n"


def _drop_some_comments(lines: list[str], random: Random) -> list[str]:
    return [line for line in lines if "<!--" not in line or random.random() < _COMMENT_KEPT_SHARE]


def _parse_line_number(line: str) -> int:
    """Return the position of a marked line in the order of writing."""
    return int(find_marks(line)[0].removeprefix("k"))
