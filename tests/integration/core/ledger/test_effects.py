"""An effect happens at most once, on one device or many, whatever is killed or lost."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.conftest import FakeClock, git
from tests.support.crash.harness import make_seeded_random
from tests.support.ledger.effect_trial import ALLOWED_OUTCOMES, ENGINES, Engine, Trial
from tests.support.ledger.external_system import (
    ANN,
    DONE,
    KEY,
    ExternalSystem,
    copy_log,
    delete_ledger,
)
from tests.support.ledger.fixtures import Devices
from tests.support.ledger.ledger_hosts import Device, create_hub
from tests.support.ledger.servers import has_etcd
from tests.support.ports import reserve_port

from waggle.base.errors import WaggleError
from waggle.core.ledger import factory
from waggle.core.ledger.effects import Effect
from waggle.core.ledger.once import EffectDirectory, OnceRequest, compute_command_digest
from waggle.core.ledger.saga import Saga
from waggle.core.state.effects import EffectOutcome


@pytest.mark.parametrize("engine", ENGINES)
def test_effects_happen_once_despite_kills_and_outages(
    tmpfs_path: Path, request: pytest.FixtureRequest, engine: Engine
) -> None:
    if engine == "etcd" and not has_etcd():
        pytest.skip("etcd is not installed (Debian: etcd-server): its ledger is NOT tested")
    trial = Trial(tmpfs_path, make_seeded_random(request).getrandbits(32), 3, engine)
    outcomes = trial.run([f"effect-{n}" for n in range(5)])
    request.node.user_properties.append(("tally: run-once effects", dict(outcomes)))
    assert set(outcomes) <= ALLOWED_OUTCOMES, (outcomes, trial.events)


@pytest.fixture
def external_system() -> ExternalSystem:
    return ExternalSystem()


# --- A remote that loses data --------------------------------------------------------------------


def test_mirror_push_blocks_effects_until_restore(
    devices: Devices, external_system: ExternalSystem, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.base.git.transport.HOST_LAG_S", 0)
    first, second = devices.add(), devices.add()
    external_system.run_effect(first)
    second.ledger.fetch_values("")
    delete_ledger(devices)
    for device in (first, second):
        assert external_system.run_effect(device).state == "done", (
            "completed effects are known locally"
        )
        with pytest.raises(WaggleError, match="was deleted") as raised:
            external_system.run_effect(device, "new")
        assert "`waggle ledger restore`" in raised.value.next_step
    factory.restore_ledger(second.space)
    for device in (first, second, devices.add()):
        assert (
            external_system.run_effect(device).state
            == external_system.run_effect(device, "new").state
            == "done"
        )
    assert external_system.happened == [KEY, "new"]


def test_restored_backup_is_merged_with_device_copies(
    devices: Devices, external_system: ExternalSystem
) -> None:
    first, second = devices.add(), devices.add()
    hub, backup = devices.directory / "hub.git", devices.directory / "backup.git"
    shutil.copytree(hub, backup)
    external_system.run_effect(first)
    shutil.rmtree(hub)
    backup.rename(hub)
    external_system.run_effect(second, "written since")
    with pytest.raises(WaggleError, match="was rolled back or rewritten"):
        external_system.run_effect(first, "new")
    assert factory.restore_ledger(first.space) == 0
    for device in (first, second):
        for key in (KEY, "written since", "new"):
            assert external_system.run_effect(device, key).state == "done"
    assert external_system.happened == [KEY, "written since", "new"]


def test_effect_done_in_the_logs_stays_done_in_a_recreated_ledger(
    devices: Devices, external_system: ExternalSystem
) -> None:
    first = devices.add()
    external_system.run_effect(first)
    delete_ledger(devices)
    newcomer = devices.add()  # it knows no ledger, so it creates one
    copy_log(first, newcomer)
    effect = external_system.run_effect(newcomer)
    assert (effect.state, effect.out, effect.runner) == ("done", DONE.out, first.space.replica)
    assert external_system.happened == [KEY]


def test_saga_that_another_device_rolled_back_runs_no_step(devices: Devices) -> None:
    first, second = devices.add(), devices.add()
    with pytest.raises(TimeoutError), Saga(first.space, "trip"):
        raise TimeoutError
    booked = list[str]()
    with pytest.raises(WaggleError, match="failed earlier"), Saga(second.space, "trip") as trip:
        trip.step("hotel", lambda: booked.append("hotel"))
    assert booked == []


# --- Moving a ledger -----------------------------------------------------------------------------


class InterruptedValues(dict[str, bytes]):
    """Values whose iteration is interrupted after the first item."""

    def items(self) -> Any:
        yield next(iter(super().items()))
        raise KeyboardInterrupt


@pytest.fixture(params=["git", "etcd"])
def new_address(request: pytest.FixtureRequest, devices: Devices) -> str:
    if request.param == "etcd":
        return str(request.getfixturevalue("member"))
    return str(create_hub(devices.directory / "new.git"))


@pytest.mark.parametrize("steps", [1, 2, 3])
def test_any_device_can_finish_an_interrupted_move(
    devices: Devices, external_system: ExternalSystem, new_address: str, steps: int
) -> None:
    first, second = devices.add(), devices.add()
    for key in (KEY, "second"):
        external_system.run_effect(first, key)
    old, new = first.ledger, factory.open_ledger(first.space, new_address)
    values = old.close_and_redirect(new.address)
    if steps == 2:
        with pytest.raises(KeyboardInterrupt):
            new.initialize(InterruptedValues(values))
    if steps == 3:
        new.initialize(values)
    for device in (first, second):
        with pytest.raises(WaggleError) as raised:
            external_system.run_effect(device, "new")
        assert f"`waggle ledger move {new.address}`" in raised.value.next_step
    for device in (second, first):
        factory.move_ledger(device.space, new.address)
        for key in (KEY, "second", "new"):
            assert external_system.run_effect(device, key).state == "done"
    assert external_system.happened == [KEY, "second", "new"]


def test_replacing_a_ledger_that_has_effects_is_refused_and_says_how_to_keep_them(
    devices: Devices, external_system: ExternalSystem, new_address: str
) -> None:
    first, second = devices.add(), devices.add(init_ledger=False)
    external_system.run_effect(first, KEY)
    with pytest.raises(WaggleError) as raised:
        factory.init_ledger(second.space, new_address)
    move = raised.value.next_step.split("`")[1]
    factory.move_ledger(second.space, move.removeprefix("waggle ledger move "))
    factory.init_ledger(first.space, new_address)
    for device in (second, first):
        external_system.run_effect(device, KEY)
    assert external_system.happened == [KEY]


def test_ledger_without_effects_can_be_replaced(devices: Devices, new_address: str) -> None:
    space = devices.add().space
    space.on_notice = pytest.fail
    ledger = factory.init_ledger(space, new_address)
    assert factory.open_ledger(space).address == ledger.address != "origin"


def test_ledger_cannot_move_back_to_a_closed_address(devices: Devices, new_address: str) -> None:
    first = devices.add()
    factory.move_ledger(first.space, new_address)
    first.ledger.put("a", b"1", None)
    with pytest.raises(WaggleError, match="permanently closed"):
        factory.move_ledger(first.space, "origin")
    first.ledger.put("a", b"2", b"1")


def assert_commands_do_not_run(directory: Path) -> None:
    """Assert that `once` and `lock` exit with 125, which is not their command's status."""
    for subcommand in ("once", "lock"):
        argv = [sys.executable, "-m", "waggle", subcommand, "new", "--", "touch", "ran"]
        result = subprocess.run(argv, cwd=directory, capture_output=True, text=True, check=False)
        assert (result.returncode, "nothing was run" in result.stderr) == (125, True), result
    assert not (directory / "ran").exists()


