"""Decide which draft of `.waggle.toml` counts, and whether its agent gets another round. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.base.shared_types import DRAFT_ROUNDS_MAX
from waggle.base.utils.parsing import parse_toml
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
    def has_failed(self) -> bool:
        """Whether it has an error, or a failing test that `known_failures` does not list."""
        return bool(self.errors or self.trial.unlisted_failures)

    @property
    def open_checks(self) -> list[ProjectCheck]:
        """The steps that are worth another round. The user is told about all that are not run."""
        return [check for check in self.unrun if not check.is_automation]


def find_best_round(rounds: Sequence[DraftRound]) -> DraftRound | None:
    """Return the latest of the best `rounds` without an error, if any."""
    usable = [item for item in reversed(rounds) if not item.errors]
    return min(usable, key=_rank_round, default=None)


def _rank_round(item: DraftRound) -> tuple[bool, int, int]:
    """Return a key that sorts the best first. A draft with a failing test is only a fallback."""
    return item.has_failed, len(item.open_checks), len(item.trial.unlisted_failures)


def find_current_round(rounds: Sequence[DraftRound]) -> DraftRound | None:
    """Return the round whose draft the agent continues from, if it has written any.

    That is the last draft that ran. Until one has, it is the last one that parses.
    """
    written = [item for item in reversed(rounds) if item.draft.strip()]
    ran = [item for item in written if item.content]
    parsed = [item for item in written if has_settings(item.draft)]
    return next(iter(ran or parsed or written), None)


def has_settings(draft: str) -> bool:
    """Return whether `draft` is TOML, and not empty."""
    try:
        return bool(parse_toml(draft))
    except ValueError:  # the round's findings have the syntax error
        return False


def count_idle_rounds(rounds: Sequence[DraftRound]) -> int:
    """Return how many of `rounds` got no further than those before them."""
    return sum(not _has_progress(rounds[:index], item) for index, item in enumerate(rounds))


def _has_progress(earlier: Sequence[DraftRound], latest: DraftRound) -> bool:
    if not earlier:
        return False
    best = find_best_round(earlier)
    if not latest.errors and (best is None or _rank_round(latest) < _rank_round(best)):
        return True
    if not latest.has_failed:
        return False
    # The check that a round adds may fail for a reason of its own, so an earlier pass is no bar.
    failures = latest.trial.failures
    return bool(failures) and not any(
        item.trial.failures and item.trial.failures <= failures for item in earlier
    )


def wants_another_round(rounds: Sequence[DraftRound], limit: int = ROUNDS_MAX) -> bool:
    """Return whether the agent is asked for a draft after `rounds`, of at most `limit`."""
    if rounds and not (rounds[-1].has_failed or rounds[-1].open_checks):
        return False
    return len(rounds) < limit and count_idle_rounds(rounds) < IDLE_ROUNDS_MAX
