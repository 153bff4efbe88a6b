"""A sandbox's mount table, and the overlays that back it.

A deeper mount point takes precedence, so bwrap's options are sorted by path. No component of a
mount point may be a symlink that an agent left, because bwrap would follow it and create
directories outside the sandbox.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Literal

import msgspec
from msgspec import Struct, field

from waggle.base.errors import EnvironmentError  # noqa: A004
from waggle.base.git.locate import Repository
from waggle.base.git.lookups import list_submodules
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file, write_file
from waggle.base.utils.parsing import decode_json
from waggle.isolation.sandbox import file_trees, host_tools, overlays
from waggle.isolation.sandbox.cloning import copy_path
from waggle.isolation.sandbox.symlinks import is_package_environment, resolve_provisioned_link
from waggle.isolation.worktree import provided_files, run_dirs
from waggle.isolation.worktree.run_dirs import TreeGit, Worktree, is_path_free, remove_run_dir


class Mount(Struct, frozen=True, kw_only=True):
    """What is mounted at one mount point."""

    option: str
    """The bwrap option, such as `--bind`, `--ro-bind` or `--tmpfs`."""
    source: str | None = None
    layers: tuple[str, ...] = ()
    """The host directories that are visible here and that an agent may have written to."""
    is_dir: bool = True
    remove_conflicts: bool = False
    """Whether to remove agents' symlinks in this mount if they are in the way of another mount."""
    is_direct: bool = False
    """Whether a read-only directory is shown as it is, so that the sockets in it work."""

    @property
    def needs_view(self) -> bool:
        """Whether `source` is shown through a read-only overlay; see overlays.py."""
        if self.option != "--ro-bind" or not self.is_dir or self.is_direct:
            return False
        return not host_tools.is_within(self.source or "", overlays.KERNEL_DIRS)


EMPTY_FILE = Mount(option="--ro-bind", source=os.devnull, is_dir=False)
"""Covers a file with an empty one."""
PLACEHOLDER_DIR = Mount(option="--dir")
"""A directory that exists only because a path passes through it. Any real mount replaces it."""


class Overlay:
    """A writable view of directories, which stores changes separately and leaves them untouched."""

    def __init__(self, directory: str, lower_dirs: Sequence[str], upper: str | None = None) -> None:
        self.directory = directory
        self.upper = upper or os.path.join(directory, "up")
        self.lower_dirs = [path for path in lower_dirs if os.path.isdir(path)]

    @property
    def merged_dir(self) -> str:
        """The overlay's mount point, on the host but in the sandbox's private mount namespace."""
        return os.path.join(self.directory, "all")

    def create_dirs_and_get_mount_args(self) -> tuple[str, str]:
        """Create the overlay's directories and return its arguments for overlays.py.

        The layers get neutral names there, so that no user path ends up in a mount option.
        """
        work = os.path.join(self.directory, "work")
        remove_run_dir(work)  # a volatile mount rejects a work directory that was used before
        for path in (self.merged_dir, work, self.upper):
            os.makedirs(path, mode=0o700, exist_ok=True)
        layers = {f"low{n}": path for n, path in enumerate(self.lower_dirs)}
        default_upper = os.path.join(self.directory, "up")
        for name, path in {
            **layers,
            **({} if self.upper == default_upper else {"up": self.upper}),
        }.items():
            link = os.path.join(self.directory, name)
            if os.path.islink(link):
                os.remove(link)
            os.symlink(path, link)
        return self.directory, ":".join(layers)


