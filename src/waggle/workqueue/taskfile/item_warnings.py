"""Finds the items of a preview that would become open tasks, but may not be meant as work. Pure.

These are guesses from English wordings, so they change nothing about the import.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

_HOLD_WORDS = (
    r"blocked|on[ _-]?hold|paused|deferred|postponed|parked|waiting|cancell?ed|won'?t ?(?:do|fix)"
)
_HOLD_MARK = re.compile(
    rf"\b(?-i:BLOCKED|ON[ _-]?HOLD|HOLD|PAUSED|DEFERRED|POSTPONED|WAITING|CANCELL?ED)\b"
    # In lower case, the words must be set apart, unlike in `list the blocked users`.
    rf"|(?:^|[\[(:#@*|,\u2013\u2014]|\s-)\W{{0,4}}(?P<word>{_HOLD_WORDS})"
    r"(?=\s*(?:$|[\])*:,.!\u2013\u2014-])| (?:by|on|for|until)\b)",
    re.IGNORECASE,
)
_STATUS_FIELD = re.compile(
    r"^[^\w\n]*(?:(?:status|state)[*_ ]*:|blocked\b|on hold\b).*", re.IGNORECASE | re.MULTILINE
)
_STRUCK_OUT = re.compile(r"~~[^~]+~~|<(?:s|del|strike)>|\u0336", re.IGNORECASE)
_ABOUT_THE_FILE = re.compile(
    r"\bthis (?:file|list|document|doc|page|board|backlog|queue|checklist|roadmap)\b"
    r"|^\W*(?:last (?:updated?|edited|modified|reviewed)|legend\W*:|(?:note|key|format)\W*:"
    r"|(?:auto-?)?generated (?:by|from|on)|maintained by|do not edit|see also)"
    r"|^\W*(?:(?:the|all|each|every|one|new|open|done|completed|finished) )*"
    r"(?:task|item|entry|entrie|line|bullet)s? (?:\w+ ){0,3}?"
    r"(?:are|is|go|goes|get|gets|should|must|can|marked|per|below|above)\b"
    r"|\b(?:tasks?|items?|entries) (?:below|above|here|at the (?:top|bottom|end))\b"
    r"|^\W*(?:mark|tick|check off|move)\b.*\b(?:when|once) (?:\S+ ){0,2}(?:done|finished|complete)",
    re.IGNORECASE,
)


def explain_doubtful_item(
    title: str, details: str = "", labels: Sequence[str] = (), *, is_introduction: bool = False
) -> str:
    """Return why a new open task may not be wanted and what to do then, or "".

    `is_introduction` says that its item is above the first section of a file that has some.
    """
    without_code = re.sub(r"`[^`]*`", "", title)
    for text in (without_code, *labels, *_STATUS_FIELD.findall(details)):
        if mark := _HOLD_MARK.search(text):
            return (
                f"This item is marked {mark['word'] or mark[0]}, but would become an open task "
                "that an agent can start. To prevent that, move it under a heading `On hold`, or "
                "give it that status."
            )
    if _STRUCK_OUT.search(without_code):
        return (
            "This item is struck out, but would become an open task that an agent can start. If "
            "you do not want that, delete it from the file."
        )
    if _ABOUT_THE_FILE.search(without_code) or (is_introduction and title.endswith(".")):
        return (
            "This item looks like a remark about the file, but would become a task. If it is not "
            "a task, move it under a heading `Notes`."
        )
    return ""
