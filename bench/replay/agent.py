"""The scripted agent: apply the commit that the prompt names, and commit it with its message.

python agent.py PLAN STARTS_DIRECTORY

It runs in waggle's sandbox, so it imports only the standard library. Like a real agent, it fails
if the code that it is asked to change does not exist yet.
"""

from __future__ import annotations

import base64
import json
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path
from typing import Any

SYMLINK_MODE = "120000"
EXECUTABLE_MODE = "100755"


def read_file(path: Path) -> bytes | None:
    """Return the content that git would store for `path`, or None if it is not a file."""
    if path.is_symlink():
        return os.fsencode(path.readlink())
    return path.read_bytes() if path.is_file() else None


def write_file(path: Path, content: bytes | None, mode: str) -> None:
    """Replace `path` with `content`; remove it, and directories left empty, if that is None."""
    path.unlink(missing_ok=True)
    if content is None:
        for directory in path.parents:
            if not directory.is_dir() or any(directory.iterdir()):
                break
            directory.rmdir()
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    if mode == SYMLINK_MODE:
        path.symlink_to(os.fsdecode(content))
    else:
        path.write_bytes(content)
        path.chmod(0o755 if mode == EXECUTABLE_MODE else 0o644)


def merge_file(versions: tuple[bytes | None, ...], *options: str) -> bytes | None:
    """Merge (ours, base, theirs) with git; return None if one is missing or they conflict."""
    with tempfile.TemporaryDirectory() as directory:
        names = ("ours", "base", "theirs")
        for name, content in zip(names, versions, strict=True):
            if content is None:
                return None
            Path(directory, name).write_bytes(content)
        command = ["git", "merge-file", "-p", *options, *names]
        process = subprocess.run(command, cwd=directory, capture_output=True, check=False)
    return None if process.returncode else process.stdout


def find_missing_paths(commits: list[dict[str, Any]], index: int) -> set[str]:
    """Return the paths changed by those commits before `index` that HEAD does not contain."""
    command = ["git", "log", "--format=%B%x00", f"{commits[0]['parent']}..HEAD"]
    log = subprocess.run(command, capture_output=True, check=True).stdout.decode(errors="replace")
    present = Counter(message.strip().partition("\n")[0].strip() for message in log.split("\0"))
    paths: set[str] = set()
    for commit in commits[:index]:
        subject = commit["message"].partition("\n")[0].strip()
        present[subject] -= 1
        if present[subject] < 0:
            paths.update(change["path"] for change in commit["changes"])
    return paths


def resolve_change(change: dict[str, Any], missing_paths: set[str]) -> bytes | None:
    """Return the new content of a file; exit if it needs a commit that is not there yet."""
    old, new = (
        None if text is None else base64.b64decode(text) for text in (change["old"], change["new"])
    )
    current = read_file(Path(change["path"]))
    if current == old:
        return new
    merged = merge_file((current, old, new))
    if change["path"] in missing_paths and (merged is None or current == new):
        sys.exit(f"Cannot change {change['path']}: an earlier task has to change it first.")
    if merged is None:
        merged = merge_file((current, old, new), "--theirs")
    return new if merged is None else merged


def main() -> None:
    """Record the start, apply the commit and commit it."""
    plan_path, starts_directory = map(Path, sys.argv[1:3])
    index = int(re.findall(r"REPLAY-(\d+)", sys.stdin.read())[0])
    with (starts_directory / "starts.txt").open("a") as starts:
        starts.write(f"{index}\n")
    commits = json.loads(plan_path.read_bytes())
    missing_paths = find_missing_paths(commits, index)
    # Deletions come first, because a file may replace a directory.
    changes = sorted(commits[index]["changes"], key=lambda change: change["new"] is not None)
    contents = [resolve_change(change, missing_paths) for change in changes]
    for change, content in zip(changes, contents, strict=True):
        write_file(Path(change["path"]), content, change["mode"])
    paths = b"".join(os.fsencode(change["path"]) + b"\0" for change in changes)
    command = ["git", "update-index", "--add", "--remove", "--replace", "-z", "--stdin"]
    subprocess.run(command, input=paths, check=True)
    identity = ["-c", "user.name=replay", "-c", "user.email=replay@example.org"]
    options = ["--quiet", "--allow-empty", "--allow-empty-message", "--no-gpg-sign", "--file=-"]
    message = commits[index]["message"].encode()
    subprocess.run(["git", *identity, "commit", *options], input=message, check=True)


if __name__ == "__main__":
    main()
