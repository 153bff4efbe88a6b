"""Decodes task files. Pure."""

from __future__ import annotations

from waggle.base.utils.text_encodings import decode_saved_text


def decode_task_file(path: str, data: bytes) -> tuple[str, str]:
    """Return the text of a task file and the name of its encoding; raise `invalid`."""
    hint = "Save or export the tasks as Markdown, CSV or JSON, and import that file."
    return decode_saved_text(path, data, binary_hint=hint)
