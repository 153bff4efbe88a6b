"""Recognize paragraphs that were wrapped again, so that moving words is not taken for an edit.

Long lines alone do not show that a text is wrapped prose, because a log looks the same.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from itertools import pairwise

from waggle.core.files.textmerge.front_matter import find_front_matter_end
from waggle.core.files.textmerge.lines import is_fence

_BLOCK_START = re.compile(r"\s*([-*+] |\d{1,9}[.)] |#|\||>|```|~~~|</?\w|---|===|\[\^?\w{1,80}\]:)")
"""Matches a line that never continues the paragraph above it."""
_STANDALONE_LINE = re.compile(r"\s*(#|\||```|~~~|---)")
_PROSE_CHARS = 45
"""The minimum average length of a wrapped paragraph's lines, excluding the last."""


def find_rewrapped_lines(old: Sequence[str], new: Sequence[str]) -> set[str]:
    """Return the lines of `old` and `new` between which words have moved across a line break."""
    removed = set(old).difference(new)
    added = set(new).difference(old)
    if not removed or not added:
        return set()
    return _find_closed_breaks(old, removed, added) | _find_closed_breaks(new, added, removed)


def _find_closed_breaks(lines: Sequence[str], changed: set[str], others: set[str]) -> set[str]:
    """Return the `changed` lines around each break that one of `others` lacks, and that line."""
    lines_by_break: dict[tuple[str, str], tuple[str, str]] = {}
    for above, below in pairwise(lines):
        if above in changed and below in changed and _may_continue(above, below):
            lines_by_break[above.split()[-1], below.split()[0]] = (above, below)
    found: set[str] = set()
    if not lines_by_break:
        return found
    for line in others:
        for words in lines_by_break.keys() & pairwise(line.split()):
            found |= {line, *lines_by_break[words]}
    return found


def join_rewrapped_paragraphs(
    versions: Sequence[Sequence[str]], rewrapped: Collection[str]
) -> list[Sequence[str]]:
    """Return `versions` of a text, with each paragraph that has a `rewrapped` line as one line.

    The first version is the base of the others.
    """
    blocks_by_version = [_split_into_blocks(lines) for lines in versions]
    # A version may have edited the marked lines of a paragraph, and kept only its other lines.
    marked = set(rewrapped)
    for block in blocks_by_version[0]:
        if not marked.isdisjoint(block):
            marked.update(block)
    joined_versions: list[Sequence[str]] = []
    for blocks in blocks_by_version:
        lines: list[str] = []
        for block in blocks:
            if marked.isdisjoint(block):
                lines += block
            else:
                lines.append("\n".join(block))
        joined_versions.append(tuple(lines))
    return joined_versions


def join_all_paragraphs(lines: Sequence[str]) -> Sequence[str]:
    """Return `lines` with everything that looks like a wrapped paragraph as one line."""
    return tuple("\n".join(block) for block in _split_into_blocks(lines))


def list_prose_lines(lines: Sequence[str]) -> list[str]:
    """Return the lines that look like parts of a wrapped paragraph."""
    return [line for block in _split_into_blocks(lines) if len(block) > 1 for line in block]


def can_be_adjacent(above: str, below: str) -> bool:
    """Return whether two lines can be adjacent without merging into one paragraph."""
    if not _may_continue(above, below):
        return True
    return not _is_wrapped_prose(f"{above}\n{below}".split("\n")[:-1])


def _may_continue(above: str, below: str) -> bool:
    """Return whether Markdown lets `below` continue the paragraph of `above`."""
    if not above.strip() or not below.strip():
        return False
    return not _STANDALONE_LINE.match(above) and not _BLOCK_START.match(below)


def _is_wrapped_prose(lines: Sequence[str]) -> bool:
    """Return whether lines are long enough to be wrapped text that continues on the next line."""
    return sum(map(len, lines)) >= _PROSE_CHARS * len(lines)


def _split_into_blocks(lines: Sequence[str]) -> list[Sequence[str]]:
    """Group the lines of what looks like a wrapped paragraph. Every other line is a block."""
    blocks: list[Sequence[str]] = []
    front_matter_end = find_front_matter_end(lines)
    fenced = False
    index = 0
    while index < len(lines):
        line = lines[index]
        if is_fence(line):
            fenced = not fenced
        end = index + 1
        is_verbatim = fenced or index <= front_matter_end
        if not is_verbatim and line.strip() and not _STANDALONE_LINE.match(line):
            while end < len(lines) and lines[end].strip() and not _BLOCK_START.match(lines[end]):
                end += 1
        block = lines[index:end]
        if _is_wrapped_prose(block[:-1]):
            blocks.append(block)
        else:
            blocks += [(single_line,) for single_line in block]
        index = end
    return blocks
