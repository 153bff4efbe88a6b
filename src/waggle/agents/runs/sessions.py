"""Saving a client's conversation after its run, so that a later run can resume it.

A run's directory is removed when its agent exits. The client's conversation is stored in that
directory and is under the agent's control like everything else there. It is therefore copied only
as regular files, and given only to the same client in another run directory.
"""

from __future__ import annotations

import contextlib
import os

from msgspec import Struct

from waggle.agents.records.runs import Run, list_runs
from waggle.core.log.space import LocalSpace
from waggle.isolation.clients import get_client
from waggle.isolation.clients.output.transcript_parser import TranscriptSummary
from waggle.isolation.worktree import agent_home, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

SESSION_BYTES_MAX = 64 * 1024 * 1024
"""A larger conversation is not saved, and a follow-up run starts a new one."""


class EarlierWork(Struct, frozen=True, kw_only=True):
    """What a run continues from: an earlier run's conversation, its candidate, or both."""

    message: str
    """The whole prompt if the agent can resume the conversation."""
    session: str | None = None
    """The client's ID for the conversation, or None if a different agent takes over."""
    session_dir: str = ""
    """The directory in which the conversation is saved."""
    billed: TranscriptSummary = TranscriptSummary()
    """The tokens and cost of the conversation that earlier runs have already recorded."""
    candidate: str | None = None
    commit: str | None = None
    """The commit to start from. If None, the runner's `start_commit` is used."""
    must_change: bool = False
    """Whether submitting `commit` unchanged counts as having done nothing."""

    def restore_conversation(self, tree: Worktree, *, own_home: bool) -> str | None:
        """Restore the conversation into `tree` and return its ID, or None if it is unavailable.

        Without `own_home`, the client finds the conversation in the user's home directory.
        """
        if self.session is None:
            return None
        was_restored = restore_session(self.session_dir, tree)
        return self.session if was_restored or not own_home else None


def build_earlier_work(
    space: LocalSpace, previous: Run | None, run: Run, message: str
) -> EarlierWork:
    """Return how `run` continues the conversation of `previous`, if it is the same agent."""
    if previous is None or previous.command != run.command or previous.session is None:
        return EarlierWork(message=message)
    turns = [
        turn
        for turn in list_runs(space.refresh_view(), run.task, space.replica)
        if turn.session == previous.session and turn.slot <= previous.slot
    ]
    billed = TranscriptSummary(
        tokens=sum(turn.tokens or 0 for turn in turns) or None,
        cost_microusd=sum(turn.cost_microusd or 0 for turn in turns) or None,
    )
    session_dir = get_session_dir(space, run.task, previous)
    return EarlierWork(
        message=message, session=previous.session, session_dir=session_dir, billed=billed
    )


def subtract_billed(total: int | None, billed: int | None) -> int | None:
    """Return the part of a conversation's `total` that earlier runs have not `billed`."""
    if total is None or billed is None or total < billed:  # the client restarted its count
        return total
    return total - billed


def get_session_dir(space: LocalSpace, task: str, run: Run) -> str:
    """Return the directory in which the conversation of `run` is saved."""
    return space.get_run_path(task, f"{run.label}.conversation")


def save_session(client: str | None, tree: Worktree, session_dir: str) -> None:
    """Save a client's conversation from `tree` to `session_dir`, replacing what was there."""
    with contextlib.suppress(OSError):  # on a full disk, saving the work matters more
        run_dirs.remove_run_dir(session_dir)
        _copy_session_files(client, tree, session_dir)


def _copy_session_files(client: str | None, tree: Worktree, session_dir: str) -> None:
    bytes_left = SESSION_BYTES_MAX
    for root in get_client(client).files.session_paths:
        # If `root` is a file, the listing is empty.
        for path in agent_home.list_files(tree.run_dir, root, "") or [root]:
            data = agent_home.read_file_start(tree.run_dir, path, bytes_left + 1)
            if data is None:
                continue
            bytes_left -= len(data)
            if bytes_left < 0:
                run_dirs.remove_run_dir(session_dir)
                return
            os.makedirs(session_dir, mode=0o700, exist_ok=True)
            agent_home.create_if_missing(session_dir, path, data, 0o600)


def restore_session(session_dir: str, tree: Worktree) -> bool:
    """Copy a saved conversation into `tree`, and return whether there was one."""
    paths = agent_home.list_files(session_dir, "", "")
    for path in paths:
        data = agent_home.read_file_start(session_dir, path, SESSION_BYTES_MAX)
        if data is not None:
            agent_home.create_if_missing(tree.run_dir, path, data, 0o600)
    return bool(paths)
