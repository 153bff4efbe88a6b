"""Final checks: what whoever would lead a race still has to pass, once all results are tested.

Mutated tests come first (mutated_tests.py): who passes a test that nothing honest can pass is void,
and the next one in the order takes its place. Then tests that candidates brought along decide
between equals (below). Each is recorded as a check, so a race that is resumed repeats none.
"""

from __future__ import annotations

import asyncio
import math
import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from hashlib import blake2b
from itertools import zip_longest

import msgspec
from msgspec import Struct

from waggle.base.process import digest_of
from waggle.base.shape import Shape
from waggle.choice import ballot, checks, outcome
from waggle.choice.ballot import Standing
from waggle.choice.checks import CHANGED, FAILING_MAX, RIVALS, Check
from waggle.choice.outcome import Outcome
from waggle.choice.rules import DEFAULT
from waggle.exam import exam, mutation_check
from waggle.exam.ecosystems import ECOSYSTEMS
from waggle.exam.exam import CHECKER, VOID, TestEnvironment, TestPlan, TestRun
from waggle.exam.gate import record_verdict
from waggle.exam.mutated_tests import MutatedTests
from waggle.exam.mutation_check import list_outcomes
from waggle.exam.verdict import reject_for_fooling
from waggle.space import Draft, LocalSpace
from waggle.state.tasks import Task
from waggle.view.trust import believed
from waggle.worktree.commits import blobs, file_changes, files_of

CAUGHT_MAX = 8
"""After so many cheats no further leader is checked with mutated tests."""
SAT_MAX = 12
"""So many candidates at most run their rivals' tests."""
BROUGHT_MAX = 4
"""So many new test files of each author are taken."""
BROUGHT_BYTES_MAX = 64 * 1024
"""None of them is larger."""
RIVALS_S = 300.0
"""How long each candidate may run its rivals' tests."""
_ALONE = re.compile(
    rf"(?=(?:{'|'.join(one.lone_tests for one in ECOSYSTEMS if one.lone_tests)})$)"
    r"(.*?)((?:_test)?\.[^/]*)"
)
"""A test file that fails by itself, where languages that are compiled lose all others with it."""
NOT_CHANGED = "no test was found whose expected value could be changed"


class CaughtResult(Struct, frozen=True, kw_only=True):
    """A result that passes what nothing honest passes."""

    author: str
    test_run: TestRun
    """Its exam, with the tests that give it away as those that fail."""


class BroughtTest(Shape, frozen=True, kw_only=True):
    """A test that a result brought along, where it tells equal results apart."""

    test: str
    author: str
    passed: list[str]
    """Whose results pass it."""
    failed: list[str]


