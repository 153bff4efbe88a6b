"""Programs work in a copy at another path, as in container mode or without a sandbox."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

LINUX = pytest.mark.skipif(sys.platform != "linux", reason="these tests need Linux")


@pytest.fixture
def host(tmp_path: Path) -> Host:
    host = Host(tmp_path, as_root=True)
    host.choice = "container"
    return host


def test_copies_refer_to_the_candidate_and_leave_originals_unchanged(host: Host) -> None:
    """Environments in and outside the repository, symlinks and scripts all use the old path."""
    repo_root, elsewhere = host.repo_root, host.home / "envs" / "project"
    pth = "lib/python3.11/site-packages/x.pth"
    for venv in (repo_root / ".venv", elsewhere):
        host.write({"pyvenv.cfg": "", pth: f"{repo_root}/src\n", "bin/show": ""}, venv)
        (venv / "bin/show").write_text(f"#!/bin/sh\ncat {venv}/{pth} {repo_root}/a.txt\n")
        (venv / "bin/show").chmod(0o755)
        (venv / "link").symlink_to(repo_root / "a.txt")
    host.env["PATH"] = f"{elsewhere}/bin:{host.env['PATH']}"
    script = f"echo two > a.txt; show; .venv/bin/show; {repo_root}/.venv/bin/show; cat .venv/link"
    outcome = host.run(script)
    tree = f"{host.runs_dir}/one/tree"
    assert outcome.out.splitlines() == [f"{tree}/src", "two"] * 3 + ["two"], outcome
    assert (repo_root / "a.txt").read_text() == "one\n"
    assert (elsewhere / pth).read_text() == f"{repo_root}/src\n"


EDITABLE_FINDER = """
import importlib.util, sys

class Finder:
    @staticmethod
    def find_spec(name, path=None, target=None):
        if name == "calc":
            return importlib.util.spec_from_file_location(name, {origin!r})

sys.meta_path.append(Finder)
"""


@pytest.mark.parametrize("mechanism", ["path", "finder"])
def test_environment_that_is_not_on_path_imports_the_copy(host: Host, mechanism: str) -> None:
    """Poetry and Hatch keep such environments. Installers write a path or an import hook."""
    venv, source = host.home / "virtualenvs" / "calc", host.repo_root / "src"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
    finder = EDITABLE_FINDER.format(origin=f"{source}/calc/__init__.py")
    files = {
        "path": {"calc.pth": f"{source}\n"},
        "finder": {"calc.pth": "import calc_finder\n", "calc_finder.py": finder},
    }
    host.write(files[mechanism], next(venv.glob("lib/*/site-packages")))
    host.write({"calc/__init__.py": "", "calc/part.py": "print('original')"}, source)
    host.write({"sitecustomize.py": "import builtins; builtins.WORD = 'copy'"}, host.home / "hooks")
    host.env["PYTHONPATH"] = str(host.home / "hooks")
    run = f"{venv}/bin/python -c 'import calc.part'"
    create = f"{shutil.which('mkdir')} -p src/calc; touch src/calc/__init__.py"
    outcome = host.run(
        f"{run} || echo absent; {create}; echo 'print(WORD)' > src/calc/part.py; {run}"
    )
    assert outcome.out.split() == ["absent", "copy"], outcome


def test_setup_output_is_copied_but_not_part_of_the_candidate(host: Host) -> None:
    host.run("echo $PWD > made; : > .gitmodules", run="set-up")
    outcome = host.run("cat made; echo work > w", prepared="set-up")
    assert outcome.out == f"{host.runs_dir}/one/tree\n", outcome
    assert host.git("diff", "--name-only", host.base, outcome.tree) == "w"


@LINUX
def test_landlock_confines_writes_to_the_run(host: Host) -> None:
    user_file, writable_dir = host.home / "mine", host.home / "opened"
    writable_dir.mkdir()
    script = (
        f"echo x > {user_file}; echo x > {host.repo_root}/a.txt; echo x > {writable_dir}/x; "
        "echo x > ~/own; echo x > a.txt; echo x > /dev/null && echo end"
    )
    outcome = host.run(script, writable=(str(writable_dir),))
    if not outcome.confines_writes:
        pytest.skip("this kernel has no Landlock")
    assert outcome.out == "end\n", outcome
    assert not user_file.exists()
    assert (host.repo_root / "a.txt").read_text() == "one\n"
    assert (writable_dir / "x").exists()
    assert not (host.home / "own").exists()


def test_disabled_sandbox_gives_agents_the_users_permissions(host: Host) -> None:
    host.env["SOME_TOKEN"] = "mine"  # noqa: S105
    outcome = host.run("echo x > ~/own; echo $SOME_TOKEN; echo two > a.txt", sandboxed=False)
    assert (outcome.backend, outcome.out, outcome.confines_writes) == ("none", "mine\n", False), (
        outcome
    )
    assert "your full permissions" in outcome.isolation_message
    assert (host.home / "own").exists()
    assert (host.repo_root / "a.txt").read_text() == "one\n"


@LINUX
def test_run_resumes_only_in_its_original_mode(host: Host) -> None:
    host.choice = "bubblewrap"
    host.run("true", sandboxed=False)
    with pytest.raises(
        AssertionError, match="started without a sandbox and cannot be resumed in one"
    ):
        host.run("true")
