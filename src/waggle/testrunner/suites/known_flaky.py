"""Remember on this device which tests have been flaky on the target.

A failure with a change is never remembered, because it would excuse that change's next attempt.
"""

from __future__ import annotations

from collections.abc import Collection

from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace

KNOWN_FLAKY_MAX = 1000
"""Beyond this many names, those that were flaky longest ago are forgotten."""


def load_flaky_tests(space: LocalSpace) -> list[str]:
    """Return the names of the tests that were flaky here, the most recent first."""
    return local_files.FLAKY_TESTS.load(space.store_dir, list[str]) or []


def remember_flaky_tests(space: LocalSpace, names: Collection[str]) -> None:
    """Add `names` to the tests that are known to be flaky."""
    if names:
        known = list(dict.fromkeys([*names, *load_flaky_tests(space)]))
        local_files.FLAKY_TESTS.save(space.store_dir, known[:KNOWN_FLAKY_MAX])
