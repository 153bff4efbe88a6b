"""Sending without receiving, and the send with which a full sync begins."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import pytest
from tests.conftest import World, rebind_key_to_journal
from tests.support.fast_tier import limit_processes

import waggle
from waggle.base.git.remote import Remote
from waggle.base.git.subprocess_git import Git
from waggle.base.git.transport import Transport
from waggle.base.utils.process import Job, ProcessResult
from waggle.core.log.audit import verify_logs
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.sync.git_sync import GitSync, Report
from waggle.core.sync.replication_status import read_raw_remote_statuses, save_remote_statuses


class RecordingTransport(Transport):
    """A real transport that records the git commands that contact a remote."""

    def __init__(self, space: LocalSpace) -> None:
        super().__init__(space.repository.common_dir, os.environ, 120)
        self.commands: list[str] = []

    def _run_git(
        self, job: Job, remote: Remote, args: Sequence[str], file_bytes_max: int = 0
    ) -> ProcessResult:
        self.commands.append(args[0])
        return super()._run_git(job, remote, args, file_bytes_max)


def exchange(space: LocalSpace, *hubs: Path, send: bool) -> tuple[Report, list[str]]:
    remotes = [
        Remote(name=hub.name, location=str(hub), cache_key=hub.stem, prefix="refs/waggle")
        for hub in hubs
    ]
    transport = RecordingTransport(space)
    git_sync = GitSync(space, transport)
    return (git_sync.send if send else git_sync.sync)(remotes), transport.commands


@pytest.fixture
def space(world: World, hub: Path) -> LocalSpace:
    """Return a space that has synced one entry with the hub."""
    synced = world.open_space("one")
    world.add_task(synced)
    exchange(synced, hub, send=False)
    return synced


def test_send_is_one_push_and_receives_nothing(world: World, hub: Path, space: LocalSpace) -> None:
    other = world.open_space("two")
    world.add_task(other)
    assert exchange(other, hub, send=True)[0].remotes[0].own == 1
    world.add_task(space, "second")
    report, commands = exchange(space, hub, send=True)
    assert commands == ["push"]
    assert (report.sealed, report.remotes[0].own, report.remotes[0].trouble) == (1, 2, None)
    assert list(space.journal.get_all_tips("main")) == [space.replica]
    assert exchange(space, hub, send=True)[1] == ["ls-remote"]
    assert exchange(other, hub, send=False)[0].remotes[0].received == {space.replica: 2}


def test_sync_sends_before_it_receives(world: World, hub: Path, space: LocalSpace) -> None:
    other = world.open_space("two")
    world.add_task(other)
    exchange(other, hub, send=True)
    world.add_task(space, "second")
    report, commands = exchange(space, hub, send=False)
    assert commands == ["push", "ls-remote", "fetch"]
    assert (report.remotes[0].own, report.remotes[0].received) == (2, {other.replica: 1})
    assert exchange(space, hub, send=False)[1] == []  # the remote's files are unchanged


def clone_machine(world: World, space: LocalSpace) -> tuple[LocalSpace, LocalSpace]:
    """Return the reopened `space`, and a copy that cannot tell that it is one."""
    repository = world.copy_repository(space, "twin")
    rebind_key_to_journal(repository.store_dir)
    return world.open_space(space.repository), world.open_space(repository)


def read_hub_tip(world: World, hub: Path, replica: str) -> str:
    return world.git(hub, "rev-parse", format_log_ref("main", replica)).strip()


def test_copied_store_takes_a_new_identity_before_it_sends(
    world: World, hub: Path, space: LocalSpace
) -> None:
    original, twin = clone_machine(world, space)
    world.add_task(original, "written by the original")
    exchange(original, hub, send=True)
    world.add_task(twin, "written by the twin")
    report, _ = exchange(twin, hub, send=True)
    assert report.was == original.replica != report.replica
    assert (report.head, report.remotes[0].own, report.remotes[0].findings) == (1, 1, ())
    assert exchange(twin, hub, send=True)[1] == ["ls-remote"]
    assert exchange(original, hub, send=False)[0].remotes[0].received == {twin.replica: 1}
    assert verify_logs(original).sound
    assert verify_logs(twin).sound


def test_copy_continues_the_log_if_the_original_sent_only_what_both_have(
    world: World, hub: Path, space: LocalSpace
) -> None:
    world.add_task(space, "in both journals")
    original, twin = clone_machine(world, space)
    exchange(original, hub, send=True)
    sent = read_hub_tip(world, hub, original.replica)
    world.add_task(twin, "written by the twin")
    report, _ = exchange(twin, hub, send=True)
    assert (report.was, report.remotes[0].own, report.remotes[0].findings) == (None, 3, ())
    assert twin.objects.is_ancestor(sent, read_hub_tip(world, hub, twin.replica))
    assert verify_logs(twin).sound


def test_copy_whose_push_fails_still_notices_the_original(
    world: World, hub: Path, space: LocalSpace
) -> None:
    original, twin = clone_machine(world, space)
    world.add_task(original, "written by the original")
    exchange(original, hub, send=True)
    world.git(Path(twin.repository.common_dir), "config", f"url.{hub}.gone.pushInsteadOf", str(hub))
    world.add_task(twin, "written by the twin")
    report, _ = exchange(twin, hub, send=True)
    assert report.was == original.replica
    assert report.remotes[0].trouble is not None
    assert verify_logs(twin).sound


def test_status_cannot_make_a_copy_overwrite_the_original(
    world: World, hub: Path, space: LocalSpace
) -> None:
    original, twin = clone_machine(world, space)
    world.add_task(original, "written by the original")
    exchange(original, hub, send=True)
    sent = read_hub_tip(world, hub, original.replica)
    world.git(Path(twin.repository.common_dir), "fetch", "--quiet", str(hub), sent)
    statuses = read_raw_remote_statuses(original.store_dir, "main")
    save_remote_statuses(twin.store_dir, "main", statuses)
    world.add_task(twin, "written by the twin")
    assert exchange(twin, hub, send=True)[0].was == original.replica
    assert read_hub_tip(world, hub, original.replica) == sent


def test_one_push_is_enough_for_a_host_that_refuses_force_pushes(
    world: World, hub: Path, space: LocalSpace
) -> None:
    world.git(hub, "config", "receive.denyNonFastForwards", "true")
    for is_committed in (False, True):
        world.add_task(space, "committed earlier")
        space.commit_journal()
        if not is_committed:
            world.add_task(space, "only in the journal")
        report, commands = exchange(space, hub, send=True)
        assert (commands, report.remotes[0].own) == (["push"], report.head)


@pytest.mark.parametrize("send", [True, False])
@pytest.mark.parametrize("is_emptied", [True, False])
def test_remote_that_lost_entries_is_refilled(
    world: World, hub: Path, space: LocalSpace, *, send: bool, is_emptied: bool
) -> None:
    name, first = format_log_ref("main", space.replica), read_hub_tip(world, hub, space.replica)
    world.add_task(space, "second")
    exchange(space, hub, send=send)
    world.git(hub, "update-ref", *(("-d", name) if is_emptied else (name, first)))
    world.add_task(space, "third")
    report, _ = exchange(space, hub, send=send)
    assert (report.was, report.remotes[0].own, report.remotes[0].trouble) == (None, 3, None)
    assert read_hub_tip(world, hub, space.replica) == space.objects.refs.get(name)


def test_each_remote_gets_one_push(world: World, hub: Path, space: LocalSpace) -> None:
    spare = hub.with_name("spare.git")
    world.git(hub.parent, "clone", "--quiet", "--mirror", hub.name, spare.name)
    exchange(space, spare, send=True)
    world.add_task(space, "second")
    report, commands = exchange(space, hub, spare, send=True)
    assert commands == ["push", "push"]
    assert (report.sealed, [remote.own for remote in report.remotes]) == (1, [2, 2])


@pytest.mark.parametrize("writes_again", [True, False])
@pytest.mark.parametrize("point", ["planned", "objects", "pushed", "ref", "sealed", "trimmed"])
def test_send_survives_a_crash(
    world: World, hub: Path, space: LocalSpace, point: str, *, writes_again: bool
) -> None:
    def crash(reached: str) -> None:
        if reached == point:
            raise KeyboardInterrupt

    world.add_task(space, "second")
    world.runtime.on_crash_point = crash
    with pytest.raises(KeyboardInterrupt):
        exchange(space, hub, send=True)
    world.runtime.on_crash_point = lambda _point: None
    reopened = world.open_space(space.repository)
    if writes_again:
        world.add_task(reopened, "third")
    report, _ = exchange(reopened, hub, send=True)
    assert (report.was, report.remotes[0].findings) == (None, ())
    assert report.remotes[0].own == report.head == 2 + writes_again
    assert verify_logs(reopened).sound


def test_another_process_may_commit_during_the_push(
    world: World, hub: Path, space: LocalSpace
) -> None:
    other_process = world.open_space(space.repository)

    def write_and_commit(point: str) -> None:
        if point == "pushed" and other_process.last_written is None:
            world.add_task(other_process, "third")
            other_process.commit_journal()

    world.add_task(space, "second")
    world.runtime.on_crash_point = write_and_commit
    report, _ = exchange(space, hub, send=True)
    assert report.remotes[0].own == report.head == 3
    assert verify_logs(space).sound


def test_send_includes_the_log_of_a_former_identity(
    world: World, hub: Path, space: LocalSpace
) -> None:
    former = space.replica
    world.add_task(space, "committed but not sent")
    space.commit_journal()
    space.restart_as_new_replica(former, [])
    world.add_task(space, "under the new identity")
    assert set(exchange(space, hub, send=True)[0].remotes[0].pushed) == {former, space.replica}


def test_send_restores_a_deleted_log(world: World, hub: Path, space: LocalSpace) -> None:
    world.git(hub, "update-ref", "-d", format_log_ref("main", space.replica))
    assert exchange(space, hub, send=True)[0].remotes[0].pushed == (space.replica,)


@pytest.mark.parametrize("send", [True, False])
def test_refused_push_is_reported_and_not_repeated(
    world: World, hub: Path, space: LocalSpace, *, send: bool
) -> None:
    hook = hub / "hooks" / "pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\nexit 1\n")
    hook.chmod(0o755)
    world.add_task(space, "second")
    report, commands = exchange(space, hub, send=send)
    assert report.remotes[0].trouble is not None
    assert (report.remotes[0].own, report.remotes[0].fetched) == (1, not send)
    assert commands.count("push") == 1
    hook.unlink()
    assert exchange(space, hub, send=send)[0].remotes[0].own == 2


def test_api_sends_and_reports_an_unreachable_remote(world: World, hub: Path) -> None:
    world.create_repository("api")
    with waggle.open(world.directory / "api", init=True) as opened:
        opened.fact.add("service", "port", "8080")
        (result,) = opened.sync([str(hub)], send=True).spaces
        assert result.report.remotes[0].own == result.report.head > 0
        assert not result.report.remotes[0].fetched
        with pytest.raises(waggle.WaggleError, match="only on this device"):
            opened.sync([str(world.directory / "gone")], send=True)
        with pytest.raises(waggle.WaggleError, match="needs a full sync"):
            opened.sync([str(hub)], send=True, skip_refused=True)


def test_api_send_contacts_the_remote_once_and_follows_the_configuration(
    world: World, hub: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    commands: list[str] = []
    build_command = Git.build_command

    def record_command(git: Git, args: Sequence[str]) -> list[str]:
        commands.append(next(arg for arg in args if arg != "-c" and "=" not in arg))
        return build_command(git, args)

    world.create_repository("api")
    clone = world.directory / "api"
    world.git(clone, "remote", "add", "origin", str(hub))
    monkeypatch.setattr(Git, "build_command", record_command)
    with waggle.open(clone, init=True) as opened:
        opened.init(remote=["origin"])
        for port in ("8080", "8081"):
            commands.clear()
            opened.fact.add("service", "port", port)
            opened.sync(send=True)
        assert [name for name in commands if name in {"push", "fetch", "ls-remote"}] == ["push"]
        world.git(clone, "remote", "rename", "origin", "upstream")
        assert opened.sync("upstream", send=True).spaces[0].report.remotes[0].remote == "upstream"


def test_a_sync_with_nothing_to_exchange_starts_only_the_listing_of_the_remote(
    world: World, hub: Path
) -> None:
    world.create_repository("api")
    clone = world.directory / "api"
    world.git(clone, "remote", "add", "origin", str(hub))
    other = world.open_space("other")
    world.add_task(other)
    exchange(other, hub, send=False)
    with waggle.open(clone, init=True) as opened:
        opened.fact.add("service", "port", "8080")
        opened.sync("origin")
        with limit_processes(1):
            assert opened.sync().spaces[0].report.remotes[0].fetched
