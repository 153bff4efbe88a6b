"""Details that a client does not print but writes to its home directory."""

from __future__ import annotations

import contextlib

from waggle.base.utils.text import format_size, sanitize_line
from waggle.isolation.clients import get_client
from waggle.isolation.clients.output.transcript_parser import TranscriptReader
from waggle.isolation.worktree import agent_home

SESSION_FILE_BYTES_MAX = 32 * 1024 * 1024


def read_session_files(reader: TranscriptReader, client: str | None, home: str) -> list[str]:
    """Record in `reader` what `client` wrote only to `home`: its model, its usage or an error.

    Return a warning for each file that was too large to be read whole.
    """
    warnings = []

    def read_files(directory: str, suffix: str) -> str:
        parts = []
        for path in agent_home.list_files(home, directory, suffix):
            parts.append(agent_home.read_file_start(home, path, SESSION_FILE_BYTES_MAX + 1) or b"")
            if len(parts[-1]) > SESSION_FILE_BYTES_MAX:
                warnings.append(
                    f"{client} may have used more tokens and cost more than waggle shows, because "
                    f"waggle read only the first {format_size(SESSION_FILE_BYTES_MAX)} of its "
                    f"session file {sanitize_line(path)}."
                )
        return b"\n".join(parts).decode(errors="replace")

    # The file may have no such record, or a format that differs from the recorded one.
    with contextlib.suppress(AttributeError, LookupError, TypeError, ValueError, OverflowError):
        get_client(client).read_session(reader, read_files)
    return warnings
