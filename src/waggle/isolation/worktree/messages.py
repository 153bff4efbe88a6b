"""The messages of the commits that an agent made in its own directory.

The agent controls that repository, so git never opens it: its config, hooks, alternates and links
have no effect. Refs and objects are read as plain files of bounded size.
"""

from __future__ import annotations

import contextlib
import os
import re
import tempfile
import zlib
from collections.abc import Iterator

from waggle.base.git import lookups
from waggle.base.git.commit_objects import NEUTRAL_AUTHOR
from waggle.base.git.locate import Repository
from waggle.base.utils.files import write_file
from waggle.isolation.worktree import agent_home
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.run_dirs import Worktree

COMMITS_MAX = 100
MESSAGE_CHARS_MAX = 4096
"""The longest message that a candidate's entry can hold."""
_COMMIT_BYTES_MAX = 256 << 10
_PACKED_BYTES_MAX = 64 << 20
"""The limit for `packed-refs`, and for all packs together."""
_OBJECT_ID = r"[0-9a-f]{40}(?:[0-9a-f]{24})?"
_WAGGLE_TRAILER = re.compile(r"^Waggle-(Result|Taken-Back): [0-9a-f]{64}$", re.MULTILINE)


def read_agent_message(repository: Repository, tree: Worktree, base: str) -> str:
    """Return the messages of the agent's commits in `tree` since `base`, oldest first, as one.

    Return "" if the agent made no commit or its repository is unreadable. The text is untrusted.
    """
    git = open_common_git(repository)
    # `git commit --amend --no-edit` copies the message of `base`, which describes another change.
    _, base_message = _split_commit(lookups.read_commit(git, base))
    messages = [
        message
        for headers, message in _walk_agent_commits(repository, tree, base)
        if message not in {"", base_message}
        and f"<{NEUTRAL_AUTHOR['GIT_AUTHOR_EMAIL']}>" not in headers
        and not _WAGGLE_TRAILER.search(message)
    ]
    return "\n\n".join(dict.fromkeys(reversed(messages)))[:MESSAGE_CHARS_MAX].rstrip()


def _walk_agent_commits(
    repository: Repository, tree: Worktree, base: str
) -> Iterator[tuple[str, str]]:
    """Yield the headers and message of each first-parent commit that the agent wrote."""
    commit = _resolve_head(tree)
    for _ in range(COMMITS_MAX):
        if commit is None or commit == base:
            return
        content = _read_loose_commit(tree, commit) or _read_packed_commit(
            repository, tree, commit, base
        )
        if not content:
            return
        headers, message = _split_commit(content)
        parents = re.findall(rf"^parent ({_OBJECT_ID})$", headers, re.MULTILINE)
        if len(parents) <= 1:
            yield headers, message
        commit = parents[0] if parents else None


def _split_commit(content: bytes) -> tuple[str, str]:
    headers, _, message = content.decode(errors="replace").partition("\n\n")
    return headers, message.strip()


def _resolve_head(tree: Worktree) -> str | None:
    value = _read_text(tree, "HEAD")
    if value.startswith("ref: refs/"):
        ref = value.removeprefix("ref: ")
        if os.pardir in ref.split("/") or "\0" in ref:
            return None
        value = _read_text(tree, ref)
        if not value:
            rows = _read_text(tree, "packed-refs", _PACKED_BYTES_MAX).split("\n")
            value = next((row.partition(" ")[0] for row in rows if row.endswith(f" {ref}")), "")
    return value if re.fullmatch(_OBJECT_ID, value) else None


def _read_text(tree: Worktree, path: str, bytes_max: int = 4096) -> str:
    return os.fsdecode(
        agent_home.read_file_start(tree.tree, f".git/{path}", bytes_max) or b""
    ).strip()


def _read_loose_commit(tree: Worktree, commit: str) -> bytes:
    path = f".git/objects/{commit[:2]}/{commit[2:]}"
    compressed = agent_home.read_file_start(tree.tree, path, _COMMIT_BYTES_MAX) or b""
    try:
        data = zlib.decompressobj().decompress(compressed, _COMMIT_BYTES_MAX)
    except zlib.error:  # it is missing or corrupt, so there is no message
        return b""
    return data.partition(b"\0")[2] if data.startswith(b"commit ") else b""


def _read_packed_commit(repository: Repository, tree: Worktree, commit: str, base: str) -> bytes:
    """Read `commit` from copies of the agent's packs, where `git gc` moves it."""
    git = open_common_git(repository)
    if git.is_ancestor(commit, base):
        return b""
    with tempfile.TemporaryDirectory(prefix="waggle-") as objects:
        _copy_packs(tree, os.path.join(objects, "pack"))
        env = {"GIT_OBJECT_DIRECTORY": objects, "GIT_ALLOW_PROTOCOL": ""}  # no lazy fetch
        size = git.run_text("cat-file", "-s", commit, env=env, ok_statuses=(0, 128))
        if not size.isdecimal() or int(size) > _COMMIT_BYTES_MAX:
            return b""
        return git.run("cat-file", "commit", commit, env=env, ok_statuses=(0, 128))


def _copy_packs(tree: Worktree, destination: str) -> None:
    os.mkdir(destination)
    names: list[str] = []
    with contextlib.suppress(OSError):  # the agent removed the directory
        names = sorted(os.listdir(os.path.join(tree.tree, ".git", "objects", "pack")))
    bytes_left = _PACKED_BYTES_MAX
    for name in names:
        if name.endswith((".idx", ".pack")):
            data = (
                agent_home.read_file_start(tree.tree, f".git/objects/pack/{name}", bytes_left)
                or b""
            )
            bytes_left -= len(data)
            write_file(os.path.join(destination, name), data)
