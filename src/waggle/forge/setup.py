"""Prepare a project for a forge: complete the `[forge]` settings and create waggle's labels."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils.parsing import prepare_type
from waggle.workqueue.settings.forge_settings import (
    NEEDS_HUMAN_LABEL,
    REQUIRED_SETTINGS,
    ForgeSettings,
    find_invalid_setting,
    is_repository_name,
)
from waggle.workqueue.settings.settings_file import SettingsTable, edit_settings

if TYPE_CHECKING:
    from waggle.forge.driver import ForgeDriver
    from waggle.forge.http import HttpOptions

_TASK_LABEL_STYLE = ("#f5b301", "An agent works on this issue")
_NEEDS_HUMAN_LABEL_STYLE = ("#d93f0b", "waggle has stopped and needs a person")


def require_valid_settings(values: Mapping[str, Any]) -> None:
    """Raise `usage`, naming the option, if one of `values` is invalid."""
    if problem := find_invalid_setting(values):
        options = [
            f"--{name}" for name, value in values.items() if find_invalid_setting({name: value})
        ]
        # A repository's name can be invalid only for one kind of forge.
        option = options[0] if options else "--repository"
        raise WaggleError(
            "usage",
            f"the value of {option} is not valid: {problem}",
            "Nothing was changed. Correct the value, and run the command again.",
        )


def detect_missing_settings(
    http_options: HttpOptions, remote_url: str, values: Mapping[str, Any]
) -> ForgeSettings:
    """Return `values` as settings, completed from the forge at `remote_url`."""
    from waggle.forge.detect import detect_forge  # only commands that use the forge may load httpx

    location = detect_forge(
        remote_url,
        http_options,
        kind=values.get("kind"),
        url=values.get("url", ""),
        repository=values.get("repository", ""),
    )
    complete = {**msgspec.structs.asdict(location), **values}
    require_valid_settings(complete)
    return msgspec.convert(complete, prepare_type(ForgeSettings))


def write_forge_table(data: bytes, settings: ForgeSettings) -> bytes:
    """Return a policy file with `settings`, keeping its comments and everything else in it."""
    return edit_settings(data, lambda document: _set_forge_table(document, settings))


def _set_forge_table(document: SettingsTable, settings: ForgeSettings) -> None:
    document.setdefault("forge", {})
    table = document["forge"]
    for field in msgspec.structs.fields(settings):
        value = getattr(settings, field.name)
        is_always_written = field.name in {*REQUIRED_SETTINGS, "label"}
        if value != table.get(field.name, None if is_always_written else field.default):
            table[field.name] = value


def create_missing_labels(driver: ForgeDriver, settings: ForgeSettings) -> tuple[str, ...]:
    """Create the labels that waggle needs and the repository lacks, and return their names."""
    styles = {settings.label: _TASK_LABEL_STYLE, NEEDS_HUMAN_LABEL: _NEEDS_HUMAN_LABEL_STYLE}
    missing = tuple(name for name in styles if not driver.has_label(name))
    for name in missing:
        driver.create_label(name, *styles[name])
    return missing


def follow_rename(settings: ForgeSettings, current_name: str) -> ForgeSettings:
    """Return `settings` with the repository's `current_name`, if it was renamed on the forge."""
    was_renamed = current_name.lower() != settings.repository.lower()
    if was_renamed and is_repository_name(current_name):
        return msgspec.structs.replace(settings, repository=current_name)
    return settings
