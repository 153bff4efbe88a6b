"""The finding: what a task's candidates show about each other, in one line.

Every interface prints this line and sorts by this key. docs/concepts/ranking.md has the rules as a
table.
"""

from __future__ import annotations

from typing import Literal

from waggle.ranking.comparisons import AgreementLevel
from waggle.utils.model import Model

FindingKind = Literal["agree", "better", "disagree", "outdated_test", "tie", "none"]
_LEVELS_BY_RISK = ("different files", None, "same files", "similar", "same change")


class RivalFailure(Model, frozen=True, kw_only=True):
    """A test of one candidate that another fails. `test` and `assertion` are untrusted."""

    candidate: str
    """The id of the candidate that fails the test."""
    agent: str
    """The author of that candidate."""
    test_candidate: str
    """The id of the candidate that has the test."""
    test_author: str
    test: str
    assertion: str


class Finding(Model, frozen=True, kw_only=True):
    """What the comparison of a task's candidates showed."""

    kind: FindingKind = "none"
    line: str = ""
    """The finding and its reason in one sentence, without a final period."""
    candidates: tuple[str, ...] = ()
    """The ids of the candidates that it is about, in the order of their ranks."""
    level: AgreementLevel | None = None
    """How close the nearest passing candidate of another model family is to the first one."""
    failures: tuple[RivalFailure, ...] = ()
    """The assertions to decide between, or those that show why the first candidate is better."""
    outdated_tests: tuple[str, ...] = ()
    """Existing tests that agents of several model families break."""
    needs_person: bool = False
    """Whether nothing may land until a person decides."""
    source_lines: int = 0
    """The number of source lines that the first candidate changes; 0 if it was not compared."""

    @property
    def sort_key(self) -> tuple[int, ...]:
        """A key that sorts what a person should review first to the front."""
        is_disputed = self.kind in {"disagree", "outdated_test"}
        risk = _LEVELS_BY_RISK.index(self.level)
        return not self.needs_person, not is_disputed, risk, -self.source_lines
