"""The command of `waggle work --notify`, run by a real shell."""

from __future__ import annotations

import json
import os
from pathlib import Path

from tests.support.race.workspace import WAIT_TIMEOUT_S, is_alive, wait_until

from waggle.workqueue.monitoring.notifier import Notification, Notifier

FINISHED = Notification(event="finished", message="done")


def test_text_stays_text_and_secrets_stay_out(tmp_path: Path) -> None:
    text = "$(touch ran) `touch ran`; '\"\n\0end"
    secrets = {
        "WAGGLE_INVITE": "hidden-invitation-" * 3,
        "COPY": "of " + "hidden-invitation-" * 3,
        "WAGGLE_LEDGER_PASSWORD": "hidden",
        "GH_TOKEN": "hidden",
    }
    environ, warnings = {"PATH": os.environ["PATH"], "HOOK": "kept", **secrets}, list[str]()
    command = 'cat > input; env > variables; printf %s "$WAGGLE_NOTIFY_MESSAGE" > message'
    notifier = Notifier(command, str(tmp_path), environ, warnings.append)
    notifier.send(Notification(event="question", message=text, text=text))
    notifier.close(WAIT_TIMEOUT_S)
    assert json.loads((tmp_path / "input").read_text())["text"] == text
    assert (tmp_path / "message").read_text().startswith("$(touch ran) `touch ran`")
    variables = (tmp_path / "variables").read_text()
    assert "HOOK=kept" in variables
    assert "hidden" not in variables
    assert not (tmp_path / "ran").exists()
    assert warnings == []


def test_a_failure_is_a_warning_and_later_notifications_are_sent(tmp_path: Path) -> None:
    warnings: list[str] = []
    notifier = Notifier("echo no route >&2; exit 7", str(tmp_path), os.environ, warnings.append)
    notifier.send(FINISHED)
    notifier.send(FINISHED)
    notifier.close(WAIT_TIMEOUT_S)
    first, second = warnings
    assert first == second
    assert "(event: finished)" in first
    assert first.endswith("the --notify command exited with 7: no route")


def test_a_hanging_command_is_stopped_at_its_time_limit(tmp_path: Path) -> None:
    warnings: list[str] = []
    notifier = Notifier("sleep 999", str(tmp_path), os.environ, warnings.append, timeout_s=0.1)
    notifier.send(FINISHED)
    notifier.close(WAIT_TIMEOUT_S)
    (warning,) = warnings
    assert "(event: finished)" in warning
    assert warning.endswith("the --notify command was stopped after 0.1 s")


def test_closing_stops_a_hanging_command_and_counts_what_was_lost(tmp_path: Path) -> None:
    warnings: list[str] = []
    command = "echo $$ > part; mv part pid; exec sleep 999"
    notifier = Notifier(command, str(tmp_path), os.environ, warnings.append, timeout_s=999)
    notifier.send(FINISHED)
    notifier.send(FINISHED)
    wait_until((tmp_path / "pid").exists, "the command has started")
    notifier.close(0)
    wait_until(lambda: not is_alive(int((tmp_path / "pid").read_text())), "the signal has ended it")
    (warning,) = warnings
    assert "2 notifications not delivered" in warning
