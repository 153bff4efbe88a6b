"""What a command's context hands to the packages below it."""

from __future__ import annotations

import subprocess
from pathlib import Path

from waggle import system
from waggle.agents.events import Event
from waggle.commands.context import Context


def test_checkout_reports_to_a_listener_that_is_installed_later(tmp_path: Path) -> None:
    """A race builds its test environment before it wraps the listener."""
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    context = Context(cwd=str(tmp_path), environ={}, runtime=system.create_runtime())
    checkout = context.checkout
    events: list[Event] = []
    context.on_event = events.append
    checkout.warn("a service did not stop")
    assert [event.message for event in events] == ["a service did not stop"]
