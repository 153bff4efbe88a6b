"""Infer which text a writer started from, and which of the texts read from disk are saves.

Editors do not report their base. It is taken to be the version that the file had on this device
within the last day that differs least from the writer's text. A version that came from another
device and was replaced before anyone read it does not qualify. A text that exactly equals an older
version is a stale copy that was written again, and changes nothing.

That is a guess, so a change names the lines that it removes although its writer may not have seen
them. In a stamped file, nothing is removed on a guess: only the lines of the version that the
writer's stamp names can go.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal

from msgspec import Struct, structs

from waggle.core.files.textmerge.lines import Key, remove_lines
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.textmerge.seen_lines import find_possibly_unseen_lines
from waggle.core.files.textmerge.stamp import can_hold_stamp, compute_stamp, format_stamp
from waggle.core.files.textmerge.versions import (
    FileVersion,
    compare_versions,
    count_edited_lines,
    find_lost_lines,
    find_nearest_version,
    find_removed_lines,
    map_lines_to_continuations,
)

DAY_S = 24 * 3600
UNDO_WINDOW_S = 120
"""How long the last save can be undone by writing the version before it."""
THINKING_WINDOW_S = 300
"""How long after a version was replaced an agent that had read it may still be about to write."""
_COINCIDENCES_MAX = 2
"""How many equal lines two writers are expected to add independently, beside their own."""
ChangeKind = Literal["changed", "new", "deleted", "old copy", "undone", "stale", "cut"]
"""How a text came about.

`old copy` was edited from an older version. `stale` equals an older version and `cut` is truncated,
and those two are not saves.
"""


class Reading(Struct, frozen=True):
    """A new text that was read from a file."""

    at: float
    text: Text
    was_read: bool = False
    """Whether anyone read the previous text, as far as the file system can tell."""
    stamp: str = ""
    """The stamp that was split off the text, if any."""


class TextChange(Struct, frozen=True):
    """A change that a writer made."""

    at: float
    base: Text
    text: Text
    kind: ChangeKind
    guessed: frozenset[Key] = frozenset()
    """The lines of `base` that it removes although its writer may not have seen them."""
    kept: frozenset[Key] = frozenset()
    """The lines that it leaves in the file although its writer may have meant to remove them."""

    @property
    def should_publish(self) -> bool:
        """Whether it is published to all devices. If not, the newer lines are restored."""
        return self.kind not in {"stale", "cut"}


def infer_changes_and_extend_history(
    history: list[FileVersion],
    readings: Sequence[Reading],
    *,
    is_stamped: bool = False,
    is_default: bool = False,
) -> Iterator[TextChange]:
    """Yield the change that each reading represents, in order, and append them to `history`.

    A text that the next one merely extends was partially written and is not a change. Someone may
    have read it, so it can be a base, but only after its continuation has been added. Before that,
    no other device has its lines, and as a base they would count as deleted by everyone else.

    `is_default` says that the file `is_stamped` although nobody has asked for that.
    """
    partial_writes: list[FileVersion] = []
    for index, reading in enumerate(readings):
        version = FileVersion(reading.at, reading.text, stamp=reading.stamp)
        if history and reading.was_read and not history[-1].was_seen:
            history[-1] = structs.replace(history[-1], was_seen=True)
        if index + 1 < len(readings) and _is_partial_write(reading, readings[index + 1]):
            if reading.text:
                partial_writes.append(version)
            continue
        last = history[-1] if history else FileVersion(0, None)
        if (reading.text, reading.stamp) != (last.text, last.stamp):
            goes_by_stamp = is_stamped and not (is_default and _ignores_stamps(history, reading))
            change = infer_change(history, reading, is_stamped=goes_by_stamp)
            yield change
            if change.should_publish:
                history += [*partial_writes, structs.replace(version, text=change.text)]
            else:
                history[-1:-1] = [*partial_writes, version]
        partial_writes = []


def _ignores_stamps(history: Sequence[FileVersion], reading: Reading) -> bool:
    """Return whether a write is to be read as in a file without a stamp.

    A program such as `date > BEAT.md` never keeps a stamp. If its writes could only add lines,
    a stamp that nobody has asked for would make the file grow forever.
    """
    if reading.stamp or not history:
        return False
    last = history[-1]
    if reading.text is None or not can_hold_stamp(last.text):
        return True
    has_writer_kept_stamp = any(
        version.stamp and not _has_own_stamp(version) for version in history
    )
    # A much shorter text is what an agent writes when it finds that the file has vanished.
    is_much_shorter = 2 * len(FileVersion(reading.at, reading.text).line_keys) <= len(
        last.line_keys
    )
    return not (has_writer_kept_stamp or is_much_shorter)


def _is_partial_write(reading: Reading, next_reading: Reading) -> bool:
    text = reading.text
    if reading.stamp and (not text or text.endswith("\n")):
        return False  # its writer got as far as the stamp
    return not text or (next_reading.text is not None and next_reading.text.startswith(text))


def infer_change(
    history: Sequence[FileVersion], reading: Reading, *, is_stamped: bool = False
) -> TextChange:
    """Return the change that a reading represents, given the file's versions, oldest first."""
    last = history[-1] if history else FileVersion(reading.at, None)
    if reading.text is None:
        # Removing a file carries no stamp, so nothing shows which of its lines were seen.
        guessed = last.line_keys if is_stamped else frozenset()
        return TextChange(reading.at, last.text, None, "deleted", guessed=guessed)
    written = FileVersion(reading.at, reading.text, stamp=reading.stamp)
    if not reading.stamp and _is_truncated(last, reading.text):
        return _infer_truncated_change(history, written)
    if is_stamped:
        return _infer_stamped_change(history, written)
    return _guess_change(history, written, was_read=reading.was_read)


