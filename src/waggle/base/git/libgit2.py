"""The on-disk repository. Objects and refs are durable before a write is acknowledged.

Objects are written in process by libgit2 and fsynced together. Refs are updated with
`git update-ref`, because libgit2 does not create them atomically. The directories that contain new
files are fsynced too.

An existing object may be truncated by a power failure, or not yet durable because git or a killed
waggle process wrote it. It is therefore read and compared before it is reused, and fsynced with the
rest.

Importing libgit2 takes longer than running a small command, so it is loaded only for writes and for
reads from packs.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, cast

from waggle.base.errors import WaggleError
from waggle.base.git.object_files import (
    LOOSE_START_BYTES,
    OBJECT_TYPES,
    OID_CHARS,
    inflate_loose_object,
    parse_loose_size,
)
from waggle.base.git.pack import compute_object_id
from waggle.base.git.permissions import (
    SharedMode,
    read_shared_mode,
    share_object_directories,
    share_paths,
)
from waggle.base.git.repo import PUBLISHED_REF_PREFIXES, ObjectType, Repo
from waggle.base.git.subprocess_git import (
    ZERO_OID,
    Git,
    GitFailedError,
    MissingObjectError,
    TooLargeError,
    find_git_processes,
)
from waggle.base.utils.files import fsync_directory, fsync_paths, read_first_bytes
from waggle.base.utils.ids import is_hex

if TYPE_CHECKING:
    import pygit2


class LibgitRefs:
    """The refs of one repository."""

    def __init__(self, common_dir: str, git: Git) -> None:
        self._common_dir = common_dir
        self._git = git

    def list_refs(self, *prefixes: str) -> dict[str, str]:
        """Return the refs under any of `prefixes`, mapping names to object ids.

        Names can come from untrusted devices and are displayed, so invalid UTF-8 is
        backslash-escaped. That is unambiguous because ref names cannot contain a backslash.
        """
        return {
            name.encode(errors="surrogateescape").decode(errors="backslashreplace"): oid
            for name, oid in self._git.list_refs(*prefixes).items()
        }

    def get(self, name: str) -> str | None:
        """Return the object id of a ref, or None if it is missing or its file is corrupt."""
        match = REF_FILE_PATTERN.fullmatch(read_file_start(self._get_ref_path(name)))
        if match and match[1]:  # every commit of the journal takes this shortest path
            return match[1].decode()
        return self._git.read_ref(name)

    def compare_and_swap(self, name: str, new: str, old: str | None) -> None:
        """Durably compare and swap a ref. If `old` is None, the ref must not exist.

        Raise `busy` if another process holds the ref's lock or has just died while holding it.
        """
        try:
            self._git.run("update-ref", "--no-deref", name, new, old or ZERO_OID)
        except GitFailedError as error:
            lock = self._get_ref_path(name) + ".lock"
            if not os.path.exists(lock):
                raise
            raise WaggleError(
                "busy",
                f"waggle cannot update a git ref, because the lock file {lock} exists. Another "
                "git process is updating that ref, or was killed while doing so",
                "Nothing is lost, so try again shortly. waggle removes the lock file by itself "
                f"once it is older than {LOCK_STALE_S} s and no git process is running in this "
                "repository.",
            ) from error
        self.fsync_ref(name)

    def repair_ref(self, name: str) -> None:
        """Remove the stale lock or corrupt file that a crash left for one of waggle's refs."""
        repair_ref_file(self._common_dir, self._get_ref_path(name))

    def set_ref(self, name: str, new: str) -> None:
        self._git.run("update-ref", "--no-deref", name, new)
        self.fsync_ref(name)

    def compare_and_swap_all(self, updates: Sequence[tuple[str, str, str | None]]) -> None:
        """Compare and swap many refs, each given as `(name, new, old)`.

        They are updated in one transaction, or one by one if a crash left a lock or a corrupt ref.
        Errors are the same as for a single ref.
        """
        if not updates:
            return
        script = "".join(f"update {name} {new} {old or ZERO_OID}\n" for name, new, old in updates)
        try:
            self._git.run("update-ref", "--no-deref", "--stdin", data=script.encode())
        except GitFailedError:
            for name, new, _ in updates:
                self.repair_ref(name)
                if (current := self.get(name)) != new:
                    self.compare_and_swap(name, new, current)

    def set_refs(self, refs: Mapping[str, str]) -> None:
        if refs:
            script = "".join(f"update {name} {oid}\n" for name, oid in refs.items())
            self._git.run("update-ref", "--no-deref", "--stdin", data=script.encode())

    def delete_refs(self, names: Sequence[str]) -> None:
        if not self._git.lacks_refs(names):
            self.set_refs(dict.fromkeys(names, ZERO_OID))

    def _get_ref_path(self, name: str) -> str:
        return os.path.join(self._common_dir, *name.split("/"))

    def fsync_ref(self, name: str) -> None:
        """Make a ref durable. With reftable, git has already done so."""
        paths = [self._get_ref_path(name)]  # missing if git has just packed the ref
        while (directory := os.path.dirname(paths[-1])) != self._common_dir:
            paths.append(directory)
        fsync_paths(paths)


