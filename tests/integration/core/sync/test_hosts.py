"""Syncing with realistic hosts: HTTP, refusals, rate limits, hangs, shallow and partial clones."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.conftest import World
from tests.support.ports import reserve_port
from tests.support.sync.hosts import Host, create_bare_repo, http_host
from tests.support.sync.remotes import get_only_remote, read_accepted_seqs, sync

from waggle.base.git.locate import find_repository
from waggle.base.git.remote import Remote
from waggle.base.git.remote_errors import FailureKind
from waggle.base.git.transport import Transport
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.commit import CommittedSegment
from waggle.core.log.store_creation import initialize_store
from waggle.core.sync import git_sync
from waggle.core.sync.git_sync import GitSync
from waggle.core.votes.candidates import Candidate

ONLY_BRANCHES = """case "$1" in refs/heads/*) exit 0;; esac
echo "{words}" >&2; exit 1"""


@pytest.fixture
def host(world: World) -> Iterator[Host]:
    root = world.directory / "host"
    root.mkdir()
    create_bare_repo(root / "hub.git")
    with http_host(root) as running:
        yield running


def make_remote(address: str, prefix: str = "refs/waggle") -> Remote:
    return Remote(name="hub", location=address, cache_key="hub", prefix=prefix)


def sync_and_get_failure_kind(
    space: LocalSpace, remote: Remote, timeout_s: float = 60
) -> FailureKind:
    transport = Transport(space.repository.common_dir, os.environ, timeout_s)
    failure = get_only_remote(GitSync(space, transport).sync([remote])).trouble
    assert failure is not None
    assert failure.text
    assert failure.next_step
    return failure.kind


def test_sync_works_over_http(world: World, host: Host) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.add_task(space_a)
    assert get_only_remote(sync(space_a, make_remote(host.address("hub.git")))).own == 1
    assert get_only_remote(sync(space_b, make_remote(host.address("hub.git")))).received == {
        space_a.replica: 1
    }
    assert space_b.compute_digest()[1:] == space_a.compute_digest()[1:]


def test_sync_with_changes_is_one_push_and_one_fetch(world: World, host: Host) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    sync(space_a, make_remote(host.address("hub.git")))
    host.requests.clear()
    world.add_task(space_a)
    sync(space_a, make_remote(host.address("hub.git")))
    services = [path.partition("service=")[2] for path in host.requests if "service=" in path]
    assert services == ["git-receive-pack", "git-upload-pack"]
    host.requests.clear()
    sync(space_a, make_remote(host.address("hub.git")))
    assert not [path for path in host.requests if "receive-pack" in path], "an unnecessary push"


def test_password_is_never_prompted_for_or_shown(world: World, host: Host) -> None:
    host.user = "bee:honey"
    space_a = world.open_space("one")
    world.add_task(space_a)
    assert sync_and_get_failure_kind(space_a, make_remote(host.address("hub.git"))) == "denied"
    wrong = host.address("hub.git").replace("//", "//bee:wrong-secret@")
    error = get_only_remote(sync(space_a, make_remote(wrong))).trouble
    assert error is not None
    assert error.kind == "denied"
    assert "wrong-secret" not in error.text
    right = host.address("hub.git").replace("//", "//bee:honey@")
    assert get_only_remote(sync(space_a, make_remote(right))).own == 1


@pytest.mark.parametrize(
    ("status", "message", "expected"),
    [
        (403, "Forbidden", "denied"),
        (404, "Not Found", "absent"),
        (429, "Too Many Requests", "limited"),
        (502, "Bad Gateway", "offline"),
        (503, "Service Unavailable", "offline"),
    ],
)
def test_http_errors_are_classified(
    world: World, host: Host, status: int, message: str, expected: FailureKind
) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    host.status, host.status_message = status, message
    assert sync_and_get_failure_kind(space_a, make_remote(host.address("hub.git"))) == expected


@pytest.mark.parametrize(
    "message",
    [
        "remote: error: cannot create ref outside refs/heads",
        "GitLab: You can only push to refs/heads and refs/tags",
        "prohibited by Gerrit: not permitted: create",
    ],
)
def test_host_that_accepts_only_branches(world: World, host: Host, message: str) -> None:
    create_bare_repo(host.root / "strict.git", hook=ONLY_BRANCHES.format(words=message))
    space_a = world.open_space("one")
    world.add_task(space_a)
    address = host.address("strict.git")
    assert sync_and_get_failure_kind(space_a, make_remote(address)) == "layout"
    assert get_only_remote(sync(space_a, make_remote(address, "refs/heads/waggle"))).own == 1


def test_read_only_host_is_still_fetched_from(world: World, host: Host) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.add_task(space_a)
    sync(space_a, make_remote(host.address("hub.git")))
    world.git(host.root / "hub.git", "config", "http.receivepack", "false")
    world.add_task(space_b)
    remote_report = get_only_remote(sync(space_b, make_remote(host.address("hub.git"))))
    assert remote_report.received == {space_a.replica: 1}, "it was not even read"
    assert remote_report.trouble is not None
    assert remote_report.trouble.kind == "denied"
    assert remote_report.own == 0


def test_unreachable_host_is_reported_as_offline(world: World) -> None:
    space_a = world.open_space("one")
    port = reserve_port()
    assert (
        sync_and_get_failure_kind(space_a, make_remote(f"http://127.0.0.1:{port}/hub.git"))
        == "offline"
    )
    assert (
        sync_and_get_failure_kind(space_a, make_remote("http://nowhere.invalid/hub.git"))
        == "offline"
    )


def test_hanging_host_times_out_and_leaves_no_process(world: World, host: Host) -> None:
    space_a, other = world.open_space("one"), create_bare_repo(world.directory / "other.git")
    world.add_task(space_a)
    host.unblocked.clear()
    remotes = [
        make_remote(host.address("hub.git")),
        Remote(name="o", location=str(other), cache_key="o", prefix="refs/waggle"),
    ]
    for timeout_s in (2, 10, 60):  # on a busy machine, even the healthy remote may need longer
        transport = Transport(space_a.repository.common_dir, os.environ, timeout_s)
        slow, quick = GitSync(space_a, transport).sync(remotes).remotes
        assert slow.trouble is not None
        assert slow.trouble.kind == "slow"
        if quick.trouble is None:
            break
    assert quick.own == 1, "the slow one held up the other"
    listed = subprocess.run(["ps", "-eo", "args"], capture_output=True, text=True, check=True)
    assert host.url not in listed.stdout


def test_entries_are_committed_while_a_host_hangs(
    world: World, host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    host.unblocked.clear()
    original_commit = space_a.commit_journal

    def commit_and_unblock_host() -> list[CommittedSegment]:
        host.unblocked.set()  # the host responds only after the commit
        return original_commit()

    monkeypatch.setattr(space_a, "commit_journal", commit_and_unblock_host)
    monkeypatch.setattr(git_sync, "COMMIT_WAIT_S", 0.01)
    assert get_only_remote(sync(space_a, make_remote(host.address("hub.git")))).own == 1


def test_corrupt_object_excludes_only_its_own_log(world: World, host: Host) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.add_task(space_a)
    sync(space_a, make_remote(host.address("hub.git")))
    forger = world.create_forger(space_a)
    hub = host.root / "hub.git"
    # A commit without a committer, which git accepts from a careless host unless fsck is enabled.
    text = b"tree 4b825dc642cb6eb9a060e54bf8d69288fbee4904\nauthor x <x> 0 +0000\n\nx\n"
    world.git(hub, "mktree")
    bad = world.git(hub, "hash-object", "-t", "commit", "-w", "--literally", "--stdin", data=text)
    world.git(hub, "update-ref", forger.ref, bad)
    remote_report = get_only_remote(sync(space_b, make_remote(host.address("hub.git"))))
    assert remote_report.trouble is None
    assert remote_report.received == {space_a.replica: 1}
    assert [(finding.kind, finding.replica) for finding in remote_report.findings] == [
        ("refused", forger.replica)
    ]


def _clone_device(world: World, name: str, *options: str) -> LocalSpace:
    """Clone the hub as a user would, and create a store in the clone."""
    hub = f"file://{world.directory / 'hub.git'}"
    world.git(world.directory, "clone", "-q", *options, hub, name)
    repository = find_repository(str(world.directory / name), {})
    initialize_store(repository, world.runtime)
    return world.open_space(repository)


@pytest.mark.parametrize("options", [("--depth=1",), ("--filter=blob:none",), ()])
def test_shallow_and_partial_clones_have_complete_logs(
    world: World, options: tuple[str, ...]
) -> None:
    hub = create_bare_repo(world.directory / "hub.git")
    world.git(hub, "config", "uploadpack.allowFilter", "true")
    seed = world.open_space("seed")
    top = Path(seed.repository.work_tree or "")
    for number in range(3):
        (top / "code.py").write_text(f"print({number})\n")
        world.git(top, "add", "code.py")
        world.git(top, "commit", "-qm", str(number))
    world.git(top, "push", "-q", str(hub), "HEAD:refs/heads/main")
    world.git(hub, "symbolic-ref", "HEAD", "refs/heads/main")
    task = world.add_task(seed)
    (top / "code.py").write_text("print('better')\n")
    world.git(top, "commit", "-qam", "candidate")
    commit = world.git(top, "rev-parse", "HEAD")
    body = Candidate(task=task.id, commit=commit, result="00" * 16, size=1)
    seed.append(Draft(body=body, commits=(commit,), with_past=True), Agent(name="ann"))
    text = Candidate(task=task.id, files=("a.txt",), result="11" * 16, size=1)
    seed.append(Draft(body=text, content={"a.txt": b"whole\n"}), Agent(name="ann"))
    sync(seed, make_remote(f"file://{hub}"))
    device = _clone_device(world, "device", *options)
    origin = Remote(name="origin", location="origin", cache_key="origin", prefix="refs/waggle")
    world.add_task(device)
    assert get_only_remote(sync(device, origin)).own == 1
    assert read_accepted_seqs(device)[seed.replica] == 3
    assert verify_logs(device).sound
    shown = world.git(device.repository, "--no-replace-objects", "show", f"{commit}:code.py")
    assert shown == "print('better')"
    assert get_only_remote(sync(seed, make_remote(f"file://{hub}"))).received == {device.replica: 1}


def test_refused_log_of_another_device_does_not_block_this_one(world: World) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    lenient, strict = (create_bare_repo(world.directory / name) for name in ("a.git", "b.git"))
    world.add_task(space_a)
    for space in (space_a, space_b):
        sync(space, make_remote(str(lenient)))
    hook = strict / "hooks" / "pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\n! grep -q {space_a.replica}\n")
    hook.chmod(0o755)
    world.add_task(space_b)
    remote = Remote(name="strict", location=str(strict), cache_key="strict", prefix="refs/waggle")
    remote_report = get_only_remote(sync(space_b, remote))
    assert (remote_report.trouble, remote_report.pushed) == (None, (space_b.replica,))