def _is_truncated(last: FileVersion, text: str) -> bool:
    """Return whether a text is truncated: it is empty, or ends inside a previous line."""
    if not last.text:
        return False
    if not text.strip():
        return True
    tail = text.rpartition("\n")[2]
    if not tail or not last.text.endswith("\n"):
        return False
    if last.stamp and format_stamp(last.stamp).startswith(tail):
        return True
    return any(line.startswith(tail) and line != tail for line in last.text.splitlines())


def _infer_truncated_change(history: Sequence[FileVersion], written: FileVersion) -> TextChange:
    """Return what a truncated text adds in its complete lines. It removes nothing."""
    text = written.text or ""
    complete = FileVersion(written.at, text[: text.rfind("\n") + 1])
    if not _has_new_lines(history, complete):
        return TextChange(written.at, text, text, "cut")
    return _infer_additions(history, complete)


def _has_new_lines(history: Sequence[FileVersion], written: FileVersion) -> bool:
    """Return whether `written` has a line that the file has never had."""
    return bool(written.line_keys.difference(*(version.line_keys for version in history)))


# --- With a stamp --------------------------------------------------------------------------------


def _infer_stamped_change(history: Sequence[FileVersion], written: FileVersion) -> TextChange:
    """Return a change that removes only lines of the version that the writer's stamp names."""
    # A writer may have started from another writer's text, before its stamp was renewed.
    candidates = [version for version in history if version.stamp == written.stamp]
    named = next(filter(_has_own_stamp, candidates), None)
    if named is None:
        return _infer_additions(history, written)
    # This guess only keeps the writer's old lines from being added again. It removes nothing.
    nearest = find_nearest_version(candidates, written) or named
    if nearest.text == written.text:
        return TextChange(written.at, written.text, written.text, "stale")
    unproven = find_removed_lines(nearest, written) - named.line_keys
    base = named if unproven else nearest
    return TextChange(written.at, base.text, written.text, "changed", kept=unproven)


def _has_own_stamp(version: FileVersion) -> bool:
    return bool(version.stamp) and version.stamp == compute_stamp(version.text or "")


