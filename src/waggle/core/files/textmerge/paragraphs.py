"""Merge wrapped prose that both sides changed, sentence by sentence."""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from collections.abc import Callable, Collection, Sequence

from waggle.core.files.textmerge.lines import normalize_line
from waggle.core.files.textmerge.wrapping import list_prose_lines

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
    merged: dict[str, str] = {}
    for versions in _match_versions(wrapped, base, ours, theirs):
        _, our_version, their_version = versions
        sentences = merge(*map(_split_sentences, versions))
        paragraph = _wrap_like(" ".join(filter(None, sentences)), our_version)
        merged[our_version] = paragraph
        merged[their_version] = paragraph
    return merged


def merge_prose_lines(
    base: Sequence[str], ours: Sequence[str], theirs: Sequence[str], merge: LineMerger
) -> dict[str, str]:
    """Map both sides' versions of a line of prose to one, if they changed different sentences."""
    changed_by_both = set(base).difference(ours, theirs)
    if not changed_by_both:
        return {}
    prose = [line for line in list_prose_lines(base) if line in changed_by_both]
    merged: dict[str, str] = {}
    for versions in _match_versions(prose, base, ours, theirs):
        _, our_version, their_version = versions
        base_sentences, our_sentences, their_sentences = map(_split_sentences, versions)
        if set(base_sentences).difference(our_sentences, their_sentences):
            continue  # a conflict, which is easier to see on two lines
        sentences = merge(base_sentences, our_sentences, their_sentences)
        line = _get_indent(our_version) + " ".join(filter(None, sentences))
        merged[our_version] = line
        merged[their_version] = line
    return merged


def _match_versions(
    lines: Sequence[str], base: Sequence[str], ours: Sequence[str], theirs: Sequence[str]
) -> list[tuple[str, str, str]]:
    """Return each of `lines` that both sides changed, with our version and their version of it."""
    if not lines:
        return []
    base_keys = set(map(normalize_line, base))
    our_keys = set(map(normalize_line, ours))
    their_keys = set(map(normalize_line, theirs))
    replaced = _exclude_lines(lines, our_keys | their_keys)
    our_additions = _exclude_lines(ours, base_keys | their_keys)
    their_additions = _exclude_lines(theirs, base_keys | our_keys)
    if len(replaced) * (len(our_additions) + len(their_additions)) > _PAIRS_MAX:
        return []
    matches = []
    used: set[str] = set()
    for line in replaced:
        our_version = _find_most_similar(line, our_additions, used)
        their_version = _find_most_similar(line, their_additions, used)
        if our_version and their_version:
            matches.append((line, our_version, their_version))
            used |= {our_version, their_version}
    return matches


def _exclude_lines(lines: Sequence[str], normalized: set[str]) -> list[str]:
    return [line for line in lines if normalize_line(line) not in normalized]


def _split_sentences(paragraph: str) -> tuple[str, ...]:
    return tuple(" ".join(sentence.split()) for sentence in _SENTENCE_END.split(paragraph))


def _find_most_similar(paragraph: str, others: Sequence[str], used: Collection[str]) -> str | None:
    """Return the paragraph that shares the most tokens, if that is more than half of them."""
    tokens = Counter(paragraph.split())
    rows = [
        ((tokens & Counter(other.split())).total(), other) for other in others if other not in used
    ]
    shared_count, best = max(rows, default=(0, None))
    if best and 2 * shared_count > max(tokens.total(), len(best.split())):
        return best
    return None


def _get_indent(line: str) -> str:
    return line[: len(line) - len(line.lstrip())]


def _wrap_like(text: str, template: str) -> str:
    """Wrap and indent `text` in the same way as the paragraph `template`."""
    lines = template.split("\n")
    return textwrap.fill(
        text,
        max(map(len, lines)),
        initial_indent=_get_indent(lines[0]),
        subsequent_indent=_get_indent(lines[-1]),
        break_long_words=False,
        break_on_hyphens=False,
    )
