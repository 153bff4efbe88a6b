"""Merge front matter by key. A key's latest value wins as a whole, whether a scalar or a list.

Only a nested mapping under a key is merged further.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

Lines = Sequence[str]
Key = tuple[str, int]
"""A key, and its occurrence number among the keys of that name."""
_LINES_MAX = 100
_DEPTH_MAX = 8


def find_front_matter_end(lines: Lines) -> int:
    """Return the index of the line that closes the front matter, or -1 if there is none."""
    if lines and lines[0].strip() == "---":
        for index, line in enumerate(lines[1:_LINES_MAX], 1):
            if line.strip() == "---":
                return index
    return -1


def merge_front_matter(base: Lines, ours: Lines, theirs: Lines) -> list[str]:
    """Return `ours` with the changes from `base` to `theirs`, including the delimiter lines."""
    if theirs == base or (ours and not theirs and ours != base):
        return [*ours]
    if ours == base or not ours:
        return [*theirs]
    return [ours[0], *_merge_mappings(base[1:-1], ours[1:-1], theirs[1:-1]), ours[-1]]


def _merge_mappings(base: Lines, ours: Lines, theirs: Lines, depth: int = 0) -> list[str]:
    base_fields = _split_into_fields(base)
    our_fields = _split_into_fields(ours)
    their_fields = _split_into_fields(theirs)
    lines: list[str] = []
    for key in _merge_key_order([*our_fields], [*their_fields]):
        base_field = base_fields.get(key, ())
        our_field = our_fields.get(key, ())
        their_field = their_fields.get(key, ())
        lines += _merge_field(base_field, our_field, their_field, depth)
    return lines


def _merge_field(base_field: Lines, our_field: Lines, their_field: Lines, depth: int) -> Lines:
    if their_field == base_field:
        return our_field
    if our_field in (base_field, their_field):
        return their_field
    if not their_field:
        return our_field  # a key that one side deleted and the other changed is kept
    nested = _merge_nested_mapping(base_field, our_field, their_field, depth + 1)
    if nested is None:
        return their_field
    return nested


def _merge_nested_mapping(
    base_field: Lines, our_field: Lines, their_field: Lines, depth: int
) -> Lines | None:
    """Merge a key that both sides changed, or return None unless both have a mapping under it."""
    ours = _get_nested_lines(our_field)
    theirs = _get_nested_lines(their_field)
    if ours is None or theirs is None or depth > _DEPTH_MAX:
        return None
    if ours and theirs and _get_indent_width(ours[0]) != _get_indent_width(theirs[0]):
        return None
    base = _get_nested_lines(base_field) or ()
    return [their_field[0], *_merge_mappings(base, ours, theirs, depth)]


def _split_into_fields(lines: Lines) -> Mapping[Key, Lines]:
    """Return the lines of each key. A line that is not a key is identified by its text."""
    fields: dict[Key, list[str]] = {}
    counts: Counter[str] = Counter()
    current: list[str] = []
    for line in lines:
        if current and _is_continuation(current[0], line):
            current.append(line)
            continue
        current = [line]
        name = _get_field_name(line)
        counts[name] += 1
        fields[name, counts[name]] = current
    return fields


def _is_continuation(key_line: str, line: str) -> bool:
    """Return whether a line belongs to the key above it. A list need not be indented."""
    indent = _get_indent_width(line) - _get_indent_width(key_line)
    is_list_item = line.lstrip().startswith("- ") and not key_line.lstrip().startswith("- ")
    return (
        not line.strip()
        or indent > 0
        or (indent == 0 and is_list_item and _get_field_name(key_line).endswith(":"))
    )


def _get_field_name(line: str) -> str:
    name, colon, value = line.strip().partition(":")
    is_key = colon and not name.startswith("#") and (not value or value[0].isspace())
    if is_key:
        return f"{name.rstrip()}:"
    return line.strip()


def _get_nested_lines(field: Lines) -> Lines | None:
    """Return the lines under a key if they are a mapping or empty, and None otherwise."""
    if not field or not field[0].rstrip().endswith(":"):
        return None
    nested = field[1:]
    if not nested:
        return nested
    is_list = nested[0].lstrip().startswith("- ")
    if is_list or not _get_field_name(nested[0]).endswith(":"):
        return None
    return nested


def _merge_key_order(ours: Sequence[Key], theirs: Sequence[Key]) -> list[Key]:
    """Return all keys, with each new key after the key that it followed in `theirs`."""
    order = list(ours)
    position = -1
    for key in theirs:
        if key in ours:
            position = order.index(key)
        else:
            position += 1
            order.insert(position, key)
    return order


def _get_indent_width(line: str) -> int:
    return len(line) - len(line.lstrip())
