"""The files for systemd and launchd agree with each other and with what they run."""

from __future__ import annotations

import os
import plistlib

from tests.support.service_files import (
    EXAMPLES,
    find_service_definitions,
    parse_systemd_service,
    read_launchd_job,
    read_systemd_service,
)

from waggle.base.errors import ERROR_KINDS
from waggle.workqueue.workers.shutdown import EXIT_DEADLINE_S

SERVICE = read_systemd_service("/Users/me")
JOB = read_launchd_job()


def test_both_run_the_same_command_and_find_the_programs_beside_it() -> None:
    assert SERVICE["ExecStart"] == " ".join(JOB["ProgramArguments"])
    directory = os.path.dirname(JOB["ProgramArguments"][0])
    assert directory in SERVICE["Environment"].removeprefix("PATH=").split(":")
    assert directory in JOB["EnvironmentVariables"]["PATH"].split(":")
    assert os.path.isabs(JOB["WorkingDirectory"])


def test_worker_can_be_installed_beside_the_sync_daemon() -> None:
    daemon = plistlib.loads((EXAMPLES / "waggle.plist").read_bytes())
    assert JOB["Label"] != daemon["Label"]
    assert JOB["StandardOutPath"] != daemon["StandardOutPath"]


def test_stopping_any_service_spares_running_effects() -> None:
    paths = find_service_definitions()
    assert {EXAMPLES / "waggle@.service", EXAMPLES / "waggle.plist"} <= set(paths)
    for path in paths:
        if path.suffix == ".service":
            assert parse_systemd_service(path.read_text()).get("KillMode") == "process", path
        else:
            assert path.suffix == ".plist", f"Move the service in {path} to a file of its own."
            assert plistlib.loads(path.read_bytes()).get("AbandonProcessGroup") is True, path


def test_stop_leaves_time_for_the_handover() -> None:
    assert int(SERVICE["TimeoutStopSec"]) == JOB["ExitTimeOut"] > 2 * EXIT_DEADLINE_S


def test_worker_is_restarted_unless_it_was_stopped_or_needs_a_person() -> None:
    assert SERVICE["Restart"] == "on-failure"
    statuses = f"{SERVICE['SuccessExitStatus']} {SERVICE['RestartPreventExitStatus']}".split()
    final = {code for code, kind in ERROR_KINDS.items() if str(kind.status) in statuses}
    needs_person = {"usage", "invalid", "not_found", "ambiguous", "not_allowed", "would_lose"}
    assert final == {"interrupted", *needs_person}
    assert JOB["KeepAlive"] == {"SuccessfulExit": False}
    assert JOB["ThrottleInterval"] == int(SERVICE["RestartSec"])
