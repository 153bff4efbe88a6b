"""Plain git can verify, check and display log segments."""

from __future__ import annotations

import os
import shutil
import subprocess
from typing import TYPE_CHECKING

import pytest

from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.utils import local_files
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.commit import JournalCommitter
from waggle.core.log.storage.segments import SegmentReader
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate

if TYPE_CHECKING:
    from tests.conftest import World

ANN = Agent(name="ann")
needs_ssh_keygen = pytest.mark.skipif(
    shutil.which("ssh-keygen") is None,
    reason="NOT TESTED: verifying signatures independently needs ssh-keygen",
)


def commit_two_segments(world: World, space: LocalSpace) -> str:
    """Commit a task, then a candidate with a file and a commit. Return the candidate's commit."""
    task = world.add_task(space, "Find a nest site")
    space.commit_journal()
    world.clock.advance_ms(60_000)
    git = world.git
    work_tree = space.repository.work_tree or ""
    git(work_tree, "commit", "-q", "--allow-empty", "-m", "base")
    git(work_tree, "checkout", "-q", "-b", "candidate")
    with open(os.path.join(work_tree, "code.py"), "w", encoding="utf-8") as file:
        file.write("print('nest')\n")
    git(work_tree, "add", "code.py")
    git(work_tree, "commit", "-q", "-m", "the candidate")
    commit = git(work_tree, "rev-parse", "HEAD")
    git(work_tree, "checkout", "-q", "-")
    git(work_tree, "branch", "-q", "-D", "candidate")
    body = Candidate(task=task.id, commit=commit, result="ab" * 16, files=("notes/a b.md",))
    content = {"notes/a b.md": b"# Notes\n"}
    space.append(Draft(body=body, content=content, commits=[commit], with_past=True), ANN)
    space.commit_journal()
    return commit


def list_segments(space: LocalSpace) -> list[str]:
    tip = space.objects.refs.get(f"refs/waggle/main/{space.replica}")
    assert tip is not None
    return [oid for oid, _ in SegmentReader(space.objects).walk_backward(tip)]


def verify_commit(space: LocalSpace, oid: str) -> subprocess.CompletedProcess[str]:
    signers = local_files.SIGNERS.get_path(space.store_dir)
    return subprocess.run(
        ["git", "-c", f"gpg.ssh.allowedSignersFile={signers}", "verify-commit", "-v", oid],
        cwd=space.repository.work_tree, capture_output=True, text=True, check=False,
    )  # fmt: skip


@needs_ssh_keygen
def test_git_verify_commit_accepts_every_segment(world: World, space: LocalSpace) -> None:
    commit_two_segments(world, space)
    for oid in list_segments(space):
        completed = verify_commit(space, oid)
        assert completed.returncode == 0, completed.stderr
        assert f'Good "git" signature for {space.replica}@waggle.invalid' in completed.stderr


@needs_ssh_keygen
def test_git_verify_commit_rejects_edited_segment(world: World, space: LocalSpace) -> None:
    commit_two_segments(world, space)
    raw = space.objects.read_bytes(list_segments(space)[0])
    forged = space.objects.write_commit(raw.replace(b"candidate.publish", b"candidate.improve"))
    assert verify_commit(space, forged).returncode != 0


@needs_ssh_keygen
def test_allowed_signers_lists_every_verified_log(world: World, space: LocalSpace) -> None:
    other = world.open_space("other")
    world.add_task(other)
    world.add_task(space)
    for each in (other, space):
        each.commit_journal()
    world.fetch_logs(space, other)
    tip = other.objects.refs.get(f"refs/waggle/main/{other.replica}") or ""
    assert verify_commit(space, tip).returncode == 0
    assert verify_commit(space, list_segments(space)[0]).returncode == 0


