"""Shared commands contain no paths of the device on which they were typed."""

from __future__ import annotations

from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.testrunner.runs.command_paths import expand_home_in_command, make_command_portable

ROOT, HOME = "/home/ann/proj", "/home/ann"


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("pytest -q", "pytest -q"),
        (f"{ROOT}/.venv/bin/pytest", "./.venv/bin/pytest"),
        (f'PYTHONPATH={ROOT}/src:{ROOT} "{ROOT}/run me"', 'PYTHONPATH=./src:. "./run me"'),
        (f"cc -I{ROOT}/include {HOME}/x.c", "cc -I./include ~/x.c"),
        (f"cd {ROOT}/docs && ../check", "cd ./docs && ../check"),
        (f'"{HOME}/.local/bin/pytest" {ROOT}-old', '"~/.local/bin/pytest" ~/proj-old'),
        (f"/mnt{ROOT}/x {ROOT}s", f"/mnt{ROOT}/x ~/projs"),
    ],
)
def test_shared_command_has_no_device_specific_paths(typed: str, expected: str) -> None:
    assert make_command_portable(typed, (ROOT, ROOT), HOME) == expected


def test_home_paths_are_expanded_for_the_sandbox(tmp_path: Path) -> None:
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/check").touch()
    command = """~/bin/check "~/bin/check" && awk '$1 ~/bin2/' x"""
    assert expand_home_in_command(command, str(tmp_path)) == command.replace(
        "~/bin/", f"{tmp_path}/bin/"
    )


def test_root_path_after_cd_is_rejected() -> None:
    with pytest.raises(WaggleError) as caught:
        make_command_portable(f"cd docs && {ROOT}/check", (ROOT,), HOME)
    assert caught.value.code == "invalid"
