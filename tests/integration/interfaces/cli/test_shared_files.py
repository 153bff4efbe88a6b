"""Shared files together with the other commands: `render`, `status` and `prime`."""

from __future__ import annotations

from pathlib import Path

from tests.conftest import git
from tests.support.gossip.daemons import clones, run_failing, run_json

__all__ = ["clones"]


def test_unshareable_files_are_rejected(clones: list[Path]) -> None:
    directory = clones[0]
    (directory / "kept.md").write_text("- a\n")
    git(directory, "add", "kept.md")
    (directory / "data.json").write_text("{}")
    (directory / "wild.md").write_bytes(b"\xff\xfe\xfd")
    (directory / "link.md").symlink_to(directory / "kept.md")
    run_json(directory, "task", "add", "one")
    run_json(directory, "render", ".")
    for path, reason in {
        "kept.md": "git tracks",
        "data.json": "not a .md or .txt file",
        "wild.md": "UTF-8",
        "link.md": "is a symbolic link",
        "QUEUE.md": "waggle generated it",
        ".git/x.md": "hidden",
        "../x.md": "hidden",
    }.items():
        assert reason in run_failing(directory, "share", path)
    assert run_json(directory, "files")["items"] == []


def test_other_commands_work_if_the_version_store_is_damaged(clones: list[Path]) -> None:
    directory = clones[0]
    (directory / "MEMORY.md").write_text("- a\n")
    run_json(directory, "share", "MEMORY.md")
    for suffix in ("-wal", "-shm"):
        (directory / ".git/waggle" / f"files.db{suffix}").unlink(missing_ok=True)
    (directory / ".git/waggle/files.db").write_bytes(b"no database" * 999)
    (directory / "MEMORY.md").write_text("- b\n")
    for command_ in ("status", "prime"):
        run_json(directory, command_)
    assert (directory / "MEMORY.md").read_text() == "- b\n"
