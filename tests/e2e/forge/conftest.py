"""Shared fixtures that the tests in this directory use."""

from tests.support.forge.gitea import gitea_server, gitea_world
from tests.support.forge.project import forge_project
from tests.support.race.fixtures import workspace

__all__ = ["forge_project", "gitea_server", "gitea_world", "workspace"]
