"""Switch git's hooks off, and read those that its configuration defines.

A hook is a file in `core.hooksPath`, or since git 2.54 a pair of settings, `hook.NAME.event` and
`hook.NAME.command`. No single setting switches off both kinds.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from waggle.base.errors import WaggleError
from waggle.base.git.config_cache import ConfigEntry

HOOK_NAMES = ("pre-commit", "prepare-commit-msg", "commit-msg")
"""The hooks that can refuse a commit, in the order in which git runs them."""
PRE_PUSH = "pre-push"
HOOK_FILES_OFF = ("-c", f"core.hooksPath={os.devnull}")
FALSE_VARIABLE = "GIT_WAGGLE_FALSE"
"""The environment variable that must be `false` for the options of `build_hook_overrides`."""
_INCIDENTAL_EVENTS = (
    "post-checkout", "post-index-change", "post-merge", "pre-auto-gc", "pre-push",
    "reference-transaction",
)  # fmt: skip
"""The events of commands that make no commit."""
_DISABLED_PREFIXES = ("disabled\t", "event-disabled\t")
"""How `git hook list` marks a hook that does not run."""


class ConfiguredHook(NamedTuple):
    """A hook that git's configuration defines, for one event."""

    event: str
    name: str
    command: str
    """A shell command, to which git appends the event's arguments."""


def list_hook_names(entries: Iterable[ConfigEntry]) -> list[str]:
    """Return the name of every hook that `entries` attach to an event, enabled or not."""
    names = []
    for entry in entries:
        # A name may be empty, and may contain dots.
        section, _, rest = entry.name.partition(".")
        name, has_name, key = rest.rpartition(".")
        if section == "hook" and has_name and key == "event":
            names.append(name)
    return list(dict.fromkeys(names))


def build_hook_overrides(entries: Iterable[ConfigEntry]) -> list[str]:
    """Return the options that switch off all hooks for a git that has the settings `entries`.

    Git passes them on to the programs that it starts, but not to a remote, whose hooks still run.
    """
    options = list(HOOK_FILES_OFF)
    # These also reach hooks that `entries` lack, such as a submodule's. They are not enough: git
    # 2.54 ignores them, and so do later versions if a hook is named after its event.
    for event in _INCIDENTAL_EVENTS:
        options += ["-c", f"hook.{event}.enabled=false"]
    for name in list_hook_names(entries):
        # `-c` would end the name at an `=`. The bytes must be git's own, whatever the locale.
        key = os.fsdecode(f"hook.{name}.enabled".encode(errors="surrogateescape"))
        options.append(f"--config-env={key}={FALSE_VARIABLE}")
    return options


def parse_hook_list(
    event: str, output: str, entries: Sequence[ConfigEntry]
) -> list[ConfiguredHook]:
    """Return the enabled hooks in the `output` of `git hook list -z` with HOOK_FILES_OFF."""
    values = {entry.name: entry.value or "" for entry in entries}
    hooks = []
    for row in output.split("\0")[:-1]:
        if row.startswith(_DISABLED_PREFIXES):
            continue
        command = values.get(f"hook.{row}.command")
        if command is None:  # skipping it could let a change pass that the hook refuses
            raise WaggleError(
                "environment",
                f"no hook was run, because git lists a {event} hook without a command: {row!r}",
                f"Repeat the command. If it fails again, check `git hook list {event}`.",
            )
        hooks.append(ConfiguredHook(event, row, command))
    return hooks
