"""A clone uses the ledger that exists or that a person has named, and never starts another."""

from __future__ import annotations

import shlex
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
from tests.conftest import git
from tests.support.ledger.external_system import KEY, ExternalSystem
from tests.support.ledger.fixtures import Devices
from tests.support.ledger.ledger_hosts import Device, create_hub

from waggle.base.errors import WaggleError
from waggle.core.ledger import factory
from waggle.core.ledger.base import LOCAL_ADDRESS
from waggle.core.log.journal.config import load_config, update_config
from waggle.core.state.effects import EffectOutcome

COMMANDS = {"init": factory.init_ledger, "move": factory.move_ledger}


@pytest.fixture
def system(monkeypatch: pytest.MonkeyPatch) -> ExternalSystem:
    monkeypatch.setattr("waggle.base.git.transport.HOST_LAG_S", 0)
    return ExternalSystem()


@pytest.fixture
def private(devices: Devices) -> str:
    return str(create_hub(devices.directory / "private.git"))


def choose_log_remote(device: Device, url: str) -> None:
    update_config(device.space.store_dir, remotes=[url])
    device.space.close()
    device.space = device.open()


def forget_address(device: Device) -> None:
    """Leave the settings as earlier versions did, which stored only an address that was typed."""
    update_config(device.space.store_dir, ledger={})


def list_refs(url: str) -> list[str]:
    return git(Path(url), "for-each-ref", "--format=%(refname)").split()


def expect_refusal(system: ExternalSystem, device: Device) -> list[str]:
    """Assert that no new effect runs, and return the commands that the error names."""
    with pytest.raises(WaggleError) as raised:
        system.run_effect(device, "new")
    assert "new" not in system.happened
    return raised.value.next_step.split("`")[1::2]


def follow(device: Device, command: str) -> None:
    _, _, name, *operands = shlex.split(command)
    COMMANDS[name](device.space, *operands)


@pytest.mark.parametrize("names", [["origin"], ["team"], ["team", "upstream"]], ids=" ".join)
@pytest.mark.parametrize("is_lone", [False, True])
def test_clone_with_a_remote_waits_for_a_place(
    devices: Devices, system: ExternalSystem, names: list[str], *, is_lone: bool
) -> None:
    device = devices.add(init_ledger=False)
    git(device.directory, "remote", "remove", "origin")
    for name in names:
        git(device.directory, "remote", "add", name, devices.url)
    lone, shared = expect_refusal(system, device)
    assert list_refs(devices.url) == []
    follow(device, lone if is_lone else shared)
    assert system.run_effect(device).state == "done"
    stored = load_config(device.space.store_dir)
    assert stored.ledger["at"] == (LOCAL_ADDRESS if is_lone else names[0])
    assert not stored.remotes
    assert list_refs(devices.url) == ([] if is_lone else ["refs/waggle-ledger/main"])


def test_fresh_clone_stores_what_it_finds(devices: Devices, system: ExternalSystem) -> None:
    system.run_effect(devices.add())
    fresh = devices.add(init_ledger=False)
    system.run_effect(fresh)
    assert system.happened == [KEY]
    assert load_config(fresh.space.store_dir).ledger == {
        "at": "origin",
        "accepted": devices.url,
        "url": devices.url,
    }


@pytest.mark.parametrize("is_on_origin", [True, False])
def test_remote_of_the_log_does_not_start_a_second_ledger(
    devices: Devices, system: ExternalSystem, private: str, *, is_on_origin: bool
) -> None:
    first, second, third = (devices.add(init_ledger=False) for _ in range(3))
    factory.init_ledger(first.space, "origin" if is_on_origin else private)
    for device in (first, second, third):
        choose_log_remote(device, private)
    factory.init_ledger(third.space)
    for device in (first, second, third):
        system.run_effect(device)
    assert system.happened == [KEY]
    assert list_refs(private if is_on_origin else devices.url) == []


def test_one_of_two_ledgers_is_not_guessed(
    devices: Devices, system: ExternalSystem, private: str
) -> None:
    devices.add()
    factory.init_ledger(devices.add(init_ledger=False).space, private)
    device = devices.add(init_ledger=False)
    choose_log_remote(device, private)
    commands = expect_refusal(system, device)
    assert commands == [f"waggle ledger init {private}", "waggle ledger init origin"]
    follow(device, commands[1])
    assert device.ledger.address == "origin"


