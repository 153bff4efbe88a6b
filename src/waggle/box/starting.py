"""How a race starts programs: what it opens to them, and what every way of running them can do."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from typing import Literal, Protocol

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.worktree.folders import Worktree

Kind = Literal["box", "copies", "open"]
"""In a box; in copies, since there is none; in copies with nothing held back, as the user asked."""
DOOR_VARIABLE = "WAGGLE_DOOR"
"""Names the socket by which agents reach waggle."""


class Openings(Struct, frozen=True, kw_only=True):
    """What a race opens of the user's machine, beside the run's own folder."""

    writable: tuple[str, ...] = ()
    readable: tuple[str, ...] = ()
    ports: tuple[int, ...] = ()
    """Local ports that exams reach, too."""
    hidden: tuple[str, ...] = ()
    """What stays covered though a folder around it is open: keys, the folder of all runs."""


class ProgramStart(Struct, frozen=True, kw_only=True):
    """What a program is started with."""

    argv: tuple[str, ...]
    cwd: str
    env: dict[str, str]


def no_keys(_name: str) -> bool:
    """Let no variable that looks like a key into a box."""
    return False


class Box(Protocol):
    """A way to run agents and exams: in a box, or in copies where there is none."""

    kind: Kind
    fenced: bool
    """Whether agents can write to nothing but their own folders."""
    overlays: bool
    """Whether one layout can show through another."""
    why: str
    """Why it is no box, for the screen and for every result; empty in a box."""
    next_step: str
    """What would make it one."""

    def lend(
        self, tree: Worktree, prepared: Worktree | None = None, withheld: Sequence[str] = ()
    ) -> None:
        """Lend a run what git does not have: environments, submodules, what set-up made.

        The user's `withheld` paths reach neither this run nor the runs that it prepares.
        """

    @property
    def lend_over(self) -> Callable[[Worktree, Worktree], None] | None:
        """Lends a run that was laid out over another layout what that one has, where it can be."""

    def home_of(self, tree: Worktree) -> str:
        """Where programs of a run see its home folder."""

    def seen(self, tree: Worktree, path: str) -> str:
        """Where programs of a run see a path in its tree or among its temporary files."""

    def enter(
        self,
        tree: Worktree,
        argv: Sequence[str],
        environ: Mapping[str, str],
        *,
        network: bool,
        door: str | None = None,
        shown: Sequence[str] = (),
        keys: Callable[[str], bool] = no_keys,
        folder: str = "",
    ) -> ProgramStart:
        """How to start a program for a run, in a folder of its tree."""


def must_exist(program: str, env: Mapping[str, str]) -> None:
    """Raise `environment` where a program is not on PATH: a box would say it in its own words."""
    if os.sep not in program and shutil.which(program, path=env["PATH"]) is None:
        raise WaggleError(
            "environment",
            f"cannot start {program!r}: it is not on PATH",
            "Check that the program is installed and on PATH, or give its whole path.",
        )
