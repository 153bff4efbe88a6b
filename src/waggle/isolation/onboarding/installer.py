"""Install or remove agent configuration. Changes are planned first, so an error changes nothing."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.shared_types import Change, FileAction
from waggle.base.utils.files import open_atomic_write, read_first_bytes, translate_write_errors
from waggle.isolation.onboarding.managed_blocks import (
    EditResult,
    ManagedBlock,
    UnsafeEditError,
)
from waggle.isolation.onboarding.skill import SECTION, SKILL

# --- files ---------------------------------------------------------------------------------------
# Reading and replacing the user's files in a working tree.

FILE_BYTES_MAX = 4 * 1024 * 1024
"""A larger file is unlikely to be a settings or instructions file."""


def resolve_work_tree_path(work_tree: str, path: str) -> str:
    """Return the real path of `path` in the working tree, following symbolic links.

    Raise UnsafeEditError if it is outside the working tree or inside `.git`.
    """
    root, real_path = os.path.realpath(work_tree), os.path.realpath(os.path.join(work_tree, path))
    if not real_path.startswith(os.path.join(root, "")):
        raise UnsafeEditError(f"it is a symbolic link to {real_path}, outside the repository")
    if os.path.relpath(real_path, root).split(os.sep)[0].casefold() == ".git":
        raise UnsafeEditError("it is a symbolic link into .git")
    return real_path


def read_text_file(path: str) -> str | None:
    """Return a file's text with its original line endings, or None if it does not exist.

    Raise UnsafeEditError if it is too large or not UTF-8, and OSError if it is unreadable.
    """
    try:
        raw = read_first_bytes(path, FILE_BYTES_MAX + 1)
    except FileNotFoundError:
        return None
    if len(raw) > FILE_BYTES_MAX:
        raise UnsafeEditError(f"it is larger than {FILE_BYTES_MAX} bytes")
    try:
        return raw.decode()
    except UnicodeDecodeError as error:
        raise UnsafeEditError(
            f"it is not valid UTF-8 ({error.reason} at byte {error.start})"
        ) from error


def write_or_delete_file(path: str, text: str | None) -> None:
    """Atomically replace a file, or delete it and its empty parent directories if `text` is None.

    Permissions are preserved. On failure, raise `environment` and leave the file unchanged.
    """
    with translate_write_errors(path):
        if text is None:
            os.remove(path)
            _remove_empty_dirs(os.path.dirname(path))
            return
        os.makedirs(os.path.dirname(path), exist_ok=True)
    with open_atomic_write(path) as file:
        file.write(text.encode())


def _remove_empty_dirs(directory: str) -> None:
    """Remove `directory` and its parents while they are empty. Git does not track empty ones."""
    while not os.listdir(directory):
        os.rmdir(directory)
        directory = os.path.dirname(directory)


# --- presets -------------------------------------------------------------------------------------
# The files in a working tree from which each agent reads its MCP servers and instructions.
#
# waggle touches the user's home directory only for a client that reads nothing from a repository.

MCP_SERVER_NAME = "waggle"
"""The name of the MCP server."""
COMMAND, ARGUMENTS = "waggle", ("mcp",)
STDIO_SERVER = {"command": COMMAND, "args": [*ARGUMENTS]}


class Preset(Struct, frozen=True, kw_only=True):
    """The files that one agent reads, relative to the working tree. The first existing is used."""

    server_files: tuple[str, ...]
    """The files that may list MCP servers. The first is created if none exists."""
    server_entry: ManagedBlock
    instruction_files: tuple[str, ...]
    extra_block: tuple[str, ManagedBlock] | None = None
    """Another file and its block: a permission, or the server for another edition of the agent."""
    skill_file: str = ".agents/skills/waggle/SKILL.md"
    """The path of the skill; see https://agentskills.io/specification."""
    note: str | None = None
    """Any further step that the user must take."""

    @property
    def blocks(self) -> Iterator[tuple[tuple[str, ...], ManagedBlock]]:
        """All blocks that the agent needs, each with the files that may contain it."""
        yield self.server_files, self.server_entry
        if self.extra_block is not None:
            yield (self.extra_block[0],), self.extra_block[1]
        yield self.instruction_files, SECTION
        yield (self.skill_file,), SKILL