@pytest.mark.parametrize("has_copy", [True, False])
def test_ledger_that_does_not_respond_is_replaced_only_if_it_is_gone(
    devices: Devices, system: ExternalSystem, *, has_copy: bool
) -> None:
    other, device = devices.add(), devices.add(init_ledger=False)
    system.run_effect(other)
    if has_copy:
        device.ledger.fetch_values("")
    settings = load_config(device.space.store_dir).ledger
    Path(devices.url).rename(devices.directory / "away")
    with pytest.raises(WaggleError) as raised:
        factory.init_ledger(device.space, ".")
    assert raised.value.code == "unreachable"
    assert "`waggle ledger init . --gone`" in raised.value.next_step
    assert load_config(device.space.store_dir).ledger == settings
    expect_refusal(system, device)

    factory.init_ledger(device.space, ".", is_previous_gone=True)
    assert (device.ledger.fetch_value(f"effect/{KEY}") is not None) == has_copy
    assert system.run_effect(device, "new").state == "done"


@pytest.mark.parametrize("is_gone", [True, False])
def test_ledger_that_was_created_at_another_path_is_not_replaced(
    devices: Devices, system: ExternalSystem, *, is_gone: bool
) -> None:
    system.run_effect(devices.add())
    devices.url = str(Path(devices.url).rename(devices.directory / "moved.git"))
    fresh = devices.add(init_ledger=False)
    with pytest.raises(WaggleError) as raised:
        factory.init_ledger(fresh.space, ".", is_previous_gone=is_gone)
    follow(fresh, raised.value.next_step.split("`")[1])
    system.run_effect(fresh)
    assert system.happened == [KEY]


def test_closed_ledger_is_replaced_only_by_its_successor(devices: Devices, private: str) -> None:
    first, second = devices.add(), devices.add()
    factory.move_ledger(first.space, private)
    with pytest.raises(WaggleError):
        factory.init_ledger(second.space, ".")
    assert factory.init_ledger(second.space, private).address == private


def test_no_ledger_is_created_while_a_place_cannot_be_searched(
    devices: Devices, private: str
) -> None:
    device = devices.add(init_ledger=False)
    choose_log_remote(device, private)
    Path(devices.url).rename(devices.directory / "away")
    with pytest.raises(WaggleError) as raised:
        factory.init_ledger(device.space)
    assert (raised.value.code, list_refs(private)) == ("unreachable", [])
    assert factory.open_ledger(device.space, may_search=False).get("task") is None


@pytest.mark.parametrize("is_stored", [True, False])
@pytest.mark.parametrize("change", ["remove", "repoint"])
def test_losing_the_remote_gives_no_other_ledger(
    devices: Devices, system: ExternalSystem, private: str, change: str, *, is_stored: bool
) -> None:
    factory.init_ledger(devices.add(init_ledger=False).space, private)
    device = devices.add()
    if not is_stored:
        forget_address(device)
    if change == "remove":
        git(device.directory, "remote", "remove", "origin")
    else:
        git(device.directory, "remote", "set-url", "origin", private)
    expect_refusal(system, device)


@pytest.mark.parametrize("is_stored", [True, False])
def test_no_repair_writes_to_a_location_that_nobody_has_named(
    devices: Devices, private: str, *, is_stored: bool
) -> None:
    device = devices.add()
    if not is_stored:
        forget_address(device)
    git(device.directory, "remote", "set-url", "origin", private)
    for repair in (factory.init_ledger, factory.restore_ledger):
        with pytest.raises(WaggleError) as raised:
            repair(device.space)
        assert "`waggle ledger init origin`" in raised.value.next_step
    assert list_refs(private) == []


def test_renamed_remote_is_named_in_the_refusal(devices: Devices, system: ExternalSystem) -> None:
    device = devices.add()
    git(device.directory, "remote", "rename", "origin", "team")
    (command,) = expect_refusal(system, device)
    device.space.on_notice = pytest.fail
    follow(device, command)
    assert device.ledger.address == "team"


@pytest.mark.parametrize("is_path", [True, False])
@pytest.mark.parametrize("is_stored", [True, False])
def test_repointing_a_remote_takes_along_what_other_devices_have_run(
    devices: Devices, system: ExternalSystem, private: str, *, is_path: bool, is_stored: bool
) -> None:
    if not is_path:
        devices.url, private = f"ssh://host{devices.url}", f"ssh://host{private}"
    laptop, runner = devices.add(), devices.add(init_ledger=False)
    nothing = EffectOutcome(state="open", ended_ms=1)
    system.run_effect(laptop, "retried", nothing)
    system.happened.clear()
    for key in (KEY, "retried"):
        system.run_effect(runner, key)
    if not is_stored:
        forget_address(laptop)
        system.run_effect(laptop)  # this stores it again
    git(laptop.directory, "remote", "set-url", "origin", private)

    (init,) = expect_refusal(system, laptop)
    with pytest.raises(WaggleError) as raised:
        follow(laptop, init)
    follow(laptop, raised.value.next_step.split("`")[1])
    (move,) = expect_refusal(system, runner)
    follow(runner, move)
    for device in (laptop, runner):
        for key in (KEY, "retried", "later"):
            assert system.run_effect(device, key).state == "done"
    assert system.happened == [KEY, "retried", "later"]


