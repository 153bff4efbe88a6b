"""The text that results from all saves of a file, identical on devices that have the same saves."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from hashlib import sha256

from waggle.base.git.subprocess_git import MissingObjectError, TooLargeError
from waggle.core.files.known_versions import VersionStore, decompress_text
from waggle.core.files.textmerge.merge import MERGE_RULES_VERSION, Text, merge_text
from waggle.core.log.format.entry import Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.file_saves import StoredSave, list_file_saves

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


def merge_save_into_text(space: LocalSpace, text: Text, save: StoredSave) -> Text:
    """Return `text` with `save` merged in. Raises `UnreadableTextError`."""
    return merge_text(read_blob_text(space, save.base), text, read_blob_text(space, save.text))


def compute_merged_text(space: LocalSpace, store: VersionStore, path: str) -> Text:
    """Return the text that a file should have on this device.

    A save whose content has not arrived or is not text is skipped until it is readable. The cached
    result for the longest known prefix of saves is reused.
    """
    file_saves = list_file_saves(space.refresh_view(), path)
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


def replay_saves(space: LocalSpace, file_saves: Sequence[StoredSave]) -> Text:
    """Return the text that results from applying `file_saves` in order."""
    text: Text = None
    for save in file_saves:
        with suppress(UnreadableTextError):  # skipped for now, as in `compute_merged_text`
            text = merge_save_into_text(space, text, save)
    return text


def _hash_saves_cumulatively(file_saves: Sequence[StoredSave]) -> list[bytes]:
    """Return, for each save, a hash that identifies it together with all earlier saves."""
    hashes: list[bytes] = []
    digest = bytes([MERGE_RULES_VERSION])
    for save in file_saves:
        digest = sha256(digest + bytes.fromhex(save.id)).digest()
        hashes.append(digest)
    return hashes


def build_edit_draft(
    space: LocalSpace,
    make_body: Callable[..., Body],
    path: str,
    texts: Sequence[Text],
    key: str | None = None,
) -> Draft:
    """Return the entry for an edit from the first of `texts` to the second, with both attached."""
    named_texts = zip(("base", "text"), texts, strict=True)
    content = {name: text.encode() for name, text in named_texts if text is not None}
    oids = {name: space.objects.write_blob(data) for name, data in content.items()}
    return Draft(body=make_body(path=path, **oids), key=key, content=content)
