from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.support.ledger import ledger_hosts
from tests.support.ledger.ledger_hosts import Device, create_hub
from tests.support.ledger.servers import has_etcd, run_etcd

from waggle.core.ledger import factory
from waggle.interfaces.system import now_ms


@pytest.fixture(scope="session")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Yield the address of an etcd member that all tests in a process share."""
    if not has_etcd():
        pytest.skip("etcd is not installed (Debian: etcd-server): its ledger is NOT tested")
    with run_etcd(tmp_path_factory.mktemp("etcd") / "data") as address:
        yield address


class Devices:
    """The devices of one project, with their ledger at `ledger_address`."""

    def __init__(self, directory: Path, url: str, ledger_address: str = "") -> None:
        self.directory = directory
        self.url = url
        self.ledger_address = ledger_address
        self.all: list[Device] = []

    def add(self, *, init_ledger: bool = True, clock: Callable[[], int] = now_ms) -> Device:
        number = (
            len(self.all) if self.url or self.ledger_address else 0
        )  # otherwise the repository is the host
        device = Device(self.directory / f"device-{number}", self.url, clock)
        self.all.append(device)
        if init_ledger:
            factory.init_ledger(device.space, self.ledger_address)
        return device

    def close(self) -> None:
        for device in self.all:
            device.space.close()


@pytest.fixture
def devices(tmpfs_path: Path) -> Iterator[Devices]:
    """Yield devices that share a bare repository at `hub.git`."""
    project_devices = Devices(tmpfs_path, str(create_hub(tmpfs_path / "hub.git")))
    yield project_devices
    project_devices.close()


@pytest.fixture(params=["git", "etcd"])
def backend_devices(request: pytest.FixtureRequest, devices: Devices) -> Devices:
    """Return devices with their ledger on each backend."""
    if request.param == "etcd":
        devices.ledger_address = request.getfixturevalue("member")
    return devices


@pytest.fixture(params=["file", "here", "etcd"])
def everywhere(request: pytest.FixtureRequest, tmpfs_path: Path) -> Iterator[Devices]:
    """Yield devices on each kind of host. `daemon` and `ssh` must be requested explicitly."""
    with ExitStack() as stack:
        url, ledger_address = str(create_hub(tmpfs_path / "hub.git")), ""
        if request.param == "daemon":
            url = f"{stack.enter_context(ledger_hosts.serve_git_daemon(tmpfs_path))}/hub.git"
        elif request.param == "ssh":
            url = f"ssh://host{tmpfs_path}/hub.git"
        elif request.param == "here":
            url = ""
        elif request.param == "etcd":
            ledger_address = request.getfixturevalue("member")
        devices = Devices(tmpfs_path, url, ledger_address)
        yield devices
        devices.close()
