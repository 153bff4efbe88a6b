"""The box: a run's folder stands where the repository stands, and of the rest only tools are there.

So whatever has absolute paths (virtual environments, editable installs, node_modules, caches of
builds) works unchanged and means the candidate. The user's files, waggle's store and keys and other
runs are out of reach, and all that was started ends with the box. Bubblewrap makes it, on Linux.
"""

from __future__ import annotations

import contextlib
import functools
import glob
import os
import shutil
import sys
import sysconfig
import tempfile
from collections.abc import Callable, Mapping, Sequence
from typing import Literal

from msgspec import structs

from waggle.box import landlock, links, mounts, tools
from waggle.box import ports as carrier
from waggle.box.mounts import CLOSED, MOUNTING, Loan, Mount, MountTable, Overlay
from waggle.box.starting import DOOR_VARIABLE, Kind, Openings, ProgramStart, must_exist, no_keys
from waggle.git.locate import Repository
from waggle.worktree import folders
from waggle.worktree.folders import Worktree

INSIDE = "/run/waggle"
"""What waggle itself puts into a box."""
_PROCESSES = (
    "bwrap", "--die-with-parent", "--new-session", "--unshare-pid", "--unshare-ipc",
    "--unshare-uts", "--unshare-cgroup-try", "--cap-drop", "ALL",
)  # fmt: skip
"""Without a session of its own a box could type into the user's terminal; without dropping
capabilities one of root's could open the disk again."""
_PYTHON = (os.path.realpath(sys.executable), "-I", "-S")
"""Runs programs of ours that stand alone: not in an environment, which an agent may remove."""
_OF_SYSTEM = (
    "/run/systemd/resolve", "/run/resolvconf", "/run/NetworkManager/resolv.conf",
    "/run/current-system", "/run/opengl-driver",
)  # fmt: skip
_WRITTEN_BY_ROOT = ("sys", "sysrq-trigger", "irq", "bus", "acpi", "fs")
"""Parts of /proc that root may write to, without any capability and in any namespace."""
_CLOSED = ("/etc/shadow", "/etc/gshadow", "/etc/profile")
"""Passwords; and what makes a login shell, as clients start them, forget the user's PATH."""


