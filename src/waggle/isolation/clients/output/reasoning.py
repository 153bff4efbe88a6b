"""Removing the reasoning that a model writes into its reply. Pure, and linear in the reply.

A tag counts only where a model's template puts it. In code or within a sentence it is text, because
an answer can be about such tags.
"""

from __future__ import annotations

import re

from waggle.core.votes.json_values import is_json
from waggle.core.votes.markers import FENCE

_TAGS = ("think", "thinking", "thought")  # Gemma 4 writes the last
_TAG_NAME = f"(?:{'|'.join(_TAGS)})"
_OLLAMA_END = r"^\.\.\.done thinking\.[ \r]*$"
_FIRST_START = re.compile(rf"\s*(?:<(?P<tag>{_TAG_NAME})>|Thinking\.\.\.\r?$)", re.MULTILINE)
_LATER_START = re.compile(rf" {{0,3}}<(?P<tag>{_TAG_NAME})>(?! +\S|[,.:;])")
_END_BY_TAG: dict[str | None, re.Pattern[str]] = {
    **{tag: re.compile(rf"(?<!`)</{tag}>|</{tag}>(?!`)") for tag in _TAGS},
    None: re.compile(_OLLAMA_END, re.MULTILINE),
}
_LONE_END = re.compile(
    rf"{_OLLAMA_END}"
    r"|^ {0,3}</think>(?! +[a-z]|[,.:;])"  # at the start of a line, unless a sentence is about it
    r"|(?:(?<=[\w.!?*\u3002])|(?<=[.!?] ))</think>"
    r"|</think>(?=[\w*])"
)
_ANY_DELIMITER = re.compile(rf"</?{_TAG_NAME}>|[Tt]hinking\.")
_SPACE = re.compile(r"\s*")


def remove_reasoning(text: str, *, is_ollama_run: bool) -> str | None:
    """Return `text` without its reasoning, or None if it ends before its reasoning does.

    A script may print `Thinking...` as its progress, so unless `text` is known to come from
    `ollama run`, that line starts reasoning only if the closing one follows.
    """
    if not _ANY_DELIMITER.search(text) or is_json(text):
        return text
    kept: list[str] = []
    position = 0
    is_in_code = False
    while position < len(text):
        if start := _match_start(text, position, is_first=not kept, is_in_code=is_in_code):
            end = _END_BY_TAG[start["tag"]].search(text, start.end())
            if end is not None:
                position = _skip_space(text, end.end())
                continue
            if start["tag"] or is_ollama_run:
                return None
        line = text[position : text.find("\n", position) + 1 or len(text)]
        lone_end = None if is_in_code else _find_lone_end(line)
        if lone_end is None:
            is_in_code ^= bool(FENCE.match(line))
            kept.append(line)
            position += len(line)
        else:  # the template opened the block, so everything so far was reasoning
            rest = line[lone_end:].lstrip()
            kept = [rest] if rest else []
            is_in_code = bool(FENCE.match(rest))
            position += len(line)
            if not rest:
                position = _skip_space(text, position)
    return "".join(kept)


def _match_start(
    text: str, position: int, *, is_first: bool, is_in_code: bool
) -> re.Match[str] | None:
    """Match the start of a block of reasoning at `position`."""
    if is_in_code:
        return None
    pattern = _FIRST_START if is_first else _LATER_START
    return pattern.match(text, position)


def _find_lone_end(line: str) -> int | None:
    """Return the offset in `line` after the end of a block whose start is not in the reply."""
    end = _LONE_END.search(line)
    if end is None:
        return None
    before = line[: end.start()]
    is_quoted = before.count("`") % 2 or before.count('"') % 2
    if is_quoted or "<think>" in before:
        return None
    return end.end()


def _skip_space(text: str, position: int) -> int:
    space = _SPACE.match(text, position)
    return space.end() if space else position
