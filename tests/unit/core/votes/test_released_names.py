"""Programs can still use the first release's attribute names on what `waggle.choose` returns."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest
from tests.conftest import git

import waggle
from waggle.core.votes.ballot import CheckSummary
from waggle.core.votes.track_records import VoterGroup


def test_released_names_are_reachable_from_choose(tmp_path: Path) -> None:
    git(tmp_path, "init", "-q", "-b", "main")
    git(tmp_path, "commit", "-q", "--allow-empty", "-m", "start")
    with waggle.open(tmp_path, init=True) as space:
        task = space.task.add("name the bees").task.id
        winner = space.publish(task, text="Bea", by="ann").candidate.id
        space.publish(task, text="Ida", by="bob")
        space.vote(winner, up=True, by="cy")
        place = waggle.choose(space, task).places[0]
        replica = space.replica
    candidate = place.candidate
    assert place.why == place.tell() == place.reason != ""
    assert (candidate.id, candidate.here, candidate.n_votes) == (winner, replica, 1)
    assert candidate.ruled == 0
    assert candidate.exams is candidate.checks
    assert candidate.voice is candidate.group
    (tally,) = candidate.votes
    assert tally.voice is tally.group
    assert tally.voice.made_up is True, "no race has confirmed the voter's name"


@pytest.mark.parametrize(
    ("released_name", "name", "value"),
    [
        ("mends", "fixes", 2),
        ("taken_back", "restored_paths", ("conftest.py",)),
        ("right", "right_answers", 3),
        ("wrong", "wrong_answers", 4),
        ("void", "cheated_test", "test_a"),
        ("behind", "failed_peer_test", "test_b"),
        ("left_out", "skipped_commands", 5),
        ("doubted", "lacks_cheat_check", True),
    ],
)
def test_released_name_of_a_test_result_reads_its_field(
    released_name: str, name: str, value: object
) -> None:
    checks = msgspec.structs.replace(CheckSummary(), **{name: value})
    assert getattr(checks, released_name) == value


def test_verified_voter_group_is_not_made_up() -> None:
    assert VoterGroup("model:m").made_up is False
