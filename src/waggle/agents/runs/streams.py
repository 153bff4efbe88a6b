"""Reading the files that hold an agent's standard output and its standard error."""

from __future__ import annotations

import os

from waggle.isolation.clients.output.erasures import apply_erasures
from waggle.isolation.clients.output.final_message import CUT_MARK, WHOLE_MESSAGE_CHARS_MAX
from waggle.isolation.clients.output.transcript_parser import LAST_LINES, flatten_output


def read_stream(path: str, bytes_max: int = WHOLE_MESSAGE_CHARS_MAX) -> str:
    """Return the text at `path`, without its middle if it has more than `bytes_max`.

    The end has the decision, and the start shows whether that is still a part of the reasoning.
    """
    with open(path, "rb") as file:
        if os.fstat(file.fileno()).st_size <= bytes_max:
            return file.read(bytes_max).decode(errors="replace")
        half = bytes_max // 2
        start = file.read(half)
        file.seek(-half, os.SEEK_END)
        end = file.read(half)
    return CUT_MARK.join(part.decode(errors="replace") for part in (start, end))


def read_stream_end(path: str) -> str:
    """Return the last lines of the stream at `path` in printable form, or "" if there is none."""
    if not os.path.exists(path):
        return ""
    lines = [line for line in read_stream(path).split("\n") if line.strip()]
    return "\n".join(flatten_output(apply_erasures(line)) for line in lines[-LAST_LINES:]).strip()