class MountTable:
    """The mounts of one sandbox, by mount point."""

    def __init__(self, views_dir: str | None = None) -> None:
        self._views_dir = views_dir
        """Where the views of read-only directories are mounted. Without it, there are none."""
        self._mounts: dict[str, Mount] = {}
        self._overlays: list[Overlay] = []
        self._live_paths: list[str] = []

    def add_mount(self, mount_point: str, mount: Mount) -> None:
        """Add `mount` at `mount_point`, replacing any previous one."""
        self._mounts[mount_point] = mount

    def expose_path(self, path: str, *, writable: bool = False) -> None:
        """Expose a host path at the same location, along with the symlinks that lead to it."""
        real = os.path.realpath(path)
        self.add_symlink_chain(path)
        bind = "--dev-bind" if real.startswith("/dev/") else "--bind"
        option = bind if writable else "--ro-bind"
        if writable or not self.is_exposed(real):
            layers = (real,) if writable else ()
            mount = Mount(option=option, source=real, layers=layers, is_dir=os.path.isdir(real))
            self.add_mount(real, mount)

    def expose_live(self, path: str) -> None:
        """Expose a host path read-only such that a run also sees later changes in it."""
        self.expose_path(path)
        real = os.path.realpath(path)
        if os.path.isdir(real) and self.is_in_view(real):  # refreshing all of /usr would be slow
            self.add_mount(real, Mount(option="--ro-bind", source=real))
        self._live_paths.append(real)

    def expose_with_sockets(self, path: str) -> None:
        """Expose a host path read-only such that sockets work, even inside a view."""
        real = os.path.realpath(path)
        self.add_symlink_chain(path)
        mount = Mount(option="--ro-bind", source=real, is_dir=os.path.isdir(real), is_direct=True)
        self.add_mount(real, mount)

    def add_symlink_chain(self, path: str) -> None:
        """Recreate the symlinks along `path`, and the directories before each `..`."""
        current = "/"
        for name in path.strip("/").split("/"):
            if name == os.pardir:
                if not self.has_mount(current):
                    self.add_mount(current, PLACEHOLDER_DIR)
                current = os.path.dirname(current)
                continue
            current = os.path.join(current, name)
            if os.path.islink(current):
                if not self.is_exposed(current):
                    self.add_mount(current, Mount(option="--symlink", source=os.readlink(current)))
                self.add_symlink_chain(os.path.join(os.path.dirname(current), os.readlink(current)))
                current = os.path.realpath(current)

    def is_subtree_empty(self, mount_point: str) -> bool:
        """Return whether nothing is mounted at or below `mount_point`."""
        return not any(f"{other}/".startswith(f"{mount_point}/") for other in self._mounts)

    def has_mount(self, mount_point: str) -> bool:
        """Return whether something is mounted exactly at `mount_point`."""
        return self._mounts.get(mount_point, PLACEHOLDER_DIR) is not PLACEHOLDER_DIR

    def is_exposed(self, path: str) -> bool:
        """Return whether the host's own file or directory is visible at `path`."""
        mount_point = self.find_enclosing_mount(path)
        return mount_point is not None and self._mounts[mount_point].source == mount_point

    def is_in_view(self, path: str) -> bool:
        """Return whether `path` is in a directory whose sockets must not work."""
        mount_point = self.find_enclosing_mount(path)
        return mount_point is not None and self._mounts[mount_point].needs_view

    def hide_path(self, path: str) -> None:
        """Cover `path` if the host's version of it is visible."""
        real = os.path.realpath(path)
        is_exposed_alone = self.is_exposed(real) and not self.is_exposed(os.path.dirname(real))
        if is_exposed_alone and os.path.isfile(real):
            del self._mounts[real]  # a run may have its own version beneath
        if self.is_exposed(real) and os.path.exists(real):
            self.add_mount(real, Mount(option="--tmpfs") if os.path.isdir(real) else EMPTY_FILE)

    def add_overlay(
        self, overlay: Overlay, mount_points: dict[str, str], *, remove_conflicts: bool = False
    ) -> None:
        """Mount parts of `overlay`. `mount_points` maps each mount point to a path inside it."""
        if not overlay.lower_dirs:
            return
        self._overlays.append(overlay)
        for mount_point, subpath in mount_points.items():
            layers = tuple(
                os.path.join(layer, subpath) for layer in (overlay.upper, *overlay.lower_dirs)
            )
            source = os.path.normpath(os.path.join(overlay.merged_dir, subpath))
            topmost = next(filter(os.path.lexists, layers), "")
            mount = Mount(
                option="--bind",
                source=source,
                layers=layers,
                is_dir=not os.path.isfile(topmost),
                remove_conflicts=remove_conflicts,
            )
            self.add_mount(mount_point, mount)

    def find_enclosing_mount(self, path: str) -> str | None:
        """Return the deepest mount point at or above `path`, or None."""
        while path not in self._mounts:
            if path == "/":
                return None
            path = os.path.dirname(path)
        return path

    def build_bwrap_args(self) -> list[str]:
        """Return bwrap's mount options, outermost mount points first."""
        args = []
        views = self._map_views()
        for mount_point in sorted(self._mounts, key=lambda path: path.split("/")):
            mount = self._mounts[mount_point]
            # A symlink that was added before its parent directory was exposed is now already
            # visible.
            is_redundant = mount.option == "--symlink" and self.is_exposed(
                os.path.dirname(mount_point)
            )
            if not is_redundant and self._try_clear_mount_point(mount_point, mount):
                source = views.get(mount_point, mount.source)
                args += [mount.option, *([source] if source else []), mount_point]
        return args

    def create_overlay_dirs_and_get_args(self) -> list[str]:
        """Prepare the overlays and return the arguments of overlays.py that precede `--`."""
        if self._views_dir is None:
            return []
        os.makedirs(self._views_dir, exist_ok=True)
        args = [self._views_dir]
        for mount_point in self._map_views():
            kind = "live" if host_tools.is_within(mount_point, self._live_paths) else "view"
            args += [kind, self._mounts[mount_point].source or mount_point]
        for overlay in self._overlays:
            args += ["writable", *overlay.create_dirs_and_get_mount_args()]
        return args

    def _map_views(self) -> dict[str, str]:
        """Return the path of the view for each mount point that gets one."""
        if self._views_dir is None:
            return {}
        points = (point for point, mount in self._mounts.items() if mount.needs_view)
        return {point: overlays.get_view_path(self._views_dir, n) for n, point in enumerate(points)}

    def _try_clear_mount_point(self, mount_point: str, mount: Mount) -> bool:
        """Return whether no file left by an agent blocks a mount, removing it if allowed."""
        parent = (
            self.find_enclosing_mount(os.path.dirname(mount_point)) if mount_point != "/" else None
        )
        if parent is None:
            return True
        components = os.path.relpath(mount_point, parent).split("/")
        for layer in self._mounts[parent].layers:
            obstacle = _find_path_blocking_mount(layer, components, is_dir=mount.is_dir)
            if obstacle and self._mounts[parent].remove_conflicts:
                remove_run_dir(obstacle)
            elif obstacle:
                return False
        return True


