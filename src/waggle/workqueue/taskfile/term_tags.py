"""The tags that give a question its terms: `[lead:2] [check:CMD] [schema:FILE]`. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable
from operator import attrgetter
from typing import TYPE_CHECKING, Final, Protocol
from urllib.parse import quote, unquote

from waggle.base.errors import WaggleError
from waggle.core.state.task_entries import TaskAdd

if TYPE_CHECKING:
    from waggle.core.state.question_terms import TermsError

TERM_NAMES: Final = frozenset({"lead", "check", "schema", "vote-on"})
EXPLAIN_TAG = re.compile(r"\[\s*explain\s*\](?!\()\s*", re.IGNORECASE)
"""A tag only beside `[answer]`. On other lines it is a label in the title, like `[WIP]`."""
HIDDEN_CHECK = "..."
"""Replaces another device's check, which a copy of its line would make this device's own."""
HIDDEN_CHECK_REASON = (
    f"[check:{HIDDEN_CHECK}] is only a placeholder for a check that another device added. Replace "
    "the dots with the command that should check the answers"
)
TERM_TAG_START = re.compile(r"\[\s*(lead|check|schema|vote-on)\s*:(?!//)", re.IGNORECASE)
_BRACKET_OR_QUOTED = re.compile(r"""'[^']*'|"(?:\\.|[^"\\])*+"|\\.|[\[\]]""")
"""Shell commands and JSON agree that a quoted or escaped bracket is ordinary text."""
_NEEDS_ENCODING = re.compile(r"[`<]|!\[|\]\(|\[seq:|  ")
"""What Markdown viewers, formatters or the reader of a whole file would interpret or change."""
_OPTION = re.compile(r"--([a-z][a-z-]*)(?: (\d+))?")
_CD_PREFIX = re.compile(r"cd (?:'[^']*'|[^\s'])+ && ")

get_fixed_terms = attrgetter(
    "wants_answer", "attempts", "lead", "schema", "wants_reasoning", "vote_on"
)
"""Returns the terms of a line, an item or a task that must stay equal. See also `is_same_check`."""
TermResolver = Callable[[str, str], tuple[str, str]]
"""Returns a line's check and schema as a task stores them. Raises the errors of one line."""


class TaggedTerms(Protocol):
    """The terms that a line or an item states."""

    @property
    def attempts(self) -> int: ...
    @property
    def lead(self) -> int: ...
    @property
    def check(self) -> str: ...
    @property
    def schema(self) -> str: ...
    @property
    def wants_reasoning(self) -> bool: ...
    @property
    def vote_on(self) -> tuple[str, ...]: ...


def split_term_tag(text: str) -> tuple[str, str, str] | None:
    """Return the name and value of the term that `text` starts with, and the text after it."""
    start = TERM_TAG_START.match(text)
    if start is None:
        return None
    depth = 1
    for token in _BRACKET_OR_QUOTED.finditer(text, start.end()):
        depth += {"[": 1, "]": -1}.get(token[0], 0)
        if depth == 0:
            value = unquote(text[start.end() : token.start()].strip(), errors="replace")
            return start[1].lower(), value, text[token.end() :]
    return None


def format_term_tag(name: str, value: str) -> str:
    """Return the tag for a term, percent-encoded only if it would not be read back otherwise."""
    tag = f"[{name}:{value}]"
    is_plain = value.isprintable() and not _NEEDS_ENCODING.search(value)
    # The quotes stand for those of later tags and the title, which must not close an open one.
    if is_plain and split_term_tag(f"{tag}'\"") == (name, value, "'\""):
        return tag
    return f"[{name}:{quote(value, safe='')}]"


def apply_tagged_terms(body: TaskAdd, terms: TaggedTerms) -> TaskAdd:
    """Return the new task `body` with `terms`, whose check and schema have been resolved."""
    if not (terms.lead or terms.schema or terms.wants_reasoning or terms.attempts > 1):
        return body
    from waggle.core.state.question_terms import apply_terms  # slow to load

    return apply_terms(
        body,
        lead=terms.lead,
        attempts=terms.attempts,
        schema=terms.schema,
        check=terms.check or None,
        explain=terms.wants_reasoning,
        vote_on=terms.vote_on,
    )


def require_voted_fields(terms: TaggedTerms) -> None:
    """Raise `invalid` unless the resolved schema of `terms` has the fields that they vote on."""
    if not terms.vote_on:
        return
    from waggle.core.state.question_terms import TermsError, require_record_fields  # slow to load

    try:
        require_record_fields(terms.vote_on, terms.schema)
    except TermsError as error:
        raise WaggleError("invalid", describe_refused_terms(error), "Correct the line.") from error


def describe_refused_terms(error: TermsError) -> str:
    """Return `error`, which names options, as the problem of a line with tags."""
    # The caller ends the last sentence.
    text = f"{error.problem}. {error.next_step}".rstrip(".")
    return _OPTION.sub(_format_option_as_tag, text)


def _format_option_as_tag(option: re.Match[str]) -> str:
    name, value = option.groups()
    if name in {"answer", "explain"}:
        return f"[{name}]"
    return f"[{name}:{value or '...'}]"


def is_same_check(tagged: str, stored: str) -> bool:
    """Return whether a line's check is its task's, whichever directory each was imported from."""
    if tagged == HIDDEN_CHECK:
        return bool(stored)
    return _strip_cd(tagged) == stored or tagged in {stored, _strip_cd(stored)}


def _strip_cd(command: str) -> str:
    prefix = _CD_PREFIX.match(command)
    return command[prefix.end() :] if prefix else command


def describe_misplaced_term(number: int, title: str) -> str:
    """Return a note if the title of the question on line `number` has a term, or else ""."""
    if match := TERM_TAG_START.search(title):
        tag = f"[{match[1].lower()}:...]"
    elif EXPLAIN_TAG.search(title):
        tag = "[explain]"
    else:
        return ""
    return (
        f"On line {number}, {tag} is part of the title and has no effect. To use it as a tag, put "
        "it before the title."
    )
