"""The text that results from all saves of a file, identical on devices that have the same saves."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from hashlib import sha256

from msgspec import structs

from waggle.base.git.subprocess_git import MissingObjectError, TooLargeError
from waggle.core.files.known_versions import VersionStore, decompress_text
from waggle.core.files.textmerge.lines import Key, compute_line_keys, split_lines
from waggle.core.files.textmerge.merge import MERGE_RULES_VERSION, Text, merge_text
from waggle.core.files.textmerge.stamp import remove_stamps
from waggle.core.log.format.entry import Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.file_modes import ReplayableSave, list_replayable_saves, load_stamp_history
from waggle.core.state.file_saves import GUESSED_LINES_MAX, FileSave

TEXT_BYTES_MAX = 256 * 1024


class UnreadableTextError(Exception):
    """A save's content has not arrived yet, or is not text."""


def read_blob_text(space: LocalSpace, oid: str | None) -> Text:
    """Return the text of the blob `oid`. Raises `UnreadableTextError`."""
    if oid is None:
        return None
    try:
        kind, data = space.objects.read_object(oid, TEXT_BYTES_MAX)
        if kind != "blob":
            raise UnreadableTextError(oid)
        return data.decode()
    except (MissingObjectError, TooLargeError, UnicodeDecodeError) as error:
        raise UnreadableTextError(oid) from error


def read_save_texts(space: LocalSpace, save: ReplayableSave) -> tuple[Text, Text]:
    """Return the base and the text of `save`, without stamps. Raises `UnreadableTextError`."""
    base = read_blob_text(space, save.base)
    text = read_blob_text(space, save.text)
    if save.may_hold_stamps:
        return remove_stamps(base), remove_stamps(text)
    return base, text


def merge_save_into_text(space: LocalSpace, text: Text, save: ReplayableSave) -> Text:
    """Return `text` with `save` merged in. Raises `UnreadableTextError`."""
    base, saved = read_save_texts(space, save)
    return merge_text(base, text, saved, save.merge_rules)


def compute_merged_text(space: LocalSpace, store: VersionStore, path: str) -> Text:
    """Return the text that results from all saves of a file, without a stamp."""
    return merge_saves(space, store, path, list_replayable_saves(space.refresh_view(), path))


def merge_saves(
    space: LocalSpace, store: VersionStore, path: str, file_saves: Sequence[ReplayableSave]
) -> Text:
    """Return the text that results from `file_saves`, which are the first saves of a file.

    A save whose content has not arrived or is not text is skipped until it is readable. The cached
    result for the longest known prefix of saves is reused.
    """
    prefix_hashes = _hash_saves_cumulatively(file_saves)
    cached = store.load_merge_cache(path)
    start = 0
    text: Text = None
    for count in range(len(file_saves), 0, -1):
        if prefix_hashes[count - 1] in cached:
            start = count
            text = decompress_text(cached[prefix_hashes[count - 1]])
            break
    is_complete = True
    for save, prefix_hash in zip(file_saves[start:], prefix_hashes[start:], strict=True):
        try:
            text = merge_save_into_text(space, text, save)
        except UnreadableTextError:
            is_complete = False
        if is_complete:
            store.cache_merged_text(path, prefix_hash, text)
    return text


def replay_saves(space: LocalSpace, file_saves: Sequence[ReplayableSave]) -> Text:
    """Return the text that results from applying `file_saves` in order."""
    text: Text = None
    for save in file_saves:
        with suppress(UnreadableTextError):  # skipped for now, as in `merge_saves`
            text = merge_save_into_text(space, text, save)
    return text


def _hash_saves_cumulatively(file_saves: Sequence[ReplayableSave]) -> list[bytes]:
    """Return, for each save, a hash that identifies it together with all earlier saves."""
    hashes: list[bytes] = []
    digest = bytes([MERGE_RULES_VERSION])
    for save in file_saves:
        digest = sha256(digest + bytes.fromhex(save.id) + bytes([save.may_hold_stamps])).digest()
        hashes.append(digest)
    return hashes


def remove_file_stamps(space: LocalSpace, path: str, text: Text) -> Text:
    """Return a copy of the shared file `path` without its stamps, if it ever had any."""
    if load_stamp_history(space.refresh_view(), path).may_hold_stamps:
        return remove_stamps(text)
    return text


def build_edit_draft(
    space: LocalSpace,
    make_body: Callable[..., Body],
    path: str,
    texts: Sequence[Text],
    key: str | None = None,
) -> Draft:
    """Return the entry for an edit from the first of `texts` to the second, with both attached."""
    content = {}
    for name, text in zip(("base", "text"), texts, strict=True):
        stored_text = remove_file_stamps(space, path, text)
        if stored_text is not None:
            content[name] = stored_text.encode()
    oids = {name: space.objects.write_blob(data) for name, data in content.items()}
    body = make_body(path=path, **oids)
    if isinstance(body, FileSave):
        body = structs.replace(body, rules=MERGE_RULES_VERSION)
    return Draft(body=body, key=key, content=content)


def number_guessed_lines(base: Text, guessed: Collection[Key]) -> tuple[int, ...]:
    """Return the numbers of the `guessed` lines in `base`, as a save records them."""
    if not guessed:
        return ()
    keys = compute_line_keys(split_lines(base or "")[0])
    numbers = [number for number, key in enumerate(keys, 1) if key in guessed]
    return tuple(numbers[:GUESSED_LINES_MAX])
