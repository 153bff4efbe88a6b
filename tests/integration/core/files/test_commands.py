"""`share`, `files`, `files log` and `files restore` as users run them."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from tests.support.gossip.daemons import clones, run_failing, run_json

__all__ = ["clones"]


def as_list(value: object) -> list[Any]:
    assert isinstance(value, list)
    return value


def test_an_earlier_text_can_be_restored(clones: list[Path]) -> None:
    directory = clones[0]
    file = directory / "notes" / "a.md"
    file.parent.mkdir()
    file.write_text("- a\n")
    assert run_json(directory, "share", "notes/")["items"] == ["notes"]
    file.write_text("- b\n")
    run_json(directory, "files")
    saves = as_list(run_json(directory, "files", "log", "notes/a.md")["saves"])
    assert [save["lines"] for save in saves] == [["- - a", "+ - b"], ["+ - a"]]
    assert run_json(directory, "files", "restore", "notes/a.md", "--at", saves[1]["id"][:8])[
        "changed"
    ]
    assert file.read_text() == "- a\n"
    run_json(directory, "files", "restore", "notes/a.md", "--at", saves[0]["id"].upper())
    assert file.read_text() == "- b\n"
    assert "`waggle files log notes/a.md`" in run_failing(
        directory, "files", "restore", "notes/a.md", "--at", "00000000", status=3
    )
    assert run_json(directory, "share", "notes", "--stop")["items"] == []
    assert file.exists()


@pytest.mark.skipif(not shutil.which("vim"), reason="vim is not installed")
@pytest.mark.parametrize("option", ["backup", "nobackup", "backupcopy=yes", "backupcopy=no"])
def test_edits_by_editors_and_shells_are_saved(clones: list[Path], option: str) -> None:
    directory = clones[0]
    (directory / "MEMORY.md").write_text("- a\n- b\n")
    run_json(directory, "share", "MEMORY.md")
    keys = ["-c", "normal! GoLINE", "-c", "%s/LINE/- vim/", "-c", "wq"]
    subprocess.run(
        ["vim", "-Nu", "NONE", "-es", f"+set {option}", *keys, "MEMORY.md"],
        cwd=directory,
        check=True,
    )
    run_json(directory, "files")
    script = "sed -i 's/- b/- c/' MEMORY.md; echo '- d' >> MEMORY.md"
    subprocess.run(["sh", "-c", script], cwd=directory, check=True)
    (file_status,) = as_list(run_json(directory, "files")["files"])
    assert (file_status["state"], file_status["saves"]) == ("same", 3)
    assert (directory / "MEMORY.md").read_text() == "- a\n- c\n- vim\n- d\n"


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
    run_json(directory, "share", file.name)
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


def test_stamp_is_suggested_added_enforced_and_removed(clones: list[Path]) -> None:
    directory = clones[0]
    file = directory / "MEMORY.md"
    write_a_while_ago(file, "- a\n- b\n- port: 1\n")
    run_json(directory, "share", "MEMORY.md")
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
