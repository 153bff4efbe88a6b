"""The host probe passes correct git hosts and identifies the faults of incorrect ones."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.ledger.faulty_hosts import FAULTY_HOSTS, create_device_with_faulty_host
from tests.support.ledger.ledger_hosts import Device, create_hub
from tests.support.race.workspace import wait_until

from waggle.core.ledger.linearizability import KeyAccess, find_violations
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.doctor import DoctorReport, doctor
from waggle.interfaces.system import create_runtime

SECONDS = 3
FAILURE_SEVERITIES = {"error", "warning"}
LOSES_ANSWERS = '[ "$1" != committed ] || [ $(($$ % 3)) -gt 0 ] || kill -9 $PPID'
RATE_LIMIT_HOOK = """
[ "$(git for-each-ref refs/waggle-trial | wc -l)" -lt 2 ] && exit
echo "rate limit exceeded; try again in 2 seconds"
exit 1"""
HOLDING_HOOK = """
read -r _ new ref
case $new in *[!0]*) ;; *) exit ;; esac
case $ref in */raced) mkdir held && read -r _ < release ;; esac"""
"""Holds the first push of a race until it is released, and refuses the other."""


def run_probe(device: Device, report_progress: Callable[[str], None] = print) -> DoctorReport:
    call = Context(
        cwd=str(device.directory),
        environ=os.environ,
        runtime=create_runtime(),
        on_event=lambda event: report_progress(event.message or ""),
    )
    try:
        return doctor(call, remote=("origin",), minutes=SECONDS / 60)
    finally:
        call.close()


def run_plain_doctor(device: Device) -> None:
    call = Context(cwd=str(device.directory), environ=os.environ, runtime=create_runtime())
    try:
        doctor(call)
    finally:
        call.close()


def format_diagnoses(report: DoctorReport) -> str:
    return "\n".join(f"{item.severity}: {item.what}" for item in report.diagnoses)


def list_scratch_refs(hub_path: Path) -> str:
    return git(hub_path, "for-each-ref", "refs/waggle-trial")


def test_correct_host_passes(tmpfs_path: Path) -> None:
    hub_path = create_hub(tmpfs_path / "hub.git")
    device, progress = Device(tmpfs_path / "one", str(hub_path)), list[str]()
    report = run_probe(device, progress.append)
    assert report.healthy, format_diagnoses(report)
    assert "no ref disappeared, no read was stale" in format_diagnoses(report)
    assert "races" in progress[-1]
    assert not list_scratch_refs(hub_path)
    assert not Path(device.space.store_dir, "trial.json").exists()
    path = Path(report.diagnoses[-1].what.split("recorded in ")[1].rpartition(", ")[0])
    history = [KeyAccess(**json.loads(row)) for row in path.read_text().splitlines()]
    assert {item.does for item in history} == {"read", "write"}
    assert find_violations(history) == []


def test_lost_responses_are_not_faults(tmpfs_path: Path) -> None:
    hub_path = create_hub(tmpfs_path / "hub.git", reference_transaction=LOSES_ANSWERS)
    report = run_probe(Device(tmpfs_path / "one", str(hub_path)))
    assert "both succeeded" not in format_diagnoses(report)
    assert "disappeared " not in format_diagnoses(report)


@pytest.mark.parametrize("fault", FAULTY_HOSTS)
def test_faulty_host_is_detected(fault: str, tmpfs_path: Path) -> None:
    report = run_probe(create_device_with_faulty_host(tmpfs_path, fault))
    assert report.healthy == (fault == "were stale"), format_diagnoses(
        report
    )  # a ledger waits for stale refs
    errors = [
        item.what
        for item in report.diagnoses
        if item.code == "trial" and item.severity in FAILURE_SEVERITIES
    ]
    phrase = "still returned older data" if fault == "were stale" else fault
    assert phrase in errors[-1], format_diagnoses(report)
    assert len(errors) == 1 or fault == "disappeared", (
        errors
    )  # if the ref vanishes, both writers can succeed


def test_rate_limit_is_honored_and_reported_as_inconclusive(tmpfs_path: Path) -> None:
    hub_path = create_hub(tmpfs_path / "hub.git", pre_receive=RATE_LIMIT_HOOK)
    report = run_probe(Device(tmpfs_path / "one", str(hub_path)))
    assert re.search(r"\b1 requests? (was|were) rate-limited", format_diagnoses(report))
    assert "too short to be sure" in format_diagnoses(report)
    assert "waggle could not delete refs/" in format_diagnoses(report)


def test_doctor_deletes_the_refs_of_a_killed_probe_even_if_its_push_arrives_late(
    tmpfs_path: Path,
) -> None:
    hub_path = create_hub(tmpfs_path / "hub.git", pre_receive=HOLDING_HOOK)
    os.mkfifo(hub_path / "release")
    device = Device(tmpfs_path / "one", str(hub_path))
    argv = [sys.executable, "-m", "waggle", "doctor", "--remote", "origin", "--minutes", "9"]
    with subprocess.Popen(argv, cwd=device.directory, stdout=subprocess.PIPE) as probe:
        try:
            wait_until((hub_path / "held").exists, "the host holds a push")
        finally:
            probe.kill()
    assert list_scratch_refs(hub_path)
    run_plain_doctor(device)
    assert not list_scratch_refs(hub_path)

    (hub_path / "release").write_text("\n")
    wait_until(lambda: bool(list_scratch_refs(hub_path)), "the held push arrives")
    run_plain_doctor(device)
    assert not list_scratch_refs(hub_path)
