"""Waggle on hosts in network namespaces, with slow, lossy and cut links and killed devices."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import pytest
from tests.support.network.hosts import Host, NetworkFactory
from tests.support.network.swarm import (
    LiveConfig,
    Swarm,
    build_mesh_configs,
    build_star_configs,
    wait_until,
)
from tests.support.network.switch import CUT

SwarmFactory = Callable[..., AbstractContextManager[Swarm]]
NO_LIVE_SYNC: list[LiveConfig] = [{}, {}, {}]
"""No live sync between the devices."""
IN_FLIGHT_COMMANDS = 2
"""The number of commands that are running when a device is killed."""
UNREACHABLE = 7
"""The exit status of a sync that reached no remote."""


@pytest.fixture
def swarms(
    networks: NetworkFactory, tmp_path: Path, request: pytest.FixtureRequest
) -> SwarmFactory:
    """Return a factory for a remote and three device hosts, on a network from `networks`."""

    @contextmanager
    def make(*, delay_ms: float = 20, loss: float = 0.03) -> Iterator[Swarm]:
        with networks(4, delay_ms=delay_ms, loss=loss) as net:
            swarm = Swarm(net, tmp_path)
            try:
                yield swarm
            finally:
                print(swarm.read_daemon_outputs())  # noqa: T201 (shown with a failure)
                tally = ("tally: waggle on such hosts", dict(swarm.counts()))
                request.node.user_properties.append(tally)

    return make


@pytest.mark.parametrize(("delay_ms", "loss"), [(20, 0.03), (5, 0.2)])
def test_tasks_and_votes_arrive_over_slow_and_lossy_links(
    swarms: SwarmFactory, delay_ms: float, loss: float
) -> None:
    with swarms(delay_ms=delay_ms, loss=loss) as swarm:
        ann, bob, cid = swarm.create_devices(build_star_configs(swarm.hosts))
        swarm.start_daemons()
        task = ann.add_task("name the bees")
        for author, text in ((bob, "Apis"), (cid, "Bombus")):
            author.read("show", task, after=[ann])
            author.write("candidate", "publish", task, "--text", text)
        best = bob.write("candidate", "publish", task, "--text", "Apis mellifera")
        for voter in (ann, cid):
            voter.read("show", best, after=[bob])
            voter.write("vote", "vote", best, "--up")
        swarm.assert_converged()
        for device in swarm.devices:
            assert device.run("choose", task)["winner"]["id"] == best


@pytest.mark.parametrize(
    ("topology", "missed"), [(build_mesh_configs, False), (build_star_configs, True)]
)
def test_both_sides_of_a_partition_keep_working_and_converge(
    swarms: SwarmFactory, topology: Callable[[Collection[Host]], list[LiveConfig]], *, missed: bool
) -> None:
    """With `missed`, the partition lasts until the daemons disconnect and must reconnect."""
    with swarms() as swarm:
        ann, bob, cid = swarm.create_devices(topology(swarm.hosts))
        swarm.start_daemons()
        ann.add_task("before")
        for device in (bob, cid):
            assert device.list_titles(after=[ann]) == ["before"]
        swarm.net.partition({ann.host, bob.host}, {cid.host, swarm.server})
        for device in swarm.devices:
            device.add_task(f"{device.name} alone")
        for reader, writer in ((ann, bob), (bob, ann)):
            assert reader.list_titles(after=[writer]) == ["ann alone", "before", "bob alone"]
        assert cid.list_titles() == ["before", "cid alone"]
        wait_until("cid's log on the remote", lambda: cid.replica in swarm.read_remote_logs())
        if missed:
            wait_until("ann's node to miss cid's", lambda: bool(ann.list_events("gone")))
        assert swarm.net.counts()[CUT] > 0
        swarm.net.heal()
        for device in swarm.devices:
            device.add_task(f"{device.name} again")
        swarm.assert_converged()


def test_killed_device_keeps_its_acknowledged_writes_and_resumes(swarms: SwarmFactory) -> None:
    with swarms() as swarm:
        ann, bob, _ = swarm.create_devices(build_star_configs(swarm.hosts))
        swarm.start_daemons()
        for victim, other in ((ann, bob), (bob, ann)):  # the router, then a client
            for number in range(IN_FLIGHT_COMMANDS):
                victim.start("task", "add", f"{victim.name} {number}", f"--key={number}")
            victim.add_task(f"{victim.name} before")
            victim.kill()
            other.add_task(f"{other.name} without {victim.name}")
            for number in range(IN_FLIGHT_COMMANDS):
                victim.add_task(f"{victim.name} {number}", f"--key={number}")
            victim.start_daemon()
        swarm.assert_converged()
        assert ann.list_titles() == [
            "ann 0", "ann 1", "ann before", "ann without bob",
            "bob 0", "bob 1", "bob before", "bob without ann",
        ]  # fmt: skip


def test_live_sync_continues_while_the_remote_is_unreachable(swarms: SwarmFactory) -> None:
    with swarms() as swarm:
        swarm.create_devices(build_star_configs(swarm.hosts))
        swarm.net.partition({swarm.server}, set(swarm.hosts))
        swarm.start_daemons()
        for device in swarm.devices:
            device.add_task(device.name)
        swarm.assert_converged()
        assert swarm.read_remote_logs() == {}
        swarm.net.heal()
        for device in swarm.devices:
            # This fails if the device's daemon is pushing the same commit, which is just as good.
            device.run("sync")
        wait_until("all logs on the remote", swarm.is_remote_complete)


def test_git_replicates_everything_without_live_sync(swarms: SwarmFactory) -> None:
    with swarms() as swarm:
        for device in swarm.create_devices(NO_LIVE_SYNC):
            device.add_task(device.name)
            device.start_daemon()
        swarm.assert_converged()
        assert not [device.name for device in swarm.devices if device.list_events("here")]


def test_next_sync_repairs_an_interrupted_sync(swarms: SwarmFactory) -> None:
    with swarms(delay_ms=5, loss=0) as swarm:
        ann, bob, cid = swarm.create_devices(NO_LIVE_SYNC)
        broken = []
        for packets in (
            6,
            25,
            35,
        ):  # during the fetch, during the push, and during or after its response
            ann.add_task(f"cut after {packets} packets")
            swarm.net.partition({ann.host}, {swarm.server}, after=packets)
            result = ann.run_unchecked("sync", "--timeout", "1", "--json")
            if result.returncode:
                assert "git timed out" in result.stdout
                broken.append(result.returncode)
            swarm.net.heal()
        assert broken[0] == UNREACHABLE
        for device in (ann, bob, cid):
            device.run("sync")
        assert swarm.read_remote_logs()[ann.replica] == ann.get_log_tip()
        swarm.assert_converged()
