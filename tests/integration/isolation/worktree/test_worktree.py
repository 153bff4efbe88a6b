from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.fast_tier import limit_processes
from tests.support.sandbox.host import AS_USER, Host

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.isolation.worktree import capture, commits, run_dirs
from waggle.testrunner.changes.commit_files import CommitFiles


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path, as_root=True)


def create_run(yard: Host, name: str = "run", content: str | None = None) -> run_dirs.Worktree:
    repository = find_repository(str(yard.repo_root), {})
    return run_dirs.create_worktree(
        repository, str(yard.runs_dir / name), yard.base, content=content
    )


def list_changed_paths(yard: Host, tree: run_dirs.Worktree) -> list[str]:
    captured = capture.capture_tree(find_repository(str(yard.repo_root), {}), tree)
    return yard.git("diff", "--name-only", yard.base, captured).splitlines()


def test_directory_is_removed_while_being_written(tmp_path: Path) -> None:
    """Otherwise Ctrl-C during a race's final checks ends with "Directory not empty"."""
    script = (
        "import itertools, os, time\n"
        "end = time.monotonic() + 1\n"
        "print(flush=True)\n"
        "for n in itertools.count():\n"
        "    if time.monotonic() > end: break\n"
        "    os.makedirs('run/tree', exist_ok=True); open(f'run/tree/{n % 200}', 'w').close()\n"
    )
    with subprocess.Popen(
        [sys.executable, "-c", script], cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as writer:
        assert writer.stdout is not None
        writer.stdout.readline()
        while writer.poll() is None:
            run_dirs.remove_run_dir(str(tmp_path / "run"))
    run_dirs.remove_run_dir(str(tmp_path / "run"))
    assert not (tmp_path / "run").exists()


@pytest.mark.parametrize(
    "settings",
    [
        "core.autocrlf=true core.safecrlf=true",
        "core.autocrlf=input core.safecrlf=true core.eol=crlf",
        "core.splitIndex=true core.untrackedCache=true index.version=4 feature.manyFiles=true",
        "core.fileMode=false core.symlinks=false core.ignoreCase=true submodule.recurse=true",
        "core.sparseCheckout=true core.fsmonitor=true commit.gpgsign=true core.bare=true",
        "safe.bareRepository=explicit user.useConfigOnly=true alias.add=!false index.sparse=true",
    ],
)
def test_no_user_git_config_loses_work(host: Host, settings: str) -> None:
    for setting in settings.split():
        host.git("config", *setting.split("=", 1))
    tree = create_run(host)
    for _ in range(2):
        assert list_changed_paths(host, tree) == []
    Path(tree.tree, "new.txt").write_bytes(b"one\r\ntwo\r\n")
    Path(tree.tree, "a.txt").write_bytes(b"changed\n")
    assert list_changed_paths(host, tree) == ["a.txt", "new.txt"]
    assert not [
        name for name in os.listdir(host.repo_root / ".git") if name.startswith("sharedindex")
    ]


def test_sparse_checkout_stays_sparse_and_loses_nothing(host: Host) -> None:
    host.commit({"in/a": "1\n", "out/b": "1\n"})
    host.git("sparse-checkout", "set", "in")
    tree = create_run(host)
    test_tree = run_dirs.create_worktree(
        find_repository(str(host.repo_root), {}), str(host.runs_dir / "exam"), host.base, plain=True
    )
    for checkout in (tree, test_tree):
        assert sorted(os.listdir(checkout.tree)) == [".git", ".gitignore", "a.txt", "in"]
    assert list_changed_paths(host, tree) == []
    Path(tree.tree, "out").mkdir()
    Path(tree.tree, "out", "new").write_text("x\n")
    Path(tree.tree, "in", "a").unlink()
    assert list_changed_paths(host, tree) == ["in/a", "out/new"]


def test_run_in_a_sparse_checkout_resumes_after_a_crash(host: Host) -> None:
    host.commit({"in/a": "1\n", "out/b": "1\n"})
    host.git("sparse-checkout", "set", "in")
    tree = create_run(host)
    Path(tree.tree, "in", "a").write_text("2\n")
    assert list_changed_paths(host, tree) == ["in/a"]
    Path(f"{tree.index}.lock").touch()
    assert run_dirs.reopen_worktree(tree.run_dir, host.base) == tree
    assert list_changed_paths(host, tree) == ["in/a"]


def list_snapshot_changes(yard: Host) -> list[str]:
    """Return the paths in which the user's own working tree differs from the base."""
    before = yard.git("status", "--porcelain")
    captured = capture.snapshot_work_tree(find_repository(str(yard.repo_root), {}), yard.base)
    assert yard.git("status", "--porcelain") == before
    return yard.git("diff", "--name-only", yard.base, captured).splitlines()


def test_paths_omitted_by_a_sparse_checkout_are_not_deleted(host: Host) -> None:
    host.commit({"in/a": "1\n", "out/b": "1\n"})
    for kind in ("--no-sparse-index", "--sparse-index"):
        host.git("sparse-checkout", "set", kind, "in")
        assert not (host.repo_root / "out").exists()
        assert list_snapshot_changes(host) == []
    host.write({"in/new": "new\n"})
    (host.repo_root / "in/a").unlink()
    assert list_snapshot_changes(host) == ["in/a", "in/new"]


@pytest.mark.parametrize("index_flag", ["--skip-worktree", "--assume-unchanged"])
def test_changes_hidden_from_git_are_not_captured(host: Host, index_flag: str) -> None:
    host.commit({"settings.ini": "key=\n"})
    host.git("update-index", index_flag, "settings.ini")
    host.write({"settings.ini": "key=mine\n", "a.txt": "two\n"})
    assert list_snapshot_changes(host) == ["a.txt"]


def test_staged_files_are_captured_even_if_ignored(host: Host) -> None:
    host.write({"build/tool": "1\n", "build/other": "1\n"})
    host.git("add", "--force", "build/tool")
    host.write({"planned": "1\n"})
    host.git("add", "--intent-to-add", "planned")
    assert list_snapshot_changes(host) == ["build/tool", "planned"]


def test_work_tree_is_captured_during_a_merge(host: Host) -> None:
    base = host.base
    host.commit({"a.txt": "ours\n"})
    host.git("checkout", "-q", "-b", "other", base)
    theirs = host.commit({"a.txt": "theirs\n"})
    host.git("checkout", "-q", "main")
    host.git("read-tree", "-m", base, "main", theirs)
    assert host.git("ls-files", "--unmerged")
    host.base = base
    assert list_snapshot_changes(host) == ["a.txt"]


def test_test_run_can_read_remote_urls(host: Host) -> None:
    host.git("remote", "add", "origin", "https://me:key@example.com/a.git")
    test_tree = run_dirs.create_worktree(
        find_repository(str(host.repo_root), {}), str(host.runs_dir / "exam"), host.base, plain=True
    )
    address = host.git("remote", "get-url", "origin", cwd=Path(test_tree.tree))
    assert address == "https://example.com/a.git"
    assert host.git("remote", cwd=Path(create_run(host).tree)) == ""


def test_nothing_left_by_an_agent_runs_outside_the_sandbox(host: Host) -> None:
    """Its git config, hooks and nested repositories are ordinary files or are ignored."""
    tree = create_run(host)
    mark = host.directory / "run"
    root = Path(tree.tree)
    for repo_dir in (root, root / "nested", root / "nested" / "deep"):
        repo_dir.mkdir(exist_ok=True)
        if not (repo_dir / ".git").exists():
            host.git("init", "-q", cwd=repo_dir)
        (repo_dir / "file").write_text("work\n")
        host.git("add", "file", cwd=repo_dir)
        for name in ("core.fsmonitor", "core.hooksPath", "filter.x.clean", "diff.external"):
            host.git("config", name, f"touch {mark}; false", cwd=repo_dir)
        hook = repo_dir / ".git" / "hooks" / "post-index-change"
        hook.parent.mkdir(exist_ok=True)
        hook.write_text(f"#!/bin/sh\ntouch {mark}\n")
        hook.chmod(0o755)
        (repo_dir / ".gitattributes").write_text("* filter=x diff=x\n")
    captured = list_changed_paths(host, tree)
    assert [name for name in captured if name.endswith("file")] == [
        "file",
        "nested/deep/file",
        "nested/file",
    ]
    assert not mark.exists()


def test_run_resumes_from_its_checkpoint(host: Host) -> None:
    tree = create_run(host)
    Path(tree.tree, "a.txt").unlink()
    Path(tree.tree, "b.txt").write_text("b\n")
    saved = capture.capture_tree(find_repository(str(host.repo_root), {}), tree)
    commit = host.git("commit-tree", saved, "-p", host.base, "-m", "x")
    assert run_dirs.reopen_worktree(tree.run_dir, host.base) == tree
    run_dirs.remove_run_dir(tree.run_dir)
    assert run_dirs.reopen_worktree(tree.run_dir, host.base) is None
    again = create_run(host, content=commit)
    assert list_changed_paths(host, again) == ["a.txt", "b.txt"]
    assert sorted(os.listdir(again.tree)) == [".git", ".gitignore", "b.txt"]


def test_submodule_work_is_reported_and_not_referenced_by_the_candidate(host: Host) -> None:
    library = host.directory / "library"
    library.mkdir()
    host.git("init", "-q", cwd=library)
    host.write({"lib.c": "1\n", ".gitignore": "*.o\n"}, library)
    host.git("add", "-A", cwd=library)
    host.git("commit", "-qm", "x", cwd=library)
    host.git("-c", "protocol.file.allow=always", "submodule", "add", "-q", str(library), "lib")
    host.commit({})
    outcome = host.run("cat lib/lib.c; echo built > lib/lib.o; git -C lib status --short")
    assert (outcome.out, outcome.changed_submodules) == ("1\n", []), outcome
    outcome = host.run(
        "cd lib; echo 2 > lib.c; git commit -qam inside && git log --oneline | wc -l; cd ..;"
        " git add -A; echo more > a.txt"
    )
    assert (outcome.out, outcome.changed_submodules) == ("2\n", ["lib"]), outcome
    assert host.git("diff", "--name-only", host.base, outcome.tree) == "a.txt"
    assert (host.repo_root / "lib/lib.c").read_text() == "1\n"


def test_lfs_content_only_on_this_device_is_reported(host: Host) -> None:
    if subprocess.run(["git", "lfs", "version"], capture_output=True, check=False).returncode:
        pytest.skip("git lfs is not installed")
    host.git("lfs", "install", "--local")
    host.commit(
        {".gitattributes": "*.bin filter=lfs diff=lfs merge=lfs -text\n", "a.bin": "a" * 99}
    )
    repository = find_repository(str(host.repo_root), {})
    tree = create_run(host)
    test_tree = run_dirs.create_worktree(
        repository, str(host.runs_dir / "exam"), tree.base, plain=True
    )
    for checkout in (tree, test_tree):
        assert Path(checkout.tree, "a.bin").read_text() == "a" * 99
    Path(test_tree.tree, "a.bin").write_text("b")
    run_dirs.reset_worktree(repository, test_tree)
    assert Path(test_tree.tree, "a.bin").read_text() == "a" * 99
    Path(tree.tree, "b.bin").write_text("b" * 50_000)
    Path(tree.tree, "c.txt").write_text("c\n")
    captured = capture.capture_tree(repository, tree)
    commit = host.git("commit-tree", captured, "-p", host.base, "-m", "x")
    assert capture.list_changed_lfs_files(repository, host.base, commit) == ["b.bin"]
    shutil.rmtree(host.repo_root / ".git" / "lfs")
    with pytest.raises(WaggleError, match=r"cannot fetch the Git LFS content of a\.bin") as caught:
        run_dirs.reset_worktree(repository, test_tree)
    assert "git lfs push --object-id REMOTE " in caught.value.next_step
    pointer = host.git("cat-file", "-p", f"{tree.base}:a.bin")
    (host.repo_root / "a.bin").write_text(f"{pointer}\n")
    run_dirs.reset_worktree(repository, test_tree)
    for checkout in (
        test_tree,
        run_dirs.create_worktree(repository, str(host.runs_dir / "agent"), tree.base),
    ):
        captured = Path(checkout.tree, "a.bin").read_text()
        assert captured == f"{pointer}\n", "a user who skips LFS downloads gets pointers"


def test_test_run_has_the_exact_bytes_of_its_commit(host: Host) -> None:
    """Write access to the user's repository or config cannot inject anything into a test run."""
    files = {"tests/a[1].py": "$Id$\nright\n", "b.txt": "b\n"}
    base = host.commit({".gitattributes": "*.txt text eol=crlf ident\n", **files})
    fake = host.commit({"tests/a[1].py": "fake\n"})
    host.git("replace", base, fake)
    mark = host.directory / "run"
    for name in ("filter.x.smudge", "filter.x.clean", "core.fsmonitor"):
        host.git("config", name, f"touch {mark}; echo filtered")
    host.git("config", "core.autocrlf", "true")
    hook = host.repo_root / ".git" / "hooks" / "post-checkout"
    hook.write_text(f"#!/bin/sh\ntouch {mark}\n")
    hook.chmod(0o755)
    (host.repo_root / ".git" / "info" / "attributes").write_text("* filter=x ident eol=crlf\n")
    repository = find_repository(str(host.repo_root), {})
    tree = run_dirs.create_worktree(repository, str(host.runs_dir / "exam"), base, plain=True)
    for _ in range(2):
        contents = {path: Path(tree.tree, path).read_bytes().decode() for path in files}
        assert contents == files
        Path(tree.tree, "tests", "a[1].py").write_text("wrong\n")
        Path(tree.tree, "b.txt").unlink()
        Path(tree.tree, "left").write_text("x\n")
        Path(tree.tree, "left.log").write_text("x\n")
        run_dirs.reset_worktree(repository, tree)
        assert sorted(os.listdir(tree.tree))[-3:] == ["b.txt", "left.log", "tests"]
    assert not mark.exists()


def test_run_dir_is_removed_regardless_of_permissions(host: Host) -> None:
    (host.home / ".npm").mkdir()
    host.user_prefix = AS_USER
    host.run("echo x > ~/.npm/x; mkdir -p d/e; touch d/e/f; chmod 000 d/e; chmod 500 d")
    assert (host.runs_dir / "one/over/.npm/work/work").exists()
    code = (
        "from waggle.isolation.worktree import run_dirs; "
        f"run_dirs.remove_run_dir({str(host.runs_dir / 'one')!r})"
    )
    subprocess.run([*AS_USER, sys.executable, "-c", code], check=True)
    assert os.listdir(host.runs_dir) == []
    assert str(host.runs_dir) not in Path("/proc/mounts").read_text()


def test_file_changed_by_a_test_is_always_restored(host: Host) -> None:
    """A test can restore a file's size and timestamps, and git compares only whole seconds."""
    host.git("config", "core.trustctime", "false")
    repository = find_repository(str(host.repo_root), {})
    test_tree = run_dirs.create_worktree(
        repository, str(host.runs_dir / "exam"), host.base, plain=True
    )
    os.utime(host.repo_root / "a.txt", (1e9, 1e9))
    host.git("status")
    run_dirs.copy_user_timestamps(repository, test_tree)
    file = Path(test_tree.tree, "a.txt")
    before = file.read_bytes()
    file.write_bytes(before.swapcase())
    os.utime(file, (1e9, 1e9))
    run_dirs.reset_worktree(repository, test_tree)
    assert file.read_bytes() == before


@pytest.mark.parametrize("spread", [False, True])
def test_many_new_files_need_few_disk_flushes(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, spread: bool
) -> None:
    """For example generated code, either in one directory or with one directory per file."""
    tree = create_run(host)
    host.write(
        {f"made/{n if spread else 0}/{n}.txt": f"{n}\n" for n in range(300)}, Path(tree.tree)
    )
    trace = tmp_path / "trace"
    monkeypatch.setenv("GIT_TRACE2_EVENT", str(trace))
    assert len(list_changed_paths(host, tree)) == 300
    events = [json.loads(row) for row in trace.read_text().splitlines()]
    counts = [int(event["value"]) for event in events if event.get("key") == "fsync/hardware-flush"]
    counts += [
        event["count"] for event in events if event.get("name") == "hardware-flush"
    ]  # newer git
    assert 0 < sum(counts) < 20


def test_an_untouched_tree_is_captured_with_one_git_process(host: Host) -> None:
    repository, tree = find_repository(str(host.repo_root), {}), create_run(host)
    base_tree = host.git("rev-parse", f"{host.base}^{{tree}}")
    with limit_processes(1):
        assert capture.capture_tree(repository, tree) == base_tree


def test_packed_refs_start_with_the_header_that_other_readers_require(host: Host) -> None:
    host.git("tag", "-a", "-m", "annotated", "v1")
    git_dir = Path(create_run(host).tree, ".git")
    assert (git_dir / "packed-refs").read_text().startswith("# pack-refs with: ")
    assert host.git(f"--git-dir={git_dir}", "rev-parse", "v1") == host.git("rev-parse", "v1")


def test_writing_and_searching_trees_downloads_nothing_into_a_sparse_partial_clone(
    host: Host, tmp_path: Path
) -> None:
    (host.repo_root / "media").mkdir()
    for name in ("large.bin", "other.bin"):
        (host.repo_root / "media" / name).write_text(name)
    host.git("add", "media")
    host.git("commit", "-qm", "media")
    host.git("config", "uploadpack.allowFilter", "true")
    clone = str(tmp_path / "clone")
    host.git("clone", "-q", "--filter=blob:none", "--sparse", host.repo_root.as_uri(), clone)
    list_objects = ("-C", clone, "rev-list", "--objects", "--missing=print", "HEAD")
    before = host.git(*list_objects)
    assert "?" in before
    repository, base = find_repository(clone, {}), host.git("rev-parse", "HEAD").strip()
    tree = run_dirs.create_worktree(repository, str(host.runs_dir / "run"), base)
    Path(tree.tree, "new.txt").write_text("new")
    assert "media" in host.git("-C", clone, "ls-tree", capture.capture_tree(repository, tree))
    commits.write_modified_tree(repository, base, b"", [b"media/other.bin"])
    files = CommitFiles(repository, base)
    files.read_texts(list(files.entries))
    assert host.git(*list_objects) == before
    # What has arrived since is read only if the checkout would have it.
    for path in ("later.txt", "media/later.txt"):
        (host.repo_root / path).write_text(path)
    host.git("add", "later.txt", "media")
    host.git("commit", "-qm", "later")
    host.git("-C", clone, "fetch", "-q")
    later = CommitFiles(repository, host.git("rev-parse", "HEAD").strip())
    assert later.read_text("later.txt") == "later.txt"
    assert "media/later.txt" not in later.entries
