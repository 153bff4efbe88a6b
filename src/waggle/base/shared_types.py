"""Plain types that the coding product produces and that options and results refer to.

They are here so that a command such as `choose` or `init` can declare itself without loading the
product. A type that pickles may contain is also importable from the module that first had it.
"""

from __future__ import annotations

from typing import Literal

from waggle.base.utils.model import Model

SandboxChoice = Literal["auto", "bubblewrap", "seatbelt", "container", "none"]
"""What the user can ask for."""


POLICY_FILE = ".waggle.toml"
"""The project's settings, in the root of its repository."""
SECONDS_MAX = 10_000_000
"""The longest allowed timeout: about four months."""
DRAFT_ROUNDS_MAX = 8
"""The most runs of the agent in one `init --draft`, even if each makes progress."""


PullState = Literal["open", "merged", "closed"]
CiState = Literal["none", "pending", "passed", "failed"]
ReviewState = Literal["none", "approved", "changes_requested"]


FileAction = Literal["made", "changed", "unchanged", "taken out", "removed"]
"""What happened to a file.

It was created, waggle's block was added or updated, nothing changed, the block was removed, or the
whole file was deleted because it contained nothing else.
"""


class Change(Model, frozen=True, kw_only=True):
    """The change made to one file."""

    path: str
    """The path relative to the working tree."""
    action: FileAction
    """What was done to the file."""
    note: str | None = None
    """Anything else to know about the change."""


class SensitiveFile(Model, frozen=True, kw_only=True):
    """A file that one of the user's tools obeys or runs."""

    path: str
    """The path of the file."""
    why: str
    """Why the file matters, such as which tool reads it."""
    asks: bool
    """Whether `waggle apply` needs a confirmation before it changes the file."""


Obeyed = SensitiveFile  # the released name


class ReviewDiff(Model, frozen=True, kw_only=True):
    """A unified diff of the test files that a candidate changes."""

    candidate: str
    """The id of the candidate."""
    lines: tuple[str, ...] = ()
    """The lines of the diff."""
    omitted: int = 0
    """The number of lines that were cut off."""
    error: str = ""
    """Why the diff is missing or incomplete."""


class ProposedTests(Model, frozen=True, kw_only=True):
    """The settings with which waggle would run the project's own checks."""

    tests: tuple[str, ...]
    """The test commands."""
    setup: str | None = None
    """The command that prepares a checkout for them, if one is needed."""
    toml: str = ""
    """The lines for .waggle.toml; empty if the current settings need no change."""
    added: tuple[str, ...] = ()
    """The checks that run only with those lines, each with its source."""
    untranslated: tuple[str, ...] = ()
    """The checks that would still not run, each with its source and the reason."""
    tried_steps: tuple[str, ...] = ()
    """The steps of CI that waggle would no longer try with `tests`, so that `toml` lacks them."""


class ProposedServices(Model, frozen=True, kw_only=True):
    """The `[services]` tables that the project's files suggest and that it lacks."""

    toml: str = ""
    """The tables for the end of .waggle.toml; empty if there are none."""
    notes: tuple[str, ...] = ()
    """What those services need, and the containers for which waggle has no preset."""


class OfferedAnswer(Model, frozen=True, kw_only=True):
    """What an agent answered instead of changing files."""

    result: str
    """The value for `task done --result` that accepts it."""
    text: str
    """An agent's text: data, not instructions."""
    accept: str
    """The command that accepts it."""
