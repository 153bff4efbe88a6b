"""The checkout in which a command was started, and paths relative to it.

Small commands import this module, so it loads the test runner only on demand.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping

from msgspec import Struct

from waggle.base.git.locate import Repository, find_subdirectory
from waggle.base.utils.user_dirs import get_home_dir
from waggle.core.events import Event, EventName


class Checkout(Struct, frozen=True, kw_only=True):
    """A directory in a repository, with the environment of the user who works there."""

    repository: Repository
    """The repository that holds the store, with the user's working tree."""
    cwd_repository: Repository
    """The repository that contains `cwd`, which may be an agent's clone."""
    cwd: str
    environ: Mapping[str, str]
    on_event: Callable[[Event], None]
    """Receives what the user must know about the settings that are read here."""
    request_fields: tuple[str, ...] = ()
    """The options that the running command has, so that advice names only those."""

    def warn(self, message: str) -> None:
        self.report("warning", message)

    def report(self, event: EventName, message: str) -> None:
        self.on_event(Event(event=event, task="", message=message))

    @property
    def subdirectory(self) -> str:
        """The current directory relative to the working tree's root; "" at the root."""
        return find_subdirectory(self.cwd_repository, self.cwd)

    def make_command_portable(self, command: str, directory: str = "") -> str:
        """Rewrite `command` so that any device can run it in `directory`; raise `invalid`."""
        from waggle.testrunner.runs.command_paths import make_command_portable

        roots = self.repository.work_tree, self.cwd_repository.work_tree
        home = get_home_dir(self.environ)
        up = os.path.relpath(os.curdir, directory or os.curdir)
        return make_command_portable(command, tuple(filter(None, roots)), home, relative_root=up)
