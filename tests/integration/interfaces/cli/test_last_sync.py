"""Views of other devices say when this device last synced."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import datetime

import pytest
from tests.conftest import World
from tests.support.race.workspace import Workspace

from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.base.utils.text import format_epoch_ms, format_local_time
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.wakeup import hold_daemon_lock
from waggle.core.log.remote_choice import choose_remotes
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd
from waggle.core.sync.git_sync import GitSync
from waggle.core.sync.last_sync import CURRENT_MS_MAX, LastSync
from waggle.core.sync.replication_status import record_live_contact
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output.last_sync import find_last_sync
from waggle.interfaces.web.header_state import read_header_state

VIEWS = ("status", "members", "task list", "task ready", "task show", "choose")
NEVER = LastSync(at=None, is_connected=False, is_current=False)


@pytest.fixture
def context(world: World, space: LocalSpace) -> Iterator[Context]:
    context = Context(cwd=str(space.repository.work_tree), environ={}, runtime=world.runtime)
    yield context
    context.close()


def add_remote(world: World, space: LocalSpace) -> Remote:
    location = world.create_repository("there", "--bare").common_dir
    space.objects.git.run_text("remote", "add", "hub", location)
    choose_remotes(space, ["hub"], ".")
    return Remote(name="hub", location=location, cache_key="hub", prefix="refs/waggle")


def test_every_view_ends_with_the_last_sync(workspace: Workspace) -> None:
    def list_last_lines() -> set[str]:
        return {workspace.waggle(*view.split()).out.splitlines()[-1] for view in VIEWS}

    workspace.waggle("init")
    workspace.waggle("task", "add", "Why?", "--answer")
    workspace.waggle("publish", "--text", "Because.")
    assert not any("synced" in line for line in list_last_lines()), "there is nothing to sync with"
    hub = str(workspace.directory / "hub.git")
    workspace.git("init", "-q", "--bare", hub)
    workspace.git("remote", "add", "origin", hub)
    workspace.choose_origin()
    (line,) = list_last_lines()
    assert "has not synced yet" in line
    workspace.waggle("sync")
    at = workspace.waggle("members", "--json").object["last_sync"]["at"]
    at_ms = round(datetime.fromisoformat(at).timestamp() * 1000)
    assert list_last_lines() == {f"This device last synced at {format_local_time(at_ms, at_ms)}."}


def read_header(context: Context) -> str:
    return read_header_state(context, read_attention(context)).text


def test_only_a_recent_sync_that_received_makes_the_data_current(
    world: World, space: LocalSpace, context: Context
) -> None:
    assert read_header(context) == "no worker here"
    hub = add_remote(world, space)
    exchange = GitSync(space, Transport(space.repository.common_dir, os.environ, 60))
    space.append(Draft(body=TaskAdd(title="one")), Agent(name="ann"))
    exchange.send([hub])
    assert find_last_sync(context) == NEVER
    exchange.sync([hub])
    assert read_header(context) == "no worker here"
    world.clock.advance_ms(CURRENT_MS_MAX)
    exchange.send([hub])
    assert read_header(context).startswith("last synced ")


def test_a_live_connection_counts_while_the_daemon_confirms_it(
    world: World, space: LocalSpace, context: Context
) -> None:
    add_remote(world, space)
    record_live_contact(space, is_connected=False)
    assert find_last_sync(context) == NEVER
    record_live_contact(space, is_connected=True)
    at = format_epoch_ms(world.clock())
    assert find_last_sync(context) == LastSync(at=at, is_connected=False, is_current=True)
    with hold_daemon_lock(space.store_dir):
        assert find_last_sync(context) == LastSync(at=at, is_connected=True, is_current=True)
        world.clock.advance_ms(CURRENT_MS_MAX)
        assert find_last_sync(context) == LastSync(at=at, is_connected=False, is_current=False)
        record_live_contact(space, is_connected=True)
        record_live_contact(space, is_connected=False)
        at = format_epoch_ms(world.clock())
        assert find_last_sync(context) == LastSync(at=at, is_connected=False, is_current=True)


def test_a_past_connection_is_shown_even_if_it_brought_no_entry(
    world: World, space: LocalSpace, context: Context
) -> None:
    record_live_contact(space, is_connected=True)
    record_live_contact(space, is_connected=False)
    at = format_epoch_ms(world.clock())
    assert find_last_sync(context) == LastSync(at=at, is_connected=False, is_current=True)