def _find_path_blocking_mount(root: str, parts: Sequence[str], *, is_dir: bool) -> str | None:
    """Return the first path below `root` that is a symlink or of the wrong type, or None."""
    current = root
    for depth, part in enumerate(parts, 1):
        current = os.path.join(current, part)
        if os.path.islink(current):
            return current
        if not os.path.exists(current):
            return None
        if os.path.isdir(current) != (is_dir or depth < len(parts)):
            return current
    return None


# --- Provisioning --------------------------------------------------------------------------------
# A run is provisioned with ignored files, environments, submodules and the output of setup.
#
# Small items are copied into the run's tree, because builds remove and replace them. Large ones,
# such as environments, node_modules and build caches, are mounted and so cannot be removed.

EXCLUDED_CACHES = frozenset({"__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache"})
"""Caches that are cheap to rebuild and would describe the user's files instead of the run's."""
COPIED_FILES_MAX = 2000
"""The maximum number of files that are copied into a run when mounting is possible."""
COPIED_BYTES_MAX = 32 * 1024 * 1024
OBJECT_FILE_SUFFIXES = (".o", ".a", ".so", ".d", ".lo", ".class")


class Provisions(Struct, frozen=True, kw_only=True):
    """What is mounted into a run. It is stored next to the run's tree, out of the agent's reach."""

    mounts: tuple[str, ...] = ()
    """The mounted paths, relative to the repository root."""
    links: dict[str, str] = {}
    """Symlinks that lead out of the repository, mapped to their target directories."""
    prepared: Worktree | None = None
    """The worktree in which setup ran. Its changes are layered below the run's."""
    lower: Worktree | None = field(default=None, name="beneath")
    """The checkout that this one is layered over. It shows wherever this one has no file."""
    sandboxed: bool = field(default=True, name="boxed")
    """Whether the run was provisioned for a sandbox. Its directory works only in that mode."""
    replaced: tuple[str, ...] = ()
    """Paths that setup had its own copy of, or did without.

    Only setup's version of them is provided, because the user's would bring back the packages that
    setup removed.
    """
    copied: tuple[str, ...] = ()
    """The paths that were copied into the tree."""
    secrets: tuple[str, ...] = ()
    """The user's files that the run has masked, or does not have; see secret_masks.py."""
    masks_key: tuple[str, ...] = ()

    def hides_user_version(self, path: str) -> bool:
        """Return whether the user's own version of `path` must stay hidden."""
        return any(f"{path}/".startswith(f"{replaced}/") for replaced in self.replaced)


