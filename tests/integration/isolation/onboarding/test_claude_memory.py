"""`share --claude` shares Claude Code's memory of a repository, and restores it on stop."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.conftest import git
from tests.support.gossip.daemons import clones, run_failing, run_json

from waggle.isolation.onboarding.claude_memory import derive_project_name, get_default_memory_dir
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
    memory_dirs = [
        Path(get_default_memory_dir(str(clone), {"CLAUDE_CONFIG_DIR": str(tmp_path / "settings")}))
        for clone in clones
    ]
    memory_dirs[0].mkdir(parents=True)
    (memory_dirs[0] / "hive.md").write_text(FACT.format("hive"))
    (memory_dirs[0] / "MEMORY.md").write_text("- [Hive](hive.md)\n")
    return memory_dirs


def read_memory_files(directory: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in directory.glob("**/*.md")}


def test_memory_is_shared_between_devices_and_restored_on_stop(
    clones: list[Path], memories: list[Path]
) -> None:
    clone_a, clone_b = clones
    original = read_memory_files(memories[0])
    for clone in clones:
        assert run_json(clone, "share", "--claude")["items"] == ["claude-memory"]
        assert not git(clone, "status", "--short")
    assert not read_memory_files(memories[0])
    (clone_b / "claude-memory" / "queen.md").write_text(FACT.format("queen"))
    (clone_b / "claude-memory" / "MEMORY.md").write_text("- [Queen](queen.md)\n")
    for clone in (clone_b, clone_a, clone_b, clone_a):
        run_json(clone, "share", "--claude")  # once more does no harm
        run_json(clone, "sync")
    both = {*original, "queen.md"}
    for clone in clones:
        assert {*read_memory_files(clone / "claude-memory")} == both
        index = (clone / "claude-memory" / "MEMORY.md").read_text()
        assert sorted(index.splitlines()) == ["- [Hive](hive.md)", "- [Queen](queen.md)"]
        settings = json.loads((clone / ".claude/settings.local.json").read_text())
        assert settings == {"autoMemoryDirectory": str(clone / "claude-memory")}
    assert run_json(clone_a, "share", "--claude", "--stop")["items"] == []
    assert {*read_memory_files(memories[0])} == both
    assert not (clone_a / "claude-memory").exists()
    assert not (clone_a / ".claude").exists()
    run_json(clone_a, "sync")
    run_json(clone_b, "sync")
    assert {*read_memory_files(clone_b / "claude-memory")} == both


def test_later_writes_to_the_old_directory_are_merged(
    clones: list[Path], memories: list[Path]
) -> None:
    run_json(clones[0], "share", "--claude")
    memories[0].mkdir(parents=True, exist_ok=True)
    (memories[0] / "MEMORY.md").write_text("- [Late](late.md)\n")
    run_json(clones[0], "share", "--claude")
    index = (clones[0] / "claude-memory/MEMORY.md").read_text()
    assert index == "- [Hive](hive.md)\n- [Late](late.md)\n"


def test_users_own_settings_are_left_alone(clones: list[Path], memories: list[Path]) -> None:
    settings = clones[0] / ".claude/settings.local.json"
    settings.parent.mkdir()
    settings.write_text('{"autoMemoryDirectory": "/elsewhere"}')
    assert "/elsewhere" in run_failing(clones[0], "share", "--claude")
    settings.write_text("{}")
    git(clones[0], "add", "-f", ".claude")
    assert "git tracks" in run_failing(clones[0], "share", "--claude")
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
