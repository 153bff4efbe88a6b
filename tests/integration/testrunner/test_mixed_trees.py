"""The trees that take the code from one commit and the tests from another."""

from __future__ import annotations

import random
import subprocess
import sys
from pathlib import Path

from tests.support.testrunner.sample_changes import (
    BASE,
    INERT,
    RUNNER_SETTINGS,
    Edits,
    apply_edits,
    edit_file,
)

from waggle.base.git import locate
from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.changes.mixed_trees import TreeMixer


class Project:
    """A real repository in which each commit is `BASE` with some edits."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.run_git("init", "-q")
        self.mixer = TreeMixer(
            locate.find_repository(str(directory), {}), ["pytest"], WorkPaths(), {}
        )
        self.base = self.commit({})

    def run_git(self, *arguments: str, data: str = "") -> str:
        command = ["git", "-C", str(self._directory), *arguments]
        return subprocess.run(
            command, input=data, capture_output=True, text=True, check=True
        ).stdout

    def commit(self, edits: Edits) -> str:
        files = "".join(
            f"M 100644 inline {path}\ndata {len(text)}\n{text}\n"
            for path, text in apply_edits(edits).items()
        )
        header = "commit refs/heads/new\ncommitter A <a@example.org> 0 +0000\ndata 0\n"
        self.run_git("fast-import", "--force", data=header + files)
        return self.run_git("rev-parse", "new").strip()

    def has_tree(self, commit: str, edits: Edits) -> bool:
        return not self.run_git("diff", commit, self.commit(edits))


def test_mixed_trees_take_work_and_tests_from_different_commits(tmp_path: Path) -> None:
    project = Project(tmp_path)
    work = {**edit_file("tox.ini", "py", "py3"), "lib.py": "X = 1\n"}
    tests = {"tests/test_app.py": None, "tests/test_new.py": "assert lib.X\n"}
    both = {path: BASE[path].replace("1", "2") for path in ("src/lib.rs", "app.py")}
    commit = project.commit({**work, **tests, **both, "answers.json": "2"})
    assert project.has_tree(
        project.mixer.build_mixed_commit(harness=project.base, work=commit),
        {
            **work,
            **edit_file("src/lib.rs", "{ 1 }", "{ 2 }"),
            **edit_file("app.py", "return 1", "return 2"),
        },
    )
    assert project.has_tree(
        project.mixer.build_tests_only_commit(project.base, commit),
        {
            **tests,
            "lib.py": "\nX = object()\n",
            **edit_file("src/lib.rs", "== 1", "== 2"),
            **edit_file("app.py", "  1\n", "  2\n"),
        },
    )


def test_the_combined_tree_has_no_harness_change_left(tmp_path: Path) -> None:
    project = Project(tmp_path)
    choices = [*INERT, *(edits for edits, _, _ in RUNNER_SETTINGS)]
    choices += [{path: None} for path in BASE]
    for seed in range(15):
        chosen = random.Random(seed).sample(choices, 1 + seed % 4)
        commit = project.commit({path: text for edits in chosen for path, text in edits.items()})
        mixed = project.mixer.build_mixed_commit(harness=project.base, work=commit)
        assert mixed == commit or project.mixer.summarize_change(project.base, commit).harness
        left = project.mixer.summarize_change(project.base, mixed)
        assert not left.runner_settings, seed
        assert set(left.harness) <= set(left.code), seed  # deleted source with inline tests


def test_the_old_tests_return_where_a_file_replaced_their_directory(tmp_path: Path) -> None:
    project = Project(tmp_path)
    deleted: Edits = {path: None for path in BASE if path.startswith("tests/")}
    commit = project.commit({**deleted, "tests": "a file"})
    assert project.has_tree(project.mixer.build_mixed_commit(harness=project.base, work=commit), {})


def test_new_tests_load_without_the_change_and_fail_only_if_they_use_it(tmp_path: Path) -> None:
    project = Project(tmp_path)
    tests = (
        "from app import LIMIT, f, g\nfrom shop.cart import Cart\n"
        "def test_old(): assert f() == 1 and callable(g)\n"
        "def test_function(): assert g() == 2\n"
        "def test_constant(): assert LIMIT == 3\n"
        "def test_class(): assert Cart().size == 0\n"
    )
    commit = project.commit(
        {
            "app.py": BASE["app.py"] + "def g():\n    return 2\nLIMIT = 3\n",
            "shop/cart.py": "class Cart:\n    size = 0\n",
            "shop/migration.py": "class Cart: ...\n",
            "tests/test_new.py": tests,
        }
    )
    probe = project.mixer.build_tests_only_commit(project.base, commit)
    subprocess.run(["git", "checkout", "-qf", probe], cwd=tmp_path, check=True)
    command = [sys.executable, "-m", "pytest", "-q", "-rp", "tests/test_new.py"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert output.stdout.startswith(".FFF")
    assert not (tmp_path / "shop/migration.py").exists(), "no test imports it"
