"""Decide whether an agent gets another round for its draft of `.waggle.toml`. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.base.shared_types import DRAFT_ROUNDS_MAX
from waggle.interfaces.diagnostics.findings import Diagnosis
from waggle.interfaces.diagnostics.trial_history import TrialRecord
from waggle.testrunner.discovery.ci_coverage import ProjectCheck

IDLE_ROUNDS_MAX = 3
"""The number of rounds without progress that an agent gets. The first round is one of them."""
ROUNDS_MAX = DRAFT_ROUNDS_MAX


class DraftRound(Struct, frozen=True, kw_only=True):
    """One draft, and what checking it showed."""

    draft: str
    """The file as the agent wrote it."""
    notes: str = ""
    """The agent's last message."""
    content: bytes = b""
    """The file as waggle would write it, or nothing if the draft was refused."""
    findings: tuple[Diagnosis, ...] = ()
    unrun: tuple[ProjectCheck, ...] = ()
    trial: TrialRecord = TrialRecord()

    @property
    def errors(self) -> list[Diagnosis]:
        return [finding for finding in self.findings if finding.severity == "error"]

    @property
    def open_checks(self) -> list[ProjectCheck]:
        """The steps that are worth another round. The user is told about all that are not run."""
        return [check for check in self.unrun if not check.is_automation]


def find_best_round(rounds: Sequence[DraftRound]) -> DraftRound | None:
    """Return the latest of the passing `rounds` that leave the fewest checks open, if any."""
    passing = [item for item in reversed(rounds) if not item.errors]
    return min(passing, key=lambda item: len(item.open_checks), default=None)


def count_idle_rounds(rounds: Sequence[DraftRound]) -> int:
    """Return how many of `rounds` got no further than those before them."""
    return sum(not _has_progress(rounds[:index], item) for index, item in enumerate(rounds))


def _has_progress(earlier: Sequence[DraftRound], latest: DraftRound) -> bool:
    if not earlier:
        return False
    best = find_best_round(earlier)
    if not latest.errors:
        return best is None or len(latest.open_checks) < len(best.open_checks)
    # The check that a round adds may fail for a reason of its own, so an earlier pass is no bar.
    failures = latest.trial.failures
    return bool(failures) and not any(
        item.trial.failures and item.trial.failures <= failures for item in earlier
    )


def wants_another_round(rounds: Sequence[DraftRound], limit: int = ROUNDS_MAX) -> bool:
    """Return whether the agent is asked for a draft after `rounds`, of at most `limit`."""
    if rounds and not (rounds[-1].errors or rounds[-1].open_checks):
        return False
    return len(rounds) < limit and count_idle_rounds(rounds) < IDLE_ROUNDS_MAX
