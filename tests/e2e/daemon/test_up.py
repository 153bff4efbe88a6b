"""`waggle up` as users run it: several daemons that are killed, suspended, stopped and resumed."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.gossip.daemons import (
    POLL_INTERVAL_S,
    TIMEOUT_S,
    build_argv,
    clones,
    list_titles,
    run_daemon,
    run_failing,
)
from tests.support.race.workspace import run_json_in_process

import waggle
from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Entry
from waggle.core.log.journal.wakeup import hold_daemon_lock, is_up_running
from waggle.shapes import TaskAdd

__all__ = ["clones"]


def test_writes_reach_the_other_daemon(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_a), run_daemon(clone_b):
        first_token = run_json_in_process(clone_a, "task", "add", "from one")["token"]
        assert list_titles(clone_b, first_token) == ["from one"]
        second_token = run_json_in_process(clone_b, "task", "add", "from two")["token"]
        assert list_titles(clone_a, second_token) == ["from one", "from two"]


def test_status_shows_how_many_replicas_have_the_entries(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_a), run_daemon(clone_b):
        list_titles(clone_b, run_json_in_process(clone_a, "task", "add", "spread")["token"])
        deadline = time.monotonic() + TIMEOUT_S
        while not (replicas := run_json_in_process(clone_a, "status")["replicas"]):
            assert time.monotonic() < deadline, "no daemon reported having the entry"
            time.sleep(POLL_INTERVAL_S)
        assert run_json_in_process(clone_a, "status")["last_sync"]["is_connected"]
    assert not run_json_in_process(clone_a, "status")["last_sync"]["is_connected"]
    assert replicas == {run_json_in_process(clone_b, "status")["replica"]: 1}
    assert run_json_in_process(clone_a, "status")["spread"] == [
        {"first": 1, "last": 1, "remotes": 0, "replicas": 1}
    ]


def test_late_daemon_receives_everything(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_a):
        token = run_json_in_process(clone_a, "task", "add", "early")["token"]
        with run_daemon(clone_b):
            assert list_titles(clone_b, token) == ["early"]


def test_killed_daemon_loses_nothing_and_the_next_one_resumes(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_b):
        with run_daemon(clone_a) as first:
            before = run_json_in_process(clone_a, "task", "add", "before")["token"]
            list_titles(clone_b, before)
            first.send_signal(signal.SIGKILL)
            first.wait()
        during = run_json_in_process(clone_a, "task", "add", "while no node ran")["token"]
        with run_daemon(clone_a):
            assert list_titles(clone_b, during) == ["before", "while no node ran"]


def test_suspended_daemon_blocks_nobody_and_catches_up(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_a), run_daemon(clone_b) as other:
        list_titles(clone_b, run_json_in_process(clone_a, "task", "add", "0")["token"])
        other.send_signal(signal.SIGSTOP)
        tokens = [
            run_json_in_process(clone_a, "task", "add", str(number))["token"]
            for number in range(1, 8)
        ]
        other.send_signal(signal.SIGCONT)
        assert list_titles(clone_b, tokens[-1]) == [str(number) for number in range(8)]


def test_replica_has_only_one_daemon(clones: list[Path]) -> None:
    with run_daemon(clones[0]) as first:
        second = subprocess.run(
            build_argv("up"), cwd=clones[0], capture_output=True, text=True, check=False
        )
        assert second.returncode == 9
        assert str(first.pid) in second.stderr
        assert run_json_in_process(clones[0], "status")["node"] is True


@pytest.mark.parametrize("stop_signal", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_daemon_stops_cleanly_on_a_signal(clones: list[Path], stop_signal: signal.Signals) -> None:
    with run_daemon(clones[0]) as process:
        process.send_signal(stop_signal)
        out, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0, out
    assert out.splitlines()[-1].startswith("The sync daemon has stopped, with 0 entries")
    assert not (clones[0] / ".git/waggle/bell").exists()
    assert not [name for _, _, names in os.walk(os.environ["XDG_RUNTIME_DIR"]) for name in names
                if name.endswith(".sock")]  # fmt: skip
    assert run_json_in_process(clones[0], "status")["node"] is False


async def collect_titles(entries: AsyncIterator[Entry], count: int) -> list[str]:
    titles: list[str] = []
    async for entry in entries:
        assert isinstance(entry.body, TaskAdd)
        titles.append(entry.body.title)
        if len(titles) == count:
            return titles
    raise AssertionError("the stream ended")


def test_api_follow_yields_each_entry_once_and_in_order(clones: list[Path]) -> None:
    async def work() -> None:
        async with AsyncExitStack() as stack:
            clone_a, clone_b = [
                await stack.enter_async_context(waggle.open(str(directory))) for directory in clones
            ]
            local_task, remote_task = (
                asyncio.create_task(collect_titles(space.follow(), 20))
                for space in (clone_a, clone_b)
            )
            await asyncio.sleep(0)
            for number in range(20):
                clone_a.task.add(str(number))
                await asyncio.sleep(0)
            expected = [str(number) for number in range(20)]
            assert await asyncio.wait_for(local_task, TIMEOUT_S) == expected
            assert await asyncio.wait_for(remote_task, TIMEOUT_S) == expected

    asyncio.run(work())


def test_api_daemon_serves_all_spaces(clones: list[Path]) -> None:
    async def work() -> list[str]:
        async with AsyncExitStack() as stack:
            reviews = [stack.enter_context(waggle.open(clone, "reviews")) for clone in clones]
            # Follow first, because the daemons exchange "begin" as soon as they run.
            following = asyncio.create_task(collect_titles(reviews[1].follow(), 2))
            for directory in clones:
                await stack.enter_async_context(waggle.open(directory))
            reviews[0].task.add("read the greeting")
            return await asyncio.wait_for(following, TIMEOUT_S)

    for directory in clones:
        run_json_in_process(directory, "task", "add", "begin", "--space", "reviews")
    assert asyncio.run(work()) == ["begin", "read the greeting"]


def test_follow_ends_when_the_daemon_stops(clones: list[Path]) -> None:
    async def work() -> list[str]:
        async with waggle.open(clones[0]) as space:
            following = asyncio.create_task(collect_ids(space.follow()))
            await asyncio.sleep(0)
        return await asyncio.wait_for(following, TIMEOUT_S)

    async def collect_ids(entries: AsyncIterator[Entry]) -> list[str]:
        return [entry.id async for entry in entries]

    assert asyncio.run(work()) == []


def test_error_in_the_body_stops_the_daemon_and_propagates(clones: list[Path]) -> None:
    async def work() -> None:
        async with waggle.open(str(clones[0])):
            raise KeyError("mine")

    with pytest.raises(KeyError, match="mine"):
        asyncio.run(work())
    assert run_json_in_process(clones[0], "status")["node"] is False


def test_api_uses_a_running_daemon_and_takes_over_when_that_stops(clones: list[Path]) -> None:
    async def work() -> list[str]:
        async with waggle.open(clones[1]) as remote, AsyncExitStack() as first:
            await first.enter_async_context(waggle.open(clones[0]))
            async with waggle.open(clones[0]) as second:
                entries = remote.follow()
                second.task.add("through the first daemon")
                titles = await asyncio.wait_for(collect_titles(entries, 1), TIMEOUT_S)
                await first.aclose()
                second.task.add("through its own")
                return titles + await asyncio.wait_for(collect_titles(entries, 1), TIMEOUT_S)

    assert asyncio.run(work()) == ["through the first daemon", "through its own"]


def test_up_works_beside_a_program_and_takes_over_its_syncing(clones: list[Path]) -> None:
    clone = clones[0]
    (clone / "RULES.md").write_text("- No advertising.\n")

    async def start_up_beside_a_program(stack: ExitStack) -> None:
        async with waggle.open(clone):
            assert run_json_in_process(clone, "status")["node"]
            assert not run_json_in_process(clone, "share", "RULES.md")["node"]
            assert not run_json_in_process(clone, "files")["node"]
            assert not is_up_running(str(clone / ".git/waggle"))
            first = stack.enter_context(run_daemon(clone))
            assert run_json_in_process(clone, "files")["node"]
            assert f"process {first.pid} " in run_failing(clone, "up", status=9)

    with ExitStack() as stack:
        asyncio.run(start_up_beside_a_program(stack))
        stack.enter_context(run_daemon(clones[1]))
        token = run_json_in_process(clone, "task", "add", "after the program")["token"]
        assert list_titles(clones[1], token) == ["after the program"]


def test_up_of_an_earlier_version_counts_and_is_not_doubled(clones: list[Path]) -> None:
    store_dir = str(clones[0] / ".git/waggle")
    with hold_daemon_lock(store_dir, is_up=True):  # the only lock that it holds
        assert is_up_running(store_dir)
        assert not run_json_in_process(clones[0], "files")["node"]  # this one watches nothing
        assert f"process {os.getpid()} " in run_failing(clones[0], "up", status=9)


def test_api_raises_busy_if_the_running_daemon_lacks_its_space(clones: list[Path]) -> None:
    async def work() -> None:
        async with waggle.open(clones[0]), waggle.open(clones[0], "reviews"):
            raise AssertionError("nothing would sync this space")

    with pytest.raises(WaggleError, match="does not sync the space reviews") as caught:
        asyncio.run(work())
    assert caught.value.code == "busy"


@pytest.fixture
def unresponsive_remote() -> Iterator[str]:
    """Yield the address of a host that accepts connections and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"git://127.0.0.1:{listener.getsockname()[1]}/x.git"


