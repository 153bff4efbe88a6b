"""Agents' edits to shared files in the log: offering them, and saving or reverting them once."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from difflib import unified_diff
from functools import partial
from hashlib import sha256

from msgspec import Struct

from waggle.agents.records.file_drafts import FileDraft, StoredEdit
from waggle.base.errors import WaggleError
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import format_truncated_list
from waggle.core.files.merged_text import UnreadableTextError, build_edit_draft, read_blob_text
from waggle.core.files.secret_lines import strip_secret_lines
from waggle.core.files.textmerge.merge import Text, merge_text
from waggle.core.log.format.entry import DEVICE_CHARS, Agent, Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.file_saves import (
    FileOffer,
    FileSave,
    find_older_version_save,
    has_candidate_file_edits,
    list_candidate_file_edits,
    list_step_saves,
)
from waggle.core.votes import candidates

PATHS_SHOWN_MAX = 5
FileEdits = Mapping[str, tuple[Text, Text]]
"""For each path, the text at the start of a run and the text at its end."""


def format_edited_paths(paths: Sequence[str]) -> str:
    """Return the first few of `paths` for a message."""
    return format_truncated_list(paths, PATHS_SHOWN_MAX)


# --- Reading -------------------------------------------------------------------------------------


def list_offers(view: ViewSnapshot, candidate: str) -> list[FileOffer]:
    """Return the edits of `candidate`, as published by the device that produced it."""
    if not has_candidate_file_edits(view.db, candidate):
        return []
    author = candidates.get_origin(view.db, candidate).author
    return list_candidate_file_edits(view.db, candidate, get_writer_replica(author))


def read_candidate_edits(space: LocalSpace, candidate: str) -> FileEdits:
    """Return the edits of `candidate`. Raise `not_found` if their texts are unreadable."""
    view = space.read_snapshot()
    offers = list_offers(view, candidate)
    if not offers:
        return {}
    author = candidates.get_origin(view.db, candidate).author
    return read_edits(space, offers, get_writer_replica(author))


def read_edits(
    space: LocalSpace, offers: Sequence[FileOffer | FileDraft | StoredEdit], replica: str
) -> FileEdits:
    """Return the texts of the `offers` of `replica`. Raise `not_found` if they are unreadable."""
    device = replica[:DEVICE_CHARS]
    try:
        return {
            offer.path: _read_texts(space, offer) for offer in offers if offer.base != offer.text
        }
    except UnreadableTextError as error:
        raise WaggleError(
            "not_found",
            "the text of the edits to shared files has not arrived on this device, or is not "
            "readable",
            f"Run `waggle sync` on device {device}, and then here.",
        ) from error


def _read_texts(space: LocalSpace, offer: FileOffer | FileDraft | StoredEdit) -> tuple[Text, Text]:
    return read_blob_text(space, offer.base), read_blob_text(space, offer.text)


def format_edits_diff(space: LocalSpace, candidate: str) -> str:
    """Return a candidate's shared-file edits as a unified diff."""
    lines: list[str] = []
    for offer in list_offers(space.read_snapshot(), candidate):
        with suppress(UnreadableTextError):  # not here yet, or not text
            old, new = ((text or "").splitlines() for text in _read_texts(space, offer))
            lines += unified_diff(old, new, f"a/{offer.path}", f"b/{offer.path}", lineterm="")
    return "".join(f"{line}\n" for line in lines)


# --- Offering ------------------------------------------------------------------------------------


def publish_edits(space: LocalSpace, edits: FileEdits, candidate: str, by: Agent) -> None:
    """Log the edits that belong to `candidate`, once. Raises like `LocalSpace.append_all`."""
    make_offer = partial(FileOffer, candidate=candidate)
    space.append_all(_build_redacted_drafts(space, make_offer, edits, f"offer/{candidate}"), by)


