"""The `share` and `files` commands, for ordinary files that several devices edit."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from functools import partial
from typing import Annotated

from msgspec import structs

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
from waggle.core.files.wanted_text import load_wanted_text, should_have_stamp
from waggle.core.files.watcher import require_main_worktree
from waggle.core.log.format.device_labels import format_device
from waggle.core.state.file_modes import ReplayableSave, list_replayable_saves
from waggle.core.state.file_saves import FileSave, list_file_saves, list_saved_paths
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context, Durable
from waggle.interfaces.commands.local_time import localize_time
from waggle.interfaces.commands.operation import LimitOpt, arg, operation, opt
from waggle.interfaces.commands.shared_files import stamps
from waggle.interfaces.commands.shared_files.doubt_reader import (
    find_doubts,
    find_doubts_or_warn,
)
from waggle.interfaces.commands.shared_files.scan import (
    follow_client_memory,
    sync_shared_files,
    wait_until_watched,
)
from waggle.interfaces.registry import is_package_present

FileArg = Annotated[str, arg("FILE", "a shared file")]
MAX_ROWS_SHOWN = 20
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
    """The items whose files have stamps on all devices, if their format allows it."""
    stamp_pending: tuple[str, ...] = ()
    """The files whose stamp has not been added, or removed, on this disk yet."""
    suggested: tuple[str, ...] = ()
    """Commands that stamp the files from which a save has removed lines on a guess."""
    locations: Mapping[str, str] = {}
    """The directory of each item that is outside the working tree."""
    deleted: tuple[str, ...] = ()
    """The files that were just deleted on all devices."""


def _format_shared_items(result: SharedItems) -> Iterator[str]:
    if result.deleted:
        yield (
            f"Deleted {format_truncated_list(result.deleted, 9)}. Other devices follow when they "
            "sync. `waggle files log FILE` still lists the saved versions."
        )
    yield (
        f"shared: {format_truncated_list(result.items, 9)}"
        if result.items
        else "No files are shared on this device."
    )
    for path, directory in result.locations.items():
        yield f"{path} is in {sanitize_line(directory, len(directory))}."
    if result.stamped:
        yield (
            f"stamped: {format_truncated_list(result.stamped, 9)} (a comment in the last line "
            "names the file's version; leave it in place when you edit)"
        )
    for path in result.stamp_pending:
        yield (
            f"warning: waggle has not yet added or removed the stamp of {sanitize_line(path)}, "
            "which is the last line that names the file's version. To see why, run `waggle "
            "files`. If `waggle up` was started with an older version of waggle, restart it."
        )
    yield from stamps.format_suggestions(result.suggested)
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
    delete: Annotated[bool, opt("delete the shared files at the paths, on all devices")] = False,
    stamp: Annotated[
        bool,
        opt(
            "stamp every file at the paths, on all devices, and let no write without a stamp "
            "remove a line"
        ),
    ] = False,
    no_stamp: Annotated[bool, opt("keep the files free of stamps, on all devices")] = False,
) -> SharedItems:
    """Share text files between devices.

    Edits are merged line by line, so writing a file changes only the lines that were edited, on all
    devices. Each Markdown file of a new share ends with a stamp, which is a comment that names its
    version, so that a write removes only lines that its writer has seen. `--claude` shares Claude
    Code's own memory directory under the name `claude-memory`.
    """
    if context.space_name != DEFAULT_SPACE:
        raise WaggleError(
            "invalid",
            "files can be shared only in the space main, not in another one that --space or "
            "WAGGLE_SPACE names",
            "Omit `--space`, and unset WAGGLE_SPACE.",
        )
    _require_one_mode(has_paths=bool(paths) or claude, flags=(stop, delete, stamp, no_stamp))
    if claude:
        from waggle.isolation.onboarding.claude_memory import MEMORY_DIR

        paths = (*paths, os.path.join(context.repository.work_tree or "", MEMORY_DIR))
    relative_paths = [_to_work_tree_path(context, path) for path in paths]
    if stop:
        return _stop_sharing(context, relative_paths)
    if delete:
        deleted = _delete_files(context, relative_paths)
        return structs.replace(_describe_shared_items(context, ()), deleted=deleted)
    for path in relative_paths:
        require_shareable(context.repository, path, context.environ)
    if claude:
        from waggle.interfaces.commands.shared_files import claude_memory

        claude_memory.start_sharing(context)
    if not (stamp or no_stamp):
        # This precedes the first save, which is how every device tells that the share is new.
        stamps.record_default_modes(context, relative_paths, _open_disk(context)[1])
    _update_shared_paths(context, relative_paths, stop=False)
    sync_shared_files(context, wait_until_stable=True)
    if stamp or no_stamp:
        # The edits so far were made under the old mode, so they are saved under it first.
        stamps.record_modes(context, relative_paths, stamp=stamp)
        sync_shared_files(context, wait_until_stable=True)
    return _describe_shared_items(context, relative_paths)


def _open_disk(context: Context) -> tuple[SharedFiles, list[str]]:
    """Return the shared files on this device, and the paths that it shares."""
    store_dir = context.space.store_dir
    with closing(VersionStore(store_dir)) as store:
        disk = SharedFiles(context.repository.work_tree or "", store_dir, store.load_locations())
        return disk, store.list_shared_paths()


def _stop_sharing(context: Context, paths: Sequence[str]) -> SharedItems:
    follow_client_memory(context)
    disk, _ = _open_disk(context)  # Afterwards, the store no longer knows where the files are.
    items = _update_shared_paths(context, paths, stop=True)
    stamps.remove_stamps_from_unshared_files(context, disk, paths, items)
    sync_shared_files(context, wait_until_stable=True)
    return _describe_shared_items(context, ())


def _delete_files(context: Context, paths: Sequence[str]) -> tuple[str, ...]:
    """Delete the shared files at `paths` on all devices, and return them; raise `not_found`."""
    sync_shared_files(context, wait_until_stable=True)
    space = context.space
    with closing(VersionStore(space.store_dir)) as store:
        items = store.list_shared_paths()
        texts = {
            path: text
            for path in list_saved_paths(space.refresh_view())
            if find_shared_root(path, paths) and find_shared_root(path, items)
            if (text := compute_merged_text(space, store, path)) is not None
        }
    for path in paths:
        if not any(find_shared_root(file, [path]) for file in texts):
            raise WaggleError(
                "not_found",
                f"nothing was deleted, because there is no shared file at {path}",
                "Run `waggle files` to list the shared files.",
            )
    drafts = [build_edit_draft(space, FileSave, path, (text, None)) for path, text in texts.items()]
    space.append_all(drafts, context.agent)
    sync_shared_files(context, wait_until_stable=True)
    return tuple(texts)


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


def _require_one_mode(*, has_paths: bool, flags: Sequence[bool]) -> None:
    """Raise `usage` unless `--stop`, `--delete`, `--stamp` and `--no-stamp` make sense."""
    if sum(flags) > 1:
        raise WaggleError(
            "usage",
            "--stop, --delete, --stamp and --no-stamp exclude each other",
            "Nothing was changed. Pass only one of them.",
        )
    if any(flags[1:]) and not has_paths:
        raise WaggleError(
            "usage",
            "--delete, --stamp and --no-stamp need the name of a file",
            "Nothing was changed. Add the name of a file or directory, such as MEMORY.md.",
        )


def _describe_shared_items(context: Context, added: Sequence[str]) -> SharedItems:
    disk, items = _open_disk(context)
    pending = stamps.wait_for_stamps(context, disk, added)
    db = context.space.refresh_view()
    return SharedItems(
        items=tuple(items),
        node=wait_until_watched(context),
        empty=tuple(path for path in added if not disk.list_files([path])),
        stamped=tuple(path for path in items if stamps.load_share_mode(db, path).is_stamped),
        stamp_pending=tuple(pending),
        suggested=stamps.suggest_stamps(context, find_doubts_or_warn(context)),
        locations=dict(disk.locations),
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
    yield from stamps.format_suggestions(result.suggested)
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
        suggested=stamps.suggest_stamps(context, doubts),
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
            stamped=should_have_stamp(wanted.stamps, wanted.merged),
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
