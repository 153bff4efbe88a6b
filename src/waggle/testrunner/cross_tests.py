"""Break a tie in a race by running the tied candidates' new tests on each other.

The outcome is recorded as a check, so a resumed race does not repeat it.
"""

from __future__ import annotations

import asyncio
import math
import os
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial

import msgspec
from msgspec import Struct

from waggle.ranking import ballot, checks, outcome
from waggle.ranking.ballot import BallotCandidate
from waggle.ranking.checks import PEER_TESTS
from waggle.ranking.outcome import Outcome
from waggle.ranking.rules import DEFAULT_RULE
from waggle.space import LocalSpace
from waggle.state.tasks import Task
from waggle.testrunner import baselines, runner
from waggle.testrunner.mutation_check import list_outcomes
from waggle.testrunner.recording import CHECKER, record_extra_check
from waggle.testrunner.runner import TestEnvironment, TestPlan, TestRun
from waggle.testrunner.selection import STANDALONE_TEST
from waggle.utils.model import Model
from waggle.view.trust import get_trusted_replicas
from waggle.worktree.commits import list_commit_files, list_file_changes, read_blobs

CROSS_TESTED_MAX = 12
"""Maximum number of tied candidates that run each other's tests."""
NEW_TEST_FILES_MAX = 4
"""Maximum number of new test files taken from each author."""
NEW_TEST_BYTES_MAX = 64 * 1024
"""Maximum size of such a file."""
CROSS_TEST_TIMEOUT_S = 300.0
"""Time limit for running the other candidates' tests on one candidate."""
_STANDALONE_TEST = re.compile(rf"(?=(?:{STANDALONE_TEST.pattern})$)(.*?)((?:_test)?\.[^/]*)")
"""Matches test files that fail independently. A compile error would fail all the others too."""


class DistinguishingTest(Model, frozen=True, kw_only=True):
    """A test that a candidate added and that distinguishes tied candidates."""

    test: str
    author: str
    passed: list[str]
    """The authors whose candidates pass it."""
    failed: list[str]


BroughtTest = DistinguishingTest  # the released name


