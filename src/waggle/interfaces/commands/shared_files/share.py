"""The `share` and `files` commands, for ordinary files that several devices edit."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from typing import Annotated

from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_epoch_ms,
    format_timestamp,
    format_truncated_list,
    sanitize_line,
    shorten_id,
)
from waggle.core.files.disk import (
    SharedFiles,
    find_shared_root,
)
from waggle.core.files.history import (
    find_concurrent_edits,
    list_changed_lines,
    read_version,
)
from waggle.core.files.known_versions import VersionStore
from waggle.core.files.merged_text import (
    build_edit_draft,
    compute_merged_text,
)
from waggle.core.files.path_rules import require_shareable, resolve_shared_path
from waggle.core.files.watcher import require_main_worktree
from waggle.core.log.journal.wakeup import is_daemon_running
from waggle.core.state.file_saves import FileSave, StoredSave, list_file_saves, list_saved_paths
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context, Durable
from waggle.interfaces.commands.operation import LimitOpt, arg, operation, opt
from waggle.interfaces.commands.shared_files.scan import sync_shared_files

FileArg = Annotated[str, arg("FILE", "a shared file")]
MAX_ROWS_SHOWN = 20


class SharedItems(Model, frozen=True, kw_only=True):
    """The paths that this device shares."""

    items: tuple[str, ...]
    node: bool
    """Whether a sync daemon is watching them."""
    empty: tuple[str, ...] = ()
    """The paths that were just shared but hold no file to share yet."""


def _format_shared_items(result: SharedItems) -> Iterator[str]:
    yield (
        f"shared: {format_truncated_list(result.items, 9)}"
        if result.items
        else "no files are shared on this device"
    )
    for path in result.empty:
        yield f"note: there is no .md or .txt file at {sanitize_line(path)} yet"
    if result.items and not result.node:
        yield (
            "Run `waggle up` to watch them. Otherwise `waggle sync` and `waggle files` pick up "
            "changes."
        )


@operation(
    "share",
    example="waggle share MEMORY.md notes/",
    show=_format_shared_items,
    race_refusal="only the user who started the race decides what leaves this device",
)
def share(
    context: Context,
    paths: Annotated[
        tuple[str, ...], arg("[PATH]...", ".md and .txt files, or directories of them")
    ] = (),
    *,
    claude: Annotated[bool, opt("also share Claude Code's memory for this repository")] = False,
    stop: Annotated[bool, opt("stop sharing the paths, but keep the files")] = False,
) -> SharedItems:
    """Share text files between devices.

    Edits are merged line by line, so writing a file changes only the lines that were edited, on all
    devices.
    """
    if context.space_name != DEFAULT_SPACE:
        raise WaggleError(
            "invalid", "files can only be shared in the space main", "Omit `--space`."
        )
    if claude:
        from waggle.interfaces.commands.shared_files import claude_memory
        from waggle.isolation.onboarding.claude_memory import MEMORY_DIR

        paths = (*paths, os.path.join(context.repository.work_tree or "", MEMORY_DIR))
    relative_paths = [_to_work_tree_path(context, path) for path in paths]
    for path in () if stop else relative_paths:
        require_shareable(context.repository, path, context.environ)
    if claude:
        claude_memory.require_compatible_settings(context.repository)
    if claude and not stop:
        claude_memory.start_sharing(context.repository, context.environ)
    with closing(VersionStore(context.space.store_dir)) as known_texts:
        for path in relative_paths:
            if not stop:
                known_texts.add_shared_path(path)
            elif not known_texts.remove_shared_path(path):
                raise WaggleError(
                    "not_found",
                    f"{path} is not shared",
                    "Run `waggle files` to list the shared files.",
                )
        items = known_texts.list_shared_paths()
    if claude and stop:
        claude_memory.stop_sharing(context.repository, context.environ)
    sync_shared_files(context, wait_until_stable=True)
    disk = SharedFiles(context.repository.work_tree or "", context.space.store_dir)
    return SharedItems(
        items=tuple(items),
        node=is_daemon_running(context.space.store_dir),
        empty=() if stop else tuple(path for path in relative_paths if not disk.list_files([path])),
    )


def _to_work_tree_path(context: Context, path: str) -> str:
    """Return `path` relative to the working tree's root; raise `invalid`."""
    require_main_worktree(context.repository)
    root = context.repository.work_tree
    if root is None or context.cwd_repository.work_tree != root:
        raise WaggleError(
            "invalid",
            "files can only be shared from the main working tree",
            "Run the command there.",
        )
    return resolve_shared_path(root, context.cwd, path)


