"""Shared fixtures that the tests in this directory use."""

from tests.support.api.fixtures import _isolate_jedi_cache, space, top
from tests.support.race.fixtures import workspace

__all__ = ["_isolate_jedi_cache", "space", "top", "workspace"]