class CrossTests(Struct, frozen=True, kw_only=True):
    """The cross-testing of one race."""

    space: LocalSpace
    task: Task
    test_env: TestEnvironment
    test_plan: TestPlan
    """The task's own tests, on the base."""
    directory: str
    """Where candidates are checked out."""
    logs: str
    report_progress: Callable[[str], None]

    def _compute_task_outcome(self) -> Outcome:
        stages = outcome.parse_rule_expression(self.task.body.rule or DEFAULT_RULE)
        db = self.space.refresh_view()
        task_ballot = ballot.read_ballot(
            db, self.task.id, get_trusted_replicas(db, self.space.replica)
        )
        return outcome.rank_candidates(task_ballot, stages)

    def _needs_check(self, ranked: BallotCandidate, environment: str) -> bool:
        """Return whether a candidate is from this device and has not had this check yet."""
        checker = f"{self.space.replica}/{CHECKER.name}"
        is_checked = environment in checks.list_environments(
            self.space.refresh_view(), ranked.id, checker
        )
        is_local = ranked.author.startswith(f"{self.space.replica}/")
        return is_local and ranked.commit is not None and not is_checked

    async def _run_tests(
        self, commit: str | None, label: str, files: Mapping[str, bytes], limit_s: float = math.inf
    ) -> list[TestRun]:
        limit_s = min(limit_s, self.test_plan.timeout_s or limit_s)
        baseline = baselines.load_baseline(self.space, self.task.id)
        test_plan = msgspec.structs.replace(
            self.test_plan,
            commit=commit or "",
            files=files,
            timeout_s=limit_s,
            reporting_modes={
                command: baseline_run.reporting_mode for command, baseline_run in baseline.items()
            },
        )
        checkout_dir = os.path.join(self.directory, f"finals-{label}")
        return await runner.run_tests(
            self.test_env, test_plan, checkout_dir, f"{self.logs}/finals-{label}"
        )

    async def _run_selected_files(
        self,
        commit: str | None,
        label: str,
        files: Mapping[str, bytes],
        has_run: Callable[[Mapping[str, str]], object],
        limit_s: float = math.inf,
    ) -> list[TestRun]:
        """Run only `files`, and the project's other tests too if that does not work.

        `has_run` takes the test outcomes and returns whether any test in `files` ran.
        """
        isolated_files = {**await asyncio.to_thread(self._build_empty_test_files), **files}
        test_runs = await self._run_tests(commit, label, isolated_files, limit_s)
        if any(has_run(list_outcomes(test_run)) for test_run in test_runs):
            return test_runs
        return await self._run_tests(commit, label, files, limit_s)

    def _build_empty_test_files(self) -> Mapping[str, bytes]:
        """Return empty contents for those of the base's test files that others do not depend on."""
        paths = list_commit_files(self.space.repository, self.test_plan.base)
        return {path: b"" for path in paths if _STANDALONE_TEST.fullmatch(path)}

    def _list_unchecked_duplicates(
        self, ranked: BallotCandidate, environment: str
    ) -> list[BallotCandidate]:
        """Return the candidates with the same change as `ranked` that still need this check."""
        all_ranked = (place.candidate for place in self._compute_task_outcome().places)
        return [
            other
            for other in all_ranked
            if other.result == ranked.result and self._needs_check(other, environment)
        ]

    async def run(self) -> list[DistinguishingTest]:
        """Run the tied candidates' new tests on all of them; return those that tell them apart."""
        tied = [
            entry
            for entry in self._compute_task_outcome().equals
            if self._needs_check(entry, PEER_TESTS)
        ][:CROSS_TESTED_MAX]
        markers = {self.space.runtime.entropy(6).hex(): entry for entry in tied}
        files = (
            await asyncio.to_thread(self._collect_new_test_files, markers) if len(tied) > 1 else {}
        )
        if not files:
            return []
        self.report_progress(
            f"{len(tied)} candidates are tied; running everyone's new tests on each"
        )
        slots, any_marker = asyncio.Semaphore(os.cpu_count() or 1), re.compile("|".join(markers))

        has_run = partial(_has_marked_test, any_marker.pattern)

        async def run_cross_tests(entry: BallotCandidate) -> list[TestRun]:
            async with slots:
                label = f"rivals-{entry.id[:12]}"
                return await self._run_selected_files(
                    entry.commit, label, files, has_run, CROSS_TEST_TIMEOUT_S
                )

        test_runs = await asyncio.gather(*map(run_cross_tests, tied))
        outcomes = [
            {name: result for run in runs for name, result in list_outcomes(run).items()}
            for runs in test_runs
        ]
        authors = {
            name: markers[marker[0]]
            for entry in outcomes
            for name in entry
            if (marker := any_marker.search(name))
        }
        names = [entry.name for entry in tied]
        distinguishing_tests = [
            DistinguishingTest(
                test=any_marker.sub("", name).replace("_.", "."), author=author.name, **split
            )
            for name, author in authors.items()
            if all((split := _split_candidates_by_test_outcome(name, names, outcomes)).values())
        ]
        if len({entry.group.key for entry in tied}) < FAMILIES_MIN:
            return distinguishing_tests
        author_by_test = {name: author.group.key for name, author in authors.items()}
        await self._demote_tied_candidates(tied, markers, test_runs, author_by_test, files)
        return distinguishing_tests

    async def _demote_tied_candidates(
        self,
        tied: Sequence[BallotCandidate],
        markers: Collection[str],
        test_runs: Sequence[Sequence[TestRun]],
        author_by_test: Mapping[str, str],
        files: Mapping[str, bytes],
    ) -> None:
        """Record which candidates fail binding tests.

        `test_runs` holds the runs of the new test `files` on each of the `tied` candidates.
        """
        cross_runs = [
            CrossTestRun(
                candidate=entry.id, family=entry.group.key, passed=_list_passed_tests(runs)
            )
            for entry, runs in zip(tied, test_runs, strict=True)
        ]
        demoted = find_demoted_candidates(cross_runs, author_by_test)
        for index, entry in enumerate(tied):
            passed_in_isolation = await self._rerun_failures_in_isolation(
                entry, demoted.get(entry.id, ()), files, markers
            )
            passed = cross_runs[index].passed | passed_in_isolation
            cross_runs[index] = msgspec.structs.replace(cross_runs[index], passed=passed)
        deciding_tests = {test for tests in demoted.values() for test in tests}
        demoted = find_demoted_candidates(
            cross_runs, {test: author_by_test[test] for test in deciding_tests}
        )
        for entry, runs in zip(tied, test_runs, strict=True):
            for duplicate in self._list_unchecked_duplicates(entry, PEER_TESTS):
                failing = demoted.get(entry.id, ())
                record_extra_check(self.space, duplicate.id, PEER_TESTS, runs[0], failing)

    async def _rerun_failures_in_isolation(
        self,
        ranked: BallotCandidate,
        failed: Sequence[str],
        files: Mapping[str, bytes],
        markers: Iterable[str],
    ) -> frozenset[str]:
        """Rerun `failed` with each author's files alone, and return the tests that then pass.

        In the first run all files share one process, where one author's tests could break
        another's.
        """
        passed: frozenset[str] = frozenset()
        for marker in markers:
            if any(marker in name for name in failed):
                author_files = {path: text for path, text in files.items() if marker in path}
                label = f"alone-{ranked.id[:12]}-{marker}"
                has_run = partial(_has_marked_test, marker)
                passed |= _list_passed_tests(
                    await self._run_selected_files(
                        ranked.commit, label, author_files, has_run, CROSS_TEST_TIMEOUT_S
                    )
                )
        return passed

    def _collect_new_test_files(self, markers: Mapping[str, BallotCandidate]) -> dict[str, bytes]:
        """Return all candidates' new test files, renamed to include their author's marker."""
        files = {}
        repository, base = self.space.repository, self.test_plan.base
        for marker, ranked in markers.items():
            new = {
                match[1] + f"_{marker}" + match[2]: file.blob
                for file in list_file_changes(repository, base, ranked.commit or "")
                if file.is_new
                and file.is_regular_file
                and (match := _STANDALONE_TEST.fullmatch(file.path))
            }
            selected = dict(sorted(new.items())[:NEW_TEST_FILES_MAX])
            texts = read_blobs(repository, list(selected.values()))
            contents = {path: texts[blob] for path, blob in selected.items()}
            files.update(
                {
                    path: content
                    for path, content in contents.items()
                    if len(content) <= NEW_TEST_BYTES_MAX
                }
            )
        return files


