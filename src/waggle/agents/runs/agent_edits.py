"""Agents' edits to their copies of shared files, which are applied together with a candidate.

A run gets copies of the files that git ignores. Their initial content is saved where the agent
cannot reach it, so its own changes can be identified however long it works.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import closing, suppress
from difflib import unified_diff
from functools import partial
from typing import TYPE_CHECKING

from waggle.base.utils.files import write_file
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.spelling import StoredNames
from waggle.core.files.disk import SharedFiles, UnshareableFileError, read_text_file
from waggle.core.files.known_versions import DB_FILE, VersionStore
from waggle.core.files.merged_text import UnreadableTextError, build_edit_draft, read_blob_text
from waggle.core.files.secret_lines import strip_secret_lines
from waggle.core.files.textmerge.merge import Text, merge_text
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft
from waggle.core.state.file_saves import (
    FileOffer,
    FileSave,
    has_candidate_file_edits,
    list_candidate_file_edits,
)
from waggle.core.votes import candidates

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace
    from waggle.isolation.worktree.run_dirs import Worktree

BASE_COPIES_DIR = "shared"
"""The subdirectory of a run that holds the shared files as they were when it started."""
OFFERS_MAX = 200
"""The number of shared files that one run can change."""
FileEdits = Mapping[str, tuple[Text, Text]]
"""For each path, the text at the start of a run and the text at its end."""


def save_base_copies(space: LocalSpace, worktree: Worktree) -> bool:
    """Copy a run's shared files before its agent starts, and return whether this call did so."""
    directory = os.path.join(worktree.run_dir, BASE_COPIES_DIR)
    if os.path.exists(directory) or not os.path.exists(os.path.join(space.store_dir, DB_FILE)):
        return False
    os.mkdir(directory)
    for path, text in _iter_file_texts(worktree.tree, _load_shared_paths(space)):
        _write_text(os.path.join(directory, path), text)
    return True


def merge_edits_into_run(space: LocalSpace, worktree: Worktree, candidate: str) -> None:
    """Merge an earlier candidate's shared-file edits into a run, before its agent starts."""
    files = SharedFiles(worktree.tree, worktree.tree)
    # Deletions come first, because a renamed file may have the same name on this disk.
    edits = sorted(_iter_candidate_edits(space, candidate), key=lambda edit: edit[1][1] is not None)
    for path, (base, text) in edits:
        if files.is_shadowed(path):
            continue
        full_path = os.path.join(worktree.tree, path)
        merged = merge_text(base, read_text_file(full_path), text)
        if merged is not None:
            _write_text(full_path, merged)
        elif os.path.exists(full_path):
            os.remove(full_path)


def _write_text(full_path: str, text: str) -> None:
    os.makedirs(os.path.dirname(full_path), exist_ok=True)
    write_file(full_path, text.encode())


def _iter_candidate_edits(
    space: LocalSpace, candidate: str
) -> Iterator[tuple[str, tuple[Text, Text]]]:
    """Yield a candidate's shared-file edits, as published by the device that produced it."""
    db = space.refresh_view()
    if not has_candidate_file_edits(db, candidate):
        return
    author = candidates.get_origin(db, candidate).author
    for file_offer in list_candidate_file_edits(db, candidate, get_writer_replica(author)):
        with suppress(UnreadableTextError):  # not here yet, or not text
            yield (
                file_offer.path,
                (read_blob_text(space, file_offer.base), read_blob_text(space, file_offer.text)),
            )


def _load_shared_paths(space: LocalSpace) -> list[str]:
    with closing(VersionStore(space.store_dir)) as store:
        return store.list_shared_paths()


def _iter_file_texts(root: str, shared_paths: list[str]) -> Iterator[tuple[str, str]]:
    files = SharedFiles(root, root)
    exact_paths = [path for path in shared_paths if not files.is_shadowed(path)]
    for path in sorted(files.list_files(exact_paths)):
        try:
            text = files.read(path)
        except UnshareableFileError:  # not text, or the agent replaced it with a symlink
            continue
        if text is not None:
            yield path, text


def collect_edits(
    space: LocalSpace, worktree: Worktree, committed_paths: Collection[str]
) -> FileEdits:
    """Return a run's edits to shared files, except for the files in its commit."""
    if not os.path.exists(os.path.join(space.store_dir, DB_FILE)):
        return {}
    shared_paths = _load_shared_paths(space)
    before = dict(_iter_file_texts(os.path.join(worktree.run_dir, BASE_COPIES_DIR), shared_paths))
    after = dict(_iter_file_texts(worktree.tree, shared_paths))
    names = StoredNames(worktree.tree)
    deleted = [path for path in before.keys() - after if not names.has_exact_path(path)]
    texts = {path: (before.get(path), after.get(path)) for path in sorted([*after, *deleted])}
    edits = [
        (path, pair)
        for path, pair in texts.items()
        if pair[0] != pair[1] and path not in committed_paths
    ]
    return dict(edits[:OFFERS_MAX])


def publish_edits(space: LocalSpace, edits: FileEdits, candidate: str, by: Agent) -> None:
    """Log the edits that belong to a candidate. Raises like `LocalSpace.append_all`."""
    space.append_all(
        [
            _build_redacted_draft(space, partial(FileOffer, candidate=candidate), path, texts)
            for path, texts in edits.items()
        ],
        by,
    )


def format_edits_diff(space: LocalSpace, candidate: str) -> str:
    """Return a candidate's shared-file edits as a unified diff."""
    lines: list[str] = []
    for path, texts in _iter_candidate_edits(space, candidate):
        old, new = ((text or "").splitlines() for text in texts)
        lines += unified_diff(old, new, f"a/{path}", f"b/{path}", lineterm="")
    return "".join(f"{line}\n" for line in lines)


def apply_or_revert_edits(
    space: LocalSpace, candidate: str, by: Agent, *, revert: bool
) -> list[str]:
    """Save a candidate's shared-file edits, or revert them, and return their paths.

    Raises like `LocalSpace.append_all`.
    """
    edits = dict(_iter_candidate_edits(space, candidate))
    if edits:
        drafts = [
            _build_redacted_draft(space, FileSave, path, texts[::-1] if revert else texts)
            for path, texts in edits.items()
        ]
        space.append_all(drafts, by)
    return [*edits]


def _build_redacted_draft(
    space: LocalSpace, make_body: Callable[..., Body], path: str, texts: tuple[Text, Text]
) -> Draft:
    """Return the draft entry for a shared-file edit, without lines that look like secrets."""
    find_secrets = partial(space.scan_for_secrets, place=path)
    redacted = [strip_secret_lines(text, find_secrets) for text in texts]
    return build_edit_draft(space, make_body, path, redacted)