def test_nothing_runs_without_a_store(tmp_path: Path) -> None:
    git(tmp_path, "init", "-q")
    assert_commands_do_not_run(tmp_path)


def test_local_ledger_must_move_once_there_is_a_remote(
    tmpfs_path: Path, external_system: ExternalSystem
) -> None:
    local = Device(tmpfs_path / "alone")
    external_system.run_effect(local)
    git(local.directory, "remote", "add", "origin", str(create_hub(tmpfs_path / "hub.git")))
    with pytest.raises(WaggleError, match="is only in this clone") as raised:
        external_system.run_effect(local, "new")
    assert "`waggle ledger move origin`" in raised.value.next_step
    assert_commands_do_not_run(local.directory)
    factory.move_ledger(local.space, "origin")
    second = Device(tmpfs_path / "other", str(tmpfs_path / "hub.git"))
    for device in (local, second):
        assert external_system.run_effect(device).state == "done"
        device.space.close()
    assert external_system.happened == [KEY]


# --- A device that is lost or asleep -------------------------------------------------------------


def test_outcome_missed_by_the_ledger_is_entered_later(
    devices: Devices, external_system: ExternalSystem
) -> None:
    first, second = devices.add(), devices.add()
    moved_hub = devices.directory / "away.git"

    class DisconnectingSystem(ExternalSystem):
        def run_effect(
            self, device: Device, key: str = KEY, outcome: EffectOutcome = DONE
        ) -> Effect:
            request = OnceRequest(key=key, command_digest=compute_command_digest("deploy"), by=ANN)
            with EffectDirectory(device.space, device.ledger, key).acquire() as effect_dir:
                effect = effect_dir.begin(request)
                effect_dir.mark_launched(effect)
                (devices.directory / "hub.git").rename(moved_hub)
                _, note = effect_dir.finish(effect, outcome, ANN)
                assert "outcome is recorded in this device's log" in note
                moved_hub.rename(devices.directory / "hub.git")
                return effect

    secret = "AKIA" + "Z7Q2M4X6C8V1B3N5"
    DisconnectingSystem().run_effect(first)
    DisconnectingSystem().run_effect(
        first, "secret", msgspec.structs.replace(DONE, out=f"key {secret}\n")
    )
    with pytest.raises(WaggleError, match="is running on device"):
        external_system.run_effect(second)
    copy_log(first, second)
    assert external_system.run_effect(second).out == DONE.out
    secret_effect = external_system.run_effect(first, "secret")
    assert (secret_effect.state, secret_effect.out, secret_effect.kept) == ("done", "", True), (
        "the output stays on its device"
    )
    assert external_system.happened == []


