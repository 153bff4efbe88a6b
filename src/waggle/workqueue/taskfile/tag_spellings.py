"""Recognizes text in brackets that is, or may be meant as, a tag. Pure.

A spelling is clear if it can have only one meaning, as `[depends-on:1]` and `[Answer]` do. Other
near misses are reported, because a task whose tag became its title would start too early.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Final

from msgspec import Struct

from waggle.workqueue.taskfile.term_tags import TERM_NAMES

ATTRIBUTE_NAMES: Final = frozenset(
    {"seq", "depends", "agent", "priority", "label", "state", "test", "answer", "attempts",
     "conflict", "cycle"}
)  # fmt: skip
"""Reserved on every line. TERM_NAMES are not, because `[lead: Ann]` is common in titles."""
VALUE_PATTERN = r"((?:[^\[\]]|\[[^\[\]]*\])*)"
"""An attribute value, which may contain balanced brackets, as in `[test:pytest "a[1]"]`."""
TYPO_SIMILARITY_MIN = 0.8
_BRACKETS = re.compile(rf"\[{VALUE_PATTERN}\]")
_DECORATION = re.compile(r"(?:_|[^\w\[\\`])*")
"""What can surround leading tags without starting the title, such as emphasis and commas."""
_PAIR = re.compile(
    r"[\s*_]*(?P<name>[^\W\d_][\w -]{0,40}?)[\s*]*(?P<separator>[:\uff1a=])(?!//):*(?P<value>.*)"
)
_NUMBER_PAIR = re.compile(r"\s*(?P<name>seq)[ _#-]*(?P<value>\d[\d.]*)\s*", re.IGNORECASE)
_AGENT_WITHOUT_COLON = re.compile(r"agent [a-z]\S*")
_DEPENDENCY = re.compile(
    r"[\s*_]*(?:(?P<certain>depends?[\W_]?(?:up)?on|depends|blocked[\W_]?by)"
    r"|(?P<short>deps?|depend|dependency|dependencies)"
    r"|after|needs?|requires?|wait(?:s|ing)?(?:[\W_]?(?:for|on))?|prereq[a-z]*"
    r"|block(?:ers?|ed(?:[\W_]?on)?))"
    r"(?![a-z])(?P<separator>[\s*:\uff1a=_-]*)(?P<value>.*)",
    re.IGNORECASE,
)
_REFERENCE = re.compile(r"#?(?:[A-Za-z]+-?)?\d+(?:\.\d+)*(?:@\w+)?")
_NUMBERS = re.compile(r"(?:tasks? )?#?\d+(?:(?:[\s,;&-]|and)+#?\d+)*")
_OTHER_BRACKETS = re.compile(
    r"[\[({]+\s*(?:depends?(?:[\W_]?on)?|blocked[\W_]?by|seq|agent)\s*[:\uff1a]"
    r"[^\s\])}]*[\])}]*",
    re.IGNORECASE,
)
"""A tag that is not closed, or is in another kind of brackets."""
_NUMERIC_NAMES = {
    "seq": "seq", "sequence": "seq", "priority": "priority", "prio": "priority",
    "attempts": "attempts",
}  # fmt: skip
"""The tags besides `depends` whose value is a number, by their clear spellings."""
_EXAMPLES = {"answer": "[answer]", "depends": "[depends:1]", "seq": "[seq:1]"}
AS_TITLE_HINT = "to keep it in the title, put a backslash before it"


class Tag(Struct, frozen=True, kw_only=True):
    """Text that is a tag, or looks like one."""

    text: str
    """As it was written, with its brackets."""
    name: str = ""
    """The attribute that it probably means, or "" if that is unknown."""
    value: str = ""
    is_clear: bool = False
    """Whether it is read as that attribute, even if it is spelled in another way."""


def read_tag(text: str, start: int = 0) -> Tag | None:
    """Return the tag at `start` in `text`, or None if what is there is ordinary text."""
    match = _BRACKETS.match(text, start)
    if match is None or text.startswith("(", match.end()):  # It is a link.
        return None
    written, content = match[0], match[1]
    tag = (
        _read_without_colon(written, content)
        or _read_dependency(written, content)
        or _read_pair(written, content)
    )
    is_reference_link = ": " in content and text.startswith("[", match.end())
    if tag and is_reference_link and not tag.name:
        return None
    return tag


def _read_without_colon(written: str, content: str) -> Tag | None:
    word = _normalize_name(content)
    if word == "answer" and not re.search(r"[:=]", content):
        return Tag(text=written, name="answer", is_clear=True)
    if len(word) <= len("answered") and _is_typo(word, "answer"):
        return Tag(text=written, name="answer")
    if _AGENT_WITHOUT_COLON.fullmatch(content):
        return Tag(text=written, name="agent")
    if numbered := _NUMBER_PAIR.fullmatch(content):
        return Tag(text=written, name="seq", value=numbered["value"], is_clear=True)
    return None


def _normalize_name(text: str) -> str:
    return re.sub(r"[\W_]+", "", text.casefold())


def _is_typo(word: str, name: str) -> bool:
    return SequenceMatcher(None, word, name).ratio() >= TYPO_SIMILARITY_MIN


def _read_dependency(written: str, content: str) -> Tag | None:
    match = _DEPENDENCY.fullmatch(content)
    if match is None:
        return None
    value = match["value"].strip()
    names = re.split(r"[\s,;]+", value)
    has_references = all(map(_REFERENCE.fullmatch, names))
    has_colon = bool(match["separator"].strip(" *_-"))
    if has_references and (match["certain"] or (match["short"] and has_colon)):
        return Tag(text=written, name="depends", value=value, is_clear=True)
    # `[needs review]` and `[requires 3.12]` are labels, but `[after 1]` may be a dependency.
    if match["certain"] or _NUMBERS.fullmatch(value) or (has_references and has_colon):
        return Tag(text=written, name="depends", value=value)
    return None


def _read_pair(written: str, content: str) -> Tag | None:
    pair = _PAIR.fullmatch(content)
    if pair is None:
        return None
    name, value = _normalize_name(pair["name"]), pair["value"].strip()
    if name in _NUMERIC_NAMES and re.fullmatch(r"#?\d[\d.]*", value):
        return Tag(text=written, name=_NUMERIC_NAMES[name], value=value, is_clear=True)
    if name in ATTRIBUTE_NAMES:  # `[test=a]` must not become a command.
        return Tag(text=written, name=name, value=value)
    is_numbered_heading = any(map(str.isdigit, pair["name"].split()))  # as in `[Phase 1: Set-up]`
    if pair["separator"] == "=" or is_numbered_heading or pair["name"].lower() in TERM_NAMES:
        return None
    return Tag(text=written, value=value)


def iter_leading_tags(text: str) -> Iterator[Tag]:
    """Yield the tags before the first word of `text`, even behind a label such as `[WIP]`."""
    position = 0
    while True:
        decoration = _DECORATION.match(text, position)
        brackets = _BRACKETS.match(text, decoration.end() if decoration else position)
        if brackets is None:
            return
        if tag := read_tag(text, brackets.start()):
            yield tag
        position = brackets.end()


def iter_tags(text: str) -> Iterator[Tag]:
    """Yield the tags anywhere in `text`, except for what is escaped or code such as `a[seq:1]`."""
    for bracket in re.finditer(r"(?<![^\W_])(?<!\\)\[", text):
        if tag := read_tag(text, bracket.start()):
            yield tag


def explain_near_miss(title: str, title_without_code: str) -> str:
    """Return why `title` may hold a tag and what to write instead, or "" if it is ordinary."""
    for tag in iter_leading_tags(title):
        return _explain_tag(tag)
    for tag in iter_tags(title_without_code):
        # Within a title, brackets are mostly code, and `[answer]` can be a placeholder.
        is_within = not title.rstrip().endswith(tag.text)
        is_misplaced = tag.is_clear and not (tag.name == "answer" and is_within)
        if is_misplaced or tag.name == "depends":
            return _explain_tag(tag)
    other = _OTHER_BRACKETS.match(title)
    if other and not _BRACKETS.match(title):
        return f"{other[0]} is not a tag: write it as in [depends:1]; {AS_TITLE_HINT}"
    return ""


def _explain_tag(tag: Tag) -> str:
    if tag.is_clear:
        return f"{tag.text} must come before the title and any other text; {AS_TITLE_HINT}"
    if tag.name:
        example = _EXAMPLES.get(tag.name, f"[{tag.name}:VALUE]")
        return (
            f"{tag.text} is not a tag: write it as in {example}, first on the line; {AS_TITLE_HINT}"
        )
    return describe_unknown_attribute(re.split(r"[:\uff1a]", tag.text[1:])[0].strip())


def describe_unknown_attribute(name: str) -> str:
    """Return why a line cannot start with the tag `name`, and what to write instead."""
    return (
        f"unknown attribute [{name}:...]: use a tag such as [depends:1], [agent:NAME] or "
        f"[label:NAME]; {AS_TITLE_HINT}"
    )


def remove_tags(title: str) -> str:
    """Return `title` without what looks like a tag, which versions up to 0.16.0 left in it."""
    if other := _OTHER_BRACKETS.match(title):
        title = title if _BRACKETS.match(title) else title[other.end() :]
    for tag in list(iter_tags(title)):
        title = title.replace(tag.text, " ", 1)
    return " ".join(title.split())


def list_seq_numbers(text: str) -> list[str]:
    """Return the numbers that a line gives itself, even if the rest of it is invalid."""
    # The tag may not even be closed.
    values = re.findall(r"\[\s*seq\s*:([^\]]*)", text, re.IGNORECASE)
    values += [tag.value for tag in iter_tags(text) if tag.name == "seq" and tag.is_clear]
    return list(dict.fromkeys(value.strip(" #") for value in values if value.strip(" #")))
