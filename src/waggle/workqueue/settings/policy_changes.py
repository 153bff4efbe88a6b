"""Describe how two versions of a project's settings differ."""

from __future__ import annotations

import msgspec

from waggle.base.utils.text import sanitize_line
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy

TEST_SETTINGS = (
    "tests", "slow_tests", "setup", "ports", "test_timeout", "agent_timeout", "known_failures",
    "placeholder_tests", "services", "env",
)  # fmt: skip
"""The settings that a race uses too, besides `network`."""


def describe_policy_changes(before: WorkPolicy, after: WorkPolicy) -> str:
    """Describe the settings that differ between two policies."""
    old, new = _flatten_settings(before), _flatten_settings(after)
    return "; ".join(
        f"{name} = {_format_setting(new.get(name))}, was {_format_setting(old.get(name))}"
        for name in new | old
        if new.get(name) != old.get(name)
    )


def describe_test_settings_change(before: WorkPolicy, after: WorkPolicy) -> str:
    """Name the `TEST_SETTINGS` that differ between two policies, or return "" if none does."""
    names = [f"`{name}`" for name in TEST_SETTINGS if getattr(before, name) != getattr(after, name)]
    if before.test_paths != after.test_paths:
        names.append("`paths`")
    if before.reads_source != after.reads_source:
        names.append("`reads_source`")
    return f"{', '.join(names)} in {POLICY_FILE}" if names else ""


def _flatten_settings(policy: WorkPolicy) -> dict[str, object]:
    settings = msgspec.structs.asdict(policy)
    del settings["schedules"]  # routines report their own changes
    settings["try"] = settings.pop("try_")
    settings["tests.paths"] = settings.pop("test_paths")
    settings["tests.replaces"] = settings.pop("replaced_steps")
    settings["tests.reads_source"] = settings.pop("reads_source")
    for table in ("budget", "forge"):
        if (struct := settings.pop(table)) is not None:
            values = msgspec.structs.asdict(struct)
            settings |= {f"{table}.{name}": value for name, value in values.items()}
    for table in ("env", "skipped"):
        entries = settings.pop(table).items()
        settings |= {f"{table}.{sanitize_line(name)}": value for name, value in entries}
    return settings


def _format_setting(value: object) -> str:
    is_unset = value in (None, (), {})
    return "unset" if is_unset else msgspec.json.encode(value).decode()