class FileRow(Model, frozen=True, kw_only=True):
    """A shared file and its sync state."""

    path: str
    state: str
    """`same`, `changed` (not saved yet), `behind` (others changed it) or `waiting`."""
    waits: str = ""
    """What it is waiting for."""
    saves: int = 0


class SharedFileNotice(Model, frozen=True, kw_only=True):
    """A notice about a shared file."""

    path: str
    at: str
    words: str


FileNews = SharedFileNotice  # the released name


class ConcurrentLine(Model, frozen=True, kw_only=True):
    """Concurrent versions of one line, and the devices that wrote them."""

    path: str
    lines: tuple[int, ...]
    devices: tuple[str, ...]


LineAtOnce = ConcurrentLine  # the released name


class SharedList(Model, frozen=True, kw_only=True):
    """The files that this device shares."""

    items: tuple[str, ...]
    files: tuple[FileRow, ...]
    twice: tuple[ConcurrentLine, ...]
    """Lines that several devices changed concurrently. All versions are kept."""
    news: tuple[SharedFileNotice, ...]
    node: bool


def _format_files(result: SharedList) -> Iterator[str]:
    if not result.items:
        yield "no files are shared on this device; try `waggle share MEMORY.md`"
        return
    for row in result.files:
        reason = f": {sanitize_line(row.waits)}" if row.waits else ""
        state = "up to date" if row.state == "same" else row.state
        yield f"{sanitize_line(row.path)}  {state}{reason}, {format_count(row.saves, 'save')}"
    for conflict in result.twice:
        numbers, devices = (
            ", ".join(map(str, conflict.lines)),
            format_truncated_list([*map(shorten_id, conflict.devices)], 3),
        )
        yield (
            f"{sanitize_line(conflict.path)}  line {numbers}: versions of one line, edited "
            f"concurrently by {devices}. Delete the wrong one."
        )
    for notice in result.news[-MAX_ROWS_SHOWN:]:
        yield f"{notice.at}  {sanitize_line(notice.path)}: {sanitize_line(notice.words)}"
    if not result.node:
        yield (
            "the sync daemon (`waggle up`) is not running, so only the last write between "
            "commands is seen"
        )


@operation("files", example="waggle files", show=_format_files, reads=True)
def files(context: Context) -> SharedList:
    """List shared files and their sync state.

    Also reports what happened when a stale copy was written over a newer one.
    """
    require_main_worktree(context.repository)
    sync_shared_files(context, wait_until_stable=True)
    db = context.space.refresh_view()
    with closing(VersionStore(context.space.store_dir)) as known_texts:
        items, local_files, pending, notices = (
            known_texts.list_shared_paths(),
            known_texts.load_file_states(),
            known_texts.load_pending_disk_readings(),
            known_texts.list_notices(),
        )
        rows, concurrent_edits = [], list[ConcurrentLine]()
        for path in sorted({*local_files, *list_saved_paths(db)}):
            if not find_shared_root(path, items):
                continue
            local_file, text = (
                local_files.get(path),
                compute_merged_text(context.space, known_texts, path),
            )
            if text is None and (
                local_file is None or not (local_file.text or local_file.blocked_reason)
            ):
                continue
            concurrent_edits += (
                ConcurrentLine(path=path, lines=conflict.lines, devices=conflict.by)
                for conflict in find_concurrent_edits(context.space, path, text)
            )
            wait_reason = local_file.blocked_reason if local_file else ""
            behind = local_file is None or local_file.text != text
            state = "waiting" if wait_reason else "changed" if path in pending else "same"
            rows.append(
                FileRow(
                    path=path,
                    state="behind" if behind and state == "same" else state,
                    waits=wait_reason,
                    saves=len(list_file_saves(db, path)),
                )
            )
    return SharedList(
        items=tuple(items),
        files=tuple(rows),
        twice=tuple(concurrent_edits),
        news=tuple(
            SharedFileNotice(
                path=notice.path,
                at=format_epoch_ms(int(notice.timestamp * 1000)),
                words=notice.message,
            )
            for notice in notices
        ),
        node=is_daemon_running(context.space.store_dir),
    )


