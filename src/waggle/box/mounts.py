"""What stands where in a box: a table of mounts, and the overlays beneath them.

The deeper place wins, so bwrap's options are in the order of the paths. No part of a place may be a
link that an agent has left: bwrap would follow it and make folders outside the box.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from typing import Literal

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.box import tools
from waggle.box.links import is_environment, led_to
from waggle.git.locate import Repository
from waggle.git.program import Git
from waggle.worktree import folders, reading
from waggle.worktree.folders import TreeGit, Worktree, is_free, remove

MOUNTING = (
    'while [ "$1" != -- ]; do cd "$1" && mount -t overlay overlay'
    ' -o "lowerdir=$2,upperdir=up,workdir=work,volatile,userxattr" all || exit; shift 2; done;'
    ' shift; cd /; unset OLDPWD; exec "$@"'
)
"""Mounts the overlays named before `--` (a folder, its lower layers), then runs what follows.

The layers have neutral names there, so no path of anybody's gets into an option. A mount that is
not volatile writes the whole disk's changes out when it ends: seconds for each start."""


class Mount(Struct, frozen=True, kw_only=True):
    """What stands at one place."""

    option: str
    """Of bwrap: `--bind`, `--ro-bind`, `--tmpfs` ..."""
    source: str | None = None
    layers: tuple[str, ...] = ()
    """Folders outside that an agent can have written to, and that show here."""
    folder: bool = True
    spare: bool = False
    """Agents' links in it are of no worth: they are removed where they are in the way."""


CLOSED = Mount(option="--ro-bind", source=os.devnull, folder=False)
"""A file with nothing in it."""
PASSED = Mount(option="--dir")
"""A folder that is there because a path leads through it: what is to be seen takes its place."""


class Overlay:
    """A folder that a run may change: the changes lie apart, and what is beneath stays."""

    def __init__(self, folder: str, beneath: Sequence[str], upper: str | None = None) -> None:
        self.folder = folder
        self.upper = upper or os.path.join(folder, "up")
        self.beneath = [path for path in beneath if os.path.isdir(path)]

    @property
    def whole(self) -> str:
        """Where it is mounted, outside the box and for the box alone."""
        return os.path.join(self.folder, "all")

    def words(self) -> tuple[str, str]:
        """Make its folders and give the arguments for `MOUNTING`."""
        work = os.path.join(self.folder, "work")
        remove(work)  # a volatile mount refuses what another one has used
        for path in (self.whole, work, self.upper):
            os.makedirs(path, mode=0o700, exist_ok=True)
        layers = {f"low{n}": path for n, path in enumerate(self.beneath)}
        own = os.path.join(self.folder, "up")
        for name, path in {**layers, **({} if self.upper == own else {"up": self.upper})}.items():
            link = os.path.join(self.folder, name)
            if os.path.islink(link):
                os.remove(link)
            os.symlink(path, link)
        return self.folder, ":".join(layers)