_WRITE_ATTEMPTS = 5
"""Writes are retried: `git gc --prune=now` deletes empty directories and temporary files."""
_KEEP_MARKER = "waggle-carries"
"""The first word in the `.keep` file of waggle's packs, followed by the pinned commit ids."""


class Objects(Repo):
    """The objects and refs of an on-disk repository, identified by its common directory."""

    def __init__(self, common_dir: str) -> None:
        self.common_dir = common_dir
        self._objects_dir = os.path.join(common_dir, "objects", "")
        self.git = Git(common_dir)
        self.refs = LibgitRefs(common_dir, self.git)
        self._written: list[str] = []
        self._reused: list[str] = []

    @cached_property
    def library(self) -> pygit2.Repository:
        """The libgit2 repository. Raises `environment` if it cannot be opened."""
        import pygit2

        # Verification must read from the disk, not from libgit2's cache.
        pygit2.settings.enable_caching(False)  # noqa: FBT003 - pygit2's signature
        pygit2.settings.set_extensions(self._list_allowed_extensions())
        pygit2.settings.owner_validation = False  # already checked by `check_safe_directory`
        try:
            return pygit2.Repository(self.common_dir)
        except pygit2.GitError as error:
            raise WaggleError(
                "environment",
                f"libgit2 cannot open {self.common_dir}: {error}",
                "Check the repository with `git fsck`. waggle needs SHA-1 objects, so it cannot "
                "work in a SHA-256 repository.",
            ) from error

    def _list_allowed_extensions(self) -> list[str]:
        """Return the repository extensions that libgit2 should accept: all that git accepts.

        libgit2 is used only to read and write objects. Objects missing from a partial clone are the
        user's, and git handles refs, submodules and working trees. Only the object format matters.
        """
        with open(os.path.join(self.common_dir, "config"), encoding="latin-1") as file:
            names = re.findall(r"(?m)^\s*(?:\[.*\]\s*)?([a-z][a-z0-9-]*)", file.read().lower())
        return sorted({*names} - {"objectformat"})

    # --- writing ---------------------------------------------------------------------------

    def write_object(self, kind: ObjectType, data: bytes) -> str:
        """Write an object and return its id. Raise `environment` if the write fails."""
        oid = compute_object_id(kind, data)
        for attempts_left in reversed(range(_WRITE_ATTEMPTS)):
            try:
                if self._has_intact_object(oid, data):
                    self._reused.append(oid)
                else:
                    self._remove_corrupt_object(oid)
                    self._written.append(oid)
                    self._write_with_libgit2(kind, data)
                    if self._shared_mode is not None:
                        path = self._get_loose_path(oid)
                        share_paths(self._shared_mode, (os.path.dirname(path), path))
            except OSError as error:
                if not attempts_left:
                    raise WaggleError(
                        "environment",
                        f"cannot write git objects: {error}",
                        "Free some disk space or make .git/objects writable, then run the "
                        "command again. What waggle has recorded is safe on this device.",
                    ) from error
            else:
                return oid
        raise AssertionError("the last attempt either returns or raises")

    @cached_property
    def _shared_mode(self) -> SharedMode | None:
        if (shared_mode := read_shared_mode(self.git)) is not None:
            share_object_directories(shared_mode, self.common_dir)
        return shared_mode

    def _write_with_libgit2(self, kind: ObjectType, data: bytes) -> None:
        """Write an object with libgit2, or raise OSError."""
        from pygit2 import GitError

        try:
            self.library.write(OBJECT_TYPES.index(kind) + 1, data)
        except GitError as error:
            raise OSError(str(error)) from error

    def _remove_corrupt_object(self, oid: str) -> None:
        """Remove an unreadable loose object, which libgit2 would otherwise treat as present."""
        path = self._get_loose_path(oid)
        if os.path.exists(path):
            os.chmod(path, 0o600)
            os.remove(path)

    def _has_intact_object(self, oid: str, data: bytes) -> bool:
        if oid not in self.library.odb:  # the common case; avoids a failing read
            return False
        try:
            return self.read_bytes(oid) == data
        except MissingObjectError:
            return False

    def _get_loose_path(self, oid: str) -> str:
        return f"{self._objects_dir}{oid[:2]}{os.sep}{oid[2:]}"

    def fsync_objects(self, *, reused: bool = True) -> None:
        """Make the written objects durable. Git has already fsynced those in packs."""
        oids = {*self._written, *(self._reused if reused else ())}
        self._written, self._reused = [], []
        if oids:
            files = [self._get_loose_path(oid) for oid in oids]
            objects_dir = os.path.join(self.common_dir, "objects")
            fsync_paths({*files, *map(os.path.dirname, files), objects_dir})

    # --- reading ---------------------------------------------------------------------------

    def read_object(self, oid: str, bytes_max: int | None = None) -> tuple[ObjectType, bytes]:
        """Return an object's type and content, or raise MissingObjectError or TooLargeError."""
        if not is_hex(oid, OID_CHARS):
            raise MissingObjectError(oid)  # the id is untrusted and would become a path
        loose = self._read_loose(oid, bytes_max)
        return loose or self._read_packed(oid, bytes_max)

    def _read_packed(self, oid: str, bytes_max: int | None) -> tuple[ObjectType, bytes]:
        import pygit2

        try:
            odb, name = self.library.odb, pygit2.Oid(hex=oid)
            if bytes_max is not None:
                _require_size_within_limit(oid, odb.read_header(name)[1], bytes_max)
            type_code, data = odb.read(name)
            return OBJECT_TYPES[type_code - 1], data
        except TooLargeError:
            raise
        except (KeyError, pygit2.GitError, ValueError) as error:
            raise MissingObjectError(oid) from error

    def _read_loose(self, oid: str, bytes_max: int | None) -> tuple[ObjectType, bytes] | None:
        """Return a loose object's type and content, or None if there is no such file.

        This avoids libgit2, which loops forever on a truncated object (fixed by its pull request
        7346).
        """
        path = self._get_loose_path(oid)
        if not os.access(path, os.F_OK):  # cheaper than a failing `open`
            return None
        try:
            with open(path, "rb") as file:
                if bytes_max is not None:
                    _require_size_within_limit(
                        oid, parse_loose_size(file.read(LOOSE_START_BYTES)), bytes_max
                    )
                    file.seek(0)
                compressed = file.read()
        except FileNotFoundError:
            return None
        # If the file is damaged, a pack may have a copy.
        return inflate_loose_object(oid, compressed) or self._read_with_git(oid, bytes_max)

    def _read_with_git(self, oid: str, bytes_max: int | None) -> tuple[ObjectType, bytes]:
        """Read an object with `git cat-file`, checking its size first if there is a limit."""
        if bytes_max is not None:
            _require_size_within_limit(oid, self._run_cat_file(oid, "--batch-check")[1], bytes_max)
        kind, _, data = self._run_cat_file(oid, "--batch")
        return kind, data[:-1]

    def _run_cat_file(self, oid: str, mode: str) -> tuple[ObjectType, int, bytes]:
        status, stdout = self.git.run_with_status(
            "cat-file", mode, data=f"{oid}\n".encode(), ok_statuses=(0, 128)
        )
        header, _, data = stdout.partition(b"\n")
        fields = header.split()
        if status or len(fields) != 3:
            raise MissingObjectError(oid)
        return cast("ObjectType", fields[1].decode()), int(fields[2]), data

    def is_ancestor(self, older: str, newer: str) -> bool:
        """Return whether `older` is `newer` or one of its ancestors in this repository."""
        return self.git.is_ancestor(older, newer)

    def measure_new_objects(self, newest: Sequence[str], older: Sequence[str] = ()) -> int | None:
        """Return the disk usage of objects reachable from `newest`, not `older` or local refs.

        Mirrors of remotes are not treated as local refs. Return None if git cannot walk the
        commits.
        """
        query = "".join([*(f"{oid}\n" for oid in newest), *(f"^{oid}\n" for oid in older)])
        status, stdout = self.git.run_with_status(
            "rev-list", "--objects", "--disk-usage", "--missing=allow-any", "--stdin",
            "--not", "--exclude=refs/waggle-*", "--all", data=query.encode(), ok_statuses=(0, 128),
        )  # fmt: skip
        return None if status else int(stdout)

    # --- objects that remotes lack ---------------------------------------------------------------

    def _build_rev_list_input(
        self, commits: Sequence[str], *prefixes: str, older: Sequence[str] = ()
    ) -> bytes:
        """Return `git rev-list --stdin` input for `commits`, excluding refs under `prefixes`."""
        tips = self.git.list_refs(*prefixes)
        waggle_tips = [oid for name, oid in tips.items() if name.startswith("refs/waggle")]
        # A ref whose segment is missing excludes nothing; the next journal commit repairs it.
        excluded = [
            oid for oid in dict.fromkeys([*waggle_tips, *older]) if self.is_object_readable(oid)
        ]
        excluded += self.git.filter_present_objects(
            {oid for name, oid in tips.items() if not name.startswith("refs/waggle")}
        )
        return "\n".join([*commits, *map("^{}".format, excluded)]).encode()

    def list_unpublished_commits(
        self, commits: Sequence[str], excluded: Sequence[str] = ()
    ) -> dict[str, list[str]]:
        rev_list_args = ("rev-list", "--topo-order", "--reverse", "--parents", "--stdin")
        query = self._build_rev_list_input(commits, *PUBLISHED_REF_PREFIXES, older=excluded)
        rows = self.git.run(*rev_list_args, data=query).decode().split("\n")
        return {oid: parents for oid, *parents in map(str.split, filter(None, rows))}

    def measure_disk_usage_excluding(
        self, commits: Sequence[str], *prefixes: str, older: Sequence[str] = ()
    ) -> int:
        """Return the disk usage of `commits`, excluding `older` and the refs under `prefixes`."""
        rev_list_args = ("rev-list", "--objects", "--disk-usage", "--missing=allow-any", "--stdin")
        return int(
            self.git.run(
                *rev_list_args, data=self._build_rev_list_input(commits, *prefixes, older=older)
            )
        )

    # --- pinning commits -------------------------------------------------------------------------
    # Pinned commits go into their own pack with a `.keep` file, which `git gc` never touches. A ref
    # would be too late for a gc that is already running.

    def pin_commits(self, commits: Sequence[str]) -> None:
        """Pin `commits` and make their new objects durable until a log segment references them.

        Raise `not_found` if any object of a commit is missing.
        """
        query = self._build_rev_list_input(commits, "refs/remotes", "refs/tags", "refs/waggle/")
        rev_list_args = ("rev-list", "--objects", "--no-object-names", "--unpacked", "--stdin")
        try:
            object_ids = self.git.run(*rev_list_args, data=query)
            pack = self.git.run("pack-objects", "--quiet", "--stdout", data=object_ids)
        except GitFailedError as error:
            raise WaggleError(
                "not_found",
                f"nothing was recorded, because parts of the commit {', '.join(commits)} are "
                f"missing from this repository: {error.message}",
                "Create the commit again, then publish it.",
            ) from error
        if object_ids:
            self.import_pack(pack, f"--keep={' '.join((_KEEP_MARKER, *commits))}")

    def import_pack(self, pack: bytes, *options: str) -> None:
        """Durably write all objects of a pack. `git gc` may later prune unreferenced ones."""
        for attempts_left in reversed(range(_WRITE_ATTEMPTS)):
            try:
                self.git.run("index-pack", "--stdin", *options, data=pack)
            except GitFailedError:
                if not attempts_left:
                    raise
            else:
                break
        fsync_directory(os.path.join(self.common_dir, "objects", "pack"))

    def unpin_commits(self, commits: Sequence[str]) -> None:
        """Unpin `commits` now that log segments reference them."""
        pack_dir = os.path.join(self.common_dir, "objects", "pack")
        if not commits or not os.path.isdir(pack_dir):
            return
        for name in os.listdir(pack_dir):
            if not name.endswith(".keep"):
                continue
            path = os.path.join(pack_dir, name)
            marker, *pinned = read_file_start(path).decode(errors="replace").split() or [""]
            if marker == _KEEP_MARKER and set(pinned) <= set(commits):
                os.remove(path)

    def is_gc_running(self) -> bool:
        """Return whether `git gc` is running. A manual `git prune` cannot be detected.

        gc.pid contains the process id and host. Like git, treat the file as left over from a crash
        if the process is gone or the file is more than 12 hours old.
        """
        path = os.path.join(self.common_dir, "gc.pid")
        pid, _, host = read_file_start(path).decode(errors="replace").strip().partition(" ")
        if not pid.isdecimal():
            return False
        import socket

        if host == socket.gethostname():
            import psutil

            return psutil.pid_exists(int(pid))
        try:
            return _get_file_age_s(self.common_dir, os.stat(path).st_mtime) < GC_PID_AGE_S_MAX
        except FileNotFoundError:
            return False


