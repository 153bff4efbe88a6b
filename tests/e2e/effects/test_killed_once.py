"""After a kill inside `once`, its device sees the effect in doubt without repeating the call."""

import fcntl
import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

import pytest
from tests.conftest import ANN, World, git
from tests.support.attention import send_notifications

import waggle
from waggle.core.ledger import factory
from waggle.core.ledger.effect_doubts import list_doubts
from waggle.core.ledger.local_attempts import LOCK_FILE
from waggle.core.ledger.once import EffectDirectory, OnceRequest, acquire_file_lock
from waggle.core.ledger.saga import call_once
from waggle.core.state.effects import EffectOutcome

PAY = "import os, sys; print(os.getpid(), os.getppid(), flush=True); sys.stdin.read()"
CALLERS = {
    "python": ["-c", f"import waggle; waggle.open().once('pay', lambda: exec({PAY!r}))"],
    "cli": ["-m", "waggle", "once", "pay", "--stdin", "--", sys.executable, "-c", PAY],
}
REQUEST = OnceRequest(key="pay", command_digest="", by=ANN)


def read_states(space):
    """Return the kinds of the items, and then the states that `effects` lists."""
    kinds = [item.kind for item in space.status().attention]
    return kinds, [row.state for row in space.effects().effects]


@pytest.mark.parametrize("caller", CALLERS)
def test_an_effect_is_in_doubt_once_its_processes_are_gone(tmp_path, caller):
    git(tmp_path, "init", "-q")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (
        waggle.open(tmp_path, init=True) as space,
        subprocess.Popen([sys.executable, *CALLERS[caller]], cwd=tmp_path, **pipes) as call,
    ):
        pid, parent = map(int, call.stdout.readline().split())
        if caller == "cli":  # the command outlives its runner
            os.kill(parent, signal.SIGKILL)
        assert read_states(space) == ([], ["running"])
        with pytest.raises(waggle.WaggleError, match="is still running"):
            space.effects.resolve("pay", not_done=True)

        os.kill(pid, signal.SIGKILL)
        (lock_path,) = Path(tmp_path, ".git/waggle/effects").rglob(LOCK_FILE)
        os.close(acquire_file_lock(str(lock_path), wait=True))
        assert read_states(space) == (["in doubt"], ["in doubt"])
        with space.stored() as local_space:
            assert len(send_notifications(local_space)) == 1

        space.effects.resolve("pay", not_done=True)
        assert read_states(space) == ([], ["open"])
        assert space.once("pay", lambda: "paid") == "paid"


@pytest.fixture
def world(tmp_path):
    world = World(tmp_path)
    yield world
    world.close()


def open_effect_dir(space):
    return EffectDirectory(space, factory.open_ledger(space), REQUEST.key)


def test_a_reader_does_not_make_a_caller_busy(world):
    effect_dir = open_effect_dir(world.open_space())
    with open(effect_dir.get_path(LOCK_FILE), "wb") as probe:
        fcntl.flock(probe, fcntl.LOCK_SH)
        with patch("time.sleep", lambda _: probe.close()), effect_dir.acquire():
            assert probe.closed


def test_an_effect_that_ends_after_a_readers_snapshot_is_not_in_doubt(world):
    reader = world.open_space()
    with reader.hold_snapshot():
        with open_effect_dir(world.open_space(reader.repository)).acquire() as effect_dir:
            effect = effect_dir.begin(REQUEST)
            effect_dir.mark_launched(effect)
            reader.refresh_view()
            effect_dir.finish(effect, EffectOutcome(state="open", ended_ms=1), ANN)
        assert list_doubts(reader) == []


def test_looking_for_doubts_reads_no_completed_effects(world):
    space = world.open_space()

    def count_sql_steps():
        steps = []
        db = space.refresh_view()
        list_doubts(space)  # prepares the statements
        db.set_progress_handler(lambda: steps.append(1), 1)
        list_doubts(space)
        db.set_progress_handler(None, 1)
        return len(steps)

    call_once(space, "first", list)
    before = count_sql_steps()
    for number in range(5):
        call_once(space, f"mail-{number}", list)
    assert count_sql_steps() == before
