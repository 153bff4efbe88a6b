"""Compare the passing candidates of a task with each other, and record what ranking needs.

Races, the queue, `check` and `combine` share this step. It does only what the log lacks, so it can
be interrupted and repeated.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import Callable, Collection, Iterator

from msgspec.structs import replace

from waggle.agents.runs.prompt_parts import load_prompt_with_note
from waggle.base.errors import WaggleError
from waggle.base.utils.text import WITHHELD_TEXT
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task, read_allowed_and_denied_globs
from waggle.core.votes import comparisons
from waggle.core.votes.comparisons import Comparison, FailedTest
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.review_order import list_owed_comparisons
from waggle.isolation.sandbox.service_spec import ServiceError
from waggle.testrunner.comparison import agreement
from waggle.testrunner.comparison.contenders import Contender, list_uncompared_pairs
from waggle.testrunner.comparison.cross_tests import CrossResult, CrossTester, DistinguishingTest
from waggle.testrunner.setup.environments import SetupError
from waggle.testrunner.suites.recording import CHECKER
from waggle.testrunner.suites.suite_runner import SuiteRunner


async def compare_candidates(
    suite: SuiteRunner,
    task: Task,
    report: Callable[[str], object],
    *,
    among: Collection[str] | None = None,
    is_review_owed: bool = False,
) -> list[DistinguishingTest]:
    """Record the comparisons that the candidates of `task` lack, by their changes and tests.

    Return the tests that told candidates apart in this call. `report` receives progress messages.
    `among` limits the comparison to the candidates with these ids. With `is_review_owed`, the
    records hold their candidates until the caller has asked the reviewer.
    Raise `environment` if the tests cannot run on this machine.
    """
    space = suite.space
    pairs = list_uncompared_pairs(space, task.id, among)
    work_paths = read_allowed_and_denied_globs(space.refresh_view(), task)
    tester = CrossTester(
        suite, work_paths, f"{task.body.title}\n{load_prompt_with_note(space, task)}"
    )
    load_change = functools.cache(functools.partial(agreement.load_source_change, space.repository))
    results: dict[tuple[Contender, Contender], CrossResult] = {}
    twins: set[frozenset[Contender]] = set()
    for number, (first, second) in enumerate(pairs, 1):
        report(f"comparing {first.name} with {second.name} ({number} of {len(pairs)})")
        first_change = await asyncio.to_thread(load_change, first.base, first.commit)
        second_change = await asyncio.to_thread(load_change, second.base, second.commit)
        measured = await asyncio.to_thread(agreement.measure_agreement, first_change, second_change)
        is_same_code = measured.level == "same change" and await asyncio.to_thread(
            tester.agree_outside, first, second, first_change.files
        )
        on_first = on_second = CrossResult()
        if is_same_code:
            twins.add(frozenset((first, second)))
        else:
            on_first = await tester.run_on_rival(second, first)
            on_second = await tester.run_on_rival(first, second)
        results[second, first], results[first, second] = on_first, on_second
        body = Comparison(
            first=first.id,
            second=second.id,
            level=measured.level,
            similarity=measured.similarity,
            first_lines=first_change.size,
            second_lines=second_change.size,
            first_ran=len(on_first.passed) + len(on_first.failed),
            second_ran=len(on_second.passed) + len(on_second.failed),
            obstacle=on_first.obstacle or on_second.obstacle,
            first_failed=_list_failed_tests(space, on_first),
            second_failed=_list_failed_tests(space, on_second),
            is_review_owed=is_review_owed and not is_same_code,
        )
        space.append(Draft(body=body), CHECKER)
    return _list_distinguishing_tests(results, twins)


def release_comparisons(space: LocalSpace, ranked: Outcome, among: Collection[str]) -> None:
    """Record that no further pair `among` these candidates has to wait for the reviewer."""
    for pair in list_owed_comparisons(ranked, among):
        space.append(Draft(body=replace(pair, is_review_owed=False)), CHECKER)


@contextlib.contextmanager
def warn_if_not_compared(warn: Callable[[str], object]) -> Iterator[None]:
    """Turn an error of the comparison into a warning, since each candidate's verdict stands."""
    try:
        yield
    except WaggleError as error:
        if error.code == "interrupted":
            raise
        # These errors also quote a program's output, which is too long for a warning.
        cause = error.summary if isinstance(error, SetupError | ServiceError) else error.message
        warn(
            "The candidates were not compared with each other, but each keeps its own test "
            f"results. The error was: {cause}."
        )


def _list_failed_tests(space: LocalSpace, result: CrossResult) -> tuple[FailedTest, ...]:
    """Return the failures in `result` as the log may hold them."""

    def redact(text: str, chars_max: int) -> str:
        kept = text.encode(errors="replace").decode()[:chars_max]
        is_secret = any(space.scan_for_secrets(part, place="name") for part in {text, kept})
        return WITHHELD_TEXT if is_secret else kept

    return tuple(
        FailedTest(
            test=redact(test, comparisons.TEST_NAME_CHARS_MAX),
            assertion=redact(message, comparisons.ASSERTION_CHARS_MAX),
        )
        for test, message in sorted(result.failed.items())[: comparisons.FAILED_TESTS_MAX]
    )


def _list_distinguishing_tests(
    results: dict[tuple[Contender, Contender], CrossResult], twins: Collection[frozenset[Contender]]
) -> list[DistinguishingTest]:
    """Return each test that fails in `results`, whose keys are an author and its rival.

    `twins` are the pairs with the same code, which pass the same tests.
    """
    failing = ((author, test) for (author, _), result in results.items() for test in result.failed)
    tests = []
    for author, test in dict.fromkeys(failing):
        rivals = [(pair[1], result) for pair, result in results.items() if pair[0] == author]
        passed = [author.name] + [
            rival.name
            for rival, result in rivals
            if test in result.passed or frozenset((author, rival)) in twins
        ]
        failed = [rival.name for rival, result in rivals if test in result.failed]
        tests.append(
            DistinguishingTest(test=test, author=author.name, passed=passed, failed=failed)
        )
    return tests
