"""Locates the headings, lists and paragraphs of a Markdown file. Pure.

Files are never regenerated from this structure. Callers replace individual lines and keep the rest.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from textwrap import dedent
from typing import Literal

from markdown_it import MarkdownIt
from markdown_it.token import Token
from msgspec import Struct

from waggle.workqueue.taskfile.limits import NESTING_MAX, TASKS_MAX, check_limit

_PARSER_NESTING_MAX = 2 * NESTING_MAX + 10
"""Each level of a list takes two of the parser's levels."""
_MARKER = re.compile(r">|(?:[-*+]|\d{1,9}[.)])(?=[ \t])")
_CONTAINER_PREFIX = re.compile(
    rf"([ \t]*+)((?:(?:{_MARKER.pattern})[ \t]*+){{1,{NESTING_MAX + 1}}})"
)
_THEMATIC_BREAK = re.compile(r"[-* \t]*+")
_SPACE_LOOKALIKES = {
    ord(char): " "
    for char in "\ufeff\r\x0b\x0c\x85\xa0\u2000\u2001\u2002\u2003\u2004"
    "\u2005\u2006\u2007\u2008\u2009\u200a\u2028\u2029\u202f\u205f\u3000"
}
"""Characters that people type or paste as spaces, but that Markdown does not treat as such."""
_INFORMAL_MARKERS = (
    (re.compile(r"([-*+] |\d{1,9}[.)] )?[\u2610\u25a1]\s*(?=\S)"), "[ ] "),
    (re.compile(r"([-*+] |\d{1,9}[.)] )?[\u2611\u2612\u2705\u2714\u2713]\ufe0f?\s*(?=\S)"), "[x] "),
    (
        re.compile(
            r"(?:[\u2022\u25e6\u25aa\u2023\u00b7\u25cf\u25cb\u2219\u2013]\s+|-(?=[^\W\d_]{2}))(?=\S)"
        ),
        "",
    ),
)
"""Checkboxes and bullets from note-taking and chat apps, at the very start of a line."""
_FRONT_MATTER_DELIMITERS = {"---": {"---", "..."}, "+++": {"+++"}}
"""The delimiters that open front matter, each with those that close it."""


Kind = Literal["heading", "list", "text", "table", "rule", "other"]


class Item(Struct, frozen=True, kw_only=True):
    """A list item, or one line of a paragraph."""

    start: int
    """The index of its first line, starting at 0."""
    text_end: int
    """The index after the last line of its own text."""
    stop: int
    """The index after the last line that belongs to it, including notes, code and nested items."""
    lines: tuple[str, ...]
    """The lines of its own text, including the bullet."""
    unindented_lines: int = 0
    """How many of its last lines are not indented, and may have been meant as separate items."""
    depth: int = 0
    """The number of items that it is nested in."""

    @property
    def text(self) -> str:
        """Its own text as one line."""
        return " ".join(line.strip() for line in self.lines)


class Block(Struct, frozen=True, kw_only=True):
    """A top-level Markdown block: roughly, the text between blank lines."""

    kind: Kind
    start: int
    stop: int
    text: str
    items: tuple[Item, ...] = ()
    rows: tuple[tuple[str, ...], ...] = ()
    """The cells of a table, starting with its header."""


@cache
def _get_block_parser() -> MarkdownIt:
    # A line of dashes under text is not a heading here, and `[docs]:` is not a link definition.
    parser = MarkdownIt("commonmark", {"maxNesting": _PARSER_NESTING_MAX}).enable("table")
    parser.disable(["lheading", "reference", "inline"])
    return parser


@cache
def _get_inline_renderer() -> MarkdownIt:
    return MarkdownIt("commonmark")


def normalize_markdown(text: str) -> str:
    """Return the rendered form of `text`, which Markdown formatters do not change."""
    return str(_get_inline_renderer().renderInline(" ".join(text.split())))


def read_details(lines: Sequence[str], item: Item, task_stops: Mapping[int, int]) -> str:
    """Return the text below `item`. `task_stops` has the end of each task, by its first line."""
    rows, index = [], item.text_end
    while index < item.stop:
        if index in task_stops:
            index = task_stops[index]
        else:
            rows.append(lines[index].rstrip())
            index += 1
    return dedent("\n".join(rows)).strip()


