"""What a command's context passes to the packages below it."""

from __future__ import annotations

import sqlite3
from pathlib import Path

import pygit2

from waggle.base.errors import WaggleError
from waggle.core.events import Event
from waggle.core.log.journal.journal import Written
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context, _wrap_error_after_write


def test_a_checkout_reports_to_a_listener_that_is_set_later(tmp_path: Path) -> None:
    pygit2.init_repository(str(tmp_path))
    context = Context(cwd=str(tmp_path), environ={}, runtime=system.create_runtime())
    checkout = context.checkout
    events: list[Event] = []
    context.on_event = events.append

    checkout.warn("a service did not stop")

    assert events == [Event(event="warning", task="", message="a service did not stop")]


def test_a_failure_after_a_write_keeps_its_whole_message() -> None:
    error = WaggleError("environment", "git failed; the disk is full", "Try again.")

    wrapped = _wrap_error_after_write(error, Written(1, "1a2b", 0))

    assert wrapped.code == "unfinished"
    assert "1a2b" in wrapped.message
    assert wrapped.message.endswith(error.message)


def test_a_database_failure_after_a_write_does_not_deny_the_write() -> None:
    error = WaggleError("environment", "nothing was recorded, in any wording", "Try again.")
    error.__cause__ = sqlite3.OperationalError("database or disk is full")

    wrapped = _wrap_error_after_write(error, Written(1, "1a2b", 0))

    assert wrapped.message.endswith("database or disk is full")
    assert "nothing was recorded" not in wrapped.message
