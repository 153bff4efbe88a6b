"""Shared fixtures that the tests in this directory use."""

from tests.support.sync.fixtures import hub, local_repo

__all__ = ["hub", "local_repo"]