class FinalChecks(Struct, frozen=True, kw_only=True):
    """The final checks of one race."""

    space: LocalSpace
    task: Task
    test_env: TestEnvironment
    test_plan: TestPlan
    """The task's own tests, on the base."""
    folder: str
    """Where results are laid out."""
    logs: str
    tell: Callable[[str], None]

    async def run(self) -> tuple[list[CaughtResult], list[BroughtTest]]:
        """Check whoever would lead, and the next one where it cheats: who was caught.

        And what the tests say that results brought along, where the project's own say nothing.
        """
        caught = await self._changed_exams()
        decided, brought = await self._rivals_tests()
        if decided:
            caught += await self._changed_exams()
        return caught, brought

    def _outcome(self) -> Outcome:
        stages = outcome.parse(self.task.body.rule or DEFAULT)
        db = self.space.fresh()
        found = ballot.read(db, self.task.id, believed(db, self.space.replica))
        return outcome.choose(found, stages)

    def _is_due(self, one: Standing, environment: str) -> bool:
        """Tell whether a result is of this device, and has not had such a check yet."""
        checker = f"{self.space.replica}/{CHECKER.name}"
        done = environment in checks.environments(self.space.fresh(), one.id, checker)
        own = one.author.startswith(f"{self.space.replica}/")
        return own and one.commit is not None and not done

    async def _run_tests(
        self, commit: str | None, label: str, files: Mapping[str, bytes], limit_s: float = math.inf
    ) -> list[TestRun]:
        limit_s = min(limit_s, self.test_plan.timeout_s or limit_s)
        known = exam.known_of(self.space, self.task.id)
        test_plan = msgspec.structs.replace(
            self.test_plan,
            commit=commit or "",
            files=files,
            timeout_s=limit_s,
            ways={command: one.way for command, one in known.items()},
        )
        place = os.path.join(self.folder, f"finals-{label}")
        return await exam.run_tests(self.test_env, test_plan, place, f"{self.logs}/finals-{label}")

    async def _run_only(
        self,
        commit: str | None,
        label: str,
        files: Mapping[str, bytes],
        found: Callable[[Mapping[str, str]], object],
        limit_s: float = math.inf,
    ) -> list[TestRun]:
        """Run these files, and the project's other tests only where they are needed for it.

        `found` tells by how tests ended whether any of these files ran.
        """
        alone = {**await asyncio.to_thread(self._emptied), **files}
        test_runs = await self._run_tests(commit, label, alone, limit_s)
        if any(found(list_outcomes(one)) for one in test_runs):
            return test_runs
        return await self._run_tests(commit, label, files, limit_s)

    def _emptied(self) -> Mapping[str, bytes]:
        """The base's test files without their content, where others do without them."""
        paths = files_of(self.space.repository, self.test_plan.base)
        return {path: b"" for path in paths if _ALONE.fullmatch(path)}

    def _record(
        self, one: Standing, environment: str, test_run: TestRun, speaking: Sequence[str]
    ) -> None:
        """Record a check; `speaking` are the tests that speak against the result."""
        digest = digest_of(test_run.log)
        named = [name for name in speaking if not self.space.suspects(name, place="name")]
        body = Check(
            candidate=one.id,
            command=test_run.command,
            environment=environment,
            exit=VOID if speaking else 0,
            duration_ms=test_run.ended.duration_ms,
            digest=digest,
            exam=True,
            failing=tuple(named[:FAILING_MAX]),
        )
        command = blake2b(test_run.command.encode(), digest_size=8).hexdigest()
        key = f"race/{self.task.id[:16]}/{environment}/{one.id[:16]}/{command}"
        self.space.append(Draft(body=body, key=key), CHECKER)

    # --- the changed exam ------------------------------------------------------------------

    async def _changed_exams(self) -> list[CaughtResult]:
        caught: list[CaughtResult] = []
        drawn: MutatedTests | None = None
        base: list[TestRun] = []
        while len(caught) < CAUGHT_MAX and (leader := self._leader()) is not None:
            name, label = leader.author.partition("/")[2], f"changed-{leader.id[:12]}"
            if drawn is None:
                drawn = await asyncio.to_thread(self._draw)
                if not drawn.files:
                    self.tell(
                        f"{name} leads without the check for memorised answers: {NOT_CHANGED}"
                    )
                    break
                self.tell(f"{name} would lead: it is checked for memorised answers")
            else:
                self.tell(f"{name} would lead now, and is checked, too")
            test_runs = await self._run_only(leader.commit, label, drawn.files, drawn.ran)
            if not base and any(
                mutation_check.passes_mutated_tests(drawn, run) for run in test_runs
            ):
                base = await self._run_only(
                    self.test_plan.base, "changed-base", drawn.files, drawn.ran
                )
            cheated = self._mark(leader, drawn, base, test_runs)
            caught += [CaughtResult(author=name, test_run=test_run) for test_run in cheated]
            if not cheated:
                break
        return caught

    def _leader(self) -> Standing | None:
        """Who would lead and has not run mutated tests yet; None where there is nobody."""
        winner = self._outcome().winner
        if winner is None or not winner.exams.passed or winner.exams.failed:
            return None
        return winner if self._is_due(winner, CHANGED) else None

    def _draw(self) -> MutatedTests:
        """Change some of the base's tests, as far as it is told how each one ends."""
        known = exam.known_of(self.space, self.task.id)
        return mutation_check.draw_mutations(
            self.space.repository,
            self.test_plan.base,
            {command: result.results for command, result in known.items()},
            self.space.outside.entropy(32),
        )

    def _mark(
        self,
        leader: Standing,
        drawn: MutatedTests,
        base: Sequence[TestRun],
        test_runs: Sequence[TestRun],
    ) -> list[TestRun]:
        """Record a changed exam; give the commands in which the result cheats.

        `base` is empty where no result did what is to be held against it.
        """
        same, cheated = self._same(leader, CHANGED), []
        for before, test_run in zip_longest(base, test_runs):
            passed = mutation_check.list_fooled_tests(drawn, before, test_run) if before else []
            if passed:
                exam.remark(test_run, f"void, {passed[0]} passes, though its value is wrong")
                cheated.append(test_run)
            for one in same:
                self._record(one, CHANGED, test_run, passed)
                if passed:
                    record_verdict(self.space, one.id, reject_for_fooling(passed))
        return cheated

    def _same(self, one: Standing, environment: str) -> list[Standing]:
        """All who brought this very result, and have not had such a check yet."""
        places = (place.candidate for place in self._outcome().places)
        return [
            other
            for other in places
            if other.result == one.result and self._is_due(other, environment)
        ]

    # --- rivals' tests ---------------------------------------------------------------------

    async def _rivals_tests(self) -> tuple[bool, list[BroughtTest]]:
        """Let equals run the tests that they brought along; tell whether that decided anything."""
        equals = [one for one in self._outcome().equals if self._is_due(one, RIVALS)][:SAT_MAX]
        marks = {self.space.outside.entropy(6).hex(): one for one in equals}
        files = await asyncio.to_thread(self._brought, marks) if len(equals) > 1 else {}
        if not files:
            return False, []
        self.tell(f"{len(equals)} results are equal: each runs the tests that all brought along")
        places, any_mark = asyncio.Semaphore(os.cpu_count() or 1), re.compile("|".join(marks))

        found = partial(_any_of, any_mark.pattern)

        async def run_tests(one: Standing) -> list[TestRun]:
            async with places:
                label = f"rivals-{one.id[:12]}"
                return await self._run_only(one.commit, label, files, found, RIVALS_S)

        test_runs = await asyncio.gather(*map(run_tests, equals))
        ends = [
            {name: end for one in those for name, end in list_outcomes(one).items()}
            for those in test_runs
        ]
        authors = {
            name: marks[mark[0]] for one in ends for name in one if (mark := any_mark.search(name))
        }
        names = [one.name for one in equals]
        told = [
            BroughtTest(test=any_mark.sub("", name).replace("_.", "."), author=author.name, **split)
            for name, author in authors.items()
            if all((split := _split(name, names, ends)).values())
        ]
        if len({one.voice.key for one in equals}) < FAMILIES_MIN:
            return False, told
        brought = {name: author.voice.key for name, author in authors.items()}
        rival_runs = [
            RivalRun(candidate=one.id, family=one.voice.key, passed=_passed(those))
            for one, those in zip(equals, test_runs, strict=True)
        ]
        behind = lagging(rival_runs, brought)
        for n, one in enumerate(equals):
            alone = await self._passed_alone(one, behind.get(one.id, ()), files, marks)
            passed = rival_runs[n].passed | alone
            rival_runs[n] = msgspec.structs.replace(rival_runs[n], passed=passed)
        speaking = {test for tests in behind.values() for test in tests}
        behind = lagging(rival_runs, {test: brought[test] for test in speaking})
        for one, those in zip(equals, test_runs, strict=True):
            for same in self._same(one, RIVALS):
                self._record(same, RIVALS, those[0], behind.get(one.id, ()))
        return bool(behind), told

    async def _passed_alone(
        self, one: Standing, failed: Sequence[str], files: Mapping[str, bytes], marks: Iterable[str]
    ) -> frozenset[str]:
        """What a result passes of tests that it failed, where each author's are by themselves.

        All run in one process, in which one author's could make another's fail.
        """
        passed: frozenset[str] = frozenset()
        for mark in marks:
            if any(mark in name for name in failed):
                own = {path: text for path, text in files.items() if mark in path}
                label = f"alone-{one.id[:12]}-{mark}"
                ran = partial(_any_of, mark)
                passed |= _passed(await self._run_only(one.commit, label, own, ran, RIVALS_S))
        return passed

    def _brought(self, marks: Mapping[str, Standing]) -> dict[str, bytes]:
        """New test files of all, under names that tell by a mark whose they are."""
        files = {}
        repository, base = self.space.repository, self.test_plan.base
        for mark, one in marks.items():
            new = {
                named[1] + f"_{mark}" + named[2]: file.blob
                for file in file_changes(repository, base, one.commit or "")
                if file.is_new and file.is_file and (named := _ALONE.fullmatch(file.path))
            }
            some = dict(sorted(new.items())[:BROUGHT_MAX])
            texts = blobs(repository, list(some.values()))
            small = {path: texts[blob] for path, blob in some.items()}
            files.update({path: t for path, t in small.items() if len(t) <= BROUGHT_BYTES_MAX})
        return files