def combine_edits(space: LocalSpace, parts: Sequence[str]) -> FileEdits:
    """Return the edits of all the candidates `parts`. Raises like `read_candidate_edits`."""
    combined: dict[str, tuple[Text, Text]] = {}
    for part in parts:
        for path, (base, text) in read_unapplied_edits(space, part).items():
            first_base, earlier_text = combined.get(path, (base, base))
            combined[path] = first_base, merge_text(base, earlier_text, text)
    return combined


def read_unapplied_edits(space: LocalSpace, candidate: str) -> FileEdits:
    """Return the edits that a successor of `candidate` inherits. Raises as `read_candidate_edits`.

    Applying them under a second name could bring back lines that were deleted since the first.
    """
    if read_edit_state(space.read_snapshot(), candidate).is_applied:
        return {}
    return read_candidate_edits(space, candidate)


def _build_redacted_drafts(
    space: LocalSpace, make_body: Callable[..., Body], edits: FileEdits, key_prefix: str
) -> list[Draft]:
    """Return the entries for `edits`, without lines that look like secrets."""
    drafts = []
    for path, texts in edits.items():
        find_secrets = partial(space.scan_for_secrets, place=path)
        redacted = [strip_secret_lines(text, find_secrets) for text in texts]
        key = "file-" + sha256(f"{key_prefix}/{path}".encode()).hexdigest()[:32]
        drafts.append(build_edit_draft(space, make_body, path, redacted, key))
    return drafts


# --- Saving and reverting ------------------------------------------------------------------------


class EditState(Struct, frozen=True, kw_only=True):
    """How often a candidate's edits have been saved and reverted, on any device."""

    steps: int = 0
    changed_at: int = 0
    """The timestamp of the last step, or 0 if an earlier version took it."""
    may_be_undone: bool = False
    """Whether an earlier version saved them, and then saved the opposite."""

    @property
    def is_applied(self) -> bool:
        return self.steps % 2 == 1


def read_edit_state(view: ViewSnapshot, candidate: str) -> EditState:
    """Return what has become of the edits of `candidate`."""
    state = EditState()
    if _find_step_time(view, candidate, 0) is None:
        state = _read_state_of_older_version(view, candidate)
    while changed_at := _find_step_time(view, candidate, state.steps):
        state = EditState(steps=state.steps + 1, changed_at=changed_at)
    return state


def _find_step_time(view: ViewSnapshot, candidate: str, step: int) -> int | None:
    """Return when a device that may decide took `step` for `candidate`, or None if none has."""
    saves = list_step_saves(view.db, candidate, step)
    return max((at for replica, at in saves if view.may_decide(replica)), default=None)


def _read_state_of_older_version(view: ViewSnapshot, candidate: str) -> EditState:
    """Recognize the saves of an earlier version by their texts."""
    offers = list_offers(view, candidate)
    if not offers:
        return EditState()
    published_at = candidates.get_origin(view.db, candidate).at
    may_be_undone = True
    for offer in offers:
        find_save = partial(find_older_version_save, view.db, offer.path)
        saved_at = find_save((offer.base, offer.text), published_at)
        if saved_at is None:
            return EditState()
        if find_save((offer.text, offer.base), saved_at) is None:
            may_be_undone = False
    return EditState(steps=1, may_be_undone=may_be_undone)


def take_edit_step(space: LocalSpace, candidate: str, step: int, by: Agent) -> list[str]:
    """Save the edits of `candidate` in an even `step`, or revert them, and return their paths.

    Raises like `read_candidate_edits` and `LocalSpace.append_all`.
    """
    edits = read_candidate_edits(space, candidate)
    if step % 2:
        edits = {path: (text, base) for path, (base, text) in edits.items()}
    make_save = partial(FileSave, candidate=candidate, step=step)
    # With these keys, a second process on this device adds nothing.
    drafts = _build_redacted_drafts(space, make_save, edits, f"save/{candidate}/{step}")
    space.append_all(drafts, by)
    return list(edits)
