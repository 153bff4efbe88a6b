"""Shared fixtures that the tests in this directory use."""

from tests.support.api.fixtures import _isolate_jedi_cache, space, top

__all__ = ["_isolate_jedi_cache", "space", "top"]
