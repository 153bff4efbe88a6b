"""No effect runs twice when a remote's address changes or a device is lost."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.conftest import git
from tests.support.ledger.external_system import ANN, KEY, ExternalSystem, copy_log, delete_ledger
from tests.support.ledger.fixtures import Devices
from tests.support.ledger.ledger_hosts import Device, create_hub

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.core.ledger import factory
from waggle.core.ledger.resolution import resolve_effect
from waggle.core.log.journal.config import update_config
from waggle.core.log.journal.operator_key import derive_public_key
from waggle.core.log.space import Draft
from waggle.core.log.view.trust import Distrust
from waggle.core.membership.trust_decisions import sign_trust_decisions

COMMANDS: dict[str, Callable[..., object]] = {
    "init": factory.init_ledger,
    "move": factory.move_ledger,
    "restore": factory.restore_ledger,
}


@pytest.fixture
def system(monkeypatch: pytest.MonkeyPatch) -> ExternalSystem:
    monkeypatch.setattr("waggle.base.git.transport.HOST_LAG_S", 0)
    return ExternalSystem()


def follow_advice(device: Device, action: Callable[[], object]) -> list[str]:
    """Expect `action` to fail, follow each error's first command, and return their names."""
    with pytest.raises(WaggleError) as raised:
        action()
    error = raised.value
    followed = []
    for _ in range(3):
        _, _, name, *arguments = shlex.split(error.next_step.split("`")[1])
        followed.append(name)
        try:
            COMMANDS[name](device.space, *arguments)
        except WaggleError as next_error:
            error = next_error
        else:
            return followed
    pytest.fail(f"the advice does not end: {followed}")


def copy_hub(source: Path | str, name: str) -> Path:
    return shutil.copytree(source, Path(source).with_name(name))


def set_remote(device: Device, hub: Path | str) -> None:
    git(device.directory, "remote", "set-url", "origin", str(hub))


def distrust(device: Device, lost: Device, last: int = 0) -> None:
    """Make `device` reject the entries of `lost` after the first `last`."""
    key = Ed25519PrivateKey.generate()
    update_config(device.space.store_dir, operators=[derive_public_key(key)])
    device.space.close()
    device.space = device.open()
    replicas = [lost.space.replica]
    for body in sign_trust_decisions(device.space, key, Distrust, replicas, "lost", {"last": last}):
        device.space.append(Draft(body=body), ANN)


# --- A remote whose address changes --------------------------------------------------------------


@pytest.mark.parametrize("destination", ["empty", "older", "original"])
def test_each_change_of_address_must_be_accepted(
    devices: Devices, system: ExternalSystem, destination: str
) -> None:
    first, second = devices.add(), devices.add()
    moved = copy_hub(devices.url, "moved.git")
    for device in (first, second):
        set_remote(device, moved)
        assert follow_advice(device, partial(system.run_effect, device)) == ["init"]
    hubs = {
        "empty": create_hub(devices.directory / "empty.git"),
        "older": copy_hub(moved, "older.git"),
        "original": devices.url,
    }
    system.run_effect(first)

    for device in (first, second):
        set_remote(device, hubs[destination])
        with pytest.raises(WaggleError, match="a different location"):
            system.run_effect(device, "new")
    shutil.rmtree(moved)  # while it can be read, the advice is to move the ledger
    with pytest.raises(WaggleError, match="cannot tell"):
        factory.init_ledger(first.space, "origin")
    factory.init_ledger(first.space, "origin", is_previous_gone=True)
    assert follow_advice(second, lambda: system.run_effect(second)) == ["init"]
    for device in (second, first):
        for key in (KEY, "new"):
            assert system.run_effect(device, key).state == "done"
    assert system.happened == [KEY, "new"]


def test_move_that_an_earlier_version_accepted_stands_and_the_next_is_checked(
    devices: Devices, system: ExternalSystem
) -> None:
    device = devices.add()
    accepted = copy_hub(devices.url, "accepted.git")
    set_remote(device, accepted)
    update_config(device.space.store_dir, ledger={"at": "origin"})
    system.run_effect(device)
    set_remote(device, copy_hub(accepted, "moved.git"))
    assert follow_advice(device, lambda: system.run_effect(device, "new")) == ["init"]
    system.run_effect(device, "new")
    assert system.happened == [KEY, "new"]


