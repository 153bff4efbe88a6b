"""Files that coding clients obey or run on startup; a reviewer gets them as in the base."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence

from waggle.base.git.locate import Repository
from waggle.base.utils.globs import filter_protected_paths
from waggle.isolation.clients import CLIENTS
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.diff import SENSITIVE_FILE_KINDS
from waggle.testrunner.changes.checkout import read_present_entries

_GLOBS = (
    *(
        glob
        for kind in SENSITIVE_FILE_KINDS
        if "coding agents" in kind.description
        for glob in kind.globs
    ),
    "**/.env",  # some clients load it, and it can name another model server
    *(f"**/{client.files.artifact_prefix}*" for client in CLIENTS if client.files.artifact_prefix),
)
_IMPORT = re.compile(r"(?<![\w`])@([\w./-]*\w)")
_SETTINGS_SUFFIXES = (".json", ".jsonc", ".toml", ".yml", ".yaml")


def list_changed_instructions(repository: Repository, base: str, commit: str) -> list[str]:
    """Return the paths that differ between `base` and `commit` and that a client would obey.

    That includes what the instruction files of `base` link to, import, or name as a hook or server.
    """
    changed = [change.path for change in commits.list_file_changes(repository, base, commit)]
    files = read_present_entries(repository, base)
    instructions = {path for path in (*files, *changed) if _is_instruction_file(path)}
    unread = instructions & files.keys()
    while unread:
        readable = [path for path in unread if files[path].mode != commits.SUBMODULE]
        contents = commits.read_blobs(repository, [files[path].blob for path in readable])
        targets: set[str] = set()
        for path in readable:
            text = contents[files[path].blob].decode(errors="replace")
            is_link = files[path].mode == commits.LINK
            targets.update(_iter_included_paths(path, text, changed, is_link=is_link))
        directories = tuple(f"{target}/" for target in targets)
        referenced = {path for path in (*files, *changed) if f"{path}/".startswith(directories)}
        unread = (referenced - instructions) & files.keys()
        instructions |= referenced
    return [path for path in changed if path in instructions]


def _is_instruction_file(path: str) -> bool:
    # A symbolic link can replace a whole directory such as .claude.
    return bool(filter_protected_paths([path, f"{path}/file"], _GLOBS))


def _iter_included_paths(
    path: str, text: str, changed: Sequence[str], *, is_link: bool
) -> Iterator[str]:
    """Yield the paths that the instruction file `path` with the content `text` pulls in."""
    if not is_link and path.endswith(_SETTINGS_SUFFIXES):
        tokens = set(re.findall(r"[\w./-]+", text))
        yield from (
            name for name in changed if any(f"/{token}".endswith(f"/{name}") for token in tokens)
        )
        return
    for target in [text] if is_link else _IMPORT.findall(text):
        yield posixpath.normpath(posixpath.join(posixpath.dirname(path), target))