class Bubblewrap:
    """Boxes for one race."""

    kind: Kind = "box"
    fenced = True
    why = ""
    next_step = ""

    def __init__(
        self,
        repository: Repository,
        runs: str,
        openings: Openings,
        environ: Mapping[str, str],
        *,
        overlays: bool = True,
        users: bool = True,
    ) -> None:
        self.repository = repository
        self.runs = runs
        self.openings = openings
        self.environ = environ
        self.overlays = overlays
        """Whether a run may change what is lent without changing the user's."""
        self.users = users
        """Whether a box has users of its own, as all but root's must."""
        name = os.path.basename(repository.common_dir).removesuffix(".git") or "repository"
        self.top = os.path.realpath(repository.work_tree or f"{INSIDE}/{name}")
        """Where the repository stands: a bare one has no such place, so it gets one."""
        self.named_home = environ.get("HOME") or os.path.expanduser("~")
        """The home folder as the user calls it, perhaps by a link."""
        self.home = os.path.realpath(self.named_home)
        if f"{self.home}/".startswith(f"{self.top}/") or self.home == "/":
            # The repository holds the home folder, or there is none: it gets a place of its own.
            self.home = self.named_home = f"{INSIDE}/home"

    @functools.cached_property
    def _lendable(self) -> list[str]:
        return mounts.lendable(self.repository)

    @functools.cached_property
    def _tools(self) -> list[str]:
        environments = [os.path.join(self.top, path) for path in self._lendable]
        found = tools.tools(self.home, self.environ, environments)
        return [path for path in found if not f"{path}/".startswith(f"{self.top}/")]

    def lend(
        self, tree: Worktree, prepared: Worktree | None = None, withheld: Sequence[str] = ()
    ) -> None:
        """Lend a run what git does not have: environments, submodules, what set-up made."""
        if not mounts.is_lent(tree, boxed=True):
            self._borrow(tree)
            by: Literal["mounts", "copies"] = "mounts" if self.overlays else "copies"
            loan, _ = mounts.lend(
                self.repository, tree, self._lendable, prepared, by=by, withheld=withheld
            )
            if prepared is not None and not self.overlays:
                mounts.copy_caches(prepared, tree)
            mounts.note(tree, loan)

    def lend_over(self, tree: Worktree, beneath: Worktree) -> None:
        """Lend a run that was laid out over another layout what that one has."""
        self._borrow(tree)
        loan = mounts.loan_of(beneath) or Loan()
        free = tuple(path for path in loan.mounts if folders.is_free(tree.tree, path))
        links = {path: to for path, to in loan.links.items() if folders.is_free(tree.tree, path)}
        mounts.note(tree, structs.replace(loan, mounts=free, links=links, beneath=beneath))

    def _borrow(self, tree: Worktree) -> None:
        objects = folders.object_folders(self.repository)
        folders.borrow(tree, [f"{INSIDE}/objects/{n}" for n, _ in enumerate(objects)])

    def home_of(self, tree: Worktree) -> str:  # noqa: ARG002  # the same for all runs
        return self.home

    def seen(self, tree: Worktree, path: str) -> str:
        for outside, inside in ((tree.tree, self.top), (tree.tmp, "/tmp")):  # noqa: S108
            if f"{path}/".startswith(f"{outside}/"):
                return os.path.normpath(os.path.join(inside, os.path.relpath(path, outside)))
        raise ValueError(path)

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
        table = MountTable()
        _system(table)
        self._at_home(table, tree)
        here = os.path.join(self.top, folder) if folder else self.top
        self._opened(table, [*shown, *self._tools, *tools.named(argv, here, self.home)])
        self._repository(table, tree)
        self._objects(table, tree, all_of_them=not network)
        self._elsewhere(table, tree)
        if door is not None:
            table.put(f"{INSIDE}/door", Mount(option="--bind", source=door, folder=False))
        hidden = (self.repository.common_dir, self.repository.git_dir, self.runs)
        for path in (*hidden, *self.openings.hidden):
            table.hide(path)
        for path in shown:
            self._copy_into(tree, path)
        env = {**tools.variables(environ, keys), **_places(here, self.named_home, environ)}
        if door is not None:
            env[DOOR_VARIABLE] = f"{INSIDE}/door"
        must_exist(argv[0], env)
        who = ("--unshare-user", "--uid", str(os.getuid()), "--gid", str(os.getgid()))
        box = [
            *(() if network else self._carried("outside")),
            *self._beneath(table.overlays()),
            *_PROCESSES,
            *(() if network else ("--unshare-net",)),
            *table.words(),
            *(who if self.users else ()),
            *("--remount-ro", "/", "--chdir", here, "--"),
            *(_scoped() if network else self._carried("inside")),
        ]
        return ProgramStart(argv=(*box, *argv), cwd=tree.folder, env=env)

    def _carried(self, part: Literal["outside", "inside"]) -> tuple[str, ...]:
        """Program that carries calls to the ports which exams may reach, if any."""
        program = carrier.__file__ if part == "outside" else f"{INSIDE}/ports.py"
        ports = ",".join(str(port) for port in self.openings.ports)
        return (*_PYTHON, program, ports, part) if ports else ()

    def _at_home(self, table: MountTable, tree: Worktree) -> None:
        """Put the run's home folder in place, with the caches and settings of the user's tools."""
        prepared = _prepared(tree)
        table.lead(self.named_home)
        table.put("/tmp", _own(tree.tmp))  # noqa: S108
        table.put("/var/tmp", _own(tree.tmp))  # noqa: S108
        table.put(self.home, _own(tree.home))
        if prepared is not None and self.overlays:
            home = Overlay(os.path.join(tree.over, "home"), [prepared.home], tree.home)
            table.lay(home, {self.home: "."}, spare=True)
        for path in tools.settings(self.home):
            table.show(path)
        for name in tools.CACHES:
            path = os.path.join(self.home, name)
            if self.overlays:
                self._lay(table, tree, name.replace("/", "-"), path, {path: "."})
            elif os.path.isdir(path):
                table.show(path)

    def _opened(self, table: MountTable, shown: Sequence[str]) -> None:
        for path in shown:
            real = os.path.realpath(path)
            inside = f"{real}/".startswith(f"{self.top}/")
            has = path.startswith(("/dev/", "/proc/"))  # a box has its own
            if inside or has or tools.is_too_much(real, self.home):
                continue
            table.lead(path)
            if not table.is_taken(real):
                table.show(path)
        for path in self.openings.readable:
            table.show(path)
        for path in self.openings.writable:
            table.show(path, writable=True)

    def _repository(self, table: MountTable, tree: Worktree) -> None:
        """Put the run's tree in place, with what is lent to it."""
        table.lead(self.repository.work_tree or self.top)
        loan = mounts.loan_of(tree) or Loan()
        if loan.beneath:
            over = Overlay(os.path.join(tree.over, "beneath"), [loan.beneath.tree], tree.tree)
            table.lay(over, {self.top: "."})
        else:
            table.put(self.top, Mount(option="--bind", source=tree.tree, layers=(tree.tree,)))
        places = {os.path.join(self.top, path): path for path in loan.mounts}
        if places:
            self._lay(table, tree, "tree", self.top, places)
        for path, real in loan.links.items():
            name = f"link-{path.replace('/', '-')}"
            self._lay(table, tree, name, real, {os.path.join(self.top, path): "."})
        git_dir, common_dir = self.repository.git_dir, self.repository.common_dir
        for name, path, place in (
            ("modules", f"{git_dir}/modules", os.path.realpath(f"{git_dir}/modules")),
            ("lfs", f"{common_dir}/lfs", f"{self.top}/.git/lfs"),
        ):
            if self.overlays:
                self._lay(table, tree, name, path, {place: "."})
        command = os.path.join(sysconfig.get_path("scripts"), "waggle")
        table.put(f"{INSIDE}/bin/waggle", Mount(option="--symlink", source=command))
        for program in (landlock.__file__, carrier.__file__):
            place = f"{INSIDE}/{os.path.basename(program)}"
            table.put(place, Mount(option="--ro-bind", source=program, folder=False))

    def _elsewhere(self, table: MountTable, tree: Worktree) -> None:
        """Let what links lead to be found at its own place, too: programs there name themselves.

        Another work tree is the run's own by that name: what is installed from it is the candidate.
        """
        for real in (mounts.loan_of(tree) or Loan()).links.values():
            other = links.other_tree(self.repository, real)
            if other and not f"{self.top}/".startswith(f"{other}/") and table.is_empty(other):
                table.put(other, Mount(option="--symlink", source=self.top))
            elif not (other and table.is_taken(other)) and not tools.is_too_much(real, self.home):
                table.show(real)

    def _objects(self, table: MountTable, tree: Worktree, *, all_of_them: bool) -> None:
        """Put the user's objects in place; without those of rivals for who could tell others.

        Packs are no such risk: while a race runs, waggle packs nothing.
        """
        for n, path in enumerate(folders.object_folders(self.repository)):
            place = f"{INSIDE}/objects/{n}"
            if n or all_of_them:
                table.put(place, Mount(option="--ro-bind", source=path))
            else:
                loose = _first_objects(path, os.path.dirname(tree.folder))
                table.put(place, Mount(option="--ro-bind", source=loose))
                table.put(f"{place}/pack", Mount(option="--ro-bind", source=f"{path}/pack"))
            if os.path.exists(f"{path}/info/alternates"):
                table.put(f"{place}/info/alternates", CLOSED)  # they are listed already

    def _lay(
        self, table: MountTable, tree: Worktree, name: str, path: str, places: dict[str, str]
    ) -> None:
        """Lend parts of the user's folder `path`, beneath them what set-up changed of it."""
        prepared = _prepared(tree)
        beneath = [path]
        if prepared is not None:
            beneath = [mounts.changes(prepared, name), path]
            if name == "tree":
                beneath = [prepared.tree, beneath[0], mounts.make_mask(tree), path]
        table.lay(Overlay(os.path.join(tree.over, name), beneath), places)

    def _copy_into(self, tree: Worktree, path: str) -> None:
        """Give the run a file of the user's folder that is named and not in git."""
        inside = os.path.relpath(os.path.realpath(path), self.top)
        if not inside.startswith("../") and all(
            folders.is_free(top, inside) for top in mounts.layers(tree)
        ):
            mounts.copy(path, os.path.join(tree.tree, inside))
            folders.exclude(tree, [inside], fresh=False)

    def _beneath(self, overlays: Sequence[str]) -> tuple[str, ...]:
        """The command that mounts overlays for the box alone, where there are any."""
        if not overlays:
            return ()
        as_root = ("--user", "--map-root-user") if self.users else ()
        space = ("unshare", "--mount", "--propagation", "slave", *as_root)
        return (*space, "sh", "-c", MOUNTING, "sh", *overlays, "--")


