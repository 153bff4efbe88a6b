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
    team.remove_origin()
    team.git("branch", RELEASE)
    team.hub = team.repo_root


@pytest.fixture
def without_sandbox(team):
    """Run the agents and tests of `team` unconfined, for a rule in which isolation plays no part.

    Sandboxes are about a quarter of what a worker costs.
    """
    team.env["WAGGLE_SANDBOX"] = "none"


@pytest.fixture
def with_sandbox(team, without_sandbox):  # noqa: ARG001 - it has to come first
    """Undo a module's `without_sandbox`, for a test of what an agent can reach."""
    del team.env["WAGGLE_SANDBOX"]
