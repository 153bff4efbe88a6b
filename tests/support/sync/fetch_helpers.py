"""Helpers that put numbered logs, valid or corrupt, on a remote, and fetch them."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from tests.conftest import git

from waggle.base.git.remote import LocalState, Mirror, RejectedRef, Remote, select_refs_under
from waggle.base.git.transport import Transport

LOGS = "refs/waggle/main/"
ENTRY_BYTES = 100_000


def make_remote(location: str | Path, prefix: str = "refs/waggle") -> Remote:
    return Remote(name="hub", location=str(location), cache_key="hub", prefix=prefix)


def format_replica_id(number: int) -> str:
    return f"{number:032x}"


def create_commit(repository: Path, text: str) -> str:
    blob = git(repository, "hash-object", "-w", "--stdin", data=text.encode())
    tree = git(repository, "mktree", data=f"100644 blob {blob}\tentries.jsonl\n".encode())
    return git(repository, "commit-tree", "-m", text, tree)


def write_log(hub: Path, number: int, text: str = "") -> str:
    """Point one of the remote's logs at a new commit, and return the commit."""
    oid = create_commit(hub, text or f"log {number}")
    git(hub, "update-ref", f"refs/waggle/main/{format_replica_id(number)}", oid)
    return oid


def write_commit_failing_fsck(hub: Path, name: str) -> None:
    text = b"tree 4b825dc642cb6eb9a060e54bf8d69288fbee4904\nauthor x <x> 0 +0000\n\nx\n"
    git(hub, "mktree")
    bad = git(hub, "hash-object", "-t", "commit", "-w", "--literally", "--stdin", data=text)
    git(hub, "update-ref", f"refs/waggle/main/{name}", bad)


class FetchOutcome(NamedTuple):
    """The logs that were fetched, those that git rejected, and the number of fetches."""

    logs: dict[str, str]
    bad: dict[str, RejectedRef]
    fetches: int


class Fetcher:
    """Fetches from a remote repeatedly, and counts the git fetches."""

    def __init__(self, repository: Path, location: str | Path | Remote) -> None:
        self._repository, self._location = repository, location
        self._trace = repository / ".git" / "trace"
        self._mirror = Mirror()

    def fetch(self, *, hidden: Collection[str] = (), members: Collection[str] = ()) -> FetchOutcome:
        """Fetch once, and assert that the remote responded in time."""
        self._trace.write_text("")  # a fetch from an unchanged local remote starts no git
        environ = {**os.environ, "GIT_TRACE": str(self._trace)}
        remote = (
            self._location if isinstance(self._location, Remote) else make_remote(self._location)
        )
        local_state = LocalState(
            mirror=self._mirror, hidden=hidden, members=members, entry_bytes=ENTRY_BYTES
        )
        result = Transport(str(self._repository / ".git"), environ, 60).fetch(
            remote, [LOGS], local_state
        )
        assert result.failure is None
        self._mirror = result.mirror
        fetches = self._trace.read_text().count("built-in: git fetch ")
        return FetchOutcome(
            result.mirror.get_refs_under(LOGS), select_refs_under(LOGS, result.mirror.bad), fetches
        )