class SandboxChangedError(EnvironmentError):
    """A run's directory was provisioned for another kind of sandbox, and works only in that."""


def is_provisioned(tree: Worktree, *, sandboxed: bool) -> bool:
    """Return whether `tree` is provisioned. Raise `environment` if that was for the other mode."""
    provisions = read_provisions(tree)
    if provisions is not None and provisions.sandboxed != sandboxed:
        original_mode, current_mode = (
            ("in a sandbox", "without one")
            if provisions.sandboxed
            else ("without a sandbox", "in one")
        )
        raise SandboxChangedError(
            "environment",
            f"this run started {original_mode} and cannot be resumed {current_mode}",
            f"Resume it {original_mode}. The agents' work so far is kept.",
        )
    return provisions is not None


def read_provisions(tree: Worktree) -> Provisions | None:
    """Return what `tree` was provisioned with, or None if it has not been provisioned."""
    try:
        return decode_json(read_file(_get_provisions_path(tree)), Provisions)
    except FileNotFoundError:
        return None


def list_tree_layers(tree: Worktree) -> tuple[str, ...]:
    """Return the directories that make up a run's tree in a sandbox, top layer first."""
    provisions = read_provisions(tree)
    return (tree.tree, provisions.lower.tree) if provisions and provisions.lower else (tree.tree,)


def get_provisioned_time_ns(tree: Worktree) -> int:
    """Return when provisioning finished and the run started, in Unix nanoseconds."""
    return os.stat(_get_provisions_path(tree)).st_mtime_ns


def _get_provisions_path(tree: Worktree) -> str:
    return os.path.join(tree.run_dir, "lent.json")


def list_provisionable_paths(repository: Repository) -> list[str]:
    """Return the paths in the user's working tree that git does not track and tests may need.

    These are ignored files, submodules, and environments that are not ignored.
    """
    repo_root = repository.work_tree
    if repo_root is None:
        return []
    git = Git(repository.git_dir, repo_root)
    environments = [
        path
        for path in _list_untracked(git)
        if is_package_environment(os.path.join(repo_root, path))
        or resolve_provisioned_link(repository, path)
    ]
    return [*_list_untracked(git, "--ignored"), *environments, *list_submodules(git)]


def _list_untracked(git: Git, *extra_args: str) -> list[str]:
    """Return the untracked paths, or with `--ignored` the ignored ones, collapsing directories."""
    args = ("ls-files", "--others", "--exclude-standard", "--directory", "--no-empty-directory")
    rows = git.run(*args, "-z", *extra_args).split(b"\0")
    paths = (os.fsdecode(row).rstrip("/") for row in rows if row)
    return [path for path in paths if not EXCLUDED_CACHES & set(path.split("/"))]


def get_overlay_upper_dir(tree: Worktree, name: str) -> str:
    """Return the directory that holds a run's changes to the overlay `name`."""
    return os.path.join(tree.overlay_dir, name, "up")


def name_link_overlay(link: str) -> str:
    """Return the name of the overlay that shows the target of the provisioned symlink `link`."""
    return f"link-{link.replace('/', '-')}"