def _find_likely_base(history: Sequence[FileVersion], written: FileVersion) -> FileVersion:
    """Return the version whose lines a text that can only add is not taken to add again."""
    last = history[-1] if history else FileVersion(written.at, None)
    nearest = find_nearest_version(history, written)
    if nearest is None or last.text is None or nearest.text == written.text:
        return last
    # A text that lacks most of that version was not made from it, and means each of its lines.
    if 2 * len(nearest.line_keys & written.line_keys) < len(nearest.line_keys):
        return last
    return nearest


def _infer_additions(history: Sequence[FileVersion], written: FileVersion) -> TextChange:
    """Return a change that adds the new lines of `written` and removes nothing."""
    base = _find_likely_base(history, written)
    if base.text is None:
        return TextChange(written.at, None, written.text, "new")
    kept = find_removed_lines(base, written)
    base_text = base.text
    if kept:
        base_text = remove_lines(base_text, kept)
    return TextChange(written.at, base_text, written.text, "changed", kept=kept)


# --- Without a stamp -----------------------------------------------------------------------------


def _guess_change(
    history: Sequence[FileVersion], written: FileVersion, *, was_read: bool
) -> TextChange:
    """Return the change from the version that is nearest to `written`."""
    at = written.at
    text = written.text
    nearest = find_nearest_version(_list_possible_bases(history, at - DAY_S), written)
    if nearest is None:
        return TextChange(at, None, text, "new")
    last = history[-1]
    if nearest.text == text:
        if not was_read or not _is_intentional_undo(history, written):
            return TextChange(at, text, text, "stale")
        unseen = find_possibly_unseen_lines(history, written, find_lost_lines(last, written))
        return TextChange(at, last.text, text, "undone", guessed=frozenset(unseen))
    lost = find_lost_lines(nearest, written)
    unseen = find_possibly_unseen_lines(history, written, lost)
    likely_unseen = {key for key, count in unseen.items() if count <= _COINCIDENCES_MAX}
    # Someone who types with autosave continues a line, and does not want its fragments back.
    continued = map_lines_to_continuations(likely_unseen, written.line_keys - nearest.line_keys)
    if likely_unseen.difference(continued) and (
        extended := _find_extended_version(history, written)
    ):
        return TextChange(at, extended.text, text, "old copy", kept=lost)
    kind: ChangeKind = "changed" if nearest.text == last.text else "old copy"
    return TextChange(at, nearest.text, text, kind, guessed=frozenset(unseen))


def list_versions_since(history: Sequence[FileVersion], since: float) -> Sequence[FileVersion]:
    """Return the versions that were still current at the time `since`, or later."""
    for index, version in enumerate(history):
        if version.at >= since:
            return history[max(index - 1, 0) :]
    return history[-1:]


def _list_possible_bases(history: Sequence[FileVersion], since: float) -> Sequence[FileVersion]:
    recent = list_versions_since(history, since)
    return [version for version in recent if version.was_seen] or recent


def _find_extended_version(
    history: Sequence[FileVersion], written: FileVersion
) -> FileVersion | None:
    """Return the largest version of the last few minutes to which `written` only adds."""
    if not _has_new_lines(history, written):
        return None
    # An empty version would make an addition of every text, even of a file that is overwritten.
    extended = [
        version
        for version in _list_possible_bases(history, written.at - THINKING_WINDOW_S)
        if version.line_keys and not find_removed_lines(version, written)
    ]
    return find_nearest_version(extended, written)


def _is_intentional_undo(history: Sequence[FileVersion], restored: FileVersion) -> bool:
    """Return whether an older text was intended: it edits lines, or promptly undoes a save."""
    last = history[-1]
    difference = compare_versions(last, restored)
    if count_edited_lines(difference) == len(difference.removed):
        return True
    for previous in reversed(history[:-1]):
        if previous.text != last.text:
            return previous.text == restored.text and restored.at - last.at <= UNDO_WINDOW_S
    return False