class UserPreset(Struct, frozen=True, kw_only=True):
    """The setup of a client that has only the user's settings, and so serves one working tree.

    Its functions take the real path of the working tree and the environment.
    """

    list_blocks: Callable[[str, Mapping[str, str], bool], Sequence[tuple[str, ManagedBlock]]]
    """Returns the absolute path of each file with its block, to add or (if true) to remove."""
    is_connected: Callable[[str, Mapping[str, str]], bool]
    """Returns whether the client's settings lead to the working tree."""
    note: str


class _EditedFile(Struct):
    """A file's current and planned content. None means that the file does not exist."""

    path: str
    before: str | None
    after: str | None
    notes: list[str] = []

    def describe_change(self, *, remove: bool) -> Change:
        """Return the change that is planned for this file."""
        action: FileAction = "taken out" if remove else "changed"
        if self.before == self.after:
            action = "unchanged"
        elif self.before is None:
            action = "made"
        elif self.after is None:
            action = "removed"
        return Change(path=self.path, action=action, note=" ".join(self.notes) or None)


class EditPlan(Struct, frozen=True):
    """A set of changes that can all be applied."""

    files: Mapping[str, _EditedFile]
    """The files, by their real paths."""
    notes: tuple[str, ...]
    """Additional notes for the user."""
    remove: bool

    def describe_changes(self) -> list[Change]:
        """Return what `apply` does to each file."""
        return [file.describe_change(remove=self.remove) for file in self.files.values()]

    def apply(self) -> list[Change]:
        """Write the files that have changed and return the changes.

        Stop at the first failure and skip the remaining files. Raise `environment` if a file cannot
        be written, and `would_lose` if it was modified after planning.
        """
        for real_path, file in self.files.items():
            if file.before != file.after:
                if _has_changed_on_disk(real_path, file):
                    raise WaggleError(
                        "would_lose",
                        f"waggle did not write {file.path}, because another program modified it "
                        "while this command ran",
                        "Run the command again. The files that waggle has already written are "
                        "kept.",
                    )
                write_or_delete_file(real_path, file.after)
        return self.describe_changes()


def plan_edits(
    work_tree: str | None,
    names: Sequence[str],
    known: Mapping[str, Preset | UserPreset],
    *,
    remove: bool,
    environ: Mapping[str, str] = os.environ,
) -> EditPlan:
    """Plan the edits that add or `remove` the configuration for `names`, without writing.

    Raise `invalid` if a name is not `known`, the repository is bare or a file cannot be edited
    safely, and `environment` if a file is unreadable.
    """
    if unknown := [name for name in names if name not in known]:
        raise WaggleError(
            "invalid",
            "nothing was changed, because waggle has no configuration for an agent named "
            f"{unknown[0]!r}",
            f"Choose one of: {', '.join(known)}.",
        )
    presets = [known[name] for name in dict.fromkeys(names)]
    others = {
        name: preset
        for name, preset in known.items()
        if name not in names and isinstance(preset, Preset)
    }
    if work_tree is None:
        raise WaggleError(
            "invalid",
            "waggle cannot write the agents' configuration files, because this is a bare "
            "repository, which has no working tree",
            "Run this command in a clone or a worktree of the repository.",
        )
    edited_files: dict[str, _EditedFile] = {}
    notes = [] if remove else [preset.note for preset in presets if preset.note]
    for preset in presets:
        if isinstance(preset, UserPreset):
            for path, block in preset.list_blocks(os.path.realpath(work_tree), environ, remove):
                _plan_block_edit(None, path, block, edited_files, remove=remove)
            continue
        for paths, block in preset.blocks:
            path = _choose_existing_path(work_tree, paths)
            users = _find_agents_sharing_block(work_tree, paths, block, others) if remove else []
            if users:
                notes.append(
                    f"waggle left its configuration in {path}, because it is still used by "
                    f"{', '.join(users)}."
                )
            else:
                _plan_block_edit(work_tree, path, block, edited_files, remove=remove)
    return EditPlan(edited_files, tuple(dict.fromkeys(notes)), remove)


