"""A script that mounts a sandbox's overlays in a private mount namespace, and then runs a command.

    python overlays.py VIEWS_DIR [view DIR | live DIR | writable DIR LAYERS] ... -- COMMAND ...

A read-only mount does not stop `connect`. But Linux finds a socket's server by the file's inode,
and an overlay has inodes of its own. So a sandbox gets a *view* of each directory: a read-only
overlay, in which every socket and named pipe leads nowhere, even one that is created later.
Landlock can do the same since Linux 7.1, but then forbids mounts, which nested sandboxes need.

An overlay remembers each name that was looked up, so it misses a file that is later created or
replaced. A *live* view is therefore remounted at intervals, which makes it forget them.

Every sandbox starts this script, so it imports neither waggle nor slow modules such as `signal`.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import ctypes
import os
import sys
import time

SPLIT_ENTRIES_MAX = 1000
"""The most entries that a directory may have for its view to be put together from theirs."""
KERNEL_DIRS = ("/proc", "/sys")
"""File systems that hold no sockets, and that an overlay cannot show."""
REFRESH_INTERVAL_S = 0.25
"""How long a live view can lag behind its directory."""
_READ_ONLY, _REMOUNT, _BIND, _RECURSIVE = 1, 1 << 5, 1 << 12, 1 << 14
_SET_PARENT_DEATH_SIGNAL = 1
_MOUNT_POINT_FIELD = 4
_EMPTY_LAYER = "empty"
"""A directory in VIEWS_DIR. A read-only overlay needs two layers."""


def get_view_path(views_dir: str, number: int) -> str:
    """Return where the view with this position among the script's views is mounted."""
    return os.path.join(views_dir, str(number))


def get_gaps_path(views_dir: str) -> str:
    """Return the file that lists the directories that are shown as they are, with their sockets."""
    return f"{views_dir}.gaps"


def parse_mount_points(mountinfo: bytes) -> list[str]:
    """Return the mount points in the content of /proc/self/mountinfo."""
    points = []
    for line in mountinfo.split(b"\n")[:-1]:
        point, *escaped = line.split(b" ")[_MOUNT_POINT_FIELD].split(b"\\")
        for part in escaped:  # each starts with three octal digits
            point += bytes([int(part[:3], 8)]) + part[3:]
        points.append(os.fsdecode(point))
    return points