def test_remote_that_a_ledger_moved_to_is_checked(devices: Devices, system: ExternalSystem) -> None:
    device = devices.add()
    hub = create_hub(devices.directory / "other.git")
    git(device.directory, "remote", "add", "other", str(hub))
    factory.move_ledger(device.space, "other")
    git(device.directory, "remote", "set-url", "other", str(copy_hub(hub, "mirror.git")))
    with pytest.raises(WaggleError, match="a different location"):
        system.run_effect(device)


# --- A device that is lost and distrusted --------------------------------------------------------


@pytest.mark.parametrize("has_copy", [False, True])
def test_replacement_takes_over_the_ledger(
    devices: Devices, system: ExternalSystem, *, has_copy: bool
) -> None:
    lost, third, replacement = devices.add(), devices.add(), devices.add(init_ledger=has_copy)
    system.run_effect(lost)
    for device in (replacement, third):
        distrust(device, lost)
    assert follow_advice(replacement, lambda: system.run_effect(replacement, "new")) == ["restore"]
    for device in (replacement, third):
        for key in (KEY, "new"):
            assert system.run_effect(device, key).state == "done"
    assert system.happened == [KEY, "new"]


@pytest.mark.parametrize("way", ["init", "move"])
def test_replacement_takes_over_a_ledger_in_another_repository(
    devices: Devices, system: ExternalSystem, way: str
) -> None:
    address = str(create_hub(devices.directory / "the ledger.git"))
    lost, replacement = devices.add(init_ledger=way == "move"), devices.add(init_ledger=False)
    COMMANDS[way](lost.space, address)
    system.run_effect(lost)
    distrust(replacement, lost)
    if way == "move":
        assert follow_advice(replacement, lambda: system.run_effect(replacement)) == ["move"]
    else:
        followed = follow_advice(
            replacement, lambda: factory.init_ledger(replacement.space, address)
        )
        assert followed == ["restore"]
    for key in (KEY, "new"):
        assert system.run_effect(replacement, key).state == "done"
    assert system.happened == [KEY, "new"]


@pytest.mark.parametrize("trusted_entries", [0, 2])
def test_effect_in_a_distrusted_log_is_in_doubt_in_a_new_ledger(
    backend_devices: Devices, system: ExternalSystem, trusted_entries: int
) -> None:
    lost, replacement = backend_devices.add(), backend_devices.add(init_ledger=False)
    system.run_effect(lost, "earlier")
    system.run_effect(lost)
    copy_log(lost, replacement)
    distrust(replacement, lost, trusted_entries)
    address = str(backend_devices.directory / "new.git")
    if backend_devices.ledger_address:
        address = f"{backend_devices.ledger_address}/{replacement.space.replica}"
    else:
        create_hub(Path(address))
    # A ledger that this device can still read would have to be moved.
    set_remote(replacement, backend_devices.directory / "gone.git")
    factory.init_ledger(replacement.space, address, is_previous_gone=True)
    system.run_effect(replacement, "new")
    system.run_effect(lost, "arrives later")
    copy_log(lost, replacement)

    for key in (KEY, "arrives later"):
        with pytest.raises(WaggleError, match="may have happened"):
            system.run_effect(replacement, key)
        shutil.rmtree(
            local_files.LOGGED_ATTEMPTS.get_dir(replacement.space.store_dir, "main")
        )  # disposable
    assert system.happened == ["earlier", KEY, "new", "arrives later"]
    resolve_effect(replacement.space, KEY, ANN, "checked", is_done=False, is_runner_gone=False)
    assert system.run_effect(replacement).runner == replacement.space.replica


def test_new_ledger_warns_that_a_distrusted_log_may_be_missing(
    devices: Devices, system: ExternalSystem
) -> None:
    lost, replacement = devices.add(), devices.add(init_ledger=False)
    system.run_effect(lost)
    delete_ledger(devices)
    distrust(replacement, lost)
    with pytest.raises(WaggleError, match="neither origin nor this device has a copy"):
        factory.restore_ledger(replacement.space)
    notices: list[str] = []
    replacement.space.on_notice = notices.append
    factory.init_ledger(replacement.space)
    (warning,) = notices
    assert lost.space.replica[:8] in warning