def _choose_existing_path(work_tree: str, paths: Sequence[str]) -> str:
    """Return the first of `paths` that exists, or else the first one."""
    return next(
        (path for path in paths if os.path.lexists(os.path.join(work_tree, path))), paths[0]
    )


def _plan_block_edit(
    work_tree: str | None,
    path: str,
    block: ManagedBlock,
    edited_files: dict[str, _EditedFile],
    *,
    remove: bool,
) -> None:
    """Plan the edit for one block, on top of the edits already planned for its file.

    `path` must stay inside `work_tree`. Without one, it is an absolute path of the user's.
    """
    try:
        real_path = resolve_work_tree_path(work_tree, path) if work_tree else os.path.realpath(path)
        if real_path not in edited_files:
            text = _read_text_or_raise(real_path, path)
            edited_files[real_path] = _EditedFile(path, text, text)
        file = edited_files[real_path]
        if not remove:
            edited = block.add(file.after)
        else:
            edited = EditResult(None) if file.after is None else block.remove(file.after)
    except UnsafeEditError as error:
        manual_step = "remove waggle's content" if remove else f"add {block.manual_edit_hint}"
        raise WaggleError(
            "invalid",
            f"cannot edit {path}: {error}",
            f"Nothing was changed. Fix the file and try again, or {manual_step} manually.",
        ) from error
    file.after = edited.text
    if edited.note is not None:
        file.notes.append(edited.note)


def _read_text_or_raise(real_path: str, path: str) -> str | None:
    """Return a file's text. Raise UnsafeEditError, or `environment` if it is unreadable."""
    try:
        return read_text_file(real_path)
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot read {path}: {error.strerror}",
            "Make sure that it is a readable file, then try again.",
        ) from error


def _has_changed_on_disk(real_path: str, file: _EditedFile) -> bool:
    """Return whether the file has been modified since the edit was planned."""
    try:
        return _read_text_or_raise(real_path, file.path) != file.before
    except UnsafeEditError:
        return True  # it was editable text when the plan was made


def _find_agents_sharing_block(
    work_tree: str, paths: Sequence[str], block: ManagedBlock, others: Mapping[str, Preset]
) -> list[str]:
    """Return the remaining installed agents that use the same block in the same file."""
    real_path = _resolve_first_existing_path(work_tree, paths)
    return [
        name
        for name, other in others.items()
        if any(
            other_block == block
            and _resolve_first_existing_path(work_tree, other_paths) == real_path
            for other_paths, other_block in other.blocks
        )
        and _is_installed(work_tree, other)
    ]


def _resolve_first_existing_path(work_tree: str, paths: Sequence[str]) -> str:
    return os.path.realpath(os.path.join(work_tree, _choose_existing_path(work_tree, paths)))


def _is_installed(work_tree: str, preset: Preset) -> bool:
    """Return whether all of an agent's server blocks exist, including unshared ones."""
    server_blocks = [item for item in preset.blocks if item[1] not in (SECTION, SKILL)]
    try:
        texts = [
            read_text_file(
                resolve_work_tree_path(work_tree, _choose_existing_path(work_tree, paths))
            )
            for paths, _ in server_blocks
        ]
        return all(
            text is not None and block.is_present_in(text)
            for text, (_, block) in zip(texts, server_blocks, strict=True)
        )
    except UnsafeEditError, OSError:
        return False  # waggle did not set up an unreadable file
