"""`share`, `files`, `files log` and `files restore` as users run them."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from tests.support.gossip.daemons import clones, run_failing, run_json

from waggle.core.files.textmerge.stamp import remove_stamps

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
    assert remove_stamps(file.read_text()) == "- a\n"
    run_json(directory, "files", "restore", "notes/a.md", "--at", saves[0]["id"].upper())
    assert remove_stamps(file.read_text()) == "- b\n"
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
    assert remove_stamps((directory / "MEMORY.md").read_text()) == "- a\n- c\n- vim\n- d\n"
