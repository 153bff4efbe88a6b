"""Infer which text a writer started from, and which of the texts read from disk are saves.

Editors do not report their base. It is taken to be the version that the file had on this device
within the last day that differs least from the writer's text. A version that came from another
device and was replaced before anyone read it does not qualify. A text that exactly equals an older
version is a stale copy that was written again, and changes nothing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Literal

from msgspec import Struct, structs

from waggle.core.files.textmerge.lines import compute_line_keys, is_edit_of, split_lines
from waggle.core.files.textmerge.merge import Text

DAY_S = 24 * 3600
UNDO_WINDOW_S = 120
"""How long the last save can be undone by writing the version before it."""
_EDITED_LINE_WEIGHT = 0.5
"""The weight of an edited line. An added or removed line weighs 1."""
_PAIRS_MAX = 100
ChangeKind = Literal["changed", "new", "deleted", "old copy", "undone", "stale", "cut"]
"""How a text came about.

`old copy` was edited from an older version. `stale` equals an older version and `cut` is truncated,
and those two are not saves.
"""


class FileVersion(Struct, frozen=True, dict=True):
    """A text that the file had on this device."""

    at: float
    """In seconds since the epoch."""
    text: Text
    was_seen: bool = True
    """Whether someone here could have started from it, because they wrote or read it."""

    @cached_property
    def line_keys(self) -> frozenset[tuple[str, str, int]]:
        """The keys of its non-empty lines."""
        lines, _ = split_lines(self.text or "")
        return frozenset(key for key in compute_line_keys(lines) if key[0])


class Reading(Struct, frozen=True):
    """A new text that was read from a file."""

    at: float
    text: Text
    was_read: bool = False
    """Whether anyone read the previous text, as far as the file system can tell."""


class TextChange(Struct, frozen=True):
    """A change that a writer made."""

    at: float
    base: Text
    text: Text
    kind: ChangeKind

    @property
    def should_publish(self) -> bool:
        """Whether it is published to all devices. If not, the newer lines are restored."""
        return self.kind not in {"stale", "cut"}


def infer_changes_and_extend_history(
    history: list[FileVersion], readings: Sequence[Reading]
) -> Iterator[TextChange]:
    """Yield the change that each reading represents, in order, and append them to `history`.

    A text that the next one merely extends was partially written and is not a change. Someone may
    have read it, so it can be a base, but only after its continuation has been added. Before that,
    no other device has its lines, and as a base they would count as deleted by everyone else.
    """
    partial_writes: list[FileVersion] = []
    for index, reading in enumerate(readings):
        text = reading.text
        if history and reading.was_read and not history[-1].was_seen:
            history[-1] = structs.replace(history[-1], was_seen=True)
        if index + 1 < len(readings) and _is_partial_write(text, readings[index + 1].text):
            if text:
                partial_writes.append(FileVersion(reading.at, text))
            continue
        last_text = history[-1].text if history else None
        if text != last_text:
            change = infer_change(history, reading)
            yield change
            if change.should_publish:
                history += [*partial_writes, FileVersion(reading.at, text)]
            else:
                history[-1:-1] = [*partial_writes, FileVersion(reading.at, text)]
        partial_writes = []


def _is_partial_write(text: Text, next_text: Text) -> bool:
    return not text or (next_text is not None and next_text.startswith(text))


def infer_change(history: Sequence[FileVersion], reading: Reading) -> TextChange:
    """Return the change that a reading represents, given the file's versions, oldest first."""
    text = reading.text
    at = reading.at
    last = history[-1] if history else FileVersion(at, None)
    if text is None:
        return TextChange(at, last.text, None, "deleted")
    if last.text and _is_truncated(last.text, text):
        return TextChange(at, text, text, "cut")
    recent = [version for version in history if at - version.at <= DAY_S or version is last]
    seen = [version for version in recent if version.was_seen]
    nearest = _find_nearest_version(seen or recent, text)
    if nearest is None:
        return TextChange(at, None, text, "new")
    if nearest.text != text:
        kind: ChangeKind = "changed" if nearest.text == last.text else "old copy"
        return TextChange(at, nearest.text, text, kind)
    if reading.was_read and _is_intentional_undo(history, FileVersion(at, text)):
        return TextChange(at, last.text, text, "undone")
    return TextChange(at, text, text, "stale")


def _is_truncated(last_text: str, text: str) -> bool:
    """Return whether a text is truncated: it is empty, or ends inside a previous line."""
    if not text.strip():
        return True
    tail = text.rpartition("\n")[2]
    if not tail or not last_text.endswith("\n"):
        return False
    return any(line.startswith(tail) and line != tail for line in last_text.splitlines())


def _find_nearest_version(history: Sequence[FileVersion], text: str) -> FileVersion | None:
    """Return the version with the fewest changed lines. Ties go to an equal, then the latest."""
    target = FileVersion(0, text)
    rows = [
        (len(version.line_keys ^ target.line_keys), version.text != text, -index, version)
        for index, version in enumerate(history)
        if version.text is not None
    ]
    best: FileVersion | None = None
    best_weight = (float("inf"), True, 0, 0)
    for distance, differs, order, version in sorted(rows, key=lambda row: row[:3]):
        if distance * _EDITED_LINE_WEIGHT / 2 > best_weight[0]:
            break  # even if all differences are edited lines, no further version can be nearer
        weight = (
            _compute_edit_distance(version, target, distance),
            differs,
            -_count_shared_tokens(version, target),
            order,
        )
        if weight < best_weight:
            best = version
            best_weight = weight
    return best


def _compute_edit_distance(first: FileVersion, second: FileVersion, distance: int) -> float:
    removed = first.line_keys - second.line_keys
    added = second.line_keys - first.line_keys
    if not removed or not added or len(removed) * len(added) >= _PAIRS_MAX:
        return distance
    # `distance` counts an edited line twice: as removed and as added.
    return distance - (2 - _EDITED_LINE_WEIGHT) * _count_edited_lines(removed, added)


def _count_shared_tokens(first: FileVersion, second: FileVersion) -> int:
    """Count the tokens common to the removed and the added lines. It only breaks ties."""
    removed = _count_tokens(first.line_keys - second.line_keys)
    added = _count_tokens(second.line_keys - first.line_keys)
    return (removed & added).total()


def _count_tokens(keys: frozenset[tuple[str, str, int]]) -> Counter[str]:
    tokens: Counter[str] = Counter()
    for line, _, _ in keys:
        tokens.update(line.split())
    return tokens


def _count_edited_lines(
    removed: frozenset[tuple[str, str, int]], added: frozenset[tuple[str, str, int]]
) -> int:
    unmatched = sorted(added)
    count = 0
    for key in sorted(removed):
        for added_key in unmatched:
            if is_edit_of(key[0], added_key[0]):
                unmatched.remove(added_key)
                count += 1
                break
    return count


def _is_intentional_undo(history: Sequence[FileVersion], restored: FileVersion) -> bool:
    """Return whether an older text was intended: it edits lines, or promptly undoes a save."""
    last = history[-1]
    removed = last.line_keys - restored.line_keys
    added = restored.line_keys - last.line_keys
    if _count_edited_lines(removed, added) == len(removed):
        return True
    for previous in reversed(history[:-1]):
        if previous.text != last.text:
            return previous.text == restored.text and restored.at - last.at <= UNDO_WINDOW_S
    return False
