"""Merge wrapped paragraphs. Each is compared as one line, and split into sentences to be merged."""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from collections.abc import Callable, Collection, Sequence

from waggle.core.files.textmerge.lines import normalize_line

_PAIRS_MAX = 400
_SENTENCE_END = re.compile(r"(?<=[.!?])\s+")
LineMerger = Callable[[Sequence[str], Sequence[str], Sequence[str]], Sequence[str]]


def merge_paragraphs(
    base: Sequence[str], ours: Sequence[str], theirs: Sequence[str], merge: LineMerger
) -> dict[str, str]:
    """Map both sides' versions of each paragraph that both changed to the merged paragraph.

    `merge` receives sentences in place of lines, so that unchanged sentences are not duplicated.
    """
    wrapped = [line for line in base if "\n" in line]
    if not wrapped:
        return {}
    base_keys, our_keys, their_keys = (
        {normalize_line(line) for line in lines} for lines in (base, ours, theirs)
    )
    replaced = [
        line
        for line in wrapped
        if normalize_line(line) not in our_keys and normalize_line(line) not in their_keys
    ]
    our_additions = [
        line
        for line in ours
        if normalize_line(line) not in base_keys and normalize_line(line) not in their_keys
    ]
    their_additions = [
        line
        for line in theirs
        if normalize_line(line) not in base_keys and normalize_line(line) not in our_keys
    ]
    merged: dict[str, str] = {}
    if len(replaced) * (len(our_additions) + len(their_additions)) > _PAIRS_MAX:
        return merged
    for line in replaced:
        our_version, their_version = (
            _find_most_similar(line, our_additions, merged),
            _find_most_similar(line, their_additions, merged),
        )
        if our_version and their_version:
            parts = merge(*(_split_sentences(part) for part in (line, our_version, their_version)))
            merged[our_version] = merged[their_version] = _wrap_like(
                " ".join(filter(None, parts)), our_version
            )
    return merged


def _split_sentences(paragraph: str) -> tuple[str, ...]:
    return tuple(" ".join(sentence.split()) for sentence in _SENTENCE_END.split(paragraph))


def _find_most_similar(paragraph: str, others: Sequence[str], used: Collection[str]) -> str | None:
    """Return the paragraph that shares the most tokens, if that is more than half of them."""
    tokens = Counter(paragraph.split())
    rows = [
        ((tokens & Counter(other.split())).total(), other) for other in others if other not in used
    ]
    shared_count, best = max(rows, default=(0, None))
    return best if best and 2 * shared_count > max(tokens.total(), len(best.split())) else None


def _wrap_like(text: str, template: str) -> str:
    """Wrap and indent `text` in the same way as the paragraph `template`."""
    lines = template.split("\n")
    first_indent, next_indent = (
        line[: len(line) - len(line.lstrip())] for line in (lines[0], lines[-1])
    )
    return textwrap.fill(
        text,
        max(map(len, lines)),
        initial_indent=first_indent,
        subsequent_indent=next_indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
