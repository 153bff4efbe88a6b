"""Fixtures for the tests of the queue."""

import pytest
from tests.support.queue.team import RELEASE, Team


@pytest.fixture
def team(tmp_path, monkeypatch, capfd):
    created = Team(tmp_path, monkeypatch, capfd)
    created.create_remote()
    yield created
    created.close()


@pytest.fixture
def without_remote(team):
    """Make `team` land on its own branches, for a rule in which the remote plays no part.

    Fetches and pushes are about half of what a worker costs.
    """
    team.git("remote", "remove", "origin")
    team.git("branch", RELEASE)
    team.hub = team.repo_root
