"""The conclusion of an answer, by which answers are counted. Pure.

An author stores where its conclusion is, and the hash of its normal form as the candidate's
`result`. Every version groups by that field, so a change to this module regroups nothing.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection

from waggle.core.votes.json_values import decode_json, encode_json, is_json
from waggle.core.votes.markers import MARKER_LINE, locate_answer
from waggle.core.votes.schemas.sets import sort_sets

Span = tuple[int, int]
"""The offsets of the first character of a part of a text, and of the one after its last."""

_CODE_BLOCK = re.compile(
    r"(`{3,}+|~{3,}+)[^\n`]*+\n(.*?)\n[ \t]*+\1[ \t]*+$", re.DOTALL | re.MULTILINE
)
_PARAGRAPH_END = re.compile(r"\n[ \t\r]*\n|\n" + MARKER_LINE % "FOLLOW-UP")
"""Answers that agree must count together, whatever work they suggest."""
_END_OF_LINE = re.compile(r"\.?[ \t\r]*(\n|\Z)")
_WRAPPED = re.compile(r"(\*{1,3}|`{1,3})([^*`]+)\1")
"""Underscores are not emphasis here, because `__init__` is not `init`."""
_UNOPENED_EMPHASIS = re.compile(r"([^*]*[^*/\s])\*\*")
"""What is left of `**ANSWER: 42**` after the marker. The glob `src/**` keeps its stars."""
_FINAL_STOP = re.compile(r"(?<=[^.\s])\.\Z")
"""A dot after a space or another dot is an argument or an ellipsis."""
_WORD = re.compile(r"[^\W\d_]+")
_PLAIN_WORDS = re.compile(rf"{_WORD.pattern}+(?:(?:,? |['\u2019-]){_WORD.pattern}+)*(?: [0-9]+)?!?")
"""A number can only end them, because a unit follows one, and 5 Mb is not 5 MB."""
_JSON_START = re.compile(
    r"""^[ ]*+(?P<fence>```|~~~)|\{\s*+["']|\[\s*+["{\[]|^\[[-0-9\s\]]""", re.MULTILINE
)


def find_conclusion(text: str, *, is_marked: bool) -> str:
    """Return the conclusion of the reply `text`, which has lost a marker if it `is_marked`."""
    part, is_marked = locate_answer(text, is_marked=is_marked)
    return text[slice(*locate_conclusion(text, part, is_marked=is_marked))]


def locate_conclusion(text: str, part: Span, *, is_marked: bool) -> Span:
    """Return where the conclusion is in that `part` of `text` which holds the answer.

    If the part `is_marked`, it follows `ANSWER:`, and evidence may come after the conclusion.
    """
    start, end = _strip_span(text, part)
    answer = text[:end]
    block = _CODE_BLOCK.match(answer, start)
    if block and (is_marked or block.end() == end):
        return block.span(2)
    if not is_marked:
        return start, end
    if json_end := _find_json_end(answer, start):
        return start, json_end
    paragraph_end = _PARAGRAPH_END.search(answer, start)
    if paragraph_end is None:
        return start, end
    paragraph = _strip_span(answer, (start, paragraph_end.start()))
    if _announces_more(answer[slice(*paragraph)]):
        return start, end
    return paragraph


def locate_only_json(text: str, part: Span) -> Span | None:
    """Return where the only JSON block, object or array is in that `part` of `text`.

    Return None if there is a second one, even a broken one, since that may be a correction.
    """
    position, end = part
    text = text[:end]
    found = None
    while start := _JSON_START.search(text, position):
        if found:
            return None
        if start["fence"]:
            block = _CODE_BLOCK.match(text, start.start("fence"))
            if block is None:
                return None
            position = block.end()
            if is_json(block[2]):  # any other block before it is a part of the working
                found = block.span(2)
            continue
        json_end = _find_json_end(text, start.start())
        if json_end is None or not _is_stated(text, (start.start(), json_end)):
            return None
        position = json_end
        found = start.start(), json_end
    return found


def _is_stated(text: str, span: Span) -> bool:
    """Return whether `span` stands alone or after a colon, unlike a value in a sentence."""
    before = text[: span[0]].rpartition("\n")[2].strip()
    if before.startswith(">") or not _END_OF_LINE.match(text, span[1]):
        return False
    if text[span[1] :].lstrip().startswith(("}", "]")):  # it is a part of a broken value
        return False
    return not before or before.rstrip("*").endswith(":")


def _strip_span(text: str, span: Span) -> Span:
    part = text[slice(*span)]
    start = span[0] + len(part) - len(part.lstrip())
    return start, start + len(part.strip())


def _find_json_end(text: str, start: int) -> int | None:
    """Return where the JSON object or array at `start` ends, or None if there is none."""
    if not text.startswith(("{", "["), start):
        return None
    try:
        value, end = json.JSONDecoder().raw_decode(text, start)
    except ValueError, RecursionError:  # it is prose that starts with a bracket
        return None
    # A sentence can start with a citation, such as `[1]`.
    if isinstance(value, list) and not _END_OF_LINE.match(text, end):
        return None
    return end


def _announces_more(paragraph: str) -> bool:
    """Return whether `paragraph` is incomplete, so that answers which differ later would agree."""
    is_lead_in = paragraph.rstrip("*_").endswith(":")
    is_heading = re.fullmatch(r"#{1,6} .*", paragraph) is not None
    has_open_block = paragraph.count("```") % 2 == 1
    return is_lead_in or is_heading or has_open_block


def remove_decoration(conclusion: str) -> str:
    """Return a one-line `conclusion` without emphasis around it and a final stop."""
    if "\n" in conclusion:
        return conclusion
    text = conclusion.strip()
    for _ in range(2):  # for both `**Yes**.` and `**Yes.**`
        text = _FINAL_STOP.sub("", text)
        if unopened := _UNOPENED_EMPHASIS.fullmatch(text):
            text = unopened[1].strip()
        elif wrapped := _WRAPPED.fullmatch(text):
            text = wrapped[2].strip()
            if wrapped[1].startswith("`"):  # a stop in code is a part of it
                break
    return text or conclusion


def read_wording(conclusion: str) -> str:
    """Return the exact text that `conclusion` delivers, apart from the layout of JSON."""
    text = remove_decoration(conclusion)
    # Scalars stay text, because as JSON the version 3.10 would equal 3.1.
    if not text.startswith(("{", "[")):
        return text
    try:
        return encode_json(decode_json(text))
    except ValueError:  # it is prose that starts with a bracket
        return text


def normalize_conclusion(conclusion: str) -> str:
    """Return the form in which equal conclusions are identical."""
    text = read_wording(conclusion)
    if "\n" in text:  # code and lists keep their case and indentation
        return text
    words = " ".join(text.split())
    if _is_plain_words(words):
        return words.casefold()
    return text


def _is_plain_words(text: str) -> bool:
    """Return whether the case of `text` is known to be only a matter of style."""
    if not _PLAIN_WORDS.fullmatch(text):
        return False
    if text[0].islower():  # a later capital is deliberate, as in `git switch Main`
        return text.islower()
    # So is one within a word, as in `GetUser`.
    return all(word.isupper() or word[1:] == word[1:].lower() for word in _WORD.findall(text))


def normalize_value(value: object, fields: Collection[str] = (), schema: str = "") -> str:
    """Return the form in which equal values for `schema` are identical.

    Of a record, only the `fields` count. One that has none of them counts as a whole.
    """
    value = sort_sets(value, schema)
    if isinstance(value, dict):
        value = {name: value[name] for name in fields if name in value} or value
    if isinstance(value, str) and not is_json(value):  # the string "1" is not the number
        return value
    return encode_json(value)


def list_readings(conclusion: str) -> list[object]:
    """Return the JSON values that `conclusion` can stand for. A string needs no quotes."""
    text = remove_decoration(conclusion)
    try:
        return [decode_json(text), text]
    except ValueError:
        return [text]