class MountTable:
    """What stands where in one box."""

    def __init__(self) -> None:
        self._rows: dict[str, Mount] = {}
        self._overlays: list[Overlay] = []

    def put(self, place: str, mount: Mount) -> None:
        """Let `mount` stand at `place`, instead of what stood there before."""
        self._rows[place] = mount

    def show(self, path: str, *, writable: bool = False) -> None:
        """Show a path of the user's at its own place; links that lead there are there, too."""
        real = os.path.realpath(path)
        self.lead(path)
        bind = "--dev-bind" if real.startswith("/dev/") else "--bind"
        option = bind if writable else "--ro-bind"
        if writable or not self.shows(real):
            layers = (real,) if writable else ()
            mount = Mount(option=option, source=real, layers=layers, folder=os.path.isdir(real))
            self.put(real, mount)

    def lead(self, path: str) -> None:
        """Make the links by which a path leads to its real place, and folders before a `..`."""
        here = "/"
        for name in path.strip("/").split("/"):
            if name == os.pardir:
                if not self.is_taken(here):
                    self.put(here, PASSED)
                here = os.path.dirname(here)
                continue
            here = os.path.join(here, name)
            if os.path.islink(here):
                if not self.shows(here):
                    self.put(here, Mount(option="--symlink", source=os.readlink(here)))
                self.lead(os.path.join(os.path.dirname(here), os.readlink(here)))
                here = os.path.realpath(here)

    def is_empty(self, place: str) -> bool:
        """Tell whether nothing stands at a place, nor below it."""
        return not any(f"{one}/".startswith(f"{place}/") for one in self._rows)

    def is_taken(self, place: str) -> bool:
        """Tell whether something stands at this very place."""
        return self._rows.get(place, PASSED) is not PASSED

    def shows(self, path: str) -> bool:
        """Tell whether the user's own file or folder is seen at a path."""
        place = self._above(path)
        return place is not None and self._rows[place].source == place

    def hide(self, path: str) -> None:
        """Cover a path where the user's own is seen."""
        real = os.path.realpath(path)
        if self.shows(real) and os.path.exists(real):
            self.put(real, Mount(option="--tmpfs") if os.path.isdir(real) else CLOSED)

    def lay(self, overlay: Overlay, places: dict[str, str], *, spare: bool = False) -> None:
        """Let parts of an overlay stand at places: `places` has each part's path within it."""
        if not overlay.beneath:
            return
        self._overlays.append(overlay)
        for place, part in places.items():
            layers = tuple(os.path.join(top, part) for top in (overlay.upper, *overlay.beneath))
            source = os.path.normpath(os.path.join(overlay.whole, part))
            mount = Mount(option="--bind", source=source, layers=layers, spare=spare)
            self.put(place, mount)

    def _above(self, path: str) -> str | None:
        """The deepest place at a path or above it."""
        while path not in self._rows:
            if path == "/":
                return None
            path = os.path.dirname(path)
        return path

    def words(self) -> list[str]:
        """Bwrap's options, the outermost places first."""
        words = []
        for place in sorted(self._rows, key=lambda path: path.split("/")):
            mount = self._rows[place]
            # A link was put before the folder around it came into sight, and is there already.
            is_there = mount.option == "--symlink" and self.shows(os.path.dirname(place))
            if not is_there and self._is_free(place, mount):
                words += [mount.option, *([mount.source] if mount.source else []), place]
        return words

    def overlays(self) -> list[str]:
        """Arguments for `MOUNTING`."""
        return [word for overlay in self._overlays for word in overlay.words()]

    def _is_free(self, place: str, mount: Mount) -> bool:
        """Tell whether nothing that an agent left stands in the way of a mount."""
        above = self._above(os.path.dirname(place)) if place != "/" else None
        if above is None:
            return True
        inside = os.path.relpath(place, above).split("/")
        for layer in self._rows[above].layers:
            obstacle = _obstacle(layer, inside, folder=mount.folder)
            if obstacle and self._rows[above].spare:
                remove(obstacle)
            elif obstacle:
                return False
        return True


def _obstacle(top: str, parts: Sequence[str], *, folder: bool) -> str | None:
    """What is in the way below `top`: a link, or a file where a folder has to be."""
    here = top
    for n, part in enumerate(parts, 1):
        here = os.path.join(here, part)
        if os.path.islink(here):
            return here
        if not os.path.exists(here):
            return None
        if os.path.isdir(here) != (folder or n < len(parts)):
            return here
    return None


# --- lending -------------------------------------------------------------------------------------
# What a run borrows: what git ignores, environments, submodules, and what set-up made.
#
# Small things are copied into the run's tree, since builds remove and replace them. Large ones, as
# environments, node_modules and caches of builds, are lent by mounts, which nobody can remove.

NEVER = frozenset({"__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache"})
"""Caches that are soon made anew, and would tell of the user's own files."""
COPIED_FILES_MAX = 2000
"""So many files at most are copied into one run where mounts can lend them."""
COPIED_BYTES_MAX = 32 * 1024 * 1024
BUILT = (".o", ".a", ".so", ".d", ".lo", ".class")


class Loan(Struct, frozen=True, kw_only=True):
    """What is lent to a run by mounts; noted beside its tree, out of an agent's reach."""

    mounts: tuple[str, ...] = ()
    """Paths from the top of the repository."""
    links: dict[str, str] = {}
    """The same for links that lead out of it, with the folders that they lead to."""
    prepared: Worktree | None = None
    """Where set-up has worked: what it changed lies beneath what the run changes."""
    beneath: Worktree | None = None
    """The layout over which this one was made: it shows wherever this one has nothing."""
    boxed: bool = True
    """Whether the run was laid out for a box: a folder is good for one of the two only."""
    replaced: tuple[str, ...] = ()
    """Paths that the set-up had a copy of, or did without. Only its version of them is lent: the
    user's would bring back the packages that it removed."""

    def is_replaced(self, path: str) -> bool:
        """Return whether the user's own version of a path must stay out of sight."""
        return any(f"{path}/".startswith(f"{replaced}/") for replaced in self.replaced)