def test_rolled_back_ledger_under_another_url_is_restored_and_not_moved(
    devices: Devices, system: ExternalSystem
) -> None:
    device = devices.add()
    system.run_effect(device)
    git(Path(devices.url), "update-ref", "refs/waggle-ledger/main", "refs/waggle-ledger/main~")
    git(device.directory, "remote", "set-url", "origin", f"ssh://host{devices.url}")
    with pytest.raises(WaggleError) as raised:
        factory.init_ledger(device.space, "origin")
    assert raised.value.code == "damaged"
    factory.restore_ledger(device.space)
    assert system.run_effect(device, "later").state == "done"


def test_move_to_another_url_of_the_same_repository_closes_nothing(
    devices: Devices, system: ExternalSystem
) -> None:
    device = devices.add()
    git(device.directory, "remote", "set-url", "origin", f"ssh://host{devices.url}")
    factory.move_ledger(device.space, "origin")
    assert system.run_effect(device).state == "done"


def test_unstored_ledger_stays_on_a_remote_that_the_log_has_left(
    devices: Devices, system: ExternalSystem, private: str
) -> None:
    device = devices.add(init_ledger=False)
    git(device.directory, "remote", "add", "team", private)
    factory.init_ledger(device.space, "team")
    forget_address(device)
    system.run_effect(device)
    assert load_config(device.space.store_dir).ledger["at"] == "team"
    assert list_refs(devices.url) == []


@pytest.mark.parametrize("is_lone", [False, True])
def test_adding_a_remote_asks_again_and_keeps_the_effects(
    devices: Devices, system: ExternalSystem, *, is_lone: bool
) -> None:
    device = Device(devices.directory / "alone")
    devices.all.append(device)
    factory.init_ledger(device.space)
    system.run_effect(device)
    git(device.directory, "remote", "add", "origin", devices.url)
    lone, shared = expect_refusal(system, device)
    for address in ("", "origin"):
        with pytest.raises(WaggleError) as raised:
            factory.init_ledger(device.space, address)
        assert f"`{shared}`" in raised.value.next_step
    assert list_refs(devices.url) == []
    follow(device, lone if is_lone else shared)
    assert device.ledger.fetch_value(f"effect/{KEY}") is not None


def test_only_one_device_can_take_the_ledger_for_itself(
    devices: Devices, system: ExternalSystem
) -> None:
    first, second = devices.add(), devices.add()
    notices: list[str] = []
    first.space.on_notice = notices.append
    factory.move_ledger(first.space, ".")
    with pytest.raises(WaggleError):
        factory.move_ledger(second.space, ".")
    expect_refusal(system, second)
    git(first.directory, *shlex.split(notices[0].split("`")[1])[1:])
    assert system.run_effect(first).state == "done"
    assert list_refs(devices.url) == []


@pytest.mark.parametrize("seed", range(4))
def test_no_change_of_remotes_lets_an_effect_run_twice(
    devices: Devices, system: ExternalSystem, private: str, seed: int
) -> None:
    rng = Random(seed)
    urls = [devices.url, private]
    clones = [devices.add(init_ledger=False) for _ in range(3)]
    factory.init_ledger(clones[0].space, rng.choice(["", private]))
    for step in range(8):
        device = rng.choice(clones)
        names = git(device.directory, "remote").split()
        match rng.choice(["add", "remove", "rename", "repoint", "choose", "forget"]):
            case "add":
                git(device.directory, "remote", "add", f"added{step}", rng.choice(urls))
            case "remove" if len(names) > 1:
                git(device.directory, "remote", "remove", rng.choice(names))
            case "rename":
                git(device.directory, "remote", "rename", rng.choice(names), f"renamed{step}")
            case "repoint":
                git(device.directory, "remote", "set-url", rng.choice(names), rng.choice(urls))
            case "choose":
                choose_log_remote(device, rng.choice(urls))
            case _:
                forget_address(device)
        for clone in rng.sample(clones, len(clones)):
            with suppress(WaggleError):
                system.run_effect(clone, f"effect-{step}")
    assert 0 < len(system.happened) == len(set(system.happened))
    assert len(list_refs(devices.url) + list_refs(private)) == 1