def parse_blocks(lines: Sequence[str]) -> list[Block]:
    """Return a file's blocks in order. Blank lines belong to the preceding block or to none.

    Raises `limit` if the file has too many list items or nests them too deeply.
    """
    _check_list_limits(lines)
    lines = [_normalize_marker(line.translate(_SPACE_LOOKALIKES)) for line in lines]
    body_start = _count_front_matter_lines(lines)
    tokens = _get_block_parser().parse("\n".join([""] * body_start + lines[body_start:]))
    blocks = [Block(kind="other", start=0, stop=body_start, text="")] if body_start else []
    kinds: dict[str, Kind] = {
        "heading_open": "heading", "bullet_list_open": "list", "ordered_list_open": "list",
        "paragraph_open": "text", "table_open": "table", "hr": "rule",
    }  # fmt: skip
    for index, token in enumerate(tokens):
        check_limit(token.level // 2 - 1, NESTING_MAX, "levels of nesting")
        if token.level or token.map is None:
            continue
        start, stop = token.map
        while stop > start + 1 and not lines[stop - 1].strip():
            stop -= 1
        kind = kinds.get(token.type, "other")
        text = "\n".join(line.strip() for line in lines[start:stop])
        items = tuple(_parse_list_items(tokens, index, lines)) if kind == "list" else ()
        rows = tuple(_parse_table_rows(tokens, index)) if kind == "table" else ()
        blocks.append(Block(kind=kind, start=start, stop=stop, text=text, items=items, rows=rows))
    return blocks


def _parse_table_rows(tokens: Sequence[Token], table_index: int) -> Iterator[tuple[str, ...]]:
    """Yield the cells of each row of the table that starts at `table_index`."""
    cells: list[str] = []
    for index in range(table_index + 1, len(tokens)):
        token = tokens[index]
        if token.level == 0:
            return
        if token.type == "inline":
            cells.append(token.content)
        elif token.type == "tr_close":
            yield tuple(cells)
            cells = []


def _check_list_limits(lines: Sequence[str]) -> None:
    """Check the limits from the markers alone, which is much faster than parsing."""
    indents: list[int] = []
    item_count = 0
    for line in lines:
        match = _CONTAINER_PREFIX.match(line)
        if match is None or _THEMATIC_BREAK.fullmatch(line):
            continue
        indent = len(match[1].expandtabs(4))
        while indents and indents[-1] >= indent - 1:
            indents.pop()
        check_limit(len(indents) + len(_MARKER.findall(match[2])), NESTING_MAX, "levels of nesting")
        indents.append(indent)
        item_count += not match[2].startswith(">")
        check_limit(item_count, TASKS_MAX, "list items")


def _normalize_marker(line: str) -> str:
    """Replace an informal checkbox or bullet at the start of `line` with Markdown's."""
    for pattern, replacement in _INFORMAL_MARKERS:
        if match := pattern.match(line):
            return (match[1] if match.lastindex else "- ") + replacement + line[match.end() :]
    return line


def _count_front_matter_lines(lines: Sequence[str]) -> int:
    """Return the number of lines of front matter, which belongs to other programs."""
    closers = _FRONT_MATTER_DELIMITERS.get(lines[0].strip()) if lines else None
    if closers:
        for index, line in enumerate(lines[1:], 1):
            if line.rstrip() in closers:
                return index + 1
            if not line.strip():
                break
    return 0


def _parse_list_items(
    tokens: Sequence[Token], list_index: int, lines: Sequence[str]
) -> Iterator[Item]:
    """Yield the items of the list that starts at `list_index`, including nested ones."""
    depth, quote_depth = 0, 0
    for index in range(list_index + 1, len(tokens)):
        token = tokens[index]
        if token.level == 0:
            return
        quote_depth += token.nesting if token.type.startswith("blockquote") else 0
        if token.type == "list_item_close":
            depth -= 1
        if token.type != "list_item_open":
            continue
        depth += 1
        first = tokens[index + 1]
        if quote_depth or token.map is None or first.type.endswith("list_open"):
            continue
        (start, stop), end = token.map, token.map[0] + 1
        if first.type == "paragraph_open" and first.map is not None:
            end = first.map[1]
        while stop > end and not lines[stop - 1].strip():
            stop -= 1
        text_lines = tuple(lines[start:end])
        unindented = 0
        while unindented < len(text_lines) - 1 and re.match(r"\S", text_lines[-1 - unindented]):
            unindented += 1
        yield Item(
            start=start,
            text_end=end,
            stop=stop,
            lines=text_lines,
            unindented_lines=unindented,
            depth=depth - 1,
        )
