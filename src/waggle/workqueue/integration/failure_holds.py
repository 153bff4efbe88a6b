"""Release the candidates that a failing test of the target could not check, once it can."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from waggle.core.log.space import LocalSpace
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.testrunner.verdicts.gate import record_verdict
from waggle.workqueue.integration.model import QueuedCandidate


def release_checked_candidates(
    space: LocalSpace,
    candidates: Iterable[QueuedCandidate],
    run: SuiteRun,
    unexcused: Collection[str],
) -> None:
    """Release the `candidates` of a passing branch if `run` has checked what held them.

    `unexcused` are the tests that still fail on the target without an excuse.
    """

    def is_checked(entry: str) -> bool:
        names = set(filter(Excuses(known_failures=(entry,)).is_listed, run.outcomes))
        return bool(names - run.not_run) and (names & run.failing).isdisjoint(unexcused)

    for candidate in candidates:
        verdict = candidate.verdict
        if (
            verdict
            and verdict.unexcused_failures
            and all(map(is_checked, verdict.unexcused_failures))
        ):
            record_verdict(space, candidate.id, replace(verdict, unexcused_failures=()))
