"""Decodes JSON within the limits, and reads fields whose types vary between tools and versions."""

from __future__ import annotations

import re
from collections.abc import Mapping

import msgspec

from waggle.base.utils.parsing import InputLimitError, parse_nested
from waggle.workqueue.taskfile.file_errors import TaskFileLimitError
from waggle.workqueue.taskfile.formats.model import build_format_error
from waggle.workqueue.taskfile.limits import TASKS_MAX, check_limit

Record = Mapping[str, object]


def decode_json(text: str, first_line: int = 1) -> object:
    """Decode one JSON value that starts on `first_line`; raise `invalid` or `limit`."""
    try:
        return parse_nested(msgspec.json.decode, text)
    except InputLimitError as error:
        raise TaskFileLimitError(
            "limit",
            f"cannot be read: {error}",
            "Simplify the file, then try again.",
        ) from error
    except msgspec.DecodeError as error:
        offset = re.search(r" \(byte (\d+)\)", str(error))
        end = int(offset[1]) if offset else None
        line = first_line + text.rstrip().encode().count(b"\n", 0, end)
        reason = str(error).removeprefix("JSON is malformed: ").partition(" (byte")[0]
        raise build_format_error(
            f"line {line} is not valid JSON ({reason})", "Fix that line, or export the file again."
        ) from error


def get_text(record: Record, *names: str) -> str:
    """Return the first of the named fields that has a value, as text. A list becomes bullets."""
    for name in names:
        value = record.get(name)
        if isinstance(value, list):
            text = "\n".join(f"- {element}" for element in get_names(record, name))
        else:
            text = _format_scalar(value)
        if text:
            return text
    return ""


def get_names(record: Record, name: str, *keys: str) -> tuple[str, ...]:
    """Return a field's elements as text. An object is represented by the first of its `keys`."""
    value = record.get(name)
    if isinstance(value, dict) and "nodes" in value:  # a GraphQL connection
        value = value["nodes"]
    texts = (
        get_text(element, *(keys or ("name", "text", "title", "description", "id")))
        if isinstance(element, dict)
        else _format_scalar(element)
        for element in (value if isinstance(value, list) else [value])
    )
    return tuple(filter(None, texts))


def get_records(value: object, description: str) -> list[Record]:
    """Return a list of objects, or none for null; raise `invalid` for anything else."""
    if value is None:
        return []
    if isinstance(value, list):
        check_limit(len(value), TASKS_MAX, "tasks")
        if all(isinstance(element, dict) for element in value):
            return value
    raise build_format_error(f"{description} is not a list of objects")


def _format_scalar(value: object) -> str:
    return str(value).replace("\r\n", "\n").strip() if isinstance(value, (str, int, float)) else ""
