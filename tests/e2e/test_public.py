"""The public interface, and the files that are generated from the code."""

from __future__ import annotations

import builtins
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.race.workspace import Workspace

import waggle


@pytest.fixture
def workspace(tmp_path: Path) -> Iterator[Workspace]:
    created = Workspace(tmp_path)
    yield created
    created.close()


def test_all_lists_exactly_the_lazy_exports() -> None:
    locations: dict[str, str] = vars(waggle)["_EXPORT_MODULES"]
    # `from waggle import *` must not shadow builtins.
    assert sorted(waggle.__all__) == sorted(locations.keys() - vars(builtins).keys())
    for name in waggle.__all__:
        assert getattr(waggle, name) is not None


def test_package_docstring_example_works(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "-q", str(tmp_path)], check=True)
    with waggle.open(str(tmp_path), init=True) as space:
        task = space.task.add("name the bees")
        space.publish(task, text="Bea", by="ann")
        winner = space.choose(task).winner
    assert winner is not None
    assert winner.author == "ann"


def test_publishing_a_path_includes_only_that_path(workspace: Workspace) -> None:
    workspace.commit({"src/hive.py": "BEES = 1\n", "src/old.py": "", "notes": "mine\n"})
    with waggle.open(str(workspace.repo_root), init=True) as space:
        space.task.add("count the bees")
        workspace.write({"src/hive.py": "BEES = 2\n", "src/new.py": "", "notes": "unrelated\n"})
        (workspace.repo_root / "src" / "old.py").unlink()
        commit = space.publish(path="src", by="ann").candidate.commit
        for path in ("tests", "..", "/etc/passwd"):
            with pytest.raises(waggle.NotFoundError, match=r"nothing under \S+ differs from"):
                space.publish(path=path, by="ann")
    changed = workspace.git("diff", "--no-renames", "--name-status", "HEAD", str(commit)).split(
        "\n"
    )
    assert changed == ["M\tsrc/hive.py", "A\tsrc/new.py", "D\tsrc/old.py"]


def test_python_api_errors_explain_the_mistake(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "-q", str(tmp_path)], check=True)
    with waggle.open(str(tmp_path), init=True) as space:
        with pytest.raises(TypeError, match="task add does not accept titel; it accepts title"):
            space.task.add(titel="name the bees")  # type: ignore[call-arg]
        with pytest.raises(waggle.WaggleError) as caught:
            space.task.add("name the bees", priority=99)
        assert caught.value.code == "invalid"
        with pytest.raises(AttributeError, match="no command 'task dance'"):
            space.task.dance()  # type: ignore[attr-defined]


def test_cli_prints_its_version() -> None:
    command = Path(sys.executable).parent / "waggle"
    process = subprocess.run(
        [str(command), "--version"], capture_output=True, text=True, check=True
    )
    assert process.stdout == f"waggle {waggle.__version__}\n"
