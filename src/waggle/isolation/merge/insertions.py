"""Decide whether two insertions at the same place of a file can both be kept.

No parser is used, because all devices must agree, whichever parsers they have. A wrong refusal
costs only a rebase.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

_START = re.compile(rb"""(?:func \(.*?\) )?(?:\(["'`].*?["'`]|::|://|(?! v\d)[^(=:<>])*""")
"""A line up to its parameters, value or version: `def add`, `[cache]`, `it("adds"`, `## Fixed`."""
_DECLARATIONS = (
    re.compile(
        rb"(?:\w+ ){0,4}(?:class|const|def|enum|fn|func|function|interface|let|struct|type|var)"
        rb" (?:mut )?([\w$]+)"
    ),
    re.compile(rb"""(?!func )(?:\w+ ){0,4}([\w$]+) ?(?:=|\((?!["'`]))"""),
    re.compile(rb"""["']?([\w$.-]+)["']? ?[:=](?![:/])"""),
)
"""These find one name in `async def add`, `public int add(`, `add =` and `"add":`."""
_NAMES_NOTHING = re.compile(rb"@[\w.]+(?:\(|$)|#\[|[)\]}]|end\b")
"""The start of a decorator, of an attribute or of the end of a block."""
_MARKDOWN_SUFFIXES = (".md", ".mdx", ".markdown")
_MARKDOWN_HEADING = re.compile(rb"(#{1,6}) ")
_TABLE_HEADING = re.compile(rb"\[\[?[^][,]+\]\]?(?:\s+[#;].*)?")
"""The start of a section in TOML and INI files."""
_UNDERLINE = re.compile(rb"([=~^*-])\1{2,}")
_TEXT_LEVEL = 7
"""The level of a line that is no heading. The outermost heading has level 1."""


def are_independent(path: str, earlier: bytes, later: bytes, following: bytes) -> bool:
    """Return whether two insertions are whole blocks at one depth, with no name in common.

    `following` is the text that comes after them in the file `path`.
    """
    first, second = _split_lines(earlier), _split_lines(later)
    if not first or not second:
        return True
    depth = min(map(_get_indent, first + second))
    # A deeper line continues the block above it, which would become the other side's.
    if _get_indent(first[0]) > depth or _get_indent(second[0]) > depth:
        return False
    if any(_get_indent(line) > depth for line in _split_lines(following)[:1]):
        return False
    # A section lasts until the next heading, so it would take in the later insertion.
    if min(_iter_heading_levels(path, first)) < next(_iter_heading_levels(path, second)):
        return False
    return set(_iter_names(first, depth)).isdisjoint(_iter_names(second, depth))


def _split_lines(text: bytes) -> list[bytes]:
    """Return the lines of `text` that are not blank."""
    return [line.rstrip() for line in text.split(b"\n") if line.strip()]


def _get_indent(line: bytes) -> int:
    return len(line) - len(line.lstrip())


def _iter_heading_levels(path: str, lines: Sequence[bytes]) -> Iterator[int]:
    """Yield the level of each of `lines`."""
    # In other files, `#` starts a comment.
    is_markdown = path.lower().endswith(_MARKDOWN_SUFFIXES)
    for line, next_line in zip(lines, [*lines[1:], b""], strict=True):
        if is_markdown and (heading := _MARKDOWN_HEADING.match(line)):
            yield len(heading[1])
        elif _TABLE_HEADING.fullmatch(line) or _UNDERLINE.fullmatch(next_line):
            yield 1
        else:
            yield _TEXT_LEVEL


def _iter_names(lines: Sequence[bytes], depth: int) -> Iterator[bytes]:
    """Yield the names, keys and headings in those `lines` that are indented by `depth`."""
    for line in lines:
        text = line.lstrip()
        if _get_indent(line) > depth or _NAMES_NOTHING.match(text):
            continue
        start = _START.match(text)
        if start and re.search(rb"\w", start[0]):
            yield start[0].strip()
        for pattern in _DECLARATIONS:
            if declaration := pattern.match(text):
                yield declaration[1]
                break
