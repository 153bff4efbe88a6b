"""Daemons receive heartbeats immediately without git, and suspect an agent until its next one."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.conftest import git
from tests.support.gossip.daemons import POLL_INTERVAL_S, TIMEOUT_S, clones, run_daemon, run_json
from tests.support.race.workspace import run_json_in_process

from waggle.core.state.presence import INTERVALS_MIN

__all__ = ["clones"]  # a fixture

Agent = dict[str, Any]


def find_agent(directory: Path, name: str) -> Agent | None:
    """Return what a clone shows for an agent, if it knows the agent."""
    agents = run_json_in_process(directory, "members")["agents"]
    assert isinstance(agents, list)
    return next((member for member in agents if member["name"] == name), None)


def make_note_condition(number: int) -> Callable[[Agent], bool]:
    return lambda member: bool(member["note"] == str(number))


def wait_for_agent(
    directory: Path, name: str, condition: Callable[[Agent], bool], description: str
) -> Agent:
    """Wait until what a clone shows for an agent satisfies `condition`."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        member = find_agent(directory, name)
        if member is not None and condition(member):
            return member
        assert time.monotonic() < deadline, f"{name} never {description}: {member}"
        time.sleep(POLL_INTERVAL_S)


def test_heartbeat_arrives_live_and_creates_no_git_object(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    deadline = time.monotonic() + TIMEOUT_S
    with run_daemon(clone_a), run_daemon(clone_b):
        run_json(clone_a, "join", "--as", "ann", "--role", "build")
        wait_for_agent(clone_b, "ann", lambda ann: ann["phi"] is not None, "was received live")
        listing = ("for-each-ref", "--format=%(refname)", "refs/waggle/main")
        while not (own := git(clone_a, *listing)) or own not in git(clone_b, *listing):
            assert time.monotonic() < deadline, "the segment with the join entry never arrived"
        objects = git(clone_b, "count-objects", "-v")
        for number in range(5):
            run_json(clone_a, "beat", "--as", "ann", "--note", f"at {number}")
        ann = wait_for_agent(
            clone_b, "ann", lambda ann: ann["note"] == "at 4", "sent its last note"
        )
        assert (ann["state"], ann["roles"]) == ("alive", ["build"])
        assert git(clone_b, "count-objects", "-v") == objects
        run_json(clone_a, "leave", "--as", "ann", "--reason", "done")
        wait_for_agent(clone_b, "ann", lambda ann: ann["state"] == "left", "left")


def test_late_daemon_receives_the_last_heartbeat(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_a):
        run_json(clone_a, "beat", "--as", "ann", "--note", "early")
        with run_daemon(clone_b):
            ann = wait_for_agent(clone_b, "ann", lambda ann: ann["note"] == "early", "was reported")
    assert ann["state"] == "alive"


def test_silent_agent_is_suspected_until_its_next_heartbeat(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_a), run_daemon(clone_b) as listener:
        for number in range(INTERVALS_MIN + 2):
            run_json(clone_a, "beat", "--as", "ann", "--note", str(number))
            wait_for_agent(clone_b, "ann", make_note_condition(number), "was received")
        for directory in (clone_a, clone_b):
            member = wait_for_agent(
                directory, "ann", lambda ann: bool(ann["state"] == "suspect"), "was suspected"
            )
            assert member["level"] in {1, 2, 3}
            assert member["phi"] >= 3
        run_json(clone_a, "beat", "--as", "ann", "--note", "back")
        wait_for_agent(clone_b, "ann", lambda ann: ann["note"] == "back", "came back")
        wait_for_agent(clone_b, "ann", lambda ann: ann["state"] == "alive", "was trusted again")
        listener.kill()
        listener.wait()
        ann = find_agent(clone_b, "ann")
        assert ann is not None
        assert (ann["state"], ann["phi"]) == ("alive", None), (
            "no agent is suspected without a daemon"
        )
