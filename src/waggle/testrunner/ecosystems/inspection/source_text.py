"""Source text with its comments and strings blanked, and the extent of its blocks and statements.

This is not a parser. It knows brackets and indentation, which is enough to count assertions.
"""

from __future__ import annotations

import re
from bisect import bisect_right

from waggle.testrunner.ecosystems.inspection.comments import Syntax, iterate_tokens

_STOP = re.compile(r"[][(){};\n]")
_SEPARATOR = re.compile(r"[][(){},]")
_CONTINUES = re.compile(r"\s*+(?:[.{?]|&&|\|\||throws\b|where\b)")
_NOT_NEWLINE = re.compile(r"[^\n]")


class SourceText:
    """A file as `text`, without comments, and as `code`, where strings are quotes only.

    Every character keeps its offset. With `by_indentation`, blocks end where the indentation does.
    """

    def __init__(self, source: str, lexer: str, *, by_indentation: bool) -> None:
        text, code = [], []
        for _, kind, value in iterate_tokens(Syntax(lexer), source):
            text.append(_NOT_NEWLINE.sub(" ", value) if kind == "comment" else value)
            code.append('"' * len(value) if kind == "string" else text[-1])
        self.text, self.code = "".join(text), "".join(code)
        self._by_indentation = by_indentation
        self._closers: dict[int, int] = {}
        self._offsets, self._enclosing = [-1], [-1]
        opened = [-1]
        for bracket in re.finditer(r"[][(){}]", self.code):
            if bracket[0] in "([{":
                opened.append(bracket.start())
            elif len(opened) > 1:
                self._closers[opened.pop()] = bracket.start()
            self._offsets.append(bracket.start())
            self._enclosing.append(opened[-1])

    def find_closing_bracket(self, opener: int) -> int:
        """Return the offset of the bracket that closes the one at `opener`."""
        return self._closers.get(opener, len(self.code))

    def find_enclosing_bracket(self, position: int) -> int:
        """Return the offset of the innermost bracket around `position`, or -1."""
        return self._enclosing[bisect_right(self._offsets, position - 1) - 1]

    def find_block_end(self, position: int) -> int:
        """Return where the block around `position` ends."""
        if self._by_indentation:
            return self._find_dedent(position, self._measure_indentation(position) - 1)
        return self.find_closing_bracket(self.find_enclosing_bracket(position))

    def find_body_end(self, position: int) -> int:
        """Return where the function, loop or branch that starts at `position` ends."""
        end = self.find_statement_end(position)
        if self._by_indentation:
            return max(end, self._find_dedent(position, self._measure_indentation(position)))
        return end

    def find_statement_end(self, position: int) -> int:
        """Return where the statement ends that continues at `position`."""
        while stop := _STOP.search(self.code, position):
            position = stop.end()
            if stop[0] in "([{":
                position = self.find_closing_bracket(stop.start()) + 1
            elif stop[0] != "\n" or not self._is_continued(stop.start()):
                return stop.start()
        return len(self.code)

    def split_items(self, opener: int) -> list[str]:
        """Return the comma-separated items in the brackets at `opener`, without spacing."""
        items, start, position, end = [], opener + 1, opener + 1, self.find_closing_bracket(opener)
        while mark := _SEPARATOR.search(self.code, position, end):
            position = (
                self.find_closing_bracket(mark.start()) + 1 if mark[0] in "([{" else mark.end()
            )
            if mark[0] == ",":
                items.append(self.text[start : mark.start()])
                start = position
        items.append(self.text[start:end])
        return [" ".join(item.split()) for item in items if item.strip()]

    def _is_continued(self, newline: int) -> bool:
        before = self.code[max(newline - 3, 0) : newline].rstrip()
        is_open = before.endswith(("=", "=>", "&&", "||", ".", "+", "\\"))
        return is_open or (not self._by_indentation and bool(_CONTINUES.match(self.code, newline)))

    def _measure_indentation(self, position: int) -> int:
        line = self.code[self.code.rfind("\n", 0, position) + 1 : position + 1]
        return len(line) - len(line.lstrip())

    def _find_dedent(self, position: int, indentation: int) -> int:
        """Return the start of the next line that is indented by at most `indentation`."""
        if indentation < 0:
            return len(self.code)
        line = re.compile(rf"\n[ \t]{{0,{indentation}}}\S").search(self.code, position)
        return line.start() if line else len(self.code)