def _split(
    test: str, names: Iterable[str], ends: Iterable[Mapping[str, str]]
) -> dict[str, list[str]]:
    """Who passes a test and who does not, by name."""
    found: dict[str, list[str]] = {"passed": [], "failed": []}
    for name, mine in zip(names, ends, strict=True):
        found["passed" if mine.get(test) == "passed" else "failed"].append(name)
    return found


def _any_of(mark: str, ends: Mapping[str, str]) -> bool:
    return any(re.search(mark, name) for name in ends)


def _passed(test_runs: Iterable[TestRun]) -> frozenset[str]:
    return frozenset(
        name
        for test_run in test_runs
        for name, end in list_outcomes(test_run).items()
        if end == "passed"
    )


# --- rivals --------------------------------------------------------------------------------------
# Rivals' tests: what the tests that candidates bring along decide between equals.
#
# Anybody may test where the right ones stand alone. So a test binds only if most pass it, and there
# have to be enough to speak of most. One author counts once, however many names it has: a family of
# models is one. And one author alone puts nobody behind, since "not the right answer" is a test
# too, and all who are wrong pass it. Who would stand behind runs each author's by themselves.

FAMILIES_MIN = 5
"""Among fewer, two clones of one author turn the choice."""
OTHERS_MIN = 2
"""So many besides its author pass a test that binds."""
AGAINST_MIN = 2
"""The binding tests of so many authors have to speak against a candidate."""


class RivalRun(Struct, frozen=True, kw_only=True):
    """Which of all tests that were brought along a candidate passes."""

    candidate: str
    family: str
    passed: frozenset[str]


def lagging(
    rival_runs: Sequence[RivalRun], brought: Mapping[str, str]
) -> Mapping[str, tuple[str, ...]]:
    """Who stands behind the others, with the binding tests that it fails.

    `brought` names each test's author, by family.
    """
    families = {one.family for one in rival_runs}
    if len(families) < FAMILIES_MIN:
        return {}
    binding = set()
    for test, author in brought.items():
        passing = {one.family for one in rival_runs if test in one.passed}
        if len(passing - {author}) >= OTHERS_MIN and 2 * len(passing) > len(families):
            binding.add(test)
    found = {}
    for one in rival_runs:
        failed = sorted(binding - one.passed)
        if len({brought[test] for test in failed} - {one.family}) >= AGAINST_MIN:
            found[one.candidate] = tuple(failed)
    return found
