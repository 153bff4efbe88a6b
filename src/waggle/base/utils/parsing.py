"""Read and parse outside input within limits on its size and nesting."""

from __future__ import annotations

import os
import re
import stat
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, BinaryIO

if TYPE_CHECKING:
    import ast


_UNIT_SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 24 * 3600}
NESTING_MAX = 100
"""The maximum depth of lists, tables and elements in a document."""
YAML_CHARS_MAX = 200_000
_DECODERS: dict[object, Any] = {}
_PREPARED_CLASSES: set[object] = set()
_DECODER_LOCK = threading.Lock()
_PYTHON_PARSER_LOCK = threading.Lock()
if hasattr(os, "register_at_fork"):  # a child must not inherit a lock that another thread holds
    for _lock in (_DECODER_LOCK, _PYTHON_PARSER_LOCK):
        os.register_at_fork(
            before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_lock.release
        )
_NESTED_TOO_DEEPLY = f"it is nested too deeply; the limit is {NESTING_MAX} levels"
_KEY_PART = r"""\.[ \t]*+(?:[\w-]++|"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+"""


class InputLimitError(ValueError):
    """The input exceeds a limit. The message is a clause that states the limit."""


def format_byte_limit(size: int) -> str:
    """Format a limit exactly, such as `64 MiB`."""
    for unit, unit_bytes in (("MiB", 1 << 20), ("KiB", 1 << 10)):
        if size and size % unit_bytes == 0:
            return f"{size // unit_bytes} {unit}"
    return f"{size:,} bytes"


def read_limited(file: BinaryIO, bytes_max: int) -> bytes:
    """Return the content of `file`, or raise InputLimitError if it exceeds `bytes_max`.

    A regular file that is too large is not read at all, and a stream only up to the limit.
    """
    try:
        status = os.fstat(file.fileno())
        known_size = status.st_size - file.tell() if stat.S_ISREG(status.st_mode) else 0
    except OSError:  # an in-memory stream
        known_size = 0
    if known_size > bytes_max or len(data := file.read(bytes_max + 1)) > bytes_max:
        raise InputLimitError(f"it is larger than the limit of {format_byte_limit(bytes_max)}")
    return data


def parse_duration_s(text: str) -> float:
    """Parse a duration such as 24h into seconds, as a plain number is. Raise ValueError."""
    if unit_s := _UNIT_SECONDS.get(text[-1:]):
        return float(text[:-1]) * unit_s
    return float(text)


def parse_toml(text: str) -> dict[str, Any]:
    """Parse TOML, or raise ValueError if it is malformed or nested too deeply."""
    import tomllib

    # tomllib needs quadratic time and memory for a long dotted key.
    if re.search(f"(?:{_KEY_PART}){{{NESTING_MAX}}}", text):
        raise InputLimitError(_NESTED_TOO_DEEPLY)
    document: dict[str, Any] = parse_nested(tomllib.loads, text)
    return document


def parse_json(text: str | bytes) -> Any:  # noqa: ANN401 - any JSON value
    """Parse JSON, or raise ValueError if it is malformed or nested too deeply."""
    import json

    return parse_nested(json.loads, text)


def parse_yaml(text: str) -> dict[str, Any]:
    """Return the last YAML document, or {} if it is not a mapping. Raise ValueError."""
    documents = parse_yaml_documents(text)
    return documents[-1] if documents and isinstance(documents[-1], dict) else {}


def parse_yaml_documents(text: str) -> list[Any]:
    """Parse YAML into strings, lists and dicts; raise ValueError if it is malformed or too large.

    Merge keys are not applied. What an alias repeats is shared, so a walk must limit its steps.
    """
    import yaml

    if len(text) > YAML_CHARS_MAX:
        raise InputLimitError(f"it is longer than the limit of {YAML_CHARS_MAX:,} characters")
    if re.search(rf"(?:[\[{{]\s*){{{NESTING_MAX}}}", text):
        raise InputLimitError(_NESTED_TOO_DEEPLY)
    try:
        return list(yaml.load_all(text, yaml.BaseLoader))
    except (yaml.YAMLError, RecursionError) as error:
        raise ValueError(f"it is not valid YAML: {' '.join(str(error).split())}") from error


def decode_json[T](data: str | bytes, value_type: type[T]) -> T:
    """Return `data` as a `value_type`, or raise what `msgspec.json.decode` raises."""
    value: T = prepare_decoder(value_type).decode(data)
    return value


def prepare_decoder(value_type: Any) -> Any:  # noqa: ANN401 - any type that msgspec supports
    """Return msgspec's JSON decoder for `value_type`."""
    if value_type not in _DECODERS:
        import msgspec

        _DECODERS[value_type] = msgspec.json.Decoder(prepare_type(value_type))
    return _DECODERS[value_type]


def prepare_type[T](value_type: T) -> T:
    """Return `value_type`, after which any thread may pass it to msgspec.

    msgspec publishes its description of a class before that is complete, so the process crashes if
    a second thread uses the class for the first time concurrently.
    """
    is_class = isinstance(value_type, type)  # others, such as `Annotated`, may not be hashable
    if is_class and value_type in _PREPARED_CLASSES:
        return value_type
    import msgspec

    # The conversion describes every class within the type, and then fails without running any.
    with _DECODER_LOCK, suppress(msgspec.ValidationError):
        msgspec.convert(object(), value_type)
    if is_class:
        _PREPARED_CLASSES.add(value_type)
    return value_type


def parse_python_source(source: str | bytes) -> ast.Module:
    """Return the syntax tree of a module, or raise what `ast.parse` raises."""
    tree: ast.Module = _parse_python(source, "exec")
    return tree


def parse_python_expression(source: str) -> ast.expr:
    """Return the syntax tree of an expression, or raise what `ast.parse` raises."""
    tree: ast.expr = _parse_python(source, "eval").body
    return tree


def _parse_python(source: str | bytes, mode: str) -> Any:  # noqa: ANN401 - depends on `mode`
    import ast
    import warnings

    # The filters of warnings belong to the whole process, so threads take turns in changing them.
    with _PYTHON_PARSER_LOCK, warnings.catch_warnings(action="ignore"):
        return ast.parse(source, mode=mode)  # noqa: TID251 - the only caller


def parse_nested(parse: Callable[[Any], Any], text: str | bytes) -> Any:  # noqa: ANN401 - as `parse`
    """Return `parse(text)`, or raise InputLimitError if its lists and dicts nest too deeply.

    The result is safe to walk recursively.
    """
    try:
        document = parse(text)
    except RecursionError:
        raise InputLimitError(_NESTED_TOO_DEEPLY) from None
    level = [document] if isinstance(document, (dict, list)) else []
    for _ in range(NESTING_MAX):
        level = [
            child
            for parent in level
            for child in (parent.values() if isinstance(parent, dict) else parent)
            if isinstance(child, (dict, list))
        ]
        if not level:
            return document
    raise InputLimitError(_NESTED_TOO_DEEPLY)


def get_nested(data: object, *keys: str) -> object:
    """Return the value at `keys` in nested dicts, or None if it is missing."""
    for key in keys:
        data = data.get(key) if isinstance(data, dict) else None
    return data


def get_table(data: object, *keys: str) -> dict[str, Any]:
    """Return the dict at `keys` in nested dicts, or an empty one if there is none."""
    value = get_nested(data, *keys)
    return value if isinstance(value, dict) else {}