def is_lent(tree: Worktree, *, boxed: bool) -> bool:
    """Tell whether a run has what it needs; raise `environment` where it began another way."""
    loan = loan_of(tree)
    if loan is not None and loan.boxed != boxed:
        began, now = ("in a box", "without one") if loan.boxed else ("without a box", "in one")
        raise WaggleError(
            "environment",
            f"this race began {began} and cannot go on {now}",
            f"Resume it {began}, or begin a new race; what its agents did so far is kept.",
        )
    return loan is not None


def loan_of(tree: Worktree) -> Loan | None:
    """What was lent to a run, or None where that is still to be done."""
    try:
        with open(_note(tree), "rb") as file:
            return msgspec.json.decode(file.read(), type=Loan)
    except FileNotFoundError:
        return None


def layers(tree: Worktree) -> tuple[str, ...]:
    """Folders that show as a run's tree in a box, the upper one first."""
    loan = loan_of(tree)
    return (tree.tree, loan.beneath.tree) if loan and loan.beneath else (tree.tree,)


def lent_at(tree: Worktree) -> int:
    """When a run had all that is lent to it, in nanoseconds since 1970: then it began."""
    return os.stat(_note(tree)).st_mtime_ns


def _note(tree: Worktree) -> str:
    return os.path.join(tree.folder, "lent.json")


def lendable(repository: Repository) -> list[str]:
    """Paths in the user's folder that git does not have and tests may need.

    That is what git ignores, submodules, and environments that nobody told git to ignore.
    """
    top = repository.work_tree
    if top is None:
        return []
    git = Git(repository.git_dir, top)
    loose = [
        path
        for path in _untracked(git)
        if is_environment(os.path.join(top, path)) or led_to(repository, path)
    ]
    return [*_untracked(git, "--ignored"), *loose, *reading.submodules(git)]


def _untracked(git: Git, *more: str) -> list[str]:
    """What git does not ignore, or with `--ignored` what it does; folders whole."""
    asked = ("ls-files", "--others", "--exclude-standard", "--directory", "--no-empty-directory")
    rows = git.run(*asked, "-z", *more).split(b"\0")
    paths = (os.fsdecode(row).rstrip("/") for row in rows if row)
    return [path for path in paths if not NEVER & set(path.split("/"))]


def changes(tree: Worktree, name: str) -> str:
    """Folder with what a run changed in what is lent to it by mounts under this name."""
    return os.path.join(tree.over, name, "up")


def note(tree: Worktree, loan: Loan) -> None:
    """Note that all is lent: it is not done again once an agent has worked there."""
    with open(f"{_note(tree)}.new", "wb") as file:
        file.write(msgspec.json.encode(loan))
    os.replace(f"{_note(tree)}.new", _note(tree))


def lend(
    repository: Repository,
    tree: Worktree,
    paths: Sequence[str],
    prepared: Worktree | None,
    *,
    by: Literal["mounts", "copies"],
    withheld: Sequence[str] = (),
) -> tuple[Loan, list[str]]:
    """Copy to a run what it needs of the user's folder and what set-up made, or name it for mounts.

    Gives what is for mounts, and the paths that were copied.
    Invariant: nobody has worked in the tree yet, so no link of theirs leads a copy elsewhere.
    """
    before = (loan_of(prepared) if prepared else None) or Loan()
    mounts, links = list(before.mounts), dict(before.links)
    hidden = Loan(replaced=(*before.replaced, *withheld))
    paths = [path for path in paths if not hidden.is_replaced(path)]
    if prepared:
        made = TreeGit(repository, prepared)
        paths = [*paths, *_untracked(made), *_untracked(made, "--ignored")]
    budget = _CopyBudget() if by == "mounts" else None
    copied: list[str] = []
    built, last = False, ""
    for path in sorted(set(paths) - {*mounts, *links}):
        source = _source(None if hidden.is_replaced(path) else repository.work_tree, path, prepared)
        if (last and path.startswith(f"{last}/")) or not source or not is_free(tree.tree, path):
            continue
        last = path
        is_theirs = source == os.path.join(repository.work_tree or "", path)
        linked = led_to(repository, path) if is_theirs else None
        if linked and by == "mounts" and os.path.isdir(linked):
            links[path] = linked
            continue
        source = linked or source
        built = built or _is_built(source)
        if budget is None or budget.covers(source):
            copy(source, os.path.join(tree.tree, path))
            copied.append(path)
        else:
            mounts.append(path)
    if built:
        folders.keep_times(repository, tree)
        if prepared:
            _touch_changed(repository, tree, prepared)
    if last or mounts:
        folders.exclude(tree, [*mounts, *links, *_untracked(TreeGit(repository, tree))], fresh=True)
    replaced = hidden.replaced if prepared else (*withheld, *copied)
    return Loan(mounts=tuple(mounts), links=links, prepared=prepared, replaced=replaced), copied


