"""Settings files as flat tables, so that they are compared by meaning and not by layout."""

from __future__ import annotations

import configparser
import posixpath
import re
from collections import Counter
from collections.abc import Iterator
from xml.etree import ElementTree as ET

from waggle.base.utils.parsing import (
    parse_json,
    parse_toml,
)
from waggle.testrunner.ecosystems.inspection.comments import (
    SOURCE_BYTES_MAX,
    differs_only_in_comments,
)
from waggle.testrunner.ecosystems.manifests import PARSE_ERRORS

WHOLE_FILE = ""
"""The key that changes when a file has no keys, or cannot be parsed."""

_INI = re.compile(r".*\.(?:ini|cfg)|\.coveragerc|\.flake8|\.pylintrc")
_XML = re.compile(r".*\.xml(?:\.dist)?")
_LINES = re.compile(r"(?:requirements|constraints).*\.txt|go\.(?:mod|work)|\.rspec|\.npmrc|Gemfile")


def list_changed_keys(path: str, before: bytes, after: bytes) -> set[str]:
    """Return the dotted keys whose values differ between two contents of the file `path`."""
    if differs_only_in_comments(path, before, after):
        return set()
    if max(len(before), len(after)) > SOURCE_BYTES_MAX:
        return {WHOLE_FILE}
    try:
        old, new = (
            _parse_settings(path, content.decode()) if content else {}
            for content in (before, after)
        )
    except PARSE_ERRORS:
        return {WHOLE_FILE}
    return {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)}


def _parse_settings(path: str, text: str) -> dict[str, str]:
    name = posixpath.basename(path)
    if name.endswith(".toml"):
        return dict(_flatten_value("", parse_toml(text)))
    if name.endswith(".json"):
        return dict(_flatten_value("", parse_json(text)))
    if _INI.fullmatch(name):
        parser = configparser.RawConfigParser(default_section="\0")
        parser.read_string(text)
        sections = {section: dict(parser[section]) for section in parser.sections()}
        return dict(_flatten_value("", sections))
    if _XML.fullmatch(name):
        if "<!ENTITY" in text:
            raise ValueError("Entities can expand without limit.")
        return dict(_flatten_xml("", ET.fromstring(text)))  # noqa: S314 - no entities
    if name.endswith((".yml", ".yaml")) and not re.search(r"[|>\"']", text):  # no text blocks
        text = "\n".join(line for line in text.splitlines() if line.strip()[:1] not in {"", "#"})
    elif _LINES.fullmatch(name):
        lines = (line.strip() for line in text.splitlines())
        text = "\n".join(line for line in lines if line and not line.startswith(("#", "//")))
    return {WHOLE_FILE: text}


def _flatten_value(key: str, value: object) -> Iterator[tuple[str, str]]:
    """Yield the leaves of `value`. Tables in a list are addressed by their `name`."""
    if isinstance(value, list) and value:
        named = {str(row["name"]): row for row in value if isinstance(row, dict) and "name" in row}
        if len(named) == len(value):
            value = named
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            part = name.replace(".", "\\.")  # a quoted key must not pass for a nested one
            yield from _flatten_value(f"{key}.{part}" if key else part, inner)
    else:
        yield key, repr(value)


def _flatten_xml(key: str, element: ET.Element) -> Iterator[tuple[str, str]]:
    """Yield the leaves of `element`. Repeated children are distinguished by id, or numbered."""
    if element.attrib or len(element) == 0:
        yield key or "root", repr(((element.text or "").strip(), sorted(element.attrib.items())))
    seen = Counter[str]()
    for child in element:
        label = child.findtext("{*}artifactId") or child.findtext("{*}id")
        name = child.tag.rpartition("}")[2] + (f"[{label.strip()}]" if label else "")
        seen[name] += 1
        name += f"#{seen[name]}" if seen[name] > 1 else ""
        yield from _flatten_xml(f"{key}.{name}" if key else name, child)
