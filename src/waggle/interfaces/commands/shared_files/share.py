"""The `share` and `files` commands, for ordinary files that several devices edit."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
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
from waggle.core.files.doubts import (
    KEPT_LINES_STEP,
    FileDoubts,
    describe_kept_lines,
    describe_removal,
    format_restore_step,
)
from waggle.core.files.history import (
    find_concurrent_edits,
    find_save_index,
    list_changed_lines,
)
from waggle.core.files.known_versions import FileState, VersionStore
from waggle.core.files.merged_text import (
    UnreadableTextError,
    build_edit_draft,
    compute_merged_text,
    replay_saves,
)
from waggle.core.files.path_rules import require_shareable, resolve_shared_path
from waggle.core.files.removals import restore_removed_lines
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.wanted_text import load_wanted_text
from waggle.core.files.watcher import require_main_worktree
from waggle.core.log.format.device_labels import format_device
from waggle.core.state.file_modes import ReplayableSave, list_replayable_saves, load_stamp_history
from waggle.core.state.file_saves import FileSave, list_file_saves, list_saved_paths
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context, Durable
from waggle.interfaces.commands.local_time import localize_time
from waggle.interfaces.commands.operation import LimitOpt, arg, operation, opt
from waggle.interfaces.commands.shared_files import stamps
from waggle.interfaces.commands.shared_files.doubt_reader import (
    find_doubts,
    find_doubts_or_warn,
    format_path_argument,
)
from waggle.interfaces.commands.shared_files.scan import sync_shared_files, wait_until_watched
from waggle.interfaces.registry import is_package_present

FileArg = Annotated[str, arg("FILE", "a shared file")]
MAX_ROWS_SHOWN = 20
MAX_SUGGESTIONS_SHOWN = 3
_STATE_LABELS = {
    "same": "up to date",
    "changed": "changed (not saved for other devices yet)",
    "behind": "behind (newer edits are not in this file yet)",
}


class SharedItems(Model, frozen=True, kw_only=True):
    """The paths that this device shares."""

    items: tuple[str, ...]
    node: bool
    """Whether `waggle up` is watching them."""
    empty: tuple[str, ...] = ()
    """The paths that were just shared but hold no file to share yet."""
    stamped: tuple[str, ...] = ()
    """The items whose files have stamps on all devices."""
    stamp_pending: tuple[str, ...] = ()
    """The files whose stamp has not been added, or removed, on this disk yet."""
    suggested: tuple[str, ...] = ()
    """Commands that stamp the files from which a save has removed lines on a guess."""


def _format_shared_items(result: SharedItems) -> Iterator[str]:
    yield (
        f"shared: {format_truncated_list(result.items, 9)}"
        if result.items
        else "No files are shared on this device."
    )
    if result.stamped:
        yield f"stamped: {format_truncated_list(result.stamped, 9)}"
    for path in result.stamp_pending:
        yield (
            f"warning: waggle has not yet added or removed the stamp of {sanitize_line(path)}, "
            "which is the last line that names the file's version. To see why, run `waggle "
            "files`. If `waggle up` was started with an older version of waggle, restart it."
        )
    yield from _format_suggestions(result.suggested)
    for path in result.empty:
        yield (
            f"note: There is no .md or .txt file at {sanitize_line(path)} yet. waggle will share "
            "it once there is one."
        )
    if result.items and not result.node:
        yield (
            "To sync each edit immediately, run `waggle up`. Otherwise waggle picks up edits "
            "when you run `waggle sync` or `waggle files`."
        )


def _format_suggestions(commands: Sequence[str]) -> Iterator[str]:
    for command in commands[:MAX_SUGGESTIONS_SHOWN]:
        yield (
            "note: waggle removed lines from a shared file because a write lacked them, but "
            "could only guess that the writer had seen them. If several agents rewrite that "
            f"file, run `{sanitize_line(command, len(command))}`. A write can then remove only "
            "lines that its writer has read."
        )


def _suggest_stamps(context: Context, doubts: FileDoubts) -> tuple[str, ...]:
    """Return the commands that stamp each file without a stamp that has lost lines on a guess."""
    db = context.space.refresh_view()
    paths = {removal.path for removal in doubts.removed if removal.reason == "guess"}
    return tuple(
        f"waggle share --stamp {format_path_argument(context, path)}"
        for path in sorted(paths)
        if not load_stamp_history(db, path).is_stamped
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
    stamp: Annotated[
        bool,
        opt(
            "end each file with a line that names its version, on all devices, so that a write "
            "can remove only lines that its writer has read"
        ),
    ] = False,
    no_stamp: Annotated[bool, opt("remove the line that --stamp added, on all devices")] = False,
) -> SharedItems:
    """Share text files between devices.

    Edits are merged line by line, so writing a file changes only the lines that were edited, on all
    devices. With `--stamp`, a write can remove only lines that its writer has seen. `--claude`
    moves Claude Code's memory into `claude-memory/`, and with `--stop` moves it back.
    """
    if context.space_name != DEFAULT_SPACE:
        raise WaggleError(
            "invalid",
            "files can be shared only in the space main, not in another one that --space or "
            "WAGGLE_SPACE names",
            "Omit `--space`, and unset WAGGLE_SPACE.",
        )
    _require_one_mode(has_paths=bool(paths) or claude, flags=(stop, stamp, no_stamp))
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
    items = _update_shared_paths(context, relative_paths, stop=stop)
    disk = SharedFiles(context.repository.work_tree or "", context.space.store_dir)
    if stop:
        stamps.remove_stamps_from_unshared_files(context, disk, relative_paths, items)
    if claude and stop:
        claude_memory.stop_sharing(context.repository, context.environ)
    sync_shared_files(context, wait_until_stable=True)
    if stamp or no_stamp:
        # The edits so far were made without a stamp, so they are saved under the old mode first.
        stamps.record_modes(context, relative_paths, stamp=stamp)
        sync_shared_files(context, wait_until_stable=True)
    return _describe_shared_items(context, disk, items, () if stop else relative_paths)


def _update_shared_paths(context: Context, paths: Sequence[str], *, stop: bool) -> list[str]:
    """Start or `stop` sharing `paths` on this device, and return all that it shares."""
    with closing(VersionStore(context.space.store_dir)) as store:
        for path in paths:
            if not stop:
                store.add_shared_path(path)
            elif not store.remove_shared_path(path):
                raise WaggleError(
                    "not_found",
                    f"{path} is not shared",
                    "Run `waggle files` to list the shared files.",
                )
        shared_paths = store.list_shared_paths()
    if is_package_present("isolation"):
        from waggle.isolation.onboarding.shared_excludes import update_shared_excludes

        update_shared_excludes(context.repository, shared_paths, partial(context.emit, "warning"))
    return shared_paths


def _require_one_mode(*, has_paths: bool, flags: tuple[bool, bool, bool]) -> None:
    """Raise `usage` unless the flags `--stop`, `--stamp` and `--no-stamp` make sense."""
    if sum(flags) > 1:
        raise WaggleError(
            "usage",
            "--stop, --stamp and --no-stamp exclude each other",
            "Nothing was changed. Pass only one of them.",
        )
    if any(flags[1:]) and not has_paths:
        raise WaggleError(
            "usage",
            "--stamp and --no-stamp need the name of a file",
            "Nothing was changed. Name one, as in `waggle share --stamp MEMORY.md`.",
        )


def _describe_shared_items(
    context: Context, disk: SharedFiles, items: Sequence[str], added: Sequence[str]
) -> SharedItems:
    pending = stamps.wait_for_stamps(context, disk, added)
    db = context.space.refresh_view()
    return SharedItems(
        items=tuple(items),
        node=wait_until_watched(context),
        empty=tuple(path for path in added if not disk.list_files([path])),
        stamped=tuple(path for path in items if load_stamp_history(db, path).is_stamped),
        stamp_pending=tuple(pending),
        suggested=_suggest_stamps(context, find_doubts_or_warn(context)),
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
    stamped: bool = False
    """Whether its last line should name its version. It does on this disk if `state` is `same`."""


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
    doubts: FileDoubts = FileDoubts()
    suggested: tuple[str, ...] = ()
    """Commands that stamp the files from which a save has removed lines on a guess."""


def _format_files(result: SharedList) -> Iterator[str]:
    if not result.items:
        yield (
            "No files are shared on this device. To share one, run a command such as `waggle "
            "share MEMORY.md`."
        )
        return
    for row in result.files:
        state = _STATE_LABELS.get(row.state, row.state)
        mode = ", stamped" if row.stamped else ""
        yield f"{sanitize_line(row.path)}  {state}, {format_count(row.saves, 'save')}{mode}"
        if row.waits:
            yield f"  This file is not being synced: {sanitize_line(row.waits, len(row.waits))}"
    for conflict in result.twice:
        numbers, devices = (
            ", ".join(map(str, conflict.lines)),
            format_truncated_list([*map(format_device, conflict.devices)], 3),
        )
        yield (
            f"{sanitize_line(conflict.path)}  Lines {numbers} are versions of the same line, "
            f"which was edited concurrently by {devices}. waggle kept all versions. Delete the "
            "wrong ones."
        )
    for kept in result.doubts.kept:
        yield f"{sanitize_line(kept.path)}  {describe_kept_lines(kept)} {KEPT_LINES_STEP}"
    for removal in result.doubts.removed[:MAX_ROWS_SHOWN]:
        time = localize_time(removal.at)
        yield f"{time}  {sanitize_line(removal.path)}: {describe_removal(removal)}"
        yield f"  {format_restore_step(removal)}"
    if omitted := result.doubts.removed[MAX_ROWS_SHOWN:]:
        yield (
            f"To see {format_count(len(omitted), 'earlier removal')} too, run `waggle files "
            "--json`."
        )
    yield from _format_suggestions(result.suggested)
    for notice in result.news[-MAX_ROWS_SHOWN:]:
        words = sanitize_line(notice.words, len(notice.words))
        yield f"{localize_time(notice.at)}  {sanitize_line(notice.path)}: {words}"
    if not result.node:
        yield (
            "Nothing is watching the shared files, so waggle reads them only during "
            "commands such as this one. If a file is written twice in between, waggle sees only "
            "the last write. To watch the files continuously, run `waggle up`."
        )


@operation("files", example="waggle files", show=_format_files, reads=True)
def files(context: Context) -> SharedList:
    """List shared files and their sync state.

    Also reports conflicts, stale copies, and lines that a write may have removed by accident.
    """
    require_main_worktree(context.repository)
    sync_shared_files(context, wait_until_stable=True)
    with closing(VersionStore(context.space.store_dir)) as store:
        items = store.list_shared_paths()
        notices = store.list_notices()
        rows, concurrent_edits = _describe_files(context, store)
        doubts = find_doubts(context, store)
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
        node=wait_until_watched(context),
        doubts=doubts,
        suggested=_suggest_stamps(context, doubts),
    )


def _describe_files(
    context: Context, store: VersionStore
) -> tuple[list[FileRow], list[ConcurrentLine]]:
    """Return the state of each shared file, and the lines that were edited concurrently."""
    space = context.space
    db = space.refresh_view()
    items = store.list_shared_paths()
    local_files = store.load_file_states()
    pending = store.load_pending_disk_readings()
    rows = []
    concurrent_edits = []
    for path in sorted({*local_files, *list_saved_paths(db)}):
        if not find_shared_root(path, items):
            continue
        local = local_files.get(path, FileState(None, 0, ""))
        wanted = load_wanted_text(space, store, path)
        if wanted.merged is None and not (local.text or local.blocked_reason):
            continue
        concurrent_edits += [
            ConcurrentLine(path=path, lines=conflict.lines, devices=conflict.by)
            for conflict in find_concurrent_edits(space, path, wanted.merged)
        ]
        find_secrets = partial(space.scan_for_secrets, place=path)
        if local.blocked_reason:
            state = "waiting"
        elif path in pending:
            state = "changed"
        elif local.text != wanted.render_for_disk(local.text, find_secrets):
            state = "behind"
        else:
            state = "same"
        row = FileRow(
            path=path,
            state=state,
            waits=local.blocked_reason,
            saves=len(list_file_saves(db, path)),
            stamped=wanted.stamps.is_stamped,
        )
        rows.append(row)
    return rows, concurrent_edits


class SaveRow(Model, frozen=True, kw_only=True):
    """One save: which device changed a file, when, and by how much."""

    id: str
    at: str
    device: str
    added: int
    removed: int
    lines: tuple[str, ...]
    """The first changed lines, prefixed with + or -."""
    guessed: int = 0
    """How many of the removed lines its writer may not have seen."""


class SaveList(Model, frozen=True, kw_only=True):
    """A file's saves, newest first."""

    path: str
    saves: tuple[SaveRow, ...]


