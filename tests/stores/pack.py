"""Archive a store created by write.sh, with all machine-specific details removed."""

from __future__ import annotations

import getpass
import platform
import subprocess
import sys
import tarfile
from pathlib import Path

ROOT_PLACEHOLDER = b"@TOP@"
"""Replaces the root directory, because git records the absolute paths of worktrees."""
EXCLUDED_NAMES = {"hooks", "description"}


def pack_store(root: Path, archive_path: Path) -> None:
    """Archive the remote, the clone and the directories of its killed race."""
    worktrees = root / "home" / ".cache" / "waggle" / "worktrees"
    worktrees.rename(root / "worktrees")
    for path in sorted(root.rglob("*")):
        if path.is_file() and str(root).encode() in (data := path.read_bytes()):
            if b"\0" in data:
                raise SystemExit(f"{path} contains a path of this machine")
            data = data.replace(str(worktrees.parent).encode(), ROOT_PLACEHOLDER)
            path.write_bytes(data.replace(str(root).encode(), ROOT_PLACEHOLDER))
    _check_no_leaks(root / "one", [str(root), platform.node(), f"/{getpass.getuser()}/"])

    def normalize_member(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        parts = Path(member.name).parts
        if parts[-1] in EXCLUDED_NAMES and (".git" in parts or "remote.git" in parts):
            return None
        if member.issym() and member.linkname.startswith("/"):
            return None
        member.uid = member.gid = member.mtime = 0
        member.uname = member.gname = ""
        return member

    with tarfile.open(archive_path, "w:xz", preset=9) as file:
        for name in ("one", "remote.git", "worktrees"):
            file.add(root / name, name, filter=normalize_member)


def _check_no_leaks(repository: Path, needles: list[str]) -> None:
    """Exit if any git object contains one of `needles`."""
    argv = ["git", "cat-file", "--batch", "--batch-all-objects"]
    content = subprocess.run(argv, cwd=repository, capture_output=True, check=True).stdout
    if leaks := [needle for needle in needles if needle.encode() in content]:
        raise SystemExit(f"its log contains details of this machine: {leaks}")


if __name__ == "__main__":
    pack_store(Path(sys.argv[1]), Path(sys.argv[2]).resolve())
