"""A coordinator runs the effects that agents request, as its settings allow, and only once."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest
from tests.conftest import ANN, World

from waggle.base.errors import WaggleError
from waggle.core.ledger import requests
from waggle.core.ledger.requests import BACKOFF_MS, Coordinator, OfferedEffect, build_command
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.journal import config, operator_key
from waggle.core.log.space import Draft
from waggle.core.state.effects import EffectApproval, EffectRequest, find_rejection_reason
from waggle.core.state.pauses import WorkPause
from waggle.core.sync.session_wait import get_view_token
from waggle.interfaces import system

OFFERS = """
[count]
run = ["sh", "-c", "echo $1 >> $0; exit $1", "{file}", "{status}"]
approve = false
file = '.*/counted'
status = '\\d+'

[release]
run = ["sh", "-c", "echo released >> $0", "{file}"]
file = '.*/counted'
"""


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    new_world = World(tmp_path)
    yield new_world
    new_world.close()


class CoordinatorDevice:
    """A device that runs requested effects. Its clock advances only on demand."""

    def __init__(self, world: World) -> None:
        self.clock = world.clock
        # `once` writes to the log with the real clock, which must not be in this one's future.
        self.clock.advance_ms(system.now_ms() - world.START_MS)
        store = world.create_store()
        config.update_config(
            store.store_dir, operators=(operator_key.ensure_public_key(os.environ, bytes(32)),)
        )
        self.space = world.open_space(store)
        self.file = world.directory / "counted"
        self.reports: list[str] = []
        Path(self.space.store_dir, requests.OFFERS_FILE).write_text(OFFERS)
        self.on_sync: Callable[[], object] = lambda: None
        """Stands for what a sync brings."""
        self.coordinator = self.create_coordinator()

    def create_coordinator(self) -> Coordinator:
        def sync_logs() -> None:
            self.on_sync()

        return Coordinator(self.space, os.environ, self.reports.append, sync_logs)

    def record_pause(self, *, over: bool, timestamp: int) -> None:
        unsigned = WorkPause(over=over, made=timestamp, operator="", signature="")
        key = operator_key.load_private_key(os.environ)
        self.space.append(Draft(body=sign_statement(key, unsigned, self.space.name)), ANN)

    def request_effect(self, offer: str, *values: str, key: str = "one", within_s: int = 60) -> str:
        """Append a request without any validation, and return its id."""
        body = EffectRequest(offer=offer, values=values, effect=key, within_s=within_s)
        return self.space.append(Draft(body=body), ANN).id

    def record_decision(
        self, request_id: str, *, refused: bool, timestamp: int, forged: bool = False
    ) -> None:
        """Append an operator's decision, or a forged one."""
        key = operator_key.load_private_key(os.environ)
        body = EffectApproval(
            request=request_id,
            refused=refused,
            made=timestamp,
            operator=operator_key.derive_public_key(key),
            signature="",
        )
        signed = msgspec.structs.replace(body, made=timestamp + forged)
        signature = sign_message(key, signed.get_bytes_to_sign(self.space.name), signed.SEAL)
        self.space.append(Draft(body=msgspec.structs.replace(body, signature=signature)), ANN)

    def poll_until_idle(self) -> None:
        """Poll the coordinator until no effect is running."""
        self.coordinator.poll()
        for _, process, _ in self.coordinator._running.values():  # noqa: SLF001 - its child processes
            process.wait()
        self.coordinator.poll()

    @property
    def executions(self) -> list[str]:
        """The effects that have happened."""
        return self.file.read_text().split() if self.file.exists() else []


@pytest.fixture
def device(world: World) -> CoordinatorDevice:
    return CoordinatorDevice(world)


def test_failed_effect_is_in_doubt_and_not_rerun(device: CoordinatorDevice) -> None:
    device.request_effect("count", f"file={device.file}", "status=1")
    for _ in range(3):
        device.poll_until_idle()
        device.clock.advance_ms(2 * BACKOFF_MS)
    assert device.executions == ["1"]
    assert len(device.reports) == 2, "the outcome, and that it needs manual review"
    assert "waggle effects resolve one" in device.reports[1]