MAX_LINES_SHOWN = 6


def _format_saves(result: SaveList) -> Iterator[str]:
    for save in result.saves:
        guessed = f" ({save.guessed} that the writer may not have seen)" if save.guessed else ""
        yield (
            f"{shorten_id(save.id)}  {save.at}  {format_device(save.device)}  +{save.added} "
            f"-{save.removed}{guessed}"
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


def _load_saves(context: Context, file: str) -> tuple[str, list[ReplayableSave]]:
    path = _to_work_tree_path(context, file)
    history = list_replayable_saves(context.space.refresh_view(), path)
    if not history:
        raise WaggleError(
            "not_found",
            f"{path} has no saved versions",
            "Run `waggle files` to list the shared files.",
        )
    return path, history


def _build_save_row(context: Context, save: ReplayableSave) -> SaveRow:
    added, removed = list_changed_lines(context.space, save)
    lines = [*(f"- {line}" for line in removed), *(f"+ {line}" for line in added)]
    return SaveRow(
        id=save.id,
        at=format_timestamp(save.at),
        device=save.replica,
        added=len(added),
        removed=len(removed),
        lines=tuple(lines[:MAX_LINES_SHOWN]),
        guessed=len(save.guessed),
    )


class RestoredFile(Model, frozen=True, kw_only=True):
    """A file that was restored to an earlier save."""

    path: str
    at: str
    changed: bool
    durable: Durable = Durable()
    only_removed: bool = False
    """Whether only the lines that the save `at` had removed were put back."""


def _format_restored(result: RestoredFile) -> Iterator[str]:
    if result.only_removed:
        outcome = "now has" if result.changed else "already has"
        yield (
            f"{result.path} {outcome} the lines that were removed in its version "
            f"{shorten_id(result.at)}."
        )
        return
    outcome = "was restored to" if result.changed else "already matches"
    yield (
        f"{result.path} {outcome} its saved version {shorten_id(result.at)}. No version is lost: "
        "`waggle files log` lists them all."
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
    at: Annotated[
        str | None,
        opt(
            "restore the whole file to this saved version; `waggle files log` lists the ids", "SAVE"
        ),
    ] = None,
    removed_by: Annotated[
        str | None, opt("only put back the lines that were removed in this saved version", "SAVE")
    ] = None,
) -> RestoredFile:
    """Restore a shared file to an earlier save, or put back removed lines.

    The restore is recorded as a new save, so no history is lost.
    """
    if (at is None) == (removed_by is None):
        raise WaggleError(
            "usage",
            "exactly one of --at and --removed-by is required",
            "Nothing was restored. Pass one of them, with the id of a version from `waggle files "
            "log FILE`.",
        )
    sync_shared_files(context, wait_until_stable=True)
    path, history = _load_saves(context, file)
    index = find_save_index(path, history, at or removed_by or "")
    with closing(VersionStore(context.space.store_dir)) as store:
        current_text = compute_merged_text(context.space, store, path)
        if removed_by is None:
            text = replay_saves(context.space, history[: index + 1])
        else:
            text = _put_back_lines(context, store, path, history[index])
    if text != current_text:
        key = context.get_stored_idempotency_key()
        draft = build_edit_draft(context.space, FileSave, path, (current_text, text), key)
        context.space.append(draft, context.agent)
        sync_shared_files(context, wait_until_stable=True)
    return RestoredFile(
        path=path,
        at=history[index].id,
        changed=text != current_text,
        only_removed=removed_by is not None,
    )


def _put_back_lines(context: Context, store: VersionStore, path: str, save: ReplayableSave) -> Text:
    try:
        return restore_removed_lines(context.space, store, path, save)
    except UnreadableTextError as error:
        raise WaggleError(
            "not_found",
            f"the saved version {shorten_id(save.id)} cannot be restored, because its content is "
            "not on this device, or is not text",
            "Nothing was restored. Run `waggle sync` and try again.",
        ) from error
