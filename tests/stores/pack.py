"""Archive a store, with all machine-specific details removed."""

from __future__ import annotations

import os
import platform
import pwd
import re
import subprocess
import sys
import tarfile
from collections.abc import Iterator, Sequence
from pathlib import Path

ROOT_PLACEHOLDER = b"@TOP@"
"""Replaces the root directory, because git records the absolute paths of worktrees."""
EXCLUDED_NAMES = {"hooks", "description"}


def pack_store(root: Path, archive_path: Path) -> None:
    """Archive the remote, the clone and the directories of its killed race, for write.sh."""
    worktrees = root / "home" / ".cache" / "waggle" / "worktrees"
    worktrees.rename(root / "worktrees")
    replace_root(root, worktrees.parent)
    replace_root(root, root)
    check_no_leaks(root / "one", [root])
    pack_directory(root, ("one", "remote.git", "worktrees"), archive_path)


def replace_root(directory: Path, root: Path) -> None:
    """Replace the path `root` with the placeholder in the files below `directory`."""
    for path in _list_files(directory):
        if bytes(root) in (data := path.read_bytes()):
            if b"\0" in data:
                raise SystemExit(f"{path} contains a path that cannot be replaced")
            path.write_bytes(data.replace(bytes(root), ROOT_PLACEHOLDER))


def check_no_leaks(directory: Path, paths: Sequence[Path]) -> None:
    """Exit if anything below `directory` names one of `paths`, this machine or its user."""
    user = pwd.getpwuid(os.getuid())
    own_paths = [*paths, user.pw_dir, sys.prefix, Path(__file__).resolve().parents[2]]
    patterns = [re.escape(str(path)) for path in own_paths]
    # A short name is a leak only as a word of its own, and not by chance inside a key.
    patterns += [rf"[\s\"'@=]{re.escape(platform.node())}[\s\"'>]", re.escape(f"/{user.pw_name}/")]
    for name, content in _iter_contents(directory):
        if leak := re.search("|".join(patterns).encode(), content):
            raise SystemExit(f"{name} contains a detail of this machine: {leak[0]!r}")


def pack_directory(root: Path, names: Sequence[str], archive_path: Path) -> None:
    """Archive the entries `names` of `root`, without their owners and git's sample files.

    The files keep their times, by which waggle dates an edit of a shared file.
    """

    def normalize_member(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        parts = Path(member.name).parts
        if parts[-1] in EXCLUDED_NAMES and (".git" in parts or "remote.git" in parts):
            return None
        if member.issym() and member.linkname.startswith("/"):
            return None
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        return member

    with tarfile.open(archive_path, "w:xz", preset=9) as file:
        for name in names:
            file.add(root / name, name, filter=normalize_member)


def _list_files(directory: Path) -> list[Path]:
    return sorted(path for path in directory.rglob("*") if path.is_file(follow_symlinks=False))


def _iter_contents(directory: Path) -> Iterator[tuple[Path, bytes]]:
    """Yield each file below `directory`, and the uncompressed objects of each git repository."""
    for path in _list_files(directory):
        if "objects" not in path.parts:
            yield path, path.read_bytes()
    for objects in (path for path in directory.rglob("objects") if path.with_name("HEAD").exists()):
        argv = ["git", f"--git-dir={objects.parent}", "cat-file", "--batch", "--batch-all-objects"]
        yield objects, subprocess.run(argv, capture_output=True, check=True).stdout


if __name__ == "__main__":
    pack_store(Path(sys.argv[1]), Path(sys.argv[2]).resolve())
