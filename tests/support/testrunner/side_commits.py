"""Commits that leave the user's checkout as it was."""

from __future__ import annotations

from tests.support.sandbox.host import Host


def commit_aside(yard: Host, files: dict[str, str]) -> str:
    """Commit files on top of the user's checkout, and leave that as it was."""
    base = yard.base
    commit = yard.commit(files)
    yard.git("reset", "-q", "--hard", base)
    yard.base = base
    return commit