class _Mounter:
    """Mounts overlays in the current mount namespace."""

    def __init__(self, views_dir: str) -> None:
        self.views_dir = views_dir
        self.gaps: list[str] = []
        self.overlay_targets: list[str] = []
        """Where it has mounted read-only overlays."""
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._mount_points = parse_mount_points(_read_file("/proc/self/mountinfo"))
        self._mount("tmpfs", views_dir, "tmpfs")
        os.mkdir(os.path.join(views_dir, _EMPTY_LAYER))

    def mount_writable(self, directory: str, layers: str) -> None:
        """Mount the overlay whose `layers` have neutral names in `directory`."""
        os.chdir(directory)
        # Any mount that is not volatile syncs the whole file system when it is unmounted, which
        # costs seconds per start.
        options = f"lowerdir={layers},upperdir=up,workdir=work,volatile,userxattr"
        self._mount("overlay", "all", "overlay", options=options)

    def mount_view(self, source: str, target: str) -> None:
        """Show the directory `source` at `target`, without its sockets if that is possible."""
        os.mkdir(target)
        if not os.access(source, os.X_OK):
            return  # nothing in it can be opened
        if source in (*KERNEL_DIRS, "/dev"):
            return  # the sandbox mounts these itself
        prefix = os.path.join(source, "")
        try:
            # An overlay would leave out what is mounted below its layer, such as a snap or a
            # container's /etc/hosts.
            if any(point.startswith(prefix) for point in self._mount_points):
                self._mount_entries(source, target)
            else:
                self._mount_read_only(source, target)
        except OSError:  # for example, overlays reject file systems that ignore case
            self._mount(source, target, flags=_BIND | _RECURSIVE)
            self.gaps.append(source)

    def start_refreshing(self, targets: list[str]) -> None:
        """Fork a process that remounts the overlays at `targets` until this one has ended."""
        parent_pid = os.getpid()
        if os.fork():
            return
        try:
            self._libc.prctl(_SET_PARENT_DEATH_SIGNAL, ctypes.c_ulong(_signal.SIGKILL))
            os.closerange(0, os.sysconf("SC_OPEN_MAX"))  # or it would keep the run's pipes open
            while os.getppid() == parent_pid:
                time.sleep(REFRESH_INTERVAL_S)
                for target in targets:
                    self._mount("overlay", target, "overlay", _READ_ONLY | _REMOUNT)
        finally:
            os._exit(0)

    def _mount_read_only(self, source: str, target: str) -> None:
        os.chdir(source)  # a comma or a colon in its path must not end up in an option
        views_fd = os.open(self.views_dir, os.O_PATH)
        try:
            options = f"lowerdir=.:/proc/self/fd/{views_fd}/{_EMPTY_LAYER}"
            self._mount("overlay", target, "overlay", _READ_ONLY, options)
            self.overlay_targets.append(target)
        finally:
            os.close(views_fd)

    def _mount_entries(self, source: str, target: str) -> None:
        entries = list(os.scandir(source))
        if len(entries) > SPLIT_ENTRIES_MAX:
            raise OSError(f"{source} has too many entries")
        for entry in entries:
            path = os.path.join(target, entry.name)
            if entry.is_symlink():
                os.symlink(os.readlink(entry.path), path)
            elif entry.is_dir():
                self.mount_view(entry.path, path)
            else:
                os.mknod(path)  # an empty file, over which a granted socket can be mounted
                # The entry has the type of the covered file, if another one is mounted over it.
                if os.path.isfile(entry.path):
                    self._mount(entry.path, path, flags=_BIND)
        # The copy must not open a directory that the original keeps closed.
        status = os.stat(source)
        os.chmod(target, status.st_mode)
        try:
            os.chown(target, status.st_uid, status.st_gid)
        except OSError:  # only root can, and others have just listed it
            return

    def _mount(
        self, source: str, target: str, kind: str = "", flags: int = 0, options: str = ""
    ) -> None:
        names = map(os.fsencode, (source, target, kind))
        if self._libc.mount(*names, ctypes.c_ulong(flags), os.fsencode(options)):
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number), target)


def _read_file(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _mount_all(views_dir: str, requests: list[str]) -> None:
    mounter = _Mounter(views_dir)
    view_count = 0
    live_targets = []
    words = iter(requests)
    for kind in words:
        if kind == "writable":
            mounter.mount_writable(next(words), next(words))
            continue
        overlay_count = len(mounter.overlay_targets)
        mounter.mount_view(next(words), get_view_path(views_dir, view_count))
        view_count += 1
        if kind == "live":
            live_targets += mounter.overlay_targets[overlay_count:]
    if live_targets:
        os.chdir(os.sep)
        mounter.start_refreshing(live_targets)
    if mounter.gaps:
        with open(get_gaps_path(views_dir), "wb") as file:
            file.write(os.fsencode("\0".join(mounter.gaps)))


def main(views_dir: str, *args: str) -> None:
    """Mount the overlays and exec the command. If that fails, the command does not run."""
    separator = args.index("--")
    command = args[separator + 1 :]
    try:
        _mount_all(views_dir, list(args[:separator]))
    except OSError as error:
        sys.exit(f"cannot mount the sandbox's overlays: {error}")
    os.chdir(os.sep)
    for number in (_signal.SIGPIPE, _signal.SIGXFSZ):  # Python ignores them, and exec keeps that
        _signal.signal(number, _signal.SIG_DFL)
    # Python adds LC_CTYPE to its own environment in the C locale, which could change a test.
    variables = (item.partition(b"=") for item in _read_file("/proc/self/environ").split(b"\0"))
    try:
        os.execvpe(command[0], command, {name: value for name, _, value in variables if name})  # noqa: S606
    except OSError as error:
        sys.exit(f"cannot start {command[0]}: {error.strerror}")


if __name__ == "__main__":
    main(*sys.argv[1:])
