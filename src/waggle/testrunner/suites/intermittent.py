"""Tell a test that a change has made intermittent from one that was flaky all along.

A suspect is a test that failed and then passed with the change. It is rerun with the change, and
if it fails again, without it. The caller performs the runs, so these rules can also be simulated.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from collections.abc import Set as AbstractSet

from msgspec import Struct, field

RERUNS = 10
FREQUENT_FAILURES = 3
"""A test that fails this many of its reruns would hardly pass as many on the other side by luck."""
RARE_FAILURE_RERUNS = 40
"""The reruns without the change of a test that fails less often. Ten would pass by luck."""
FLAKY_SUITE_RERUNS = 100
"""The same in a suite with known flaky tests, where it is likely to be one more of those."""
MISSING_OUTCOMES_MAX = 3
"""A test that this many reruns have not reported is missing from the tree, or cannot run."""
RERUNS_MS_MAX = 30 * 60_000
"""No rerun starts after those of one tree have taken this long. Each may be a whole suite."""


class RerunOutcomes(Struct, frozen=True, kw_only=True):
    """What one rerun has shown. A test without a usable result has neither passed nor failed."""

    passed: AbstractSet[str] = frozenset()
    failed: AbstractSet[str] = frozenset()
    duration_ms: int = 0


Rerun = Callable[[AbstractSet[str]], Awaitable[RerunOutcomes]]
"""Runs the named tests on one tree."""
Suspects = Mapping[str, int]
"""The tests that may be intermittent, with how many reruns show that another tree is steady."""


class _Tally(Struct):
    passes: Counter[str] = field(default_factory=Counter)
    failures: Counter[str] = field(default_factory=Counter)
    unfinished: AbstractSet[str] = frozenset()
    """The tests whose reruns ran out of time."""

    def has_both_outcomes(self, name: str) -> bool:
        return bool(self.passes[name] and self.failures[name])


async def _repeat(
    rerun: Rerun, counts: Mapping[str, int], is_decided: Callable[[_Tally, str], bool]
) -> _Tally:
    """Run each test as often as `counts` says, or until it `is_decided`."""
    tally, missing, spent_ms = _Tally(), Counter[str](), 0

    def needs_rerun(name: str) -> bool:
        if is_decided(tally, name) or missing[name] >= MISSING_OUTCOMES_MAX:
            return False
        return tally.passes[name] + tally.failures[name] < counts[name]

    while (names := set(filter(needs_rerun, counts))) and spent_ms < RERUNS_MS_MAX:
        outcomes = await rerun(names)
        tally.failures.update(names & outcomes.failed)
        tally.passes.update((names & outcomes.passed) - outcomes.failed)
        missing.update(names - outcomes.passed - outcomes.failed)
        spent_ms += outcomes.duration_ms
    tally.unfinished = names
    return tally


async def list_suspects(
    with_change: Rerun,
    names: AbstractSet[str],
    failed_again: AbstractSet[str],
    known_flaky: AbstractSet[str],
) -> Suspects:
    """Return the tests `names`, except those that are `known_flaky` or pass all their reruns.

    Passes do not clear the tests in `failed_again`, which have already failed more than once.
    """

    def fails_often(tally: _Tally, name: str) -> bool:
        return tally.failures[name] >= FREQUENT_FAILURES

    counts = dict.fromkeys(names - known_flaky, RERUNS)
    tally = await _repeat(with_change, counts, fails_often)
    rare_count = FLAKY_SUITE_RERUNS if known_flaky else RARE_FAILURE_RERUNS
    return {
        name: RERUNS if fails_often(tally, name) else rare_count
        for name in counts
        if name in failed_again or tally.passes[name] < RERUNS
    }


async def drop_flaky_suspects(without_change: Rerun, suspects: Suspects) -> Suspects:
    """Return the `suspects` that are not seen to be flaky without the change.

    A test that is missing there, or that always fails there, has no such excuse.
    """
    tally = await _repeat(without_change, suspects, _Tally.has_both_outcomes)
    return {name: count for name, count in suspects.items() if not tally.has_both_outcomes(name)}


async def find_culprits(changes: Sequence[Rerun], suspects: Suspects) -> dict[int, set[str]]:
    """Return the `suspects` by the index of the change with which they start to fail.

    Each of `changes` runs on the tree with that change and those before it. The last tree is under
    suspicion. If the time runs out, so is each change that has not been ruled out.
    """
    culprits: dict[int, set[str]] = {}

    async def bisect(names: AbstractSet[str], first: int, last: int) -> None:
        if not names:
            return
        if first == last:
            culprits.setdefault(last, set()).update(names)
            return
        middle = (first + last) // 2
        counts = {name: suspects[name] for name in names}
        tally = await _repeat(changes[middle], counts, lambda seen, name: name in seen.failures)
        if tally.unfinished:
            for index in range(first, last + 1):
                culprits.setdefault(index, set()).update(tally.unfinished)
        await bisect(tally.failures.keys(), first, middle)
        await bisect(names - tally.failures.keys() - tally.unfinished, middle + 1, last)

    await bisect(suspects.keys(), 0, len(changes) - 1)
    return culprits
