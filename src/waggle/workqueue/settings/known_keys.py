"""The keys that `.waggle.toml` may have, at any depth, and the nearest one to any other key."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from difflib import get_close_matches
from typing import Any

from msgspec import Struct

from waggle.base.errors import InvalidError
from waggle.base.utils.parsing import get_table
from waggle.base.utils.text import sanitize_line
from waggle.isolation.sandbox.service_spec import Service, TrySettings
from waggle.workqueue.settings.command_entries import ENTRY_TYPES
from waggle.workqueue.settings.forge_settings import ForgeSettings


class UnknownSettingError(InvalidError):
    """The file has a key that is not a setting."""


class ScheduleTable(Struct, frozen=True, forbid_unknown_fields=True):
    """A table `[schedules.NAME]`, whose values `routines/schedules.py` checks."""

    cron: str
    tasks: str
    timezone: str = "UTC"
    overlap: str = "skip"
    max_delay: str | None = None


def describe_unknown_key(
    document: Mapping[str, Any], top_level: type[Struct], budget: type[Struct]
) -> str:
    """Name the first key in `document` that is not a setting, or return "" if there is none."""
    for prefix, table, kind in _iter_tables(document, top_level, budget):
        # A field with a dot in its name is derived from the entries of `tests`.
        known = [name for name in kind.__struct_encode_fields__ if "." not in name]
        for key in table if isinstance(table, Mapping) else ():
            if key in known:
                continue
            if prefix.startswith("services.") and key in top_level.__struct_encode_fields__:
                return f"{key} must come before any [table]"
            name = sanitize_line(f"{prefix}{key}", 80)
            return f"`{name}` is not a setting; {_suggest_key(key, known)}"
    return ""


def _iter_tables(
    document: Mapping[str, Any], top_level: type[Struct], budget: type[Struct]
) -> Iterator[tuple[str, object, type[Struct]]]:
    """Yield each table whose keys waggle defines, with its path and its type."""
    yield "", document, top_level
    for name, kind in (("budget", budget), ("forge", ForgeSettings), ("try", TrySettings)):
        yield f"{name}.", document.get(name), kind
    for group, member_kind in (("services", Service), ("schedules", ScheduleTable)):
        for name, table in get_table(document, group).items():
            yield f"{group}.{name}.", table, member_kind
    for name, entry_kind in ENTRY_TYPES.items():
        entries = document.get(name)
        for entry in entries if isinstance(entries, list) else ():
            yield f"{name}.", entry, entry_kind


def _suggest_key(key: str, known: Collection[str]) -> str:
    if close := get_close_matches(key.lower(), known, n=1):
        return f"did you mean `{close[0]}`?"
    (nearest,) = get_close_matches(key.lower(), known, n=1, cutoff=0)
    return f"the nearest is `{nearest}`, and the valid keys there are {', '.join(sorted(known))}"
