"""Store each candidate's test case outcomes on this device.

The log has only counts and a few names.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct, field

from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace
from waggle.testrunner.ecosystems.reporter_env import TestOutcome
from waggle.testrunner.runs.results import TestResults

CHANGED_OUTCOMES_MAX = 5000
"""Maximum number of outcomes that are stored for one command."""


class StoredOutcomes(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The outcomes of a command's test cases on a candidate that differ from the baseline."""

    command: str
    notes: str
    """The name of the notes that hold the baseline."""
    is_hidden: bool = field(default=False, name="is_kept_back")
    changed: dict[str, TestOutcome | None] = field(default_factory=dict, name="otherwise")
    """The differing outcomes by test name; None for a test that no longer ran."""
    messages: dict[str, str] = field(default_factory=dict, name="said")
    """The failure messages by test name."""


def save_outcomes(
    space: LocalSpace,
    candidate: str,
    notes: str,
    command: str,
    base: TestResults,
    results: TestResults,
    *,
    is_hidden: bool,
) -> None:
    """Store a candidate's test case outcomes, replacing earlier ones for the same command."""
    names = base.outcomes.keys() | results.outcomes.keys()
    outcomes = ((item, results.outcomes.get(item)) for item in sorted(names))
    changed = [(item, outcome) for item, outcome in outcomes if outcome != base.outcomes.get(item)]
    stored = StoredOutcomes(
        command=command,
        notes=notes,
        is_hidden=is_hidden,
        changed=dict(changed[:CHANGED_OUTCOMES_MAX]),
        messages=results.messages,
    )
    others = [item for item in load_outcomes(space, candidate) if item.command != command]
    local_files.CASE_OUTCOMES.save(space.store_dir, [*others, stored], candidate[:16])


def load_outcomes(space: LocalSpace, candidate: str) -> Iterable[StoredOutcomes]:
    """Return the stored outcomes of each command, or none if another device ran the tests."""
    stored = local_files.CASE_OUTCOMES.load(space.store_dir, list[StoredOutcomes], candidate[:16])
    return stored or ()