def test_effect_that_did_nothing_is_retried_with_backoff(device: CoordinatorDevice) -> None:
    device.request_effect("count", f"file={device.file}", "status=75")
    for _ in range(3):
        device.poll_until_idle()
    assert device.executions == ["75"]
    device.clock.advance_ms(BACKOFF_MS)
    device.poll_until_idle()
    device.clock.advance_ms(BACKOFF_MS)
    device.poll_until_idle()
    assert device.executions == ["75", "75"]
    assert len(device.reports) == 1


def test_disallowed_value_runs_nothing_and_is_reported_once(device: CoordinatorDevice) -> None:
    device.request_effect("count", f"file={device.file}", "status=1; reboot")
    device.poll_until_idle()
    seq = get_view_token(device.space)
    device.poll_until_idle()
    device.coordinator = device.create_coordinator()
    device.poll_until_idle()
    reason = (
        "the request has values that are missing, repeated or not allowed by effects.toml: status"
    )
    report = f"The effect one was not run, because {reason}."
    assert device.reports == [report] * 2, "once by each process"
    (request,) = requests.iter_open_requests(device.space)
    assert find_rejection_reason(device.space.refresh_view(), request) == reason
    assert get_view_token(device.space) == seq, "the log has it once"
    assert not device.executions


def test_key_is_not_parsed_as_an_option(device: CoordinatorDevice) -> None:
    device.request_effect(
        "count", f"file={device.file}", "status=0", key=f"--probe=touch {device.file}.evil"
    )
    device.poll_until_idle()
    assert device.executions == ["0"]
    assert not os.path.exists(f"{device.file}.evil")


def test_expired_request_is_not_run(device: CoordinatorDevice) -> None:
    device.request_effect("count", f"file={device.file}", "status=0", within_s=60)
    device.clock.advance_ms(60_000)
    device.poll_until_idle()
    assert not device.executions


def forge_approval(device: CoordinatorDevice, request: str) -> None:
    device.record_decision(request, refused=False, timestamp=5, forged=True)


def approve_then_refuse(device: CoordinatorDevice, request: str) -> None:
    device.record_decision(request, refused=False, timestamp=5)
    device.record_decision(request, refused=True, timestamp=6)


@pytest.mark.parametrize("decide", [lambda *_: None, forge_approval, approve_then_refuse])
def test_unapproved_request_is_not_run(
    device: CoordinatorDevice, decide: Callable[[CoordinatorDevice, str], None]
) -> None:
    request = device.request_effect("release", f"file={device.file}")
    decide(device, request)
    device.poll_until_idle()
    assert not device.executions
    device.record_decision(request, refused=False, timestamp=7)
    device.poll_until_idle()
    assert device.executions == ["released"]


def fail_sync(_device: CoordinatorDevice, _request: str) -> None:
    raise WaggleError("not_run", "the logs could not be synced", "Try again.")


@pytest.mark.parametrize(
    "sync",
    [
        fail_sync,
        approve_then_refuse,
        lambda device, _request: device.record_pause(over=False, timestamp=5),
    ],
)
def test_request_waits_for_what_the_sync_before_it_reveals(
    device: CoordinatorDevice, sync: Callable[[CoordinatorDevice, str], None]
) -> None:
    request = device.request_effect("count", f"file={device.file}", "status=0")
    device.on_sync = lambda: sync(device, request)
    device.poll_until_idle()
    assert not device.executions
    device.on_sync = lambda: None
    device.record_decision(request, refused=False, timestamp=7)
    device.record_pause(over=True, timestamp=7)
    device.clock.advance_ms(BACKOFF_MS)
    device.poll_until_idle()
    assert device.executions == ["0"]


def test_values_fill_placeholders_and_never_add_arguments() -> None:
    offer = OfferedEffect(
        run=("deploy", "--to={where}", "{what}"), values={"where": "[^ ]*", "what": ".*"}
    )
    assert build_command(offer, ["what=a b", "where="]) == ["deploy", "--to=", "a b"]
    assert build_command(offer, []) == ["deploy", "--to=", ""]
    for wrong in (["what=1", "what=2"], ["other=1"], ["where=a b"]):
        with pytest.raises(WaggleError):
            build_command(offer, wrong)