def iter_own_cache_dirs(
    tree: Worktree, name: str, home: str, environ: Mapping[str, str]
) -> Iterator[str]:
    """Yield the directories that may hold what a run wrote to the cache `name` in `home`."""
    for location in host_tools.list_locations(name, home, environ):
        yield get_overlay_upper_dir(tree, host_tools.get_overlay_name(name, location))
        if host_tools.is_within(location.path, [home]):
            yield tree.home + location.path.removeprefix(home)
        elif moved_dir := host_tools.list_moved_dirs(environ).get(location.variable):
            upper = get_overlay_upper_dir(tree, location.variable)
            yield upper + location.path.removeprefix(os.path.normpath(moved_dir))


def write_provisions(tree: Worktree, provisions: Provisions) -> None:
    """Record that `tree` is provisioned, so that this is not repeated after an agent has run."""
    write_file(f"{_get_provisions_path(tree)}.new", msgspec.json.encode(provisions))
    os.replace(f"{_get_provisions_path(tree)}.new", _get_provisions_path(tree))


def provision_files(
    repository: Repository,
    tree: Worktree,
    paths: Sequence[str],
    prepared: Worktree | None,
    *,
    method: Literal["mounts", "copies"],
    withheld: Sequence[str] = (),
    copy: Callable[[str, str], None] = copy_path,
) -> Provisions:
    """Copy the user's `paths` and setup's output into a run, or select them for mounting.

    Return what must be mounted. No agent may have worked in the tree yet, so that none of its
    symlinks can redirect a copy.
    """
    setup_provisions = (read_provisions(prepared) if prepared else None) or Provisions()
    mounts, links = list(setup_provisions.mounts), dict(setup_provisions.links)
    hidden = Provisions(replaced=(*setup_provisions.replaced, *withheld))
    paths = [path for path in paths if not hidden.hides_user_version(path)]
    if prepared:
        setup_git = TreeGit(repository, prepared)
        paths = [*paths, *_list_untracked(setup_git), *_list_untracked(setup_git, "--ignored")]
    budget = _CopyBudget() if method == "mounts" else None
    copied: list[str] = []
    has_build_output, last_path = False, ""
    for path in sorted(set(paths) - {*mounts, *links}):
        source = _find_setup_or_user_path(
            None if hidden.hides_user_version(path) else repository.work_tree, path, prepared
        )
        if (
            (last_path and path.startswith(f"{last_path}/"))
            or not source
            or not is_path_free(tree.tree, path)
        ):
            continue
        last_path = path
        is_user_file = source == os.path.join(repository.work_tree or "", path)
        link_target = resolve_provisioned_link(repository, path) if is_user_file else None
        if link_target and method == "mounts" and os.path.isdir(link_target):
            links[path] = link_target
            continue
        source = link_target or source
        has_build_output = has_build_output or _is_build_output(source)
        if budget is None or budget.try_reserve(source):
            copy(source, os.path.join(tree.tree, path))
            copied.append(path)
        else:
            mounts.append(path)
    if has_build_output:
        run_dirs.copy_user_timestamps(repository, tree)
        if prepared:
            _touch_changed_files(repository, tree, prepared)
    if last_path or mounts:
        _keep_out_user_files(repository, tree, copied, setup_provisions)
        run_dirs.exclude_paths(
            tree, [*mounts, *links, *_list_untracked(TreeGit(repository, tree))], fresh=True
        )
    replaced = hidden.replaced if prepared else (*withheld, *copied)
    return Provisions(
        mounts=tuple(mounts),
        links=links,
        prepared=prepared,
        replaced=replaced,
        copied=tuple(copied),
    )


def _keep_out_user_files(
    repository: Repository, tree: Worktree, copied: Sequence[str], setup: Provisions
) -> None:
    """Keep the `copied` paths out of candidates, unless only the setup command made them."""
    root = repository.work_tree or os.devnull
    paths = (path for path in copied if path in setup.copied or os.path.lexists(f"{root}/{path}"))
    provided_files.keep_out_of_candidates(tree.run_dir, paths, root)


