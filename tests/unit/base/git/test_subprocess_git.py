"""A repository that git cannot read does not pass as one without commits."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import Git


@pytest.mark.parametrize(
    ("name", "content"),
    [("config", "[broken"), ("refs/heads/main", ""), ("refs/heads/main", "1" * 40)],
)
def test_a_damaged_head_is_not_an_unborn_branch(tmp_path: Path, name: str, content: str) -> None:
    subprocess.run(["git", "init", "-q", "--bare", "-b", "main", str(tmp_path)], check=True)
    git = Git(str(tmp_path))
    assert git.find_commit("HEAD") == git.find_commit("@{upstream}") == ""
    (tmp_path / name).write_text(content)
    with pytest.raises(WaggleError) as caught:
        git.find_commit("HEAD")
    assert caught.value.code == "environment"
