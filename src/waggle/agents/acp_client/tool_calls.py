"""The agent's tool calls, and which of them are allowed."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence

from .protocol import (
    TEXT_CHARS_MAX,
    Fields,
    coerce_list,
    emit_event,
    get_field,
    get_text,
)

_PATH_FIELDS = ("file_path", "filePath", "absolute_path", "path", "fileName")
_CD_PREFIX = re.compile(r"""cd (?:(['"])(?P<quoted>[\w./ -]+)\1|(?P<plain>[\w./-]+)) && """)
"""Matches the `cd DIRECTORY &&` with which agents often start a command."""
_LITERAL_STRING = re.compile(r"""'[^']*'|"[^"$`\\]*\"""")
_PLAIN_COMMAND = re.compile(r"[\w ./:=,@%+*-]+(?: 2>&1 ?)?")
"""Matches a command without substitutions, escapes, operators or redirections to files."""


class ToolCall:
    """The state of one tool call, which the agent reports incrementally."""

    def __init__(self) -> None:
        self.kind, self.title, self.command, self.query = "other", "", "", ""
        self.paths: list[str] = []
        self.has_input = self.was_emitted = False

    def apply_update(self, update: Fields) -> None:
        raw_input = get_field(update, "rawInput")
        self.kind = get_text(update, "kind") or self.kind
        self.title = (get_text(update, "title") or self.title)[:TEXT_CHARS_MAX]
        self.has_input = self.has_input or bool(raw_input)
        command = get_field(raw_input, "command")
        if isinstance(command, list):  # for a shell, the last argument is the command line
            argv = list(map(str, command))
            command = argv[-1] if argv[1:2] in (["-c"], ["-lc"]) else shlex.join(argv)
        if isinstance(command, str) and command:
            self.command = command[:TEXT_CHARS_MAX]
        query = get_text(raw_input, "pattern") or get_text(raw_input, "query")
        self.query = query[:TEXT_CHARS_MAX] or self.query
        paths = [get_text(item, "path") for item in coerce_list(get_field(update, "locations"))]
        paths += [get_text(item, "path") for item in coerce_list(get_field(update, "content"))]
        paths += [get_text(raw_input, name) for name in _PATH_FIELDS]
        if any(paths):  # too many paths are replaced by the root, which is never allowed
            self.paths = list(dict.fromkeys(filter(None, paths)))
            self.paths = self.paths if sum(map(len, self.paths)) < TEXT_CHARS_MAX else [os.sep]

    def emit_once(self, repo_root: str, *, force: bool) -> None:
        """Emit the call as soon as its subject is known, with paths relative to `repo_root`."""
        path = "" if self.kind == "execute" else next(iter(self.paths), "")
        subject = self.command or self.query or path
        if not self.was_emitted and (subject or force):
            self.was_emitted = True
            subject = (subject or self.title).replace(f"{repo_root}/", "")
            emit_event(type="does", kind=self.kind, what=subject[:TEXT_CHARS_MAX])


class Permissions:
    """What the agent may do: anything in a sandbox, otherwise edit files and run some commands."""

    def __init__(
        self,
        *,
        allow_all: bool,
        allowed_commands: Sequence[str],
        allowed_prefixes: Sequence[str] = (),
    ) -> None:
        self.allowed_prefixes = tuple(f"{prefix} " for prefix in allowed_prefixes)
        self.allow_all = allow_all
        self.allowed_commands = frozenset(command.strip() for command in allowed_commands)
        cwd = directory = os.path.realpath(os.getcwd())
        while directory != os.path.dirname(directory) and not os.path.lexists(
            os.path.join(directory, ".git")
        ):
            directory = os.path.dirname(directory)
        self.repo_root = directory if directory != os.path.dirname(directory) else cwd

    def is_allowed(self, call: ToolCall, *, uses_title: bool = False) -> bool:
        if self.allow_all:
            return True
        if call.kind == "execute":
            is_titled = uses_title and not call.has_input
            command = (call.title if is_titled else call.command).strip()
            cd_match = _CD_PREFIX.match(command)
            if cd_match and self._is_in_worktree(cd_match["quoted"] or cd_match["plain"]):
                command = command[cd_match.end() :]
            return command in self.allowed_commands or self._has_allowed_prefixes(command)
        is_file_operation = call.kind in {"read", "search", "edit", "delete"}
        return is_file_operation and bool(call.paths) and all(map(self._is_in_worktree, call.paths))

    def _has_allowed_prefixes(self, line: str) -> bool:
        """Return whether `line` is only allowed commands with literal arguments, joined by `&&`."""
        unquoted = _LITERAL_STRING.sub("_", line)
        return all(
            _PLAIN_COMMAND.fullmatch(part) and f"{part.strip()} ".startswith(self.allowed_prefixes)
            for part in unquoted.split("&&")
        )

    def _is_in_worktree(self, path: str) -> bool:
        if "\0" in path:
            return False
        parts = os.path.relpath(os.path.realpath(path), self.repo_root).split(os.sep)
        return os.pardir not in parts and ".git" not in map(str.casefold, parts)
