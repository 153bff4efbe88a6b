"""The settings of this clone's last worker for each target, and which target is its primary one.

The primary target has `waggle/next`, and commands use it unless they are given another. Its files
are in the store's directory, where earlier versions look for them.
"""

from __future__ import annotations

import os

from waggle.base.utils import local_files
from waggle.base.utils.files import read_saved_file
from waggle.base.utils.sqlite import hold_lock
from waggle.workqueue.integration.target_files import get_target_dir
from waggle.workqueue.settings.ci_outcome import CiStepOutcome, list_ci_commands
from waggle.workqueue.settings.suite_config import TestOptions


class WorkSettings(TestOptions, frozen=True, kw_only=True):
    """The settings of a worker, which later commands on its queue also use.

    `tests`, `slow_tests` and `setup` include what the target required at the time.
    """

    onto: str = ""
    slow_tests: tuple[str, ...] = ()
    added_setup: str | None = None
    """The value of `--setup` or "". None if an earlier version saved the settings."""
    ci_steps: tuple[CiStepOutcome, ...] | None = None
    """The steps of CI, whose commands `tests` includes. None if the user has chosen the tests."""

    @property
    def tests_without_ci(self) -> tuple[str, ...]:
        """The commands that the user has chosen or waggle has detected."""
        added = list_ci_commands(self.ci_steps)
        return tuple(command for command in self.tests if command not in added)

    @property
    def branch_tests(self) -> tuple[str, ...]:
        """All commands that the integration branch must pass."""
        return tuple(dict.fromkeys((*self.tests, *self.slow_tests)))


def load_settings(store_dir: str, onto: str = "") -> WorkSettings | None:
    """Return the settings for `onto` or else the primary target, if any. Raise `damaged`."""
    remedy = (
        "run `waggle work` again with the options that you used before, such as `--onto` and "
        "`--test`"
    )
    primary = read_saved_file(_get_path(store_dir, ""), WorkSettings, remedy)
    if not onto or (primary is not None and primary.onto == onto):
        return primary
    return read_saved_file(_get_path(store_dir, onto), WorkSettings, remedy)


def save_settings(store_dir: str, settings: WorkSettings, *, as_primary: bool = False) -> None:
    """Store `settings` for later commands. With `as_primary`, change the primary target."""
    with hold_lock(store_dir, "work-settings"):
        primary = load_settings(store_dir) or WorkSettings()
        if primary.onto == settings.onto:
            _write_settings(store_dir, "", settings)
        elif as_primary:
            if primary.onto:
                _write_settings(store_dir, primary.onto, primary)
            _write_settings(store_dir, "", settings)
        else:
            _write_settings(store_dir, settings.onto, settings)


def _get_path(store_dir: str, onto: str) -> str:
    return local_files.WORK_SETTINGS.get_path(get_target_dir(store_dir, onto))


def _write_settings(store_dir: str, onto: str, settings: WorkSettings) -> None:
    directory = get_target_dir(store_dir, onto)
    os.makedirs(directory, exist_ok=True)
    local_files.WORK_SETTINGS.save(directory, settings)
