"""Fixtures for the tests of the queue."""

import pytest
from tests.support.queue.team import Team


@pytest.fixture
def team(tmp_path, monkeypatch, capfd):
    created = Team(tmp_path, monkeypatch, capfd)
    created.create_remote()
    yield created
    created.close()
