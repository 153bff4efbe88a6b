"""A race works wherever git works."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from tests.support.race.workspace import (
    BUG,
    FIX,
    PYTHON,
    TEST,
    TEST_SOURCE,
    InProcessWorkspace,
    Workspace,
)

ODD_NAME = "-two ünïcödé ☃ a'quote\"s $HOME;x"


def test_readme_example_works_in_a_fresh_repository(workspace: Workspace) -> None:
    """It uses two uncommitted scripts in the user's directory and pytest, without `waggle init`."""
    workspace.commit({"tests/test_calc.py": "import calc\n\n\ndef test_add():\n"
                                       "    assert calc.add(1, 2) == 3\n",
                 "conftest.py": ""})  # fmt: skip
    workspace.write({"agent_a.py": f"open('calc.py', 'w').write({FIX!r})\n",
                "agent_b.py": "open('calc.py', 'a').write('# tried\\n')\n"})  # fmt: skip
    python = sys.executable
    outcome = workspace.waggle(
        "race", "make the tests pass", "--agent", f"{python} agent_a.py",
        "--agent", f"{python} agent_b.py", "--test", f"{python} -m pytest -q",
    )  # fmt: skip
    assert outcome.status == 0, outcome
    assert outcome.err == ""
    chosen = workspace.json("choose")
    assert chosen["winner"]["author"] == "agent_a"
    assert chosen["winner"]["checks"]["passed"] == 1
    assert [item["author"] for item in chosen["rivals"]] == ["agent_b"]
    names = workspace.git("ls-tree", "-r", "--name-only", chosen["winner"]["commit"]).splitlines()
    assert "agent_a.py" not in names, "the user's untracked files are not part of a candidate"
    assert "waggle apply" in outcome.out


def test_unusual_directory_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    name = ODD_NAME
    workspace = InProcessWorkspace(tmp_path / name, monkeypatch, capfd, name)
    try:
        workspace.write({f"{name}.txt": "mine"})
        text = f"open('calc.py', 'w').write({FIX!r})\nopen({name!r} + '.py', 'w').write('x')\n"
        workspace.write({"own agent.py": text})
        outcome = workspace.race("--agent", f"{PYTHON} 'own agent.py'", "--test", TEST)
        assert outcome.result["winner"]["checks"]["passed"] == 1
        assert workspace.json("apply")["paths"] == sorted(["calc.py", f"{name}.py"])
        assert (workspace.repo_root / "calc.py").read_text() == FIX
    finally:
        workspace.close()


def test_race_from_a_subdirectory(workspace: Workspace) -> None:
    """Agents start in the user's current directory, and relative file arguments resolve."""
    fix = f"open('../calc.py', 'w').write({FIX!r})\n"
    workspace.commit({"tools/committed.py": fix})
    workspace.write({"tools/fresh.py": fix})
    outcome = workspace.race("--agent", f"{PYTHON} committed.py", "--agent", f"{PYTHON} fresh.py",
                     "--agent", f"{PYTHON} ./committed.py",
                     "--agent", f"{PYTHON} ../tools/fresh.py",
                     "--test", TEST, cwd=workspace.repo_root / "tools")  # fmt: skip
    assert [run["status"] for run in outcome.result["runs"]] == ["done"] * 4
    commits = [item["commit"] for item in [outcome.result["winner"], *outcome.result["rivals"]]]
    for commit in commits:
        assert workspace.content(commit, "calc.py") == FIX.rstrip("\n")


def test_race_in_a_monorepo_package(workspace: Workspace) -> None:
    """A test command that is given or detected in a package's directory runs there."""
    package, good = workspace.repo_root / "pkg/a", "test:\n\tgrep -q good word\n"
    files = {"Makefile": "test:\n\ttrue\n", "pkg/a/Makefile": good, "pkg/a/word": "bad\n"}
    workspace.commit({**files, "pkg/b/Makefile": "test:\n\tfalse\n"})
    fixer = "sh -c 'echo good > word'"
    for test in (("--test", "make test"), ()):
        extra_args = ("--setup", "test -e word", "--results", "*.xml")
        outcome = workspace.race("--agent", fixer, *test, *extra_args, cwd=package)
        assert outcome.result["passed"] is True, test
        assert workspace.entries("task.add")[-1]["tests"] == ["cd pkg/a && make test"]
        assert workspace.content(outcome.result["winner"]["commit"], "pkg/a/word") == "good"
    task = workspace.json("task", "add", "x", "--test", "make test", cwd=package)["task"]["id"]
    again = workspace.waggle("race", "--task", task, "--agent", fixer, "--json")
    assert again.result["passed"] is True, "agents work there even if the race starts at the root"


def test_committed_agent_script_runs_as_it_is_in_the_base(workspace: Workspace) -> None:
    """Later changes to the script are therefore not part of the race."""
    old = workspace.commit({"agent.py": "open('calc.py', 'w').write('old agent')\n"})
    workspace.commit({"agent.py": "open('calc.py', 'w').write('new agent')\n"})
    outcome = workspace.race("--agent", f"{PYTHON} agent.py", "--base", old)
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == "old agent"


