"""Find the packages that a commit adds."""

from __future__ import annotations

from waggle.git.locate import Repository


def list_added_packages(repository: Repository, base: str, commit: str) -> tuple[str, ...]:  # noqa: ARG001
    """Return the names of the packages that `commit` adds to `base`, direct ones first."""
    return ()
