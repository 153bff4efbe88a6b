"""What a command's context passes to the packages below it."""

from __future__ import annotations

from pathlib import Path

import pygit2

from waggle.core.events import Event
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context


def test_a_checkout_reports_to_a_listener_that_is_set_later(tmp_path: Path) -> None:
    pygit2.init_repository(str(tmp_path))
    context = Context(cwd=str(tmp_path), environ={}, runtime=system.create_runtime())
    checkout = context.checkout
    events: list[Event] = []
    context.on_event = events.append

    checkout.warn("a service did not stop")

    assert events == [Event(event="warning", task="", message="a service did not stop")]
