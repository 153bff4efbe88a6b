"""The outcomes of test cases, and how a candidate changes them.

Each candidate is compared by test name with the base, which ran the same tests first.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence

from msgspec import Struct, field, structs

from waggle.testrunner.ecosystems.reporter_env import TestOutcome

NAME_CHARS_MAX = 200
WORST_FIRST = ("failed", "skipped", "xfailed", "xpassed", "passed")
PASSING = frozenset({"passed", "xpassed"})
_NEUTRAL_TRANSITIONS = {("failed", "failed"), ("xfailed", "failed"), ("xfailed", "xfailed"),
              ("xpassed", "xfailed")}  # fmt: skip
"""Pairs of base and candidate outcomes that count as no change."""


class TestResults(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is known about the test cases of one command."""

    outcomes: dict[str, TestOutcome] = {}
    """The outcome of each test by name; empty if the runner only printed the counts below."""
    canaries_ok: bool | None = field(default=None, name="controls")
    """Whether the canary tests had their expected outcomes; None if one was not reported."""
    tests: int = 0
    """The number of tests that ran; 0 if the runner only names failures."""
    fails: int = 0
    failing: tuple[str, ...] = ()
    """The names of the failed tests, sorted."""
    unloaded: dict[str, str] = {}
    """Test files or modules that failed to load, with the reason. They are also in `outcomes`."""
    messages: dict[str, str] = field(default_factory=dict, name="said")
    """The failure messages of some of the failed tests."""
    refusal: str = ""
    """Why the reports were not read, if they exceed a limit. The run then counts as failed."""
    incomplete: str = ""
    """What shows that a runner did not reach its end. The command then fails as a whole."""
    silent_packages: tuple[str, ...] = ()
    """The packages that exited with 0 before they had reported a test."""
    skip_reasons: dict[str, str] = {}
    """Why tests were skipped. A file that skipped itself as it loaded is only named here."""
    unnamed_skips: int = 0
    """The number of skipped tests, if the runner only printed counts."""

    def list_skipped(self) -> list[str]:
        """Return the names of the skipped tests, and of the files that skipped themselves."""
        tests = [name for name, outcome in self.outcomes.items() if outcome == "skipped"]
        return tests + [name for name in self.skip_reasons if name not in self.outcomes]

    def count_skipped(self) -> int:
        """Return how many tests were skipped, as far as the runner reports it."""
        return len(self.list_skipped()) + self.unnamed_skips


class TestComparison(Struct, frozen=True, kw_only=True):
    """A candidate's test cases compared with the baseline."""

    fixed: int = 0
    breaks: int = 0
    """The number of tests that newly fail or no longer run."""
    missing: int = 0
    """The number of tests that no longer run, because they are missing or newly skipped."""
    is_invalid: bool = False
    """Whether the canary tests worked on the base but not here, so the run could not have failed.
    """
    broken: tuple[str, ...] = ()
    """The names of the broken tests, if the runner reports them."""


def build_results(
    reported: Iterable[tuple[str, TestOutcome]], *, canaries_ok: bool | None
) -> TestResults:
    """Build results from the `reported` outcomes. Repeated test names are numbered."""
    outcomes_by_name: dict[str, list[TestOutcome]] = defaultdict(list)
    for name, outcome in reported:
        outcomes_by_name[name[:NAME_CHARS_MAX]].append(outcome)
    outcomes: dict[str, TestOutcome] = {}
    for name, repeats in sorted(outcomes_by_name.items()):
        for repetition, outcome in enumerate(sorted(repeats, key=WORST_FIRST.index), 1):
            outcomes[name if repetition == 1 else f"{name} ({repetition})"] = outcome
    failing = tuple(name for name, outcome in outcomes.items() if outcome == "failed")
    ran = sum(outcome != "skipped" for outcome in outcomes.values())
    return TestResults(
        outcomes=outcomes, canaries_ok=canaries_ok, tests=ran, fails=len(failing), failing=failing
    )


def compare_results(base: TestResults, candidate: TestResults | None) -> TestComparison:
    """Compare a candidate's test cases with those of the base."""
    is_invalid = bool(base.canaries_ok) and not (candidate and candidate.canaries_ok)
    if not base.outcomes:
        by_counts = _compare_counts(base, candidate) if candidate else TestComparison()
        return structs.replace(by_counts, is_invalid=is_invalid)
    current = candidate.outcomes if candidate else {}
    current_names = sorted(current)
    fixed, failed, missing = 0, [], []
    for name, before in base.outcomes.items():
        outcome = current.get(name)
        if before == "skipped":
            continue
        if outcome in PASSING or (
            before == "failed" and outcome is None and contains_tests_of(current_names, name)
        ):
            fixed += before == "failed"
        elif outcome == "failed" and before in PASSING:
            failed.append(name)
        elif (before, outcome) not in _NEUTRAL_TRANSITIONS:
            missing.append(name)
    return TestComparison(
        fixed=fixed,
        breaks=len(failed) + len(missing),
        missing=len(missing),
        is_invalid=is_invalid,
        broken=(*failed, *missing),
    )


def contains_tests_of(sorted_names: Sequence[str], container: str) -> bool:
    """Return whether tests ran in `container`, a file or module that failed to load on the base."""
    for prefix in (container + separator for separator in ":./ "):
        index = bisect_left(sorted_names, prefix)
        if index < len(sorted_names) and sorted_names[index].startswith(prefix):
            return True
    return False


def _compare_counts(base: TestResults, candidate: TestResults) -> TestComparison:
    """Compare results that consist only of a printed summary.

    Tests that passed on the base must still run. A test that failed there may have been counted
    twice, for its body and its teardown, and some runners print nothing on success. Neither counts
    against the candidate.
    """
    missing = max(0, base.tests - base.fails - candidate.tests)
    before, after = set(base.failing), set(candidate.failing)
    if len(before) == base.fails and len(after) == candidate.fails:
        fixed, breaks = len(before - after), len(after - before)
    else:  # not all failures are named, so use the difference of the counts
        fixed, breaks = base.fails - candidate.fails, candidate.fails - base.fails
    return TestComparison(
        fixed=max(0, fixed - missing), breaks=max(0, breaks) + missing, missing=missing
    )
