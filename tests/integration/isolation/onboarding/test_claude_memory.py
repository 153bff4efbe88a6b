"""`share --claude` shares Claude Code's memory of a repository where Claude Code keeps it."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.conftest import git
from tests.support.gossip.daemons import clones, run_failing, run_json

from waggle.core.files.textmerge.stamp import remove_stamps
from waggle.isolation.onboarding.claude_memory import derive_project_name, get_memory_dir
from waggle.isolation.onboarding.jsonc import JsonSetting

__all__ = ["clones"]
FACT = "---\nname: {0}\nmetadata:\n  type: project\n---\n\nThe {0} hums.\n"


@pytest.fixture
def memories(clones: list[Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Return Claude Code's memory directory for each clone. The second does not exist yet."""
    git(tmp_path, "init", "-q", "--bare", "hub")
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(tmp_path / "settings"))
    for clone in clones:
        git(clone, "remote", "add", "origin", "../hub")
        run_json(clone, "init", "--remote", "origin")
    memory_dirs = [Path(get_memory_dir(str(clone), str(tmp_path / "settings"))) for clone in clones]
    memory_dirs[0].mkdir(parents=True)
    (memory_dirs[0] / "hive.md").write_text(FACT.format("hive"))
    (memory_dirs[0] / "MEMORY.md").write_text("- [Hive](hive.md)\n")
    for path in memory_dirs[0].iterdir():
        os.utime(path, (1e9, 1e9))  # so that no command waits for its writer
    return memory_dirs


def read_memory_files(directory: Path) -> dict[str, list[str]]:
    return {
        path.name: sorted((remove_stamps(path.read_text()) or "").splitlines())
        for path in directory.glob("**/*.md")
    }


def test_memory_is_shared_in_place_and_survives_git_clean(
    clones: list[Path], memories: list[Path]
) -> None:
    clone_a, clone_b = clones
    original = read_memory_files(memories[0])
    for clone in clones:
        assert run_json(clone, "share", "--claude")["items"] == ["claude-memory"]
        assert not git(clone, "clean", "-fdx")
    for clone in clones:
        run_json(clone, "sync")
    assert read_memory_files(memories[1]) == original
    assert run_json(clone_a, "share", "--claude", "--stop")["items"] == []
    assert (memories[0] / "hive.md").read_text() == FACT.format("hive")
    assert not git(clone_b, "clean", "-ndx")


@pytest.mark.parametrize("was_cleaned", [False, True])
def test_memory_moves_out_of_the_working_tree(
    clones: list[Path], memories: list[Path], *, was_cleaned: bool
) -> None:
    """The clone is set up as version 0.38.1 left it."""
    clone = clones[0]
    in_tree = memories[0].rename(clone / "claude-memory")
    run_json(clone, "share", "--no-stamp", "claude-memory")
    with (clone / ".git/info/exclude").open("a") as file:
        file.write(
            "# waggle:begin Claude Code's memory\n/claude-memory/\n"
            "/.claude/settings.local.json\n# waggle:end\n"
        )
    settings = clone / ".claude/settings.local.json"
    settings.parent.mkdir()
    settings.write_text(json.dumps({"model": "a", "autoMemoryDirectory": str(in_tree)}))
    (in_tree / "plan.png").write_bytes(b"\xff")
    if was_cleaned:
        git(clone, "clean", "-fdx")
    memories[0].mkdir()
    (memories[0] / "MEMORY.md").write_text("- [Late](late.md)\n")
    run_json(clone, "status")
    assert read_memory_files(memories[0]) == {
        "MEMORY.md": ["- [Hive](hive.md)", "- [Late](late.md)"],
        "hive.md": sorted(FACT.format("hive").splitlines()),
    }
    assert not in_tree.exists()
    assert not git(clone, "status", "--short")
    if not was_cleaned:
        assert (memories[0] / "plan.png").read_bytes() == b"\xff"
        assert json.loads(settings.read_text()) == {"model": "a"}
        in_tree.mkdir()  # by a session that began before the move
        (in_tree / "later.md").write_text("- later\n")
        run_json(clone, "status")
        assert read_memory_files(memories[0])["later.md"] == ["- later"]


def test_memory_follows_a_repository_that_was_moved(
    clones: list[Path], memories: list[Path], tmp_path: Path
) -> None:
    run_json(clones[0], "share", "--claude")
    moved = clones[0].rename(tmp_path / "moved")
    run_json(moved, "status")
    directory = Path(get_memory_dir(str(moved), str(tmp_path / "settings")))
    assert read_memory_files(directory) == read_memory_files(memories[0]) != {}


def test_a_memory_that_a_setting_has_moved_is_not_shared(
    clones: list[Path], memories: list[Path], tmp_path: Path
) -> None:
    for settings in (
        clones[0] / ".claude/settings.local.json",
        tmp_path / "settings/settings.json",
    ):
        settings.parent.mkdir(exist_ok=True)
        settings.write_text('{"autoMemoryDirectory": "/elsewhere"}')
        assert "/elsewhere" in run_failing(clones[0], "share", "--claude")
        settings.unlink()
    assert run_json(clones[0], "files")["items"] == []
    assert read_memory_files(memories[0])


def test_project_names_match_claude_code() -> None:
    """Observed with Claude Code 2.1.349."""
    assert derive_project_name("/tmp/mem/t/my.proj_é x") == "-tmp-mem-t-my-proj---x"  # noqa: S108
    long = f"/tmp/mem/v/{'l' * 100}/{'m' * 120}"  # noqa: S108
    assert derive_project_name(long) == f"-tmp-mem-v-{'l' * 100}-{'m' * 88}-vte6p7"


@given(
    st.sampled_from(
        ["{}", "{ }", '{"a": 1}', '{\r\n  "a": 1, // one\r\n}\r\n', '\ufeff{"a": {}}\n']
    ),
    st.text(max_size=5),
)
def test_adding_and_removing_a_setting_restores_the_exact_text(text: str, value: str) -> None:
    setting = JsonSetting(name="b", value=value)
    added = setting.add(text).text or ""
    assert setting.read_value(added) == value
    assert setting.add(added).text == added
    assert setting.remove(added).text == text
    assert JsonSetting(name="b", value="other").add(added).text != added
    assert setting.remove(setting.add(None).text or "").text is None
