"""Tells a list item's title from the description that is indented directly below it. Pure.

To Markdown, both are one paragraph. A line break is taken for a wrap unless something shows that it
is not. The titles of existing tasks come before any guess, because reading an item differently
would edit or duplicate its task. Earlier versions joined all lines, and rendering adds tags.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable, Sequence

from msgspec import structs

from waggle.workqueue.taskfile.line import starts_with_attribute
from waggle.workqueue.taskfile.markdown import Item

TITLE_LINES_MAX = 5
"""How many of an item's line breaks are considered as the end of its title."""
PREFIX_WORDS_MAX = 60
"""How many words of ids and tags may precede a known title."""
WRAP_COLUMNS_MIN = 60
"""Text is assumed to be wrapped at this width or a greater one."""
CONTINUATION_LINE = re.compile(r"\S[^\S\n]*\n[^\S\n]+(?![-*+] )\S")
"""Matches in every file that has such a line break."""
_WORD = re.compile(r"[^\W_]+")
_CONNECTIVE = "and|or|but|of|to|for|from|with|without|into|by|as|at|via|than|that|which|so"
_UNFINISHED = re.compile(
    rf"(?:[,&]|\s(?:{_CONNECTIVE}|an?|the|its|our|their|every|each|when|if|is|are|using|e\.g\.|i\.e\.))$"
)
_MAYBE_UNFINISHED = re.compile(r"\s(?:in|on|under|over|after|before|all|new|old|latest|use)$")
_CONTINUES = re.compile(rf"(?:{_CONNECTIVE}|in|on)\s")
_SENTENCE_START = re.compile(
    r"(?:The|This|These|That|There|They|It|We|You|An?|If|When|Currently|Today|Also|See|Keep|Use"
    r"|Add|Do|Only|Should|Must|Please)\s|[*_]*[A-Z][a-z]+[*_]*:[*_]*\s"
)
_SENTENCE_END = re.compile(r"[.!?\u3002][*_)\"]*$")
_STATEMENT = re.compile(r"(?:\S+ ){1,4}(?:is|are|was|were|has|have|must|should|can|cannot) ")


class TitleSplitter:
    """Ends the text of list items after their titles, given the `titles` of existing tasks."""

    def __init__(self, titles: Iterable[str]) -> None:
        self._titles = sorted(_WORD.findall(title) for title in titles)

    def split_item(self, item: Item) -> Item:
        """Return `item` with its description, if it has one, as the start of its notes."""
        for count in range(1, min(len(item.lines), TITLE_LINES_MAX + 1)):
            if self._is_title_end(item.lines[:count], item.lines[count:]):
                return structs.replace(item, text_end=item.start + count, lines=item.lines[:count])
        return item

    def _is_title_end(self, above: Sequence[str], below: Sequence[str]) -> bool:
        title = " ".join(line.strip() for line in above)
        rest = " ".join(line.strip() for line in below)
        if not below[0][:1].isspace() or _is_mid_phrase(title, rest):
            return False
        words, next_words = _WORD.findall(title), _WORD.findall(rest)[:2]
        endings = [words[start:] for start in range(min(len(words), PREFIX_WORDS_MAX))]
        if any(self._find_title(ending + next_words) for ending in endings):
            return False
        if any(self._find_title(ending) == ending for ending in endings):
            return True
        width = max(len(line.rstrip()) for line in (*above, *below))
        return _looks_like_description(above[-1].rstrip(), rest, width)

    def _find_title(self, start: list[str]) -> list[str] | None:
        """Return the words of the first known title that begins with the words `start`."""
        index = bisect_left(self._titles, start)
        if index < len(self._titles) and self._titles[index][: len(start)] == start:
            return self._titles[index]
        return None


def _is_mid_phrase(title: str, rest: str) -> bool:
    """Return whether `title` cannot be complete without `rest`."""
    has_words = re.search(r"[^\W\d]{2}", re.sub(r"\[[^\[\]]*\](?!\()", "", title))
    if not has_words or starts_with_attribute(rest):
        return True
    if any(title.count(mark) % 2 and mark in rest for mark in ("`", "**", "~~", '"')):
        return True
    if title.count("(") > title.count(")") or title.count("[") > title.count("]"):
        return True
    return bool(_UNFINISHED.search(title) or _CONTINUES.match(rest))


def _looks_like_description(line: str, rest: str, width: int) -> bool:
    """Return whether `rest` starts anew after `line`, in an item that is `width` columns wide."""
    is_sentence = bool(_SENTENCE_END.search(rest))
    is_lower_case = rest[:1].islower()
    if not is_lower_case and (_SENTENCE_END.search(line) or _SENTENCE_START.match(rest)):
        return True
    if not is_lower_case and is_sentence and _STATEMENT.match(rest):
        return True
    if _MAYBE_UNFINISHED.search(line):
        return False
    # A capital letter may only be a name. But a wrap would have left no room for the next word.
    needed = len(line) + 1 + len(rest.partition(" ")[0])
    if is_lower_case or not (is_sentence or rest[:1].isalpha()):
        return needed * 2 <= width
    return needed <= max(width, WRAP_COLUMNS_MIN)