def _require_size_within_limit(oid: str, size: int, bytes_max: int) -> None:
    if size > bytes_max:
        raise TooLargeError(oid, size, bytes_max)


# --- crash recovery ------------------------------------------------------------------------------
# Killed git processes leave locks and corrupt refs behind. A lock is stale only if it is older than
# LOCK_STALE_S and no git process that might use this repository is as old as the lock.

LOCK_STALE_S = 10
"""The minimum age at which a lock may be considered left over from a killed git process."""
GC_PID_AGE_S_MAX = 12 * 3600
"""The age at which git ignores a gc.pid file from another host."""
REF_FILE_PATTERN = re.compile(rb"([0-9a-f]{40})\n|ref: .*\n")
"""Matches the content of a valid ref file."""


def read_file_start(path: str) -> bytes:
    """Return the first 4 KiB of a file, or b"" if it does not exist."""
    try:
        return read_first_bytes(path, 4096)
    except FileNotFoundError, IsADirectoryError, NotADirectoryError:
        return b""


def repair_ref_file(common_dir: str, path: str) -> None:
    """Remove the stale lock or corrupt file that a crash left for one of waggle's refs.

    A lock that is not stale is kept, so updating the ref raises `busy`.
    """
    lock = f"{path}.lock"
    if os.path.exists(lock) and _is_lock_stale(common_dir, lock):
        os.remove(lock)
    if not _is_ref_file_corrupt(path):
        return
    try:
        fd = os.open(lock, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        return  # git is updating the ref and will leave it valid
    try:
        # Check again under git's lock, in case another process has repaired it.
        if _is_ref_file_corrupt(path):
            os.remove(path)
    finally:
        os.close(fd)
        os.remove(lock)


def _is_lock_stale(common_dir: str, lock: str) -> bool:
    mtime = os.stat(lock).st_mtime
    return _get_file_age_s(common_dir, mtime) > LOCK_STALE_S and not find_git_processes(
        common_dir, mtime
    )


def _get_file_age_s(common_dir: str, mtime: float) -> float:
    """Return the seconds since `mtime`, measured by the file system's clock."""
    import tempfile

    with tempfile.TemporaryFile(dir=common_dir) as probe:
        return os.fstat(probe.fileno()).st_mtime - mtime


def _is_ref_file_corrupt(path: str) -> bool:
    """Return whether a ref file exists but contains neither an object id nor a symbolic ref."""
    return not REF_FILE_PATTERN.fullmatch(read_file_start(path)) and os.path.isfile(path)
