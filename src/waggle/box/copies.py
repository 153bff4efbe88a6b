"""Where there is no box: a run's folder stays where it is, and has copies of what it needs.

Some of that names the repository by its old path: programs of virtual environments, editable
installs. There the path is replaced, so they mean the candidate. Nothing hides the user's files
from an agent; where Linux has Landlock, it can write to nothing but its own folders.
"""

from __future__ import annotations

import functools
import os
import re
import stat
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Mapping, Sequence

from msgspec import structs

from waggle.box import landlock, mounts, tools
from waggle.box.starting import DOOR_VARIABLE, Kind, Openings, ProgramStart, must_exist, no_keys
from waggle.git.locate import Repository
from waggle.worktree import folders
from waggle.worktree.folders import Worktree


class Copies:
    """Runs programs in copies, for one race; kind "open" is the user's choice and never fenced."""

    def __init__(
        self,
        repository: Repository,
        openings: Openings,
        environ: Mapping[str, str],
        *,
        kind: Kind,
        why: str,
        next_step: str = "",
    ) -> None:
        self.kind = kind
        self.overlays = False
        self.lend_over = None
        self.repository = repository
        self.openings = openings
        self.environ = environ
        self.why = why
        self.next_step = next_step
        self.fenced = kind == "copies" and landlock.version() > 0
        self.home = environ.get("HOME") or os.path.expanduser("~")

    def lend(
        self, tree: Worktree, prepared: Worktree | None = None, withheld: Sequence[str] = ()
    ) -> None:
        """Copy to a run what git does not have: environments, submodules, what set-up made."""
        if mounts.is_lent(tree, boxed=False):
            return
        folders.borrow(tree, folders.object_folders(self.repository))
        paths = mounts.lendable(self.repository)
        loan, copied = mounts.lend(
            self.repository, tree, paths, prepared, by="copies", withheld=withheld
        )
        moved = self._moved(tree)
        if prepared is not None:
            moved[prepared.tree] = tree.tree
        for place in self._environments:
            mounts.copy(place, moved[place])
        for path in (*(os.path.join(tree.tree, path) for path in copied), *moved.values()):
            if path != tree.tree:
                _rename(path, moved)
        _link(os.path.join(sysconfig.get_path("scripts"), "waggle"), f"{tree.folder}/bin/waggle")
        if self.fenced:
            for path in self._at_home():
                _link(path, os.path.join(tree.home, os.path.relpath(path, self.home)))
            if prepared is not None:
                mounts.copy_caches(prepared, tree)
        mounts.note(tree, structs.replace(loan, boxed=False))

    def home_of(self, tree: Worktree) -> str:
        return tree.home

    def seen(self, tree: Worktree, path: str) -> str:  # noqa: ARG002  # all stays where it is
        return path

    def enter(
        self,
        tree: Worktree,
        argv: Sequence[str],
        environ: Mapping[str, str],
        *,
        network: bool,  # noqa: ARG002  # nothing here can close it without closing tests' own servers
        door: str | None = None,
        shown: Sequence[str] = (),  # noqa: ARG002  # all is in sight
        keys: Callable[[str], bool] = no_keys,
        folder: str = "",
    ) -> ProgramStart:
        allowed = keys if self.kind == "copies" else _any
        moved = self._moved(tree)
        env = {
            name: _renamed(value, moved)
            for name, value in tools.variables(environ, allowed).items()
        }
        path = env.get("PATH") or os.defpath
        here = os.path.join(tree.tree, folder) if folder else tree.tree
        env.update(PWD=here, PATH=f"{tree.folder}/bin{os.pathsep}{path}")
        if door is not None:
            env[DOOR_VARIABLE] = door
        words = [_renamed(word, moved) for word in argv]
        must_exist(words[0], env)
        if self.fenced:
            env.update(HOME=tree.home, TMPDIR=tree.tmp)
            words = [
                sys.executable,
                "-I",
                "-S",
                landlock.__file__,
                *self._writable(tree),
                "--",
                *words,
            ]
        return ProgramStart(argv=tuple(words), cwd=here, env=env)

    def _writable(self, tree: Worktree) -> list[str]:
        caches = [os.path.join(self.home, name) for name in tools.CACHES]
        return [tree.tree, tree.home, tree.tmp, tree.over, *caches, *self.openings.writable]

    def _at_home(self) -> list[str]:
        """Tools, settings and caches in the user's home folder that a run may need."""
        caches = [os.path.join(self.home, name) for name in tools.CACHES]
        found = [*tools.tools(self.home, self.environ, ()), *tools.settings(self.home), *caches]
        return [path for path in found if path.startswith(f"{self.home}/") and os.path.exists(path)]

    def _moved(self, tree: Worktree) -> dict[str, str]:
        """Where a run has what the user has elsewhere."""
        top = self.repository.work_tree
        tops = {top: tree.tree, os.path.realpath(top): tree.tree} if top else {}
        copies = {
            place: os.path.join(tree.over, f"environment-{n}")
            for n, place in enumerate(self._environments)
        }
        return {**tops, **copies}

    @functools.cached_property
    def _environments(self) -> list[str]:
        """Virtual environments outside the repository that have it installed."""
        top = self.repository.work_tree
        if top is None:
            return []
        entries = self.environ.get("PATH", "").split(os.pathsep)
        places = dict.fromkeys(
            os.path.dirname(os.path.normpath(entry)) for entry in entries if entry
        )
        return [
            place
            for place in places
            if os.path.exists(os.path.join(place, "pyvenv.cfg"))
            and not f"{place}/".startswith(f"{top}/")
            and _naming(os.path.join(place, "lib"), [top])
        ]


def _any(_name: str) -> bool:
    return True


def _link(path: str, place: str) -> None:
    """Make a link to a path of the user's; one that lies in a linked folder is there already."""
    os.makedirs(os.path.dirname(place), exist_ok=True)
    if not os.path.lexists(place):
        os.symlink(path, place)


def _naming(folder: str, paths: Sequence[str]) -> list[str]:
    """The text files below a folder that name one of the paths."""
    named = [word for path in paths for word in ("-e", path)]
    done = subprocess.run(
        ["grep", "-rlIFZ", *named, "--", folder], capture_output=True, check=False
    )
    return [os.fsdecode(path) for path in done.stdout.split(b"\0") if path]


def _renamed(text: str, moved: Mapping[str, str]) -> str:
    """Replace paths in a text, the longest first; `/a/b` is no part of `/a/bc`."""
    if not moved:
        return text
    old = "|".join(re.escape(path) for path in sorted(moved, key=len, reverse=True))
    return re.sub(rf"({old})(?![\w.-])", lambda found: moved[found[1]], text)


def _rename(folder: str, moved: Mapping[str, str]) -> None:
    """Replace paths in all text files and links below a folder, or in the one file."""
    for path in _naming(folder, list(moved)):
        os.chmod(path, os.stat(path).st_mode | stat.S_IWUSR)
        with open(path, "r+", encoding="utf-8", errors="surrogateescape", newline="") as file:
            text = _renamed(file.read(), moved)
            file.seek(0)
            file.write(text)
            file.truncate()
    for top, inside, files in os.walk(folder):
        for path in (os.path.join(top, name) for name in (*inside, *files)):
            if os.path.islink(path):
                target = os.readlink(path)
                if (there := _renamed(target, moved)) != target:
                    os.remove(path)
                    os.symlink(there, path)
