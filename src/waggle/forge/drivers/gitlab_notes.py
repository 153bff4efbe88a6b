"""Derive reviews and edits from GitLab's system notes.

GitLab's REST API has no review objects and no history of edits. It records both as system notes,
whose text is English whatever the user's language, and which a comment cannot imitate.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from typing import Literal

from waggle.forge.drivers.gitlab_responses import (
    DiffLine,
    Note,
    Position,
    ResourceLabelEvent,
    convert_time,
    get_login,
)
from waggle.forge.model import Review, ReviewComment

_Verdict = Literal["approved", "changes_requested", "commented"]
_STATE_BY_VERDICT: dict[str, _Verdict] = {
    "approved this merge request": "approved",
    "requested changes": "changes_requested",
    "left review comments": "commented",
}
_EDIT = re.compile(
    r"(?:<p>)?(?:changed (?:the description|title from)|marked the (?:checklist item|task)\b)"
)
"""An edit that also ticks a checkbox leaves only the note about the checkbox."""
_SUGGESTION = re.compile(r"^`{3,}suggestion:-(\d{1,9})\+(\d{1,9})", re.MULTILINE)
"""It replaces that many lines above and below the note's line, whichever lines were selected."""


def list_editors(event: ResourceLabelEvent, notes: Sequence[Note]) -> tuple[str, ...]:
    """Return who changed an issue's title or description after a label was applied."""
    editors = {
        get_login(note.author)
        for note in notes
        if note.system and _EDIT.match(note.body) and note.created_at >= event.created_at
    }
    return tuple(sorted(editors))


def has_approval(notes: Sequence[Note]) -> bool:
    """Return whether anyone has ever approved."""
    return any(_get_verdict(note) == "approved" for note in notes)


def build_reviews(
    notes: Sequence[Note], approvers: Collection[str], is_official: Callable[[str], bool]
) -> list[Review]:
    """Return a review for each verdict and each comment on a file, given the notes in order.

    A verdict has no text. The summary that a reviewer submits with it is an ordinary comment.

    `approvers` are the users whose approval still holds. The approval of anyone else was revoked,
    or reset by a push. It stays as a comment, and so does the request for changes that it settled.
    """
    settled_before = {
        get_login(note.author): index
        for index, note in enumerate(notes)
        if _get_verdict(note) == "approved"
    }
    reviews: list[Review] = []
    for index, note in enumerate(notes):
        author, verdict = get_login(note.author), _get_verdict(note)
        position = note.position if note.is_public_comment else None
        if verdict or position:
            is_settled = author not in approvers and index <= settled_before.get(author, -1)
            comments = (_convert_file_comment(note, position),) if position else ()
            reviews.append(
                Review(
                    id=str(note.id),
                    author=author,
                    state=verdict if verdict and not is_settled else "commented",
                    is_official=is_official(author),
                    comments=comments if is_official(author) else (),
                    created_ms=convert_time(note.created_at),
                )
            )
    return reviews


def _get_verdict(note: Note) -> _Verdict | None:
    return _STATE_BY_VERDICT.get(note.body) if note.system else None


def _convert_file_comment(note: Note, position: Position) -> ReviewComment:
    start = (position.line_range and position.line_range.start) or DiffLine()
    is_old = position.new_line is None and position.old_line is not None
    first = start.old_line if is_old else start.new_line
    last = position.old_line if is_old else position.new_line
    if last and (suggestion := _SUGGESTION.search(note.body)):
        first = max(1, last - int(suggestion[1]))
        last += int(suggestion[2])
    return ReviewComment(
        id=str(note.id),
        body=note.body,
        path=position.new_path or position.old_path or "",
        line=last,
        start_line=first if first and last and first < last else None,
        side="old" if is_old else "new",
        is_resolved=bool(note.resolved),
    )
