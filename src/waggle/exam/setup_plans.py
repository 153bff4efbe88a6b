"""Decide which set-up a commit needs, and compute the key of its environment."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from msgspec import Struct

from waggle.git.locate import Repository
from waggle.worktree import commits


class SetupPlan(Struct, frozen=True, kw_only=True):
    """The set-up of one commit."""

    key: str
    command: str | None = None
    uninstalled: tuple[str, ...] = ()


class SetupPlanner:
    """Plans the set-up of a repository's commits."""

    def __init__(
        self, repository: Repository, command: str | None, environ: Mapping[str, str]
    ) -> None:
        self._repository = repository
        self._command = command
        self._environ = environ

    def plan_setup(self, commit: str) -> SetupPlan:
        """Return the set-up of a commit."""
        if self._command is None:
            return SetupPlan(key="0")
        inputs = f"{self._command}\0{commits.tree_of(self._repository, commit)}"
        return SetupPlan(
            key=hashlib.sha256(inputs.encode()).hexdigest()[:20], command=self._command
        )
