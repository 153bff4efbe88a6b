"""Shared files together with the other commands: `render`, `status` and `prime`."""

from __future__ import annotations

import os
import shlex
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


def write_a_while_ago(file: Path, text: str) -> None:
    """Write a file that commands need not wait for."""
    file.write_text(text)
    earlier = file.stat().st_mtime - 5
    os.utime(file, (earlier, earlier))


def test_removal_of_most_of_a_file_is_reported_until_it_is_undone(clones: list[Path]) -> None:
    directory = clones[0]
    file = directory / "my notes.md"
    text = "# Shop\n\n- opens at nine\n- closes at six\n\n# Kiln\n\n- takes a day\n"
    write_a_while_ago(file, text)
    run_json(directory, "share", "--no-stamp", file.name)
    write_a_while_ago(file, "- the wheel squeaks\n")
    (removal,) = run_json(directory, "files")["doubts"]["removed"]
    assert (removal["reason"], removal["count"]) == ("most", 5)
    assert run_json(directory, "status")["files"]["removed"] == [removal]
    sections = {section["name"]: section for section in run_json(directory, "prime")["sections"]}
    assert removal["restore"] in sections["shared files to check"]["lines"][0]
    assert run_json(directory, *shlex.split(removal["restore"])[1:])["changed"]
    assert file.read_text().replace("- the wheel squeaks\n", "") == text
    assert "wheel" in file.read_text()
    assert run_json(directory, "files")["doubts"]["removed"] == []


def test_a_cleaned_share_returns_until_it_is_deleted(clones: list[Path]) -> None:
    directory = clones[0]
    file = directory / "MEMORY.md"
    write_a_while_ago(file, "- a\n")
    assert run_json(directory, "share", "MEMORY.md", "list.txt")["stamped"] == ["MEMORY.md"]
    text = file.read_text()
    git(directory, "clean", "-fdx")
    (notice,) = run_json(directory, "files")["news"]
    assert "waggle share --delete MEMORY.md" in notice["words"]
    assert file.read_text() == text
    assert run_json(directory, "share", "--delete", "MEMORY.md")["deleted"] == ["MEMORY.md"]
    assert not file.exists()
    assert run_json(directory, "files")["files"] == []
    run_failing(directory, "share", "--delete", "MEMORY.md", status=3)


def test_stamp_is_suggested_added_enforced_and_removed(clones: list[Path]) -> None:
    directory = clones[0]
    file = directory / "MEMORY.md"
    write_a_while_ago(file, "- a\n- b\n- port: 1\n")
    run_json(directory, "share", "--no-stamp", "MEMORY.md")
    assert run_json(directory, "share", "MEMORY.md")["stamped"] == []
    for port in (2, 3):  # the second writer may not have seen the first one's line
        write_a_while_ago(file, f"- a\n- b\n- port: {port}\n")
        run_json(directory, "status")
    (command,) = run_json(directory, "share")["suggested"]
    shared = run_json(directory, *shlex.split(command)[1:])
    assert (shared["stamped"], shared["stamp_pending"]) == (["MEMORY.md"], [])
    assert file.read_text().splitlines()[-1].startswith("<!-- waggle ")
    write_a_while_ago(file, "- b\n- c\n- port: 3\n")
    listed = run_json(directory, "files")
    assert listed["doubts"]["kept"] == [{"path": "MEMORY.md", "lines": [1]}]
    assert [(row["state"], row["stamped"]) for row in listed["files"]] == [("same", True)]
    assert "exclude" in run_failing(directory, "share", "MEMORY.md", "--stop", "--stamp")
    run_json(directory, "share", "MEMORY.md", "--stop")
    assert file.read_text() == "- a\n- b\n- c\n- port: 3\n"
