"""Which names a device can have, and how they are shown beside its id."""

from __future__ import annotations

import pytest
from tests.conftest import ANN, World

from waggle.core.log.format.device_labels import (
    format_device,
    label_agent,
    label_sentence,
    label_writer,
    show_device_names,
)
from waggle.core.state.device_names import find_name_problem, load_shown_names, set_own_name

LAPTOP, SERVER = "a1" * 16, "b2" * 16
NAMES = {LAPTOP: "laptop", SERVER: "server", SERVER[:8]: "server"}


@pytest.mark.parametrize("name", ["laptop", "Build-Server_2", "mac.local", "node1234", "db"])
def test_an_ordinary_name_is_valid(name: str) -> None:
    assert find_name_problem(name) is None


@pytest.mark.parametrize(
    "name",
    [
        *("", "x" * 21, "a b", "x\n", "x\x1b[2J", "x\u202e", "l\u0430ptop", "<b>", "x]", "_x_"),
        *("8c1d", "8C1D22AA", "pc-8c1d22aa", "This-Device", "trusted", "tests.passed"),
    ],
)
def test_a_name_cannot_pose_as_anything_else(name: str) -> None:
    assert find_name_problem(name)


def test_a_name_follows_the_id_only_where_an_interface_supplies_it() -> None:
    with show_device_names(lambda: NAMES):
        assert format_device(SERVER) == "b2b2b2b2 [server]"
        assert format_device("c3" * 16) == "c3c3c3c3"
        assert label_writer(f"{SERVER}/ann", LAPTOP) == "ann@b2b2b2b2 [server]"
        assert label_writer(f"{LAPTOP}/ann", LAPTOP) == "ann"
        assert label_agent("ann@b2b2b2b2") == "ann@b2b2b2b2 [server]"
    assert label_writer(f"{SERVER}/ann", LAPTOP) == "ann@b2b2b2b2"


@pytest.mark.parametrize("agent", ["x@b2b2b2b2", "x@b2b2b2b2 [server]"])
def test_an_agent_cannot_take_another_devices_label(agent: str) -> None:
    with show_device_names(lambda: NAMES):
        assert label_writer(f"{LAPTOP}/{agent}", LAPTOP) == f"{agent}@a1a1a1a1 [laptop]"


@pytest.mark.parametrize(
    ("sentence", "expected"),
    [
        ("a@b2b2b2b2's beats b@c3c3c3c3", "a@b2b2b2b2 [server]'s beats b@c3c3c3c3"),
        ("a@b2b2b2b2: `waggle diff a@b2b2b2b2`", "a@b2b2b2b2 [server]: `waggle diff a@b2b2b2b2`"),
        ("a@b2b2b2b2 [server] leads", "a@b2b2b2b2 [server] leads"),
        ("x@b2b2b2b2@c3c3c3c3 leads", "x@b2b2b2b2@c3c3c3c3 leads"),
        ("commit b2b2b2b2 of lib@b2b2b2b2ff", "commit b2b2b2b2 of lib@b2b2b2b2ff"),
    ],
)
def test_a_sentence_names_the_devices_of_its_agents(sentence: str, expected: str) -> None:
    assert label_sentence(sentence) == sentence
    with show_device_names(lambda: NAMES):
        assert label_sentence(sentence) == expected


def test_a_short_id_that_two_devices_share_has_no_name(world: World) -> None:
    space = world.open_memory_space()
    set_own_name(space, "laptop", ANN)
    view, short_id = space.read_snapshot(), space.replica[:8]
    assert load_shown_names(view) == {space.replica: "laptop", short_id: "laptop"}
    # Finding a real key with this short id would take hours.
    view.db.execute("INSERT INTO scanned(replica) VALUES(?)", (short_id + "0" * 24,))
    assert load_shown_names(view) == {space.replica: "laptop"}