class SaveRow(Model, frozen=True, kw_only=True):
    """One save: which device changed a file, when, and by how much."""

    id: str
    at: str
    device: str
    added: int
    removed: int
    lines: tuple[str, ...]
    """The first changed lines, prefixed with + or -."""


class SaveList(Model, frozen=True, kw_only=True):
    """A file's saves, newest first."""

    path: str
    saves: tuple[SaveRow, ...]


MAX_LINES_SHOWN = 6


def _format_saves(result: SaveList) -> Iterator[str]:
    for save in result.saves:
        yield (
            f"{shorten_id(save.id)}  {save.at}  {shorten_id(save.device)}  +{save.added} "
            f"-{save.removed}"
        )
        yield from (f"  {sanitize_line(line, 160)}" for line in save.lines)


@operation("files log", example="waggle files log MEMORY.md", show=_format_saves, reads=True)
def files_log(context: Context, file: FileArg, *, limit: LimitOpt = MAX_ROWS_SHOWN) -> SaveList:
    """Show the history of a shared file."""
    sync_shared_files(context)
    path, history = _load_saves(context, file)
    newest = history[-limit:] if limit else history
    return SaveList(
        path=path, saves=tuple(_build_save_row(context, save) for save in reversed(newest))
    )


def _load_saves(context: Context, file: str) -> tuple[str, list[StoredSave]]:
    path = _to_work_tree_path(context, file)
    history = list_file_saves(context.space.refresh_view(), path)
    if not history:
        raise WaggleError(
            "not_found",
            f"{path} has no saved versions",
            "Run `waggle files` to list the shared files.",
        )
    return path, history


def _build_save_row(context: Context, save: StoredSave) -> SaveRow:
    added, removed = list_changed_lines(context.space, save)
    lines = [*(f"- {line}" for line in removed), *(f"+ {line}" for line in added)]
    return SaveRow(
        id=save.id,
        at=format_timestamp(save.at),
        device=save.replica,
        added=len(added),
        removed=len(removed),
        lines=tuple(lines[:MAX_LINES_SHOWN]),
    )


class RestoredFile(Model, frozen=True, kw_only=True):
    """A file that was restored to an earlier save."""

    path: str
    at: str
    changed: bool
    durable: Durable = Durable()


def _format_restored(result: RestoredFile) -> Iterator[str]:
    outcome = "was restored to" if result.changed else "already matches"
    yield (
        f"{result.path} {outcome} save {shorten_id(result.at)}; `waggle files log` still has "
        "every version"
    )


@operation(
    "files restore",
    example="waggle files restore MEMORY.md --at 8c1d22aa",
    show=_format_restored,
    writes=True,
    race_refusal="only the user who started the race can restore shared files",
)
def files_restore(
    context: Context,
    file: FileArg,
    *,
    at: Annotated[str, opt("the id of the save (see `waggle files log`)", "SAVE")],
) -> RestoredFile:
    """Restore a shared file to an earlier save.

    The restore is recorded as a new save, so no history is lost.
    """
    sync_shared_files(context, wait_until_stable=True)
    path, history = _load_saves(context, file)
    save_id, text = read_version(context.space, path, history, at)
    with closing(VersionStore(context.space.store_dir)) as known_texts:
        current_text = compute_merged_text(context.space, known_texts, path)
    if text != current_text:
        key = context.get_stored_idempotency_key()
        draft = build_edit_draft(context.space, FileSave, path, (current_text, text), key)
        context.space.append(draft, context.agent)
        sync_shared_files(context, wait_until_stable=True)
    return RestoredFile(path=path, at=save_id, changed=text != current_text)
