"""Checks of the machine: git, disk space and the file system."""

from __future__ import annotations

import os
import re
import shutil
from contextlib import suppress
from tempfile import gettempdir

from waggle.base.git.subprocess_git import Git
from waggle.base.utils import local_files
from waggle.base.utils.text import format_truncated_list
from waggle.base.utils.user_dirs import get_worktrees_dir
from waggle.core.log.store_creation import UNSAFE_FILESYSTEMS, get_filesystem_type
from waggle.interfaces.diagnostics.findings import (
    DeviceState,
    Diagnoses,
    make_error,
    make_note,
    make_warning,
)
from waggle.testrunner.ecosystems.readers.shell import parse_script

DISK_BYTES_LOW = 512 * 1024 * 1024
DISK_BYTES_FULL = 64 * 1024 * 1024
GIT_VERSION_SSH_SIGNING = (2, 34)
"""The first git version that verifies SSH signatures."""
GIT_VERSION_FSYNC = (2, 36)
"""The first git version that can fsync loose objects and refs (`core.fsync`)."""


def check_git(device: DeviceState) -> Diagnoses:
    """Git is installed and recent enough."""
    text = device.git.run_text("--version")
    match = re.search(r"(\d+)\.(\d+)", text)
    version = (int(match[1]), int(match[2])) if match else (0, 0)
    if version < GIT_VERSION_SSH_SIGNING:
        message = f"{text} cannot verify SSH signatures or flush objects and refs to disk"
        yield make_error(
            "git",
            message,
            "Install git 2.36 or newer. Until then, `waggle verify` can still check the "
            "signatures of waggle's logs.",
        )
    elif version < GIT_VERSION_FSYNC:
        message = (
            f"{text} does not flush loose objects and refs to disk, so a power failure may lose "
            "entries"
        )
        yield make_warning(
            "git",
            message,
            "Install git 2.36 or newer. The newest entries are safe meanwhile, because waggle "
            "also keeps them in its own database.",
        )


def check_ssh_keygen(device: DeviceState) -> Diagnoses:
    """Ssh-keygen is installed, so `git verify-commit` works."""
    if shutil.which("ssh-keygen", path=device.environ.get("PATH")) is None:
        message = (
            "ssh-keygen is not installed, so you cannot check the signatures of waggle's logs "
            "with `git verify-commit`"
        )
        yield make_note(
            "ssh-keygen",
            message,
            "Install OpenSSH if you want that. `waggle verify` does not need it.",
        )


def check_filters(device: DeviceState) -> Diagnoses:
    """The project's git filters, such as git-lfs, are installed."""
    root = device.repository.work_tree
    if root is None:
        return
    git = Git(device.repository.git_dir, root, device.environ)
    arguments = ("config", "-z", "--get-regexp", r"^filter\..*\.(clean|smudge|process)$")
    rows = git.run(*arguments, ok_statuses=(0, 1)).decode(errors="surrogateescape").split("\0")
    programs = {"lfs": "git-lfs"}  # It may not be configured yet.
    for name, _, command in (row.partition("\n") for row in rows if row):
        programs[name.split(".", 1)[1].rpartition(".")[0]] = _find_filter_program(command, root)
    for name, program in programs.items():
        if program and shutil.which(program, path=device.environ.get("PATH")) is None:
            paths = git.run("ls-files", "-z", "--", f":(top,attr:filter={name})").split(b"\0")[:-1]
            if paths:
                examples = format_truncated_list([os.fsdecode(path) for path in paths], 3)
                message = (
                    f"{program} is not installed, but git needs it to read and write {examples}"
                )
                yield make_error(
                    "filters", message, f"Install {program}. Races cannot start without it."
                )


def _find_filter_program(command: str, root: str) -> str:
    """Return the program of a filter that git runs in `root`, or "" if only a shell can tell."""
    script = parse_script(command)
    program = next((item.argv[0] for item in script.commands if item.argv), "")
    if not script.is_complete or "$" in program or program in {"cd", "exec", "command", "."}:
        return ""
    return os.path.join(root, os.path.expanduser(program)) if os.sep in program else program


def check_medium(device: DeviceState) -> Diagnoses:
    """The file system is safe for SQLite's write-ahead log."""
    filesystem = get_filesystem_type(device.common_dir)
    if filesystem in UNSAFE_FILESYSTEMS:
        message = (
            f"{device.common_dir} is on {filesystem}, a file system on which waggle's SQLite "
            "databases can be corrupted"
        )
        yield make_error(
            "medium",
            message,
            "Use a clone on a local disk instead. To share work between machines, give each its "
            "own clone, and run `waggle sync`.",
        )


def check_shared_files(device: DeviceState) -> Diagnoses:
    """Shared files can be swapped atomically, so no write is lost."""
    from waggle.core.files.disk import supports_atomic_exchange

    if not local_files.FILE_VERSIONS.exists(device.store_dir):
        return
    if not supports_atomic_exchange(local_files.STAGED_FILES.get_path(device.store_dir)):
        message = (
            "this file system cannot swap files atomically, so an edit made while waggle writes "
            "a shared file may be lost"
        )
        yield make_note(
            "shared-files",
            message,
            "Use a clone on a local disk to avoid that. To list the shared files, run `waggle "
            "files`.",
        )


def check_disk(device: DeviceState) -> Diagnoses:
    """The disks that waggle writes to have enough free space."""
    locations = {
        "the repository": device.common_dir,
        "agent and test worktrees": get_worktrees_dir(device.environ),
    }
    # gettempdir() tries a write, and fails if all disks are full.
    with suppress(FileNotFoundError):
        locations["temporary files"] = gettempdir()
    seen = set()
    for label, path in locations.items():
        while not os.path.exists(path):
            path = os.path.dirname(path)  # noqa: PLW2901 - use the nearest existing parent
        disk = os.stat(path).st_dev
        if disk not in seen:
            yield from diagnose_free_space(
                shutil.disk_usage(path).free, f"the disk for {label} ({path})"
            )
        seen.add(disk)


def diagnose_free_space(free: int, disk: str) -> Diagnoses:
    """Yield a finding if `free` bytes on `disk` are too few."""
    message = f"only {free // 2**20} MiB free on {disk}"
    if free < DISK_BYTES_FULL:
        yield make_error(
            "disk",
            message,
            "Free some space now, or waggle's commands will fail. What waggle has already "
            "recorded is safe.",
        )
    elif free < DISK_BYTES_LOW:
        yield make_warning("disk", message, "Free some space soon.")