def test_git_fsck_reports_nothing(world: World, space: LocalSpace) -> None:
    commit_two_segments(world, space)
    completed = subprocess.run(
        ["git", "fsck", "--strict", "--full", "--no-dangling"],
        cwd=space.repository.work_tree, capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert "error" not in completed.stdout + completed.stderr
    assert "warning" not in completed.stdout + completed.stderr


def test_git_log_shows_readable_entries(world: World, space: LocalSpace) -> None:
    commit_two_segments(world, space)
    name = f"refs/waggle/main/{space.replica}"
    text = world.git(space.repository, "log", "--first-parent", "-p", "--date=iso", name)
    assert text.count("\ncommit ") + text.startswith("commit ") == 2
    newest, _, oldest = text.partition("\ncommit ")
    assert "waggle 2-2: 1 candidate.publish" in newest
    assert "waggle 1-1: 1 task.add" in oldest
    assert "Date:   2026-01-01 00:01:00 +0000" in newest
    assert f"Author: waggle {space.replica[:12]} <{space.replica}@waggle.invalid>" in oldest
    assert '+{"at":115816896921600000,"by":{"name":"ann"},"kind":"task.add"' in oldest
    assert '"title":"Find a nest site"}' in oldest
    assert "+# Notes" in newest
    assert "nest')" not in newest, "the candidate's code is another history"


def test_segment_keeps_candidate_commit_reachable(world: World, space: LocalSpace) -> None:
    commit = commit_two_segments(world, space)
    newest, first = list_segments(space)
    assert world.git(space.repository, "log", "-1", "--format=%P", newest).split() == [
        first,
        commit,
    ]
    world.git(space.repository, "reflog", "expire", "--expire=now", "--all")
    world.git(space.repository, "gc", "-q", "--prune=now")
    assert space.objects.is_object_readable(commit)
    assert verify_logs(space).sound


def test_segments_pushed_with_plain_git_verify_elsewhere(world: World, space: LocalSpace) -> None:
    commit = commit_two_segments(world, space)
    bare = world.create_repository("hub", "--bare")
    world.git(space.repository, "push", "-q", bare.git_dir, "refs/waggle/*:refs/waggle/*")
    other = world.open_space("clone")
    world.git(other.repository, "fetch", "-q", bare.git_dir, "refs/waggle/*:refs/waggle/*")
    assert other.discover_logs() == []
    assert other.compute_digest() == space.compute_digest()
    assert other.objects.is_object_readable(commit)
    report = verify_logs(other)
    assert report.sound
    assert (report.logs, report.frames, report.entries) == (1, 2, 2)


def test_users_working_tree_and_branches_are_untouched(world: World, space: LocalSpace) -> None:
    commit_two_segments(world, space)
    status = world.git(space.repository, "status", "--porcelain", "--ignored")
    assert status == ""
    branches = world.git(space.repository, "branch", "--list")
    assert len(branches.splitlines()) == 1
    assert world.git(space.repository, "stash", "list") == ""


@pytest.mark.parametrize(
    "text", ["/etc/passwd", "../../../../../../etc/passwd", "aa/../../../../config", "", "\0" * 40]
)
def test_untrusted_object_id_cannot_name_a_path(world: World, space: LocalSpace, text: str) -> None:
    del world
    for oid in (text, text.ljust(40, "/")):
        with pytest.raises(MissingObjectError):
            space.objects.read_bytes(oid)
        commit = space.objects.write_blob(f"tree {oid}\n".encode())
        with pytest.raises(MissingObjectError):
            space.objects.read_file(commit, "entries.jsonl")


def test_entries_appended_during_commit_wait_for_next_commit(world: World) -> None:
    space = world.open_space("busy")
    world.add_task(space, "first")
    other = world.open_space(space.repository)

    def append_during_commit(phase: str) -> None:
        if phase == "sealed":
            world.add_task(other, "meanwhile")

    committer = JournalCommitter(space.journal, space.objects, space.owner, append_during_commit)
    assert [(segment.first, segment.last) for segment in committer.commit_journal(space.name)] == [
        (1, 1)
    ]
    assert [(segment.first, segment.last) for segment in committer.commit_journal(space.name)] == [
        (2, 2)
    ]


def test_user_hooks_never_run(world: World) -> None:
    repository = world.create_store()
    hook = os.path.join(repository.git_dir, "hooks", "reference-transaction")
    os.makedirs(os.path.dirname(hook), exist_ok=True)
    with open(hook, "w", encoding="utf-8") as file:
        file.write("#!/bin/sh\nexit 1\n")
    os.chmod(hook, 0o700)
    space = world.open_space(repository)
    space.append(Draft(body=TaskAdd(title="x")), ANN)
    assert len(space.commit_journal()) == 1


EXPECTED_COMMIT = "a979230609af44ee6d262597a30c40ac5b28db50"


def test_segment_commit_id_is_reproducible(world: World, space: LocalSpace) -> None:
    """A fixed key and time give the same commit id on every machine and in every version."""
    world.add_task(space, "Find a nest site", key="k")
    assert space.commit_journal()[0].oid == EXPECTED_COMMIT
