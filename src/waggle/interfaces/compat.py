"""Compatibility shims for names that earlier versions released and programs still use.

Nothing here may be removed; docs/reference/compatibility.md states the guarantee. When you replace
a released name, add the old one here.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any

from waggle.interfaces.commands.operation import Arg, Tool

if TYPE_CHECKING:
    from waggle.core.log.format.entry import Agent
    from waggle.core.log.journal.journal import Written
    from waggle.core.log.space import Draft, LocalSpace
    from waggle.core.votes.outcome import Outcome

# --- Python (`waggle.Draft` and other names are in the package's export table) -------------------


def choose(space: Entries, task: str, rule: str | None = None) -> Outcome:
    """Rank a task's candidates by the task's rule or by `rule`, like `space.choose`.

    `task` is an id or a unique prefix of one. Raises `not_found`, `ambiguous` or `invalid`.
    """
    from waggle.core.state.tasks import find_task
    from waggle.core.winners.leaderboard import rank_candidates

    with space.stored() as local_space:
        return rank_candidates(local_space, find_task(local_space.refresh_view(), task).id, rule)


def _build_local_space_property(name: str) -> Any:  # noqa: ANN401 - each attribute has its own type
    """Return a property that reads `name` from the local space and keeps that space open."""
    return property(lambda space: getattr(space.held_open(), name))


class Entries(ABC):
    """Low-level access to a space: appending raw log entries, and its storage objects.

    The storage objects are internal to waggle and may change. Use them from one thread.
    """

    @abstractmethod
    def stored(self) -> AbstractContextManager[LocalSpace]:
        """Return a context manager that gives this thread exclusive use of the local space."""

    @abstractmethod
    def held_open(self) -> LocalSpace:
        """Return the local space, which stays open until this object is closed."""

    def append(self, draft: Draft, by: Agent) -> Written:
        """Append one entry durably; see `append_all`."""
        return self.append_all([draft], by)[0]

    def append_all(self, drafts: Sequence[Draft], by: Agent) -> list[Written]:
        """Append entries durably in one transaction, so that either all or none are written.

        Raises `invalid`, `limit`, `held` (a suspected secret), `environment` or `busy` if nothing
        was appended, and `in_doubt` if the entries may have been appended.
        """
        with self.stored() as local_space:
            return local_space.append_all(drafts, by)

    config = _build_local_space_property("config")
    counted = _build_local_space_property("get_accepted_entries")
    doubt_owner = _build_local_space_property("invalidate_owner")
    find_logs = _build_local_space_property("discover_logs")
    folding = _build_local_space_property("updater")
    fresh = _build_local_space_property("refresh_view")
    heard = _build_local_space_property("live_buffer")
    journal = _build_local_space_property("journal")
    objects = _build_local_space_property("objects")
    outside = _build_local_space_property("runtime")
    owner = _build_local_space_property("owner")
    replica = _build_local_space_property("replica")
    repository = _build_local_space_property("repository")
    start_anew = _build_local_space_property("restart_as_new_replica")
    store_dir = _build_local_space_property("store_dir")
    suspects = _build_local_space_property("scan_for_secrets")
    view = _build_local_space_property("view")
    write = _build_local_space_property("write")

    @property
    def db(self) -> Any:  # noqa: ANN401 - a SQLite connection, rarely needed
        """The connection to the up-to-date view database."""
        return self.held_open().refresh_view()


RENAMED_ARGUMENTS = {"release": {"prefix": "id"}}
"""Former argument names of API methods, mapped to their current names."""

# --- the command line and MCP --------------------------------------------------------------------

LEGACY_OPTIONS = {"race": {"--isolate": ("worktree", "clone")}}
"""Options that are still accepted, with their values. They have no effect, because each agent
always works in its own repository.
"""
RENAMED_COMMAND_HINTS = {
    "ask": "To find what distinguishes a task's candidates, run `waggle question [TASK]`.",
}
"""Hints for command names that used to belong to a different command."""
LEGACY_TOOLS = {
    "fact_conflicts": Tool(
        "List conflicting facts.",
        arguments=(Arg("limit"),),
        name="fact_conflicts",
        operation="fact conflicts",
    )
}
"""Tools that agents can still call but that the tool list omits."""
