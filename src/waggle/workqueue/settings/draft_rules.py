"""What an agent's draft of `.waggle.toml` may change, and how it differs from the user's file."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from waggle.base.errors import WaggleError
from waggle.base.utils.files import decode_text
from waggle.base.utils.parsing import parse_toml
from waggle.base.utils.text import sanitize_line
from waggle.testrunner.discovery.ci_coverage import ProjectCheck
from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.runs.reads import claims_to_run_code
from waggle.testrunner.runs.settings import Excuses
from waggle.workqueue.settings.policy import WorkPolicy, parse_policy
from waggle.workqueue.settings.settings_file import SettingsTable, edit_settings

DRAFTABLE_SETTINGS = (
    "tests", "slow_tests", "setup", "test_timeout", "agent_timeout", "known_failures", "env",
    "skipped", "services", "try",
)  # fmt: skip
"""The settings that a draft may change. All others, including future ones, are the user's."""


def admit_draft(current: bytes, draft: bytes) -> bytes:
    """Return `draft` with the settings of `current` that it omits but may not change.

    Raise `invalid` if the draft must not be run.
    """
    before = parse_policy(current)
    after = parse_policy(draft)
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
    if not any(map(_checks_code, {*after.tests} - {*after.non_source_commands})):
        raise WaggleError(
            "invalid",
            "the draft has no `tests` that check the code",
            "List the project's checks there.",
        )
    _require_binding_commands(before, after)
    return edit_settings(draft, lambda table: table.update(reserved))


def _checks_code(command: str) -> bool:
    return claims_to_run_code(command) or is_static_check(command)


def _require_binding_commands(before: WorkPolicy, after: WorkPolicy) -> None:
    """Raise `invalid` if the draft `after` would pass with a command that cannot hold a change."""
    for command in after.replaced_steps:
        if not _checks_code(command):
            raise WaggleError(
                "invalid",
                f"`{sanitize_line(command)}` checks nothing, so it replaces no step",
                "Move its `replaces` to a real check, or add those steps to `[skipped]`.",
            )
    added = tuple(entry for entry in after.known_failures if entry not in before.known_failures)
    for command in filter(claims_to_run_code, (*after.tests, *after.slow_tests)):
        if Excuses(known_failures=added).is_listed(f"`{command}`"):
            raise WaggleError(
                "invalid",
                f"a draft may not excuse the whole command `{sanitize_line(command)}`",
                "Remove that entry of `known_failures`, and fix `setup`, `[env]` or the service.",
            )


def pin_replaced_steps(content: bytes, checks: Iterable[ProjectCheck]) -> bytes:
    """Return `content` with the fingerprint of its step after each bare key in `replaces`."""
    pinned_keys = {check.keys[-1]: check.pinned_key for check in checks}

    def pin_keys(settings: SettingsTable) -> None:
        for entry in (*settings.get("tests", ()), *settings.get("slow_tests", ())):
            keys = entry.get("replaces", []) if isinstance(entry, dict) else []
            for index, key in enumerate(keys):
                keys[index] = pinned_keys.get(key, key)

    return edit_settings(content, pin_keys)


def set_skip_hooks(current: bytes, draft: bytes, proposed: Sequence[str]) -> bytes:
    """Return `draft` with the `skip_hooks` of the user's file `current`, or else the `proposed`."""
    chosen = parse_policy(current).skip_hooks

    def set_hooks(settings: SettingsTable) -> None:
        if chosen is not None:
            settings["skip_hooks"] = list(chosen)
        elif proposed:
            settings["skip_hooks"] = list(proposed)
        else:
            settings.pop("skip_hooks", None)

    return edit_settings(draft, set_hooks)


def _read_reserved_settings(content: bytes) -> dict[str, Any]:
    settings = parse_toml(decode_text(content))
    for name in (*DRAFTABLE_SETTINGS, "ports", "skip_hooks"):  # these two have rules of their own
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