def _split_candidates_by_test_outcome(
    test: str, names: Iterable[str], outcomes: Iterable[Mapping[str, str]]
) -> dict[str, list[str]]:
    """Return the `names` of the candidates that pass `test` and of those that do not."""
    split: dict[str, list[str]] = {"passed": [], "failed": []}
    for name, by_test in zip(names, outcomes, strict=True):
        split["passed" if by_test.get(test) == "passed" else "failed"].append(name)
    return split


def _has_marked_test(marker: str, outcomes: Mapping[str, str]) -> bool:
    return any(re.search(marker, name) for name in outcomes)


def _list_passed_tests(test_runs: Iterable[TestRun]) -> frozenset[str]:
    return frozenset(
        name
        for test_run in test_runs
        for name, outcome_name in list_outcomes(test_run).items()
        if outcome_name == "passed"
    )


# --- cross-testing rules -------------------------------------------------------------------------
# How the tests that candidates add break a tie.
#
# Any author can write a test on which the correct candidates are in the minority. So a test is
# binding only if most candidates pass it, and there must be enough of them for a majority to mean
# something. An author counts once however many names it uses, and a model family is one author. One
# author alone cannot demote a candidate, because "the result is not the right answer" is also a
# test, and every wrong candidate passes it. A candidate that would be demoted reruns each author's
# tests in isolation.

FAMILIES_MIN = 5
"""With fewer model families, two clones of one author could swing the choice."""
OTHER_PASSERS_MIN = 2
"""Minimum number of families besides its author that must pass a test for it to be binding."""
OPPOSING_AUTHORS_MIN = 2
"""Minimum number of authors whose binding tests a candidate must fail to be demoted."""


class CrossTestRun(Struct, frozen=True, kw_only=True):
    """Which of all candidates' new tests one candidate passes."""

    candidate: str
    family: str
    passed: frozenset[str]


def find_demoted_candidates(
    cross_runs: Sequence[CrossTestRun], author_by_test: Mapping[str, str]
) -> Mapping[str, tuple[str, ...]]:
    """Return the candidates that rank below the others, each with the binding tests it fails.

    `author_by_test` maps each test to the model family that wrote it.
    """
    families = {cross_run.family for cross_run in cross_runs}
    if len(families) < FAMILIES_MIN:
        return {}
    binding = set()
    for test, author in author_by_test.items():
        passing = {cross_run.family for cross_run in cross_runs if test in cross_run.passed}
        if len(passing - {author}) >= OTHER_PASSERS_MIN and 2 * len(passing) > len(families):
            binding.add(test)
    demoted = {}
    for cross_run in cross_runs:
        failed = sorted(binding - cross_run.passed)
        if (
            len({author_by_test[test] for test in failed} - {cross_run.family})
            >= OPPOSING_AUTHORS_MIN
        ):
            demoted[cross_run.candidate] = tuple(failed)
    return demoted