def _touch_changed(repository: Repository, tree: Worktree, prepared: Worktree) -> None:
    """Make the files that differ from the set-up's commit newer than anything that it built."""
    git = TreeGit(repository, tree)
    compare = ("diff-index", "--cached", "--name-only", "--no-renames", "-z", prepared.base, "--")
    status, changed = git.call(*compare, ok=(0, 128))
    if status:  # git has pruned that commit
        changed = git.run("ls-files", "-z")
    top = os.path.realpath(tree.tree)
    for path in changed.split(b"\0")[:-1]:
        place = os.path.join(top, os.fsdecode(path))
        if os.path.isfile(place) and os.path.realpath(place) == place:
            os.utime(place)


def make_mask(tree: Worktree) -> str:
    """Return an overlay layer that hides the user's version of the replaced mounts.

    An overlay merges directories from the top down until it meets a file of the same name.
    """
    loan, mask = loan_of(tree) or Loan(), os.path.join(tree.over, "mask")
    for path in filter(loan.is_replaced, loan.mounts):
        if is_free(mask, path):
            os.makedirs(os.path.dirname(os.path.join(mask, path)), exist_ok=True)
            with open(os.path.join(mask, path), "wb"):
                pass
    return mask


def copy_caches(prepared: Worktree, tree: Worktree) -> None:
    """Copy the package caches that a set-up made in its home directory, for lack of overlays."""
    home = os.path.realpath(prepared.home)
    for name in tools.CACHES:
        source = os.path.join(home, name)
        if (
            os.path.isdir(source)
            and os.path.realpath(source) == source
            and is_free(tree.home, name)
        ):
            copy(source, os.path.join(tree.home, name))


def _source(work_tree: str | None, path: str, prepared: Worktree | None) -> str | None:
    """Where a path lies: as set-up left it, or the user's own; None where it holds nothing."""
    tops = (prepared.tree if prepared else None, work_tree)
    for top in tops:
        place = os.path.join(top, path) if top else ""
        if os.path.isdir(place) and not os.path.islink(place):
            if os.listdir(place):
                return place
        elif os.path.lexists(place):
            return place
    return None


def _is_built(path: str) -> bool:
    """Tell whether a build made it, which compares its age with that of its sources."""
    if os.path.isdir(path):
        return not (is_environment(path) or path.endswith(".egg-info"))
    return path.endswith(BUILT)


def copy(source: str, target: str) -> None:
    """Copy a file or folder as it is, its times and links too; by reference where the disk can."""
    os.makedirs(os.path.dirname(target), exist_ok=True)
    if os.path.islink(source) or not os.path.isdir(source):
        with contextlib.suppress(FileNotFoundError):  # a build is at work in the user's folder
            shutil.copy2(source, target, follow_symlinks=False)
        return
    os.makedirs(target, exist_ok=True)
    clone = ("-Rpc",) if sys.platform == "darwin" else ("-a", "--reflink=auto")
    # Not every `cp` knows of references. What cannot be read (a service's data, say) is left out:
    # no test of the user's can need it.
    for how in (clone, ("-Rp",)):
        command = ["cp", *how, "--", f"{source}/.", target]
        if not subprocess.run(command, check=False, capture_output=True).returncode:
            return


class _CopyBudget:
    """How much may still be copied into a run."""

    def __init__(self) -> None:
        self.files = COPIED_FILES_MAX
        self.bytes = COPIED_BYTES_MAX

    def covers(self, path: str) -> bool:
        """Tell whether a file or folder is small enough, and count it if so."""
        files, size = 0, 0
        with contextlib.suppress(FileNotFoundError):  # a build is at work in the user's folder
            for one in _sizes(path):
                files, size = files + 1, size + one
                if files > self.files or size > self.bytes:
                    return False
        self.files, self.bytes = self.files - files, self.bytes - size
        return True


def _sizes(path: str) -> Iterator[int]:
    if os.path.islink(path) or not os.path.isdir(path):
        yield os.lstat(path).st_size
    elif os.access(path, os.R_OK | os.X_OK):
        for name in os.listdir(path):
            yield from _sizes(os.path.join(path, name))