def test_hanging_remote_blocks_neither_other_remotes_nor_shutdown(
    clones: list[Path], unresponsive_remote: str
) -> None:
    clone_a, clone_b = clones
    git(clone_a.parent, "init", "-q", "--bare", "hub.git")
    hub = str(clone_a.parent / "hub.git")
    run_json_in_process(clone_b, "init", "--remote", hub)
    with run_daemon(
        clone_a, unresponsive_remote, hub, env={"XDG_RUNTIME_DIR": str(clone_a)}
    ) as process:
        run_json_in_process(clone_a, "task", "add", "through the hub")
        deadline = time.monotonic() + TIMEOUT_S
        while list_titles(clone_b) != ["through the hub"]:
            assert time.monotonic() < deadline, "the hub did not get it"
            time.sleep(POLL_INTERVAL_S)
            run_json_in_process(clone_b, "sync", hub)
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0


def test_one_daemon_serves_all_spaces_of_its_replica(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    for directory in clones:
        run_json_in_process(directory, "task", "add", "first", "--space", "reviews")
    with run_daemon(clone_a), run_daemon(clone_b):
        for space, title in (("main", "in main"), ("reviews", "in reviews")):
            token = run_json_in_process(clone_a, "task", "add", title, "--space", space)["token"]
            args = ("--space", space, "--after", str(token), "--wait", str(TIMEOUT_S))
            tasks = run_json_in_process(clone_b, "tasks", *args)["tasks"]
            assert isinstance(tasks, list)
            assert title in [task["title"] for task in tasks]
