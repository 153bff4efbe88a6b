"""Details that a client does not print but writes to its home directory."""

from __future__ import annotations

import contextlib

from waggle.clients import get_client
from waggle.clients.output.transcript_parser import TranscriptReader
from waggle.worktree import agent_home

SESSION_FILE_BYTES_MAX = 32 * 1024 * 1024


def read_session_files(reader: TranscriptReader, client: str | None, home: str) -> None:
    """Record in `reader` what `client` wrote only to `home`: its model, its usage or an error."""

    def read_files(directory: str, suffix: str) -> str:
        paths = agent_home.list_files(home, directory, suffix)
        parts = [agent_home.read_file_start(home, path, SESSION_FILE_BYTES_MAX) for path in paths]
        return b"\n".join(filter(None, parts)).decode(errors="replace")

    # The file may have no such record, or a format that differs from the recorded one.
    with contextlib.suppress(AttributeError, LookupError, TypeError, ValueError, OverflowError):
        get_client(client).read_session(reader, read_files)
