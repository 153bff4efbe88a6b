"""Remember on this device which tests have been flaky."""

from __future__ import annotations

import os
from collections.abc import Collection

import msgspec

from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.core.log.space import LocalSpace

KNOWN_FLAKY_MAX = 1000
"""Beyond this many names, those that were flaky longest ago are forgotten."""


def load_flaky_tests(space: LocalSpace) -> list[str]:
    """Return the names of the tests that were flaky here, the most recent first."""
    return read_cache_file(_get_path(space), list[str]) or []


def remember_flaky_tests(space: LocalSpace, names: Collection[str]) -> None:
    """Add `names` to the tests that are known to be flaky."""
    if names:
        known = list(dict.fromkeys([*names, *load_flaky_tests(space)]))
        write_cache_file(_get_path(space), msgspec.json.encode(known[:KNOWN_FLAKY_MAX]))


def _get_path(space: LocalSpace) -> str:
    return os.path.join(space.store_dir, "tests", "flaky.json")