def test_attempt_killed_before_launch_runs_on_the_next_call(
    backend_devices: Devices, external_system: ExternalSystem
) -> None:
    device = backend_devices.add()
    with EffectDirectory(device.space, device.ledger, KEY).acquire() as effect_dir:
        effect_dir.begin(
            OnceRequest(key=KEY, command_digest=compute_command_digest("deploy"), by=ANN)
        )
    assert external_system.run_effect(device).attempt == 2
    assert external_system.happened == [KEY]


def test_effect_is_in_doubt_if_its_directory_was_deleted(
    devices: Devices, external_system: ExternalSystem
) -> None:
    device = devices.add()
    effect_dir = EffectDirectory(device.space, device.ledger, KEY)
    with effect_dir.acquire():
        effect_dir.mark_launched(
            effect_dir.begin(
                OnceRequest(key=KEY, command_digest=compute_command_digest("deploy"), by=ANN)
            )
        )
    shutil.rmtree(effect_dir.directory)
    for _ in range(2):
        with pytest.raises(WaggleError, match="may have happened"):
            external_system.run_effect(device)
    assert external_system.happened == []


def test_attempt_does_not_launch_after_its_deadline(devices: Devices) -> None:
    clock = FakeClock()
    device = devices.add(clock=clock)
    effect_dir = EffectDirectory(device.space, device.ledger, KEY)
    request = OnceRequest(
        key=KEY, command_digest=compute_command_digest("deploy"), by=ANN, limit_s=60
    )
    with effect_dir.acquire():
        effect = effect_dir.begin(request)
        clock.advance_ms(61_000)
        with pytest.raises(WaggleError, match="was asleep"):
            effect_dir.mark_launched(effect)
        effect_dir.mark_launched(effect_dir.begin(request))


@pytest.mark.parametrize("key", ["", "x" * 201, "a\nb", "\udcff"])
def test_invalid_key_is_rejected(devices: Devices, key: str) -> None:
    device = devices.add()
    with pytest.raises(WaggleError, match="is not a valid name"):
        EffectDirectory(device.space, device.ledger, key)


def test_unreachable_etcd_member_causes_no_doubt(
    devices: Devices, member: str, external_system: ExternalSystem
) -> None:
    """Nothing was sent to it, so the next member's response is conclusive."""
    devices.ledger_address = member.replace("//", f"//127.0.0.1:{reserve_port()},")
    first, second = devices.add(), devices.add()
    assert (
        external_system.run_effect(first, "new").run
        == external_system.run_effect(second, "new").run
    )
    assert external_system.happened == ["new"]


# --- Through the CLI -----------------------------------------------------------------------------


def run_once_command(device: Device, key: str, script: str) -> subprocess.CompletedProcess[str]:
    argv = [sys.executable, "-m", "waggle", "once", key, "--", "sh", "-c", script]
    return subprocess.run(argv, cwd=device.directory, capture_output=True, text=True, check=False)


def test_long_output_is_complete_or_absent(devices: Devices) -> None:
    device_a, device_b = devices.add(), devices.add()
    script = "echo x >> ../times; seq 9999"
    first, again, elsewhere = (
        run_once_command(device, KEY, script) for device in (device_a, device_a, device_b)
    )
    assert first.stdout.split() == again.stdout.split() == [str(n) for n in range(1, 10_000)]
    assert (first.returncode, again.returncode) == (0, 0)
    assert (elsewhere.returncode, elsewhere.stdout) == (3, "")
    assert "is only on device" in elsewhere.stderr
    assert (devices.directory / "times").read_text() == "x\n"