def _system(table: MountTable) -> None:
    """Show the system read-only, and nothing else of the disk."""
    for name in sorted(tools.SYSTEM):
        path = f"/{name}"
        if os.path.islink(path):
            table.put(path, Mount(option="--symlink", source=os.readlink(path)))
        elif os.path.isdir(path):
            table.put(path, Mount(option="--ro-bind", source=path))
    table.put("/dev", Mount(option="--dev"))
    table.put("/proc", Mount(option="--proc"))
    for path in _OF_SYSTEM:
        if os.path.exists(path):
            table.show(path)
    for name in _WRITTEN_BY_ROOT:
        if os.path.exists(f"/proc/{name}"):
            table.put(f"/proc/{name}", Mount(option="--ro-bind", source=f"/proc/{name}"))
    for path in (*_CLOSED, *glob.glob("/etc/ssh/ssh_host_*_key")):
        table.hide(path)


def _scoped() -> tuple[str, ...]:
    """Program that closes other programs' abstract sockets, which a network opens."""
    if landlock.version() < landlock.SCOPED:
        return ()
    return (*_PYTHON, f"{INSIDE}/landlock.py", "--")


def _first_objects(path: str, race: str) -> str:
    """Folder with the loose objects that there were when the first agent of a race began."""
    first = os.path.join(race, "objects")
    if not os.path.exists(first):
        new = tempfile.mkdtemp(prefix="objects-", dir=race)
        os.mkdir(os.path.join(new, "pack"))
        for name in os.listdir(path):
            if len(name) == len("ff"):
                # The user's git has just packed some of them, or all.
                with contextlib.suppress(shutil.Error, FileNotFoundError):
                    target = os.path.join(new, name)
                    shutil.copytree(os.path.join(path, name), target, copy_function=_link)
        try:
            os.rename(new, first)
        except OSError:  # another run was faster
            folders.remove(new)
    return first


def _link(source: str, target: str) -> None:
    """Give a file that never changes a second name, or a copy where that is on another disk."""
    try:
        os.link(source, target)
    except OSError:
        shutil.copyfile(source, target)


def _own(folder: str) -> Mount:
    """Mount of a folder of the run's whose links are of no worth."""
    return Mount(option="--bind", source=folder, layers=(folder,), spare=True)


def _prepared(tree: Worktree) -> Worktree | None:
    loan = mounts.loan_of(tree)
    return loan.prepared if loan else None


def _places(here: str, home: str, environ: Mapping[str, str]) -> dict[str, str]:
    """Variables that tell a program where things are in a box."""
    path = environ.get("PATH") or os.defpath
    folders = {name: "/tmp" for name in ("TMPDIR", "TMP", "TEMP") if name in environ}  # noqa: S108
    return {**folders, "PWD": here, "HOME": home, "PATH": f"{INSIDE}/bin{os.pathsep}{path}"}
