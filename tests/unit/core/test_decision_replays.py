"""Anyone can append an operator's signed decision again, which must change nothing."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.properties.last_word_histories import DEVICES, KEYS, START_MS, MemorySpace

from waggle.core.log.format.entry import SAW_LOGS_MAX, Agent, Entry
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.view.decision_log import read_saw
from waggle.core.state.pauses import WorkPause, find_active_pause
from waggle.core.state.task_entries import TaskRemove

STRANGER = "f" * 32


@pytest.fixture
def space(tmp_path):
    return MemorySpace(str(tmp_path), {})


def append(space, replica, body, by="pat"):
    """Append `body` to the log `replica`, with what that device has received: everything."""
    space.now_ms += 1000
    space.replica = replica
    entry = Entry(
        id=f"{space.now_ms:064x}",
        replica=replica,
        seq=0,
        at=space.now_ms << 16,
        by=Agent(name=by),
        body=space.add_saw(body, by),
    )
    space.fold([entry])


def sign(space, second, *, over):
    unsigned = WorkPause(over=over, made=START_MS + 1000 * second, operator="", signature="")
    return sign_statement(KEYS[0], unsigned, space.name)


def test_an_old_resumption_does_not_end_a_new_pause(space):
    resumption = sign(space, 1, over=True)
    append(space, DEVICES[0], resumption)
    append(space, DEVICES[0], sign(space, 2, over=False))
    append(space, STRANGER, resumption)
    assert find_active_pause(space.view.db)


def test_an_old_pause_does_not_return(space):
    pause = sign(space, 1, over=False)
    append(space, DEVICES[0], pause)
    append(space, DEVICES[1], sign(space, 2, over=True))
    append(space, STRANGER, replace(pause, saw=None))
    assert find_active_pause(space.view.db) is None


def test_many_strangers_do_not_keep_a_yes_from_naming_a_trusted_log(space):
    append(space, DEVICES[0], sign(space, 1, over=False))
    for number in range(SAW_LOGS_MAX + 1):
        append(space, f"{number:032x}", TaskRemove(task="0" * 64))
    saw = dict(read_saw(space.view.db, DEVICES[1], "pat", DEVICES.__contains__))
    assert len(saw) == SAW_LOGS_MAX
    assert DEVICES[0] in saw


def test_a_workers_edit_names_only_the_logs_in_which_a_person_has_decided(space):
    append(space, DEVICES[0], sign(space, 1, over=False))
    append(space, DEVICES[1], TaskRemove(task="0" * 64), by="worker-1")
    by_worker = read_saw(space.view.db, DEVICES[2], "worker-2", DEVICES.__contains__)
    by_person = read_saw(space.view.db, DEVICES[2], "pat", DEVICES.__contains__)
    assert [replica for replica, _ in by_worker] == [DEVICES[0]]
    assert [replica for replica, _ in by_person] == [DEVICES[0], DEVICES[1]]
