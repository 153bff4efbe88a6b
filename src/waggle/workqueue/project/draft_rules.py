"""What an agent's draft of `.waggle.toml` may change, and how it differs from the user's file."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from waggle.base.errors import WaggleError
from waggle.base.utils.files import decode_text
from waggle.base.utils.parsing import parse_toml
from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.runs.reads import claims_to_run_code
from waggle.workqueue.project.settings_file import edit_settings
from waggle.workqueue.settings.policy import parse_policy

DRAFTABLE_SETTINGS = (
    "tests", "slow_tests", "setup", "test_timeout", "agent_timeout", "known_failures", "env",
    "skipped", "services", "try",
)  # fmt: skip
"""The settings that a draft may change. All others, including future ones, are the user's."""


def admit_draft(current: bytes, draft: bytes) -> bytes:
    """Return `draft` with the settings of `current` that it omits but may not change.

    Raise `invalid` if the draft must not be run.
    """
    before = parse_policy(current).policy
    after = parse_policy(draft).policy
    reserved = _read_reserved_settings(current)
    forbidden = []
    for name, value in _read_reserved_settings(draft).items():
        if value != reserved.pop(name, None):
            forbidden.append(f"set `{name}`")
    if set(after.ports) - set(before.ports):
        forbidden.append("add to `ports`")
    if before.services and not after.services:  # `setup` could then reach the user's own servers
        forbidden.append("remove all services")
    if forbidden:
        raise WaggleError(
            "invalid",
            f"a draft may not {' or '.join(forbidden)}",
            "Leave that as it is in the current file. Only the user can change it.",
        )
    if not any(claims_to_run_code(test) or is_static_check(test) for test in after.tests):
        raise WaggleError(
            "invalid",
            "the draft has no `tests` that check the code",
            "List the project's checks there.",
        )
    return edit_settings(draft, lambda table: table.update(reserved))


def _read_reserved_settings(content: bytes) -> dict[str, Any]:
    settings = parse_toml(decode_text(content))
    for name in (*DRAFTABLE_SETTINGS, "ports"):
        settings.pop(name, None)
    return settings


def list_settings(content: bytes) -> list[str]:
    """Return one line for each value in `content`, and for each entry of a list."""
    return list(_flatten_table(parse_toml(decode_text(content)), ""))


def _flatten_table(table: Mapping[str, Any], prefix: str) -> Iterator[str]:
    for key, value in table.items():
        if isinstance(value, dict):
            yield from _flatten_table(value, f"{prefix}{key}.")
            continue
        for entry in value if isinstance(value, list) else [value]:
            yield f"{prefix}{key}: {json.dumps(entry, ensure_ascii=False, default=str)}"


def list_removals(current: bytes, draft: bytes) -> list[str]:
    """Return the values and comments of `current` that `draft` removes or replaces."""
    kept = list_settings(draft)
    removed = [line for line in list_settings(current) if line not in kept]
    for line in decode_text(current).splitlines():
        comment = line.partition("#")[2]
        if comment not in decode_text(draft):
            removed.append(f"#{comment}")
    return removed
