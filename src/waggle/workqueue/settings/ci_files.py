"""The files that configure a team's CI, which runs them with its secrets on any pushed branch."""

from __future__ import annotations

from collections.abc import Iterable

from waggle.base.utils.globs import filter_protected_paths
from waggle.base.utils.text import format_truncated_list
from waggle.isolation.worktree.diff import CI_FILE_GLOBS


def filter_ci_paths(paths: Iterable[str]) -> list[str]:
    """Return those of `paths` that configure CI."""
    return list(filter_protected_paths(paths, CI_FILE_GLOBS))


def explain_ci_change(paths: Iterable[str]) -> str:
    """Return which CI configuration a change of `paths` touches, or "" if it touches none."""
    if ci_paths := filter_ci_paths(paths):
        return (
            f"The change edits the CI configuration ({format_truncated_list(ci_paths, 3)}), so it "
            "needs a person's approval."
        )
    return ""
