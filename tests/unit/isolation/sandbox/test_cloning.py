"""Copies equal their originals, however they were made, and a failure is never ignored."""

from __future__ import annotations

import errno
import os
import random
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox import cloning, file_trees, spare_copies
from waggle.isolation.sandbox.file_trees import contains_any, list_tree
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.isolation.sandbox.spare_copies import SpareCopies


def create_tree(root: Path) -> Path:
    for package in "abc":
        (root / package / "lib").mkdir(parents=True)
        for name in ("index.js", "lib/part.js"):
            (root / package / name).write_text(f"{package} {name}")
            os.utime(root / package / name, ns=(10**18, 10**18))
    (root / "a/index.js").chmod(0o555)
    (root / "link").symlink_to("a/index.js")
    (root / "broken").symlink_to("nowhere")
    return root


def describe_tree(root: Path) -> dict[str, object]:
    def describe(path: Path) -> object:
        status = path.lstat()
        if path.is_symlink():
            return path.readlink()
        return status.st_mode, status.st_mtime_ns, path.is_file() and path.read_bytes()

    return {str(path.relative_to(root)): describe(path) for path in root.rglob("*")}


def test_copy_keeps_modes_times_and_symlinks_and_shares_nothing(tmp_path: Path) -> None:
    source, target = create_tree(tmp_path / "source"), tmp_path / "run/target"
    (source / "c").chmod(0o555)
    (source / "large").write_bytes(bytes(range(256)) * 10_000)
    expected = describe_tree(source)
    os.mkfifo(source / "pipe")
    cloning.copy_path(str(source), str(target))
    (source / "pipe").unlink()
    (target / "pipe").unlink(missing_ok=True)
    assert describe_tree(target) == expected
    (target / "b/index.js").write_text("changed")
    assert describe_tree(source) == expected


@pytest.mark.parametrize("status", [0, -1])
def test_directory_is_cloned_in_one_call_or_else_copied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    source, target = create_tree(tmp_path / "source"), tmp_path / "submodule"
    target.mkdir()
    calls = []

    def clonefile(old: bytes, new: bytes, _flags: int) -> int:
        calls.append(old)
        if status == 0:  # like clonefile(2), this requires that `new` does not exist
            shutil.copytree(os.fsdecode(old), os.fsdecode(new), symlinks=True)
        return status

    monkeypatch.setattr(cloning, "_load_clonefile", lambda: clonefile)
    cloning.copy_path(str(source), str(target))
    assert (calls, describe_tree(target)) == ([bytes(source)], describe_tree(source))


def test_full_disk_and_read_error_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = create_tree(tmp_path / "source")

    def fail(*_args: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with monkeypatch.context() as patch:
        patch.setattr(cloning, "_load_clonefile", lambda: None)
        patch.setattr("waggle.isolation.sandbox.cloning._try_clone_file", fail)
        with pytest.raises(WaggleError, match=r"cannot copy .*No space left"):
            cloning.copy_path(str(source), str(tmp_path / "target"))
        patch.setattr(file_trees, "list_available_names", fail)
        with pytest.raises(WaggleError, match="cannot read"):
            list_tree(str(source))


@pytest.mark.parametrize("offset", [0, 7990, 7997, 8000, 8000 + 1024 * 1024 - 2])
def test_search_finds_text_across_chunks(tmp_path: Path, offset: int) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"." * offset + b"needle")
    assert contains_any(str(path), [b"x", b"needle"], text_only=True)
    assert not contains_any(str(path), [b"needles"])
    path.write_bytes(b"\0" + path.read_bytes())
    assert contains_any(str(path), [b"needle"])
    assert not contains_any(str(path), [b"needle"], text_only=True)


def tamper(root: Path, rng: random.Random) -> None:
    """Change a tree as a test run might, and hide it where that is possible."""
    paths = sorted(root.rglob("*"))
    if not paths:
        return
    path, other = rng.choice(paths), rng.choice(paths)
    status, action = path.lstat(), rng.choice(["edit", "remove", "add", "swap", "link"])
    if action == "edit" and stat.S_ISREG(status.st_mode):
        path.chmod(0o600)
        path.write_bytes(b"x" * status.st_size)
        path.chmod(status.st_mode)
        os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
    elif action in {"remove", "link"}:
        shutil.rmtree(path) if stat.S_ISDIR(status.st_mode) else path.unlink()
        if action == "link":
            path.symlink_to(root.parent.parent / "outside")
    elif action == "swap" and not (path.is_relative_to(other) or other.is_relative_to(path)):
        path.rename(root / "moving")
        other.rename(path)
        (root / "moving").rename(other)
    else:
        (path.parent / f"new{rng.random()}").write_text("new")


@pytest.fixture(scope="module")
def scratch(tmp_path_factory: pytest.TempPathFactory) -> ScratchDir:
    return ScratchDir(str(tmp_path_factory.mktemp("runs")))


@pytest.fixture
def spares(scratch: ScratchDir) -> SpareCopies:
    return SpareCopies(scratch)


def provision(spares: SpareCopies, source: Path, run_dir: Path) -> Path:
    spares.copy_path(str(source), f"{run_dir}/modules", list_tree(str(source)))
    return run_dir / "modules"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_reused_copy_equals_its_source(tmp_path: Path, spares: SpareCopies, seed: int) -> None:
    rng, source = random.Random(seed), create_tree(tmp_path / "user/source")
    outside = describe_tree(create_tree(tmp_path / "outside"))
    for number in range(4):
        copy = provision(spares, source, tmp_path / f"run{number}")
        assert describe_tree(copy) == describe_tree(source)
        for _ in range(rng.randrange(4)):
            tamper(copy, rng)
        spares.reclaim_copies(str(copy.parent))
        assert not copy.exists()
        if rng.random() < 0.3:
            (source / "b/index.js").write_text("upgraded" * number)
    assert describe_tree(tmp_path / "outside") == outside


def test_unchanged_files_are_not_copied_again(
    tmp_path: Path, spares: SpareCopies, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = create_tree(tmp_path / "source")
    monkeypatch.setattr(spare_copies, "_read_file_system_time_ns", lambda _path: 2**63)
    with (provision(spares, source, tmp_path / "one") / "b/index.js").open() as first:
        spares.reclaim_copies(str(tmp_path / "one"))
        second = provision(spares, source, tmp_path / "two") / "b/index.js"
        assert os.path.samestat(os.fstat(first.fileno()), second.stat())


def test_copy_behind_a_symlink_is_not_taken(tmp_path: Path, spares: SpareCopies) -> None:
    source = create_tree(tmp_path / "user/modules")
    provision(spares, source, tmp_path / "one/tree")
    shutil.rmtree(tmp_path / "one/tree")
    (tmp_path / "one/tree").symlink_to(source.parent)
    spares.reclaim_copies(str(tmp_path / "one"))
    assert (source / "b/index.js").exists()


def test_copy_that_a_process_holds_open_is_not_taken(tmp_path: Path, spares: SpareCopies) -> None:
    copy = provision(spares, create_tree(tmp_path / "source"), tmp_path / "one")
    with (copy / "b/index.js").open("a") as file:
        command = [sys.executable, "-c", "import sys; sys.stdin.read()"]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file)
    with process:
        spares.reclaim_copies(str(copy.parent))
    assert copy.exists()
