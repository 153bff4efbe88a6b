"""What a client remembers of its conversation, kept beyond its run: it can go on with its result.

A run's folder goes when its agent has ended. What the client remembers lies in there, and belongs
to the agent like all else: so it is copied as plain files, and is given to nobody but the same
client in another folder of a run.
"""

from __future__ import annotations

import contextlib
import os

from msgspec import Struct

from waggle.agents.logins import HOMES
from waggle.agents.transcript import TranscriptSummary
from waggle.space import LocalSpace
from waggle.state.runs import Run, runs
from waggle.worktree import folders, homes
from waggle.worktree.folders import Worktree

BYTES_MAX = 64 * 1024 * 1024
"""A longer conversation is not kept: who is asked about that work begins anew."""


class EarlierWork(Struct, frozen=True, kw_only=True):
    """What a run continues from: an earlier run's conversation, its candidate, or both."""

    message: str
    """All that the agent is told if it still has the conversation."""
    session: str | None = None
    """The client's own name for the conversation; None where another agent is to go on."""
    kept: str = ""
    """Where the conversation is kept."""
    billed: TranscriptSummary = TranscriptSummary()
    """The tokens and cost of the conversation that earlier runs have already recorded."""
    result: str | None = None
    commit: str | None = None
    """The commit to start from; None leaves that to the runner's `begun`."""
    must_change: bool = False
    """Whether handing in `commit` unchanged counts as having done nothing."""

    def take_up(self, tree: Worktree, *, own_home: bool) -> str | None:
        """Let the client find its conversation in a run's folder; give its name if it is there.

        Without an `own_home` it has it in the user's.
        """
        if self.session is None:
            return None
        found = give(self.kept, tree)
        return self.session if found or not own_home else None


def continue_run(space: LocalSpace, previous: Run | None, run: Run, message: str) -> EarlierWork:
    """Return how `run` continues the conversation of `previous`, if it is the same agent."""
    if previous is None or previous.command != run.command or previous.session is None:
        return EarlierWork(message=message)
    turns = [
        turn
        for turn in runs(space.fresh(), run.task, space.replica)
        if turn.session == previous.session and turn.slot <= previous.slot
    ]
    billed = TranscriptSummary(
        tokens=sum(turn.tokens or 0 for turn in turns) or None,
        cost_microusd=sum(turn.cost_microusd or 0 for turn in turns) or None,
    )
    kept = kept_at(space, run.task, previous)
    return EarlierWork(message=message, session=previous.session, kept=kept, billed=billed)


def subtract_billed(total: int | None, billed: int | None) -> int | None:
    """Return the part of a conversation's `total` that earlier runs have not `billed`."""
    if total is None or billed is None or total < billed:  # then the client counted from zero
        return total
    return total - billed


def kept_at(space: LocalSpace, task: str, run: Run) -> str:
    """Where the conversation of a run is kept."""
    return space.notes(task, f"{run.label}.conversation")


def keep(client: str | None, tree: Worktree, kept: str) -> None:
    """Keep a client's conversation of a run in the folder `kept`, in place of what was there."""
    with contextlib.suppress(OSError):  # on a full disk the work itself counts
        folders.remove(kept)
        _copy(client, tree, kept)


def _copy(client: str | None, tree: Worktree, kept: str) -> None:
    own = HOMES.get(client or "")
    room = BYTES_MAX
    for top in own.talks if own else ():
        # Of a file there is nothing below.
        for place in homes.places(tree.folder, top, "") or [top]:
            data = homes.beginning(tree.folder, place, room + 1)
            if data is None:
                continue
            room -= len(data)
            if room < 0:
                folders.remove(kept)
                return
            os.makedirs(kept, mode=0o700, exist_ok=True)
            homes.create(kept, place, data, 0o600)


def give(kept: str, tree: Worktree) -> bool:
    """Give a run what was kept of another one; tell whether there was anything."""
    found = homes.places(kept, "", "")
    for place in found:
        data = homes.beginning(kept, place, BYTES_MAX)
        if data is not None:
            homes.create(tree.folder, place, data, 0o600)
    return bool(found)
