"""Test runs of a large project share a checkout of the base, and each sees the same as alone."""

from __future__ import annotations

import random
import shutil
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.bubblewrap import as_root_and_user, host
from tests.support.sandbox.host import Host
from tests.support.soak import IS_SOAK

from waggle.testrunner.ecosystems.reporter_env import ReporterEnv

__all__ = ["host"]

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="sandboxes require Linux")
DESCRIBE_TREE = (
    "find . -path ./.git -prune -o -printf '%y %m %p %l\\n' | sort;"
    " find . -path ./.git -prune -o -type f -exec sha1sum {} + | sort -k2;"
    " git status --porcelain; git ls-files --stage; git log --oneline -1 --stat | cat"
)


def mutate_tree(root: Path, rng: random.Random) -> None:
    """Change a working tree in every way that a commit can represent."""
    paths = sorted(path for path in root.rglob("*") if ".git" not in path.parts)
    for path in rng.sample(paths, len(paths) // 2):
        if not path.exists() and not path.is_symlink():
            continue  # removed along with its directory
        mutation = rng.choice(("gone", "gone", "file", "link", "folder", "mode", "text"))
        if mutation == "mode" and path.is_file() and not path.is_symlink():
            path.chmod(path.stat().st_mode ^ 0o111)
            continue
        if mutation == "text" and path.is_dir():
            (path / "new.txt").write_text("new")
            continue
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
        if mutation in {"file", "text"}:
            path.write_text(f"{rng.random()}")
        elif mutation == "link":
            path.symlink_to(rng.choice(("../a.txt", "/etc", "nowhere")))
        elif mutation == "folder":
            (path / "deep" / "er").mkdir(parents=True)
            (path / "deep" / "er" / "x.txt").write_text("x")


@pytest.mark.parametrize(
    ("host", "seed"),
    [(("root", "user")[seed % 2], seed) for seed in range(40 if IS_SOAK else 4)],
    indirect=["host"],
)
def test_layered_checkout_looks_like_a_full_one(host: Host, seed: int) -> None:
    rng = random.Random(seed)
    names = [f"{a}/{b}/{c}.txt" for a in "pqr" for b in "stu" for c in "vw"]
    host.commit({**{name: name for name in names}, "p/.gitignore": "*.tmp\n", "p/s/one.sh": "x"})
    host.write({"local.log": "lent\n", "q/s/small.tmp": "mine\n", "build/out.txt": "built\n"})
    base = host.base
    mutate_tree(host.repo_root, rng)
    host.commit({"last.txt": "so that there is a change"})
    commit, host.base = host.base, base
    alone = host.run(DESCRIBE_TREE, tested_commit=commit, run="alone")
    layered = host.run(DESCRIBE_TREE, tested_commit=commit, run="over", layered=True)
    assert alone.status == layered.status == 0, layered
    assert layered.out == alone.out


@as_root_and_user
def test_changes_by_a_test_run_stay_private(host: Host) -> None:
    """Neither the shared checkout nor anything outside changes, even through symlinks."""
    outside_dir = host.directory / "outside"
    outside_dir.mkdir()
    base = host.commit({"a/x/one.txt": "1", "a/x/two.txt": "2", "b.txt": "b"})
    shutil.rmtree(host.repo_root / "a")
    (host.repo_root / "a").symlink_to(outside_dir)
    commit = host.commit({})
    host.base = base
    outcome = host.run(
        "rm -r b.txt a; echo mine > a.txt; ls", tested_commit=commit, run="one", layered=True
    )
    assert (outcome.status, outcome.out) == (0, "a.txt\n"), outcome
    assert list(outside_dir.iterdir()) == []
    shared = host.runs_dir / "one-shared" / "tree"
    assert (shared / "b.txt").read_text() == "b"
    assert (shared / "a.txt").read_text() == "one\n"
    assert (shared / "a/x/one.txt").exists()


def test_reporter_files_are_read_and_written_through_both_layers(tmp_path: Path) -> None:
    tree, lower = tmp_path / "tree", tmp_path / "beneath"
    for path in (tree / "linked", lower / "go/deep", lower / "gone", lower / "linked"):
        path.mkdir(parents=True)
    (tree / "linked").rmdir()
    (tree / "linked").symlink_to(tmp_path)
    for name in ("go/a.go", "go/deep/b.go", "gone/c.go", "linked/d.go"):
        (lower / name).write_text(name)
    (tree / "gone").touch()  # acts as a whiteout
    (tree / "go").mkdir()
    (tree / "go/a.go").write_text("changed")
    kit = ReporterEnv(
        checkout_dir=str(tree),
        lower_dir=str(lower),
        sandbox_checkout_dir="",
        files=(),
        report_dir="",
        sandbox_report_dir="",
        passing_canary="",
        failing_canary="",
    )
    names = ("go/a.go", "go/deep/b.go", "gone/c.go", "linked/d.go", "none/e.go")
    assert [kit.read_text(name) for name in names] == ["changed", "go/deep/b.go", None, None, None]
    for name in ("go/deep/new.go", "top.go", "gone/new.go", "linked/new.go", "none/new.go"):
        kit.write_text(name, "control")
    written = [path.relative_to(tree) for path in tree.rglob("*.go") if path.name != "a.go"]
    assert sorted(map(str, written)) == ["go/deep/new.go", "top.go"]
    assert not (tmp_path / "new.go").exists()
    assert not list(lower.rglob("new.go"))


@as_root_and_user
def test_directory_renames_behave_as_documented(host: Host) -> None:
    base = host.commit({"a/x.txt": "1", "b/x.txt": "2"})
    script = (
        "mv a moved && cat moved/x.txt && mkdir new && mv new newer"
        f' && {sys.executable} -S -c \'import os; os.rename("b", "c")\''
    )
    outcome = host.run(script, tested_commit=base, run="one", layered=True)
    assert outcome.out == "1"
    assert "Invalid cross-device link" in outcome.err