def read_user_file_versions(repository: Repository, tree: Worktree) -> dict[str, tuple[int, ...]]:
    """Return the current version of each of the user's files that provisioning `tree` relied on."""
    provisions = read_provisions(tree) or Provisions()
    root = repository.work_tree
    if root is None:
        return {}
    paths = list(provisions.copied)
    if any(_is_build_output(os.path.join(root, path)) for path in provisions.mounts):
        # The user may rebuild it from an edited file, and the tree's version then looks older.
        paths += map(os.fsdecode, run_dirs.list_user_changes(repository, tree.base))
    return {
        path + entry: file_trees.get_version(status)
        for path in paths
        for entry, status in file_trees.list_tree(os.path.join(root, path)).items()
    }


def _touch_changed_files(repository: Repository, tree: Worktree, prepared: Worktree) -> None:
    """Make the files that differ from the setup's commit newer than anything that it built."""
    git = TreeGit(repository, tree)
    diff_args = ("diff-index", "--cached", "--name-only", "--no-renames", "-z", prepared.base, "--")
    status, changed = git.run_with_status(*diff_args, ok_statuses=(0, 128))
    if status:  # git has pruned that commit
        changed = git.run("ls-files", "-z")
    root = os.path.realpath(tree.tree)
    for path in changed.split(b"\0")[:-1]:
        full_path = os.path.join(root, os.fsdecode(path))
        if os.path.isfile(full_path) and os.path.realpath(full_path) == full_path:
            os.utime(full_path)


def create_mask_layer(tree: Worktree) -> str:
    """Return an overlay layer that hides the user's version of the replaced mounts.

    An overlay merges directories from the top down until it meets a file of the same name.
    """
    provisions, mask = read_provisions(tree) or Provisions(), os.path.join(tree.overlay_dir, "mask")
    for path in filter(provisions.hides_user_version, provisions.mounts):
        if is_path_free(mask, path):
            os.makedirs(os.path.dirname(os.path.join(mask, path)), exist_ok=True)
            write_file(os.path.join(mask, path), b"")
    return mask


def copy_caches(prepared: Worktree, tree: Worktree) -> None:
    """Copy the package caches from setup's home directory, for systems without overlays."""
    home = os.path.realpath(prepared.home)
    for name in host_tools.CACHE_DIRS:
        source = os.path.join(home, name)
        if (
            os.path.isdir(source)
            and os.path.realpath(source) == source
            and is_path_free(tree.home, name)
        ):
            copy_path(source, os.path.join(tree.home, name))


def _find_setup_or_user_path(
    work_tree: str | None, path: str, prepared: Worktree | None
) -> str | None:
    """Return setup's version of `path`, or else the user's. Return None if neither has content."""
    roots = (prepared.tree if prepared else None, work_tree)
    for root in roots:
        full_path = os.path.join(root, path) if root else ""
        if os.path.isdir(full_path) and not os.path.islink(full_path):
            if os.listdir(full_path):
                return full_path
        elif os.path.lexists(full_path):
            return full_path
    return None


def _is_build_output(path: str) -> bool:
    """Return whether `path` is build output, whose timestamps a build compares with its sources."""
    if os.path.isdir(path):
        return not (is_package_environment(path) or path.endswith(".egg-info"))
    return path.endswith(OBJECT_FILE_SUFFIXES)


class _CopyBudget:
    """The number of files and bytes that may still be copied into a run."""

    def __init__(self) -> None:
        self.files = COPIED_FILES_MAX
        self.bytes = COPIED_BYTES_MAX

    def try_reserve(self, path: str) -> bool:
        """Deduct the size of `path` and return True, or return False if it does not fit."""
        files, size = 0, 0
        with contextlib.suppress(FileNotFoundError):  # a running build removed it
            for file_size in _iter_file_sizes(path):
                files, size = files + 1, size + file_size
                if files > self.files or size > self.bytes:
                    return False
        self.files, self.bytes = self.files - files, self.bytes - size
        return True


def _iter_file_sizes(path: str) -> Iterator[int]:
    if os.path.islink(path) or not os.path.isdir(path):
        yield os.lstat(path).st_size
    elif os.access(path, os.R_OK | os.X_OK):
        for name in os.listdir(path):
            yield from _iter_file_sizes(os.path.join(path, name))
