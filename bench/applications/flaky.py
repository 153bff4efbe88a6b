"""Judge simulated changes in a suite with flaky tests, by waggle's own rerun and verdict rules."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Set as AbstractSet
from functools import partial
from typing import Literal, get_args

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.votes.doubts import make_doubt
from waggle.core.votes.verdicts import Verdict, add_doubts
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.suites.flaky import confirm_failures
from waggle.testrunner.suites.intended_failures import IntendedFailures
from waggle.testrunner.suites.intermittent import RerunOutcomes, drop_flaky_suspects, list_suspects
from waggle.testrunner.suites.suite_run import CommandResult, SuiteRun, build_suite_run
from waggle.testrunner.verdicts.tree_runs import plan_reruns
from waggle.testrunner.verdicts.verdict import Evidence, RunName, RunRequest, decide_verdict

Change = Literal[
    "no test", "with test", "breaking", "order-dependent", "intermittent", "idle test", "flaky test"
]
TRIALS = 1000
SEED = 1
QUEUES = 250
QUEUE_LENGTH = 8
STABLE_TESTS = 10
"""The tests that never flake. Their number does not affect any rule."""
NEW_TEST_FILE = "tests/test_new.py"


class Scenario(Struct, frozen=True):
    """How many tests are flaky, and how likely each is to fail in a full run and alone."""

    flaky_tests: int
    failure_rate: float
    failure_rate_alone: float


INDEPENDENT = [
    Scenario(*pair, pair[1])
    for pair in ((1, 0.1), (1, 0.3), (3, 0.1), (3, 0.3), (30, 0.03), (30, 0.1))
]
IN_BURSTS = [replace(scenario, failure_rate_alone=0.5) for scenario in INDEPENDENT]


class Simulation:
    """Changes of one kind in a new repository, in which no test is known to be flaky yet."""

    def __init__(self, scenario: Scenario, change: Change, generator: random.Random) -> None:
        self.scenario, self.change, self.generator = scenario, change, generator
        self.adds_test = change in {"with test", "idle test", "flaky test"}
        self.known_flaky: set[str] = set()
        self.tests = [f"flaky{number}" for number in range(scenario.flaky_tests)]
        self.tests += [f"stable{number}" for number in range(STABLE_TESTS)]

    async def judge(self) -> Verdict:
        """Perform each run that `decide_verdict` asks for, and return the verdict."""
        tests = (NEW_TEST_FILE,) if self.adds_test else ()
        change = ChangeSummary(code=("cart.py",), harness=tests, test_files=tests)
        evidence = Evidence(change=change, fooled_tests=(), unseen_change="")
        while isinstance(answer := decide_verdict(evidence), RunRequest):
            assert answer.run in ("base", "own", "old", "probe")
            run = await self._run_and_confirm(answer.run, evidence)
            evidence = replace(evidence, runs={**evidence.runs, answer.run: run})
        if not answer.is_accepted:
            return answer
        for name in ("own", "old"):
            if name in evidence.runs and (tests := await self._list_doubted(name, evidence)):
                return add_doubts(answer, [make_doubt("intermittent_tests", tests)])
        return answer

    async def _list_doubted(self, run: RunName, evidence: Evidence) -> list[str]:
        """Return the flaky tests of `run` that the change may have made intermittent."""

        async def rerun(side: str, names: AbstractSet[str]) -> RerunOutcomes:
            ran = [name for name in sorted(names) if side != "base" or name in self.tests]
            # These reruns are too many for a burst, and independent failures hold more changes.
            failed = {name for name in ran if self._fails(name, side, alone=True, in_burst=False)}
            return RerunOutcomes(passed={*ran} - failed, failed=failed)

        suite = evidence.runs[run]
        suspects = await list_suspects(
            partial(rerun, run), suite.flaky, suite.failed_again, self.known_flaky
        )
        doubted = await drop_flaky_suspects(partial(rerun, "base"), suspects)
        self.known_flaky |= suspects.keys() - doubted.keys()
        return sorted(doubted)

    async def _run_and_confirm(self, run: RunName, evidence: Evidence) -> SuiteRun:
        has_new_test = self.adds_test and run in {"own", "probe"}
        tests = [*self.tests, *([f"{NEW_TEST_FILE}::test_new"] if has_new_test else [])]

        async def run_tests(selected: tuple[str, ...]) -> CommandResult:
            results = build_results(
                (
                    (name, "failed" if self._fails(name, run, alone=bool(selected)) else "passed")
                    for name in selected or tests
                ),
                canaries_ok=True,
            )
            return CommandResult(exit=min(results.fails, 1), results=results)

        expectation = replace(
            plan_reruns(run, evidence, IntendedFailures()),
            known_flaky=frozenset(self.known_flaky),
            test_count=len(tests),
        )
        result = await confirm_failures(await run_tests(()), run_tests, expectation)
        if run == "base":
            self.known_flaky.update(result.flaky)
        return build_suite_run({"pytest": result})

    def _fails(self, name: str, run: str, *, alone: bool, in_burst: bool = True) -> bool:
        rate = (
            self.scenario.failure_rate_alone if alone and in_burst else self.scenario.failure_rate
        )
        if name.startswith(NEW_TEST_FILE):
            if self.change == "flaky test":
                return self.generator.random() < rate
            return (self.change, run) == ("with test", "probe")
        if run in {"own", "old"}:
            if (self.change, name) == ("breaking", "flaky0"):
                return True
            if (self.change, name) == ("order-dependent", "stable0"):
                return not alone
            if (self.change, name) == ("intermittent", "stable0"):
                return self.generator.random() < 0.5
        return name.startswith("flaky") and self.generator.random() < rate


def measure_holds(scenario: Scenario, trials: int = QUEUES) -> tuple[float, float]:
    """Return the share of correct changes with a doubt: of a queue's first change, and of all."""

    async def judge_queue(generator: random.Random) -> list[bool]:
        simulation = Simulation(scenario, "with test", generator)
        return [bool((await simulation.judge()).doubts) for _ in range(QUEUE_LENGTH)]

    generator = random.Random(SEED)
    with asyncio.Runner() as runner:
        queues = [runner.run(judge_queue(generator)) for _ in range(trials)]
    return sum(held[0] for held in queues) / trials, sum(map(sum, queues)) / trials / QUEUE_LENGTH


def measure_errors(scenario: Scenario, trials: int = TRIALS) -> dict[Change, float]:
    """Return the share of wrong verdicts for each kind of change."""

    async def measure(change: Change) -> float:
        generator = random.Random(SEED)
        verdicts = [await Simulation(scenario, change, generator).judge() for _ in range(trials)]
        if change in {"no test", "idle test", "flaky test"}:
            return sum(verdict.kind == "verified" for verdict in verdicts) / trials
        if change == "with test":  # `measure_holds` counts those that only have a doubt
            return sum(not (item.is_accepted or item.doubts) for item in verdicts) / trials
        return sum(verdict.is_accepted for verdict in verdicts) / trials

    changes: tuple[Change, ...] = get_args(Change)
    return {change: asyncio.run(measure(change)) for change in changes}
