"""Tell the lines that candidates have added to a tree from those that people have added.

A commit is a candidate's if its message has waggle's trailer. The history is read in a scratch
repository, so the answer depends on neither the log nor the user's git settings.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from waggle.base.git.scratch import ScratchRepository

CANDIDATE_TRAILER = "Waggle-Result"
TRAILER_INDENT = "[ \t*-]*"
"""A squashed commit contains the messages of the original commits, indented or as a list."""


class Authorship:
    """Who has changed `tree` since the commit `base`. The tree is `commit` plus candidates."""

    def __init__(self, scratch: ScratchRepository, base: str, commit: str, tree: str) -> None:
        self._git = scratch.git
        self._base = base
        self._commit = commit
        self._tree = tree

    def is_by_candidates(self, path: str, text: bytes) -> bool:
        """Return whether no person has added any line of `text`, wherever it is in `path`."""
        if not self._people_commits:
            return True
        commits, lines = self._blame(path)
        wanted = text.removesuffix(b"\n").split(b"\n")
        authors = set[str]()
        for start, line in enumerate(lines):
            end = start + len(wanted)
            if line == wanted[0] and lines[start:end] == wanted:
                authors.update(commits[start:end])
        return bool(authors) and authors.isdisjoint(self._people_commits)

    @cached_property
    def _people_commits(self) -> set[str]:
        new_commits = ("rev-list", f"{self._base}..{self._commit}")
        trailer = f"^{TRAILER_INDENT}{CANDIDATE_TRAILER}: [0-9a-f]{{64}}"
        # The oldest commit of a shallow clone stands for all earlier ones, whoever made them.
        landed = self._git.run_text(*new_commits, "--min-parents=1", "-E", f"--grep={trailer}")
        return set(self._git.run_text(*new_commits).split()) - set(landed.split())

    def _blame(self, path: str) -> tuple[list[str], list[bytes]]:
        """Return the commit and the text of each line, or no lines if git cannot trace `path`."""
        tip = self._git.run_text("commit-tree", self._tree, "-p", self._commit, "-m", "candidates")
        _, output = self._git.run_with_status(
            "blame", "--porcelain", f"{self._base}..{tip}", "--", path, ok_statuses=(0, 128)
        )
        commits: list[str] = []
        lines: list[bytes] = []
        for row in output.split(b"\n")[:-1]:
            if row.startswith(b"\t"):
                lines.append(row[1:])
            elif len(commits) == len(lines):  # the first row of a line's header
                commits.append(row.partition(b" ")[0].decode())
        return commits, lines
