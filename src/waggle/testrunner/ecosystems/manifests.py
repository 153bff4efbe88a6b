"""Merge manifests by key: metadata and dependencies from the candidate, settings from the base.

Dependencies, versions and exports come from the candidate; scripts, tool settings and build
settings do not. A dependency that the base already has keeps its source, because a path or URL in
place of a release could substitute anything for what the tests import. A manifest that cannot be
parsed is taken from the base.
"""

from __future__ import annotations

import ast
import configparser
import re
from collections.abc import Callable, Mapping
from typing import Any
from xml.etree import ElementTree as ET

import msgspec

from waggle.base.utils.parsing import (
    parse_python_source,
    parse_toml,
)

Table = Mapping[str, Any]
ManifestMerger = Callable[[bytes | None, bytes], bytes | None]
"""Returns the candidate's manifest with the base's settings, or None if there should be no file."""

_DEPENDENCY_KEY = re.compile(r"dependencies$|^dependency-groups$")
_SOURCE_KEYS = frozenset(
    ("path", "git", "branch", "rev", "tag", "url", "registry", "package", "file")
)
"""The keys of a dependency that specify its source."""
PARSE_ERRORS = (
    ValueError,
    SyntaxError,
    RecursionError,
    MemoryError,  # raised by a parser when brackets are nested too deeply
    msgspec.MsgspecError,
    configparser.Error,
    ET.ParseError,
)
"""The errors raised for a manifest that its own tools could not parse either."""
_NON_REGISTRY_SOURCE = re.compile(
    r"^(?:file|link|portal|workspace|git|github|https?|npm)\b.*[:/]|^[./~]"
)


def make_toml_merger(allowed: str) -> ManifestMerger:
    """Return a TOML merger that takes the keys matching `allowed` from the candidate."""
    keys = re.compile(allowed)

    def merge_toml(base: bytes | None, candidate: bytes) -> bytes | None:
        old, new = (parse_toml((text or b"").decode()) for text in (base, candidate))
        table = _merge_tables(old, new, keys, "")
        return encode_merged(table, (old, base), (new, candidate), _encode_toml)

    return merge_toml


def _encode_toml(table: Table) -> bytes:
    import tomlkit

    return tomlkit.dumps(table).encode()


def make_directive_merger(directive: str, comment: str = "") -> ManifestMerger:
    """Return a merger that takes the candidate's file unless a line with `directive` differs."""

    def merge_lines(base: bytes | None, candidate: bytes) -> bytes | None:
        texts = (re.sub(comment, "", text.decode()) for text in (base or b"", candidate))
        old, new = (re.findall(directive, text, re.MULTILINE) for text in texts)
        return candidate if old == new else base

    return merge_lines


def _merge_tables(old: Table, new: Table, allowed: re.Pattern[str], prefix: str) -> dict[str, Any]:
    """Merge two tables recursively, taking only the `allowed` keys from `new`."""
    merged: dict[str, Any] = {}
    for key in (*old, *(key for key in new if key not in old)):
        dotted_key = f"{prefix}.{key}" if prefix else key
        before, after = old.get(key), new.get(key)
        if allowed.fullmatch(dotted_key):
            if after is not None:
                merged[key] = (
                    merge_dependencies(before, after)
                    if _DEPENDENCY_KEY.search(dotted_key)
                    else after
                )
        elif isinstance(after, dict) and (before is None or isinstance(before, dict)):
            inner = _merge_tables(before or {}, after, allowed, dotted_key)
            if inner or before is not None:
                merged[key] = inner
        elif before is not None:
            merged[key] = before
    return merged


def merge_dependencies(before: object, after: object) -> object:
    """Return the candidate's dependencies, keeping the base's source for existing ones."""
    if isinstance(after, list):
        existing = before if isinstance(before, list) else []
        new_urls = [
            requirement
            for requirement in after
            if requirement not in existing and "@" in str(requirement)
        ]
        return before if new_urls else after
    if not isinstance(before, dict) or not isinstance(after, dict):
        return after
    return {
        name: before[name]
        if name in before
        and _get_dependency_source(before[name]) != _get_dependency_source(requirement)
        else requirement
        for name, requirement in after.items()
    }


def _get_dependency_source(requirement: object) -> object:
    """Return where a dependency comes from, ignoring its version."""
    if isinstance(requirement, dict):
        return {key: value for key, value in requirement.items() if key in _SOURCE_KEYS}
    return (
        requirement
        if isinstance(requirement, str) and _NON_REGISTRY_SOURCE.search(requirement)
        else {}
    )


def parse_python_or_empty(text: str) -> ast.Module:
    """Return the syntax tree of `text`; it is empty for broken code or another Python version."""
    try:
        return parse_python_source(text)
    except PARSE_ERRORS:
        return ast.Module([], [])


def require_table(value: object) -> dict[str, Any]:
    """Return `value` if it is a table, and raise ValueError otherwise."""
    if not isinstance(value, dict):
        raise ValueError("A manifest must be a table.")  # noqa: TRY004 - bad content, not a bad argument
    return value


def encode_merged(
    merged: dict[str, Any],
    base: tuple[Table, bytes | None],
    candidate: tuple[Table, bytes],
    encode: Callable[[Table], bytes],
) -> bytes | None:
    """Return the text of `merged`, reusing the original bytes of a side that is equal to it."""
    for table, text in (candidate, base):
        if merged == table:
            return text
    return encode(merged)


def normalize_package_name(name: str) -> str:
    """Return a Python package's name in the normalized form that registries compare."""
    return re.sub(r"[-_.]+", "-", name).lower()
