"""The checkpoint of a run's unfinished edits to shared files, for whoever continues its work.

The log is permanent, and an agent may yet remove what it has written. So the texts are in a commit
that only checkpoint refs reach. It is apart from the checkpoint of the working tree, because that
commit can become a candidate.
"""

from __future__ import annotations

from functools import partial

import msgspec

from waggle.agents.records.file_drafts import (
    FileCheckpoint,
    StoredEdit,
    list_edit_commits,
    list_latest_drafts,
)
from waggle.agents.records.runs import get_checkpoint_ref
from waggle.agents.runs.edit_offers import FileEdits, read_edits
from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.private_refs import delete_private_ref
from waggle.base.git.subprocess_git import MissingObjectError, TooLargeError
from waggle.base.utils.parsing import decode_json
from waggle.core.files.secret_lines import strip_secret_lines
from waggle.core.files.textmerge.merge import Text
from waggle.core.log.format.entry import DEVICE_CHARS, Agent
from waggle.core.log.space import Draft, LocalSpace

_INDEX_FILE = "edits.json"
"""The list of the edits. The commit's other files are their texts, each named by its blob's id."""
_AUTHOR = b"candidate <candidate@waggle.invalid> 0 +0000"


def save_run_edits(space: LocalSpace, edits: FileEdits, task: str, run: str, by: Agent) -> None:
    """Replace the checkpoint of `run` with `edits`, without lines that look like secrets."""
    commit = None
    if edits:
        commit = _write_commit(space, _redact(space, edits))
        space.objects.refs.set_ref(_get_ref(space, task, run), commit)
    else:
        drop_run_edits(space, task, run)
    space.append(Draft(body=FileCheckpoint(task=task, run=run, commit=commit)), by)


def drop_run_edits(space: LocalSpace, task: str, run: str) -> None:
    """Delete the checkpoint of the edits of the local `run`."""
    delete_private_ref(space.objects.refs, _get_ref(space, task, run))


def read_run_edits(space: LocalSpace, task: str, run: str, replica: str) -> FileEdits | None:
    """Return the latest edits of a `run` on a trusted device, or None if it has recorded none.

    Raise `not_found` if they are not on this device.
    """
    view = space.read_snapshot()
    if not view.is_active(replica):
        return None
    commits = list_edit_commits(view.db, task, run, replica)
    if not commits:
        drafts = list_latest_drafts(view.db, task, run, replica)  # an earlier version's
        return read_edits(space, drafts, replica) if drafts else None
    if commits[0] is None:
        return {}
    # A killed worker has logged later checkpoints than it has pushed.
    for commit in commits:
        if commit and space.objects.is_object_readable(commit):
            return _read_commit(space, commit, replica)
    raise _build_missing_error(replica)


def has_possible_secret(space: LocalSpace, commit: str) -> bool:
    """Return whether the edits in the local `commit` cannot be shown to pass the scan now."""
    try:
        edits = _read_commit(space, commit, space.replica)
    except WaggleError:  # what cannot be scanned must stay on this device
        return True
    return _redact(space, edits) != edits


def _get_ref(space: LocalSpace, task: str, run: str) -> str:
    return get_checkpoint_ref(space.name, task, f"{run}.files")


def _redact(space: LocalSpace, edits: FileEdits) -> FileEdits:
    redacted = {}
    for path, (base, text) in edits.items():
        find_secrets = partial(space.scan_for_secrets, place=path)
        redacted[path] = (
            strip_secret_lines(base, find_secrets),
            strip_secret_lines(text, find_secrets),
        )
    return redacted


def _write_commit(space: LocalSpace, edits: FileEdits) -> str:
    files: dict[str, bytes] = {}

    def add_text(text: Text) -> str | None:
        if text is None:
            return None
        blob = space.objects.write_blob(text.encode())
        files[blob] = text.encode()
        return blob

    index = [
        StoredEdit(path=path, base=add_text(base), text=add_text(text))
        for path, (base, text) in edits.items()
    ]
    files[_INDEX_FILE] = msgspec.json.encode(index)
    tree = space.objects.write_tree(files)
    commit = space.objects.write_commit(
        encode_commit(tree=tree, parents=(), author=_AUTHOR, text="edits to shared files\n")
    )
    space.objects.fsync_objects()
    return commit


def _read_commit(space: LocalSpace, commit: str, replica: str) -> FileEdits:
    try:
        index = decode_json(space.objects.read_file(commit, _INDEX_FILE), list[StoredEdit])
    except (MissingObjectError, TooLargeError, msgspec.DecodeError) as error:
        raise _build_missing_error(replica) from error
    return read_edits(space, index, replica)


def _build_missing_error(replica: str) -> WaggleError:
    device = replica[:DEVICE_CHARS]
    return WaggleError(
        "not_found",
        "the saved copy of the edits to shared files was deleted, is unreadable, or has not "
        f"arrived from device {device}",
        f"If the task is not finished yet, run `waggle sync` on device {device}.",
    )