def test_a_linked_worktree(workspace: Workspace) -> None:
    linked = workspace.directory / "linked"
    workspace.git("worktree", "add", "-q", "-b", "side", str(linked))
    (linked / "calc.py").write_text(BUG + "# side\n")
    workspace.git("commit", "-qam", "side", cwd=linked)
    side = workspace.git("rev-parse", "side")
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", TEST, cwd=linked)
    assert outcome.result["touched"] == []
    task = workspace.json("show", cwd=linked)
    assert task["base"] == side, "the linked worktree's HEAD, not the main worktree's"
    workspace.json("apply", cwd=linked)
    assert (linked / "calc.py").read_text() == FIX
    assert (workspace.repo_root / "calc.py").read_text() == BUG
    # One store serves all worktrees, and HEAD is the worktree's own.
    assert workspace.json("tasks")["tasks"][0]["id"] == outcome.result["task"]
    workspace.git("commit", "-qam", "applied", cwd=linked)
    published = workspace.json("publish", "--commit", "HEAD", cwd=linked, env={"WAGGLE_AGENT": "x"})
    assert published["candidate"]["commit"] == workspace.git("rev-parse", "side")


def test_a_bare_repository(workspace: Workspace) -> None:
    bare = workspace.directory / "bare.git"
    workspace.git("clone", "-q", "--bare", str(workspace.repo_root), str(bare))
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", TEST, cwd=bare)
    winner = outcome.result["winner"]
    assert winner["checks"]["passed"] == 1
    assert "+    return a + b" in workspace.json("diff", winner["id"], cwd=bare)["diff"]
    status, error = workspace.expect_error("apply", cwd=bare)
    assert (status, error["code"]) == (7, "environment")
    assert "clone or worktree" in error["next"]


def test_repository_without_commits_gives_a_hint(workspace: Workspace) -> None:
    fresh = workspace.directory / "fresh"
    fresh.mkdir()
    workspace.git("init", "-q", cwd=fresh)
    status, error = workspace.expect_error(
        "race", "go", "--agent", workspace.write_fixer(), cwd=fresh
    )
    assert (status, error["code"]) == (3, "not_found")
    assert "no commits yet" in error["message"]
    assert "first commit" in error["next"]


def test_a_submodule(workspace: Workspace) -> None:
    upper = workspace.directory / "upper"
    upper.mkdir()
    workspace.git("init", "-q", cwd=upper)
    workspace.git("-c", "protocol.file.allow=always", "submodule", "--quiet", "add",
              str(workspace.repo_root), "part", cwd=upper)  # fmt: skip
    part = upper / "part"
    assert (part / ".git").is_file()
    workspace.git("commit", "-qm", "one", cwd=upper)
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", TEST, cwd=part)
    assert outcome.result["winner"]["checks"]["passed"] == 1
    assert outcome.result["touched"] == []
    workspace.json("apply", cwd=part)
    assert (part / "calc.py").read_text() == FIX
    # The store belongs to the submodule's repository, not to the superproject.
    assert (upper / ".git/modules/part/waggle/journal.db").exists()
    assert not (upper / ".git" / "waggle").exists()


def test_a_project_with_a_submodule(workspace: Workspace) -> None:
    """A gitlink in the base remains a gitlink in a candidate."""
    inner = workspace.directory / "inner"
    inner.mkdir()
    workspace.git("init", "-q", cwd=inner)
    workspace.git("commit", "-q", "--allow-empty", "-m", "x", cwd=inner)
    workspace.git("-c", "protocol.file.allow=always", "submodule", "--quiet", "add",
              str(inner), "lib")  # fmt: skip
    workspace.git("commit", "-qm", "with a part")
    before = workspace.git("ls-tree", "HEAD", "lib")
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", "true")
    assert workspace.git("ls-tree", outcome.result["winner"]["commit"], "lib") == before
    assert outcome.result["touched"] == []


def test_user_git_config_does_not_affect_candidates(workspace: Workspace) -> None:
    """The content is recorded regardless of diff drivers, line endings and whitespace settings."""
    for name, value in {
        "core.autocrlf": "true", "diff.noprefix": "true", "diff.mnemonicPrefix": "true",
        "apply.whitespace": "error", "core.quotePath": "true", "status.showUntrackedFiles": "no",
        "color.ui": "always", "diff.external": "false", "commit.gpgSign": "true",
        "diff.renames": "copies",
    }.items():  # fmt: skip
        workspace.git("config", name, value)
    agent = workspace.write_agent(
        "careful", f"open('calc.py', 'w').write({FIX!r})\nopen('é.txt', 'w').write('x  \\n')\n"
    )
    outcome = workspace.race("--agent", agent, "--test", TEST)
    assert outcome.result["winner"]["checks"]["passed"] == 1
    shown = workspace.json("diff", outcome.result["winner"]["id"])["diff"]
    assert "\x1b" not in shown
    assert workspace.json("apply")["paths"] == ["calc.py", "é.txt"]
    assert (workspace.repo_root / "tests/calc_exam.py").read_text() == TEST_SOURCE


def test_outside_a_repository(workspace: Workspace) -> None:
    nowhere = workspace.directory / "nowhere"
    nowhere.mkdir()
    status, error = workspace.expect_error("race", "go", "--agent", "true", cwd=nowhere)
    assert (status, error["code"]) == (7, "no_repository")


def test_clone_that_borrows_its_objects(workspace: Workspace) -> None:
    borrower = workspace.repo_root.with_name("borrower")
    workspace.git("clone", "-q", "--shared", str(workspace.repo_root), str(borrower))
    script = "import os\nos.system('git cat-file -e HEAD:calc.py && echo ANSWER: found')"
    reader = workspace.write_agent("reader", script)
    outcome = workspace.waggle("race", "--answer", "Is it there?", "--agent", reader, cwd=borrower)
    assert (outcome.status, "| found" in outcome.out) == (0, True), outcome
