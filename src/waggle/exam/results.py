"""Single tests: how each ended, and what a candidate changed of that.

Candidates are held against the base, which ran the same tests first, test by test and by name.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Literal

from msgspec import Struct, structs

Ending = Literal["passed", "failed", "skipped", "xfailed", "xpassed"]
"""How a test ended; an x is for one that is expected to fail."""
NAME_CHARS_MAX = 200
NAMES_MAX = 100_000
_WORST = ("failed", "skipped", "xfailed", "xpassed", "passed")
_GOOD = frozenset({"passed", "xpassed"})
_NO_MATTER = {("failed", "failed"), ("xfailed", "failed"), ("xfailed", "xfailed"),
              ("xpassed", "xfailed")}  # fmt: skip
"""Ends on the base and now that change nothing."""


class Results(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is known of a command's single tests."""

    outcomes: dict[str, Ending] = {}
    """How each ended, by name; empty where a runner only printed what the counts below say."""
    controls: bool | None = None
    """Whether the controls ended as they must; None where one of them was not heard of."""
    tests: int = 0
    """How many ran; 0 where the runner only names failures."""
    fails: int = 0
    failing: tuple[str, ...] = ()
    """Their names, sorted."""
    unloaded: dict[str, str] = {}
    """Files or modules of tests that could not be loaded, and why; they are among `outcomes`."""
    said: dict[str, str] = {}
    """What some of those that failed have said."""


class TestComparison(Struct, frozen=True, kw_only=True):
    """A candidate's single tests against the base's."""

    mends: int = 0
    breaks: int = 0
    """What failed anew, and what no longer runs."""
    gone: int = 0
    """What no longer runs, alone: it is missing or newly skipped."""
    new: int = 0
    void: bool = False
    """Whether the controls held on the base and do not now: the exam could not have failed."""
    broken: tuple[str, ...] = ()
    """The names of what it breaks, where the runner gives them."""


def collected(told: Iterable[tuple[str, Ending]], *, controls: bool | None) -> Results:
    """Results by what was told of each test; one that ran twice gets a number."""
    ends: dict[str, list[Ending]] = defaultdict(list)
    for name, end in told:
        if len(ends) < NAMES_MAX or name in ends:
            ends[name[:NAME_CHARS_MAX]].append(end)
    outcomes: dict[str, Ending] = {}
    for name, several in sorted(ends.items()):
        for n, end in enumerate(sorted(several, key=_WORST.index), 1):
            outcomes[name if n == 1 else f"{name} ({n})"] = end
    failing = tuple(name for name, end in outcomes.items() if end == "failed")
    ran = sum(end != "skipped" for end in outcomes.values())
    return Results(
        outcomes=outcomes, controls=controls, tests=ran, fails=len(failing), failing=failing
    )


def compare(base: Results, mine: Results | None) -> TestComparison:
    """Hold a candidate's single tests against the base's."""
    void = bool(base.controls) and not (mine and mine.controls)
    if not base.outcomes:
        counted = _by_counts(base, mine) if mine else TestComparison()
        return structs.replace(counted, void=void)
    now = mine.outcomes if mine else {}
    mends, failed, gone = 0, [], []
    for name, before in base.outcomes.items():
        end = now.get(name)
        if before == "skipped":
            continue
        if end in _GOOD or (before == "failed" and end is None and contains_tests_of(now, name)):
            mends += before == "failed"
        elif end == "failed" and before in _GOOD:
            failed.append(name)
        elif (before, end) not in _NO_MATTER:
            gone.append(name)
    return TestComparison(
        mends=mends,
        breaks=len(failed) + len(gone),
        gone=len(gone),
        new=len(now.keys() - base.outcomes.keys()),
        void=void,
        broken=(*failed, *gone),
    )


def contains_tests_of(now: Mapping[str, Ending], whole: str) -> bool:
    """Tell whether tests ran in a file or module that could not be loaded on the base."""
    return any(name.startswith(whole) and name[len(whole)] in ":./ " for name in now)


def _by_counts(base: Results, mine: Results) -> TestComparison:
    """Compare what was printed.

    What passed on the base has to run. What failed there may have been counted twice, by its body
    and by its end, and some runners say nothing where all is well: neither is held against anybody.
    """
    gone = max(0, base.tests - base.fails - mine.tests)
    before, now = set(base.failing), set(mine.failing)
    if len(before) == base.fails and len(now) == mine.fails:
        mends, breaks = len(before - now), len(now - before)
    else:  # not all are named: the counts tell the difference at least
        mends, breaks = base.fails - mine.fails, mine.fails - base.fails
    return TestComparison(mends=max(0, mends - gone), breaks=max(0, breaks) + gone, gone=gone)


def steadied(base: Results, first: Results, again: Results) -> tuple[Results, tuple[str, ...]]:
    """What two runs of the same tests say together, and the tests that ended in both ways.

    A test that broke in one of them alone fails by coin toss: it counts as it did on the base.
    """
    unsteady = set(compare(base, first).broken) ^ set(compare(base, again).broken)
    outcomes = {**again.outcomes, **{name: base.outcomes[name] for name in unsteady}}
    both = collected(outcomes.items(), controls=again.controls)
    return structs.replace(both, said=again.said), tuple(sorted(unsteady))
