"""Spend the same budget on one agent, on three in sequence, or on three in parallel.

The demo's repair agents work on the programs in ``tests/e2e/repair/programs``. They see a third of
each program's tests, drawn for each seed, and the other tests grade their results, so a result can
pass and still be wrong. The budget counts candidates, not seconds.
"""

from __future__ import annotations

import random
import shutil
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct

from bench import repair
from bench.speed.timing import report_progress

import agent  # isort: skip - bench.repair puts them on the path
import evaluate  # isort: skip
import locate  # isort: skip
import mutate  # isort: skip
import search  # isort: skip
import strategies  # isort: skip

SEEDS = 12
BUDGETS = (60, 180)
"""The number of candidates for one task, across all its agents; a multiple of 6."""
DEFAULT_STRATEGY = "broad"
ALL_STRATEGIES = tuple(strategies.STRATEGIES)

Texts = evaluate.Texts
Key = frozenset[tuple[str, str]]
"""A candidate: its files and their contents."""


class Row(Struct, frozen=True, kw_only=True):
    """The results of one strategy with one budget."""

    way: str
    budget: int
    differ: bool
    """Whether each agent has its own search strategy, instead of all using the broadest."""
    right: int
    wrong: int
    tasks: int


class PartialJudge(evaluate.Evaluator):
    """A judge that runs all tests but reveals only some."""

    def __init__(self, judge: evaluate.Evaluator, tests: frozenset[str]) -> None:
        self.judge, self.tests, self.root = judge, tests, judge.root

    def run(self, texts: Texts, tests: frozenset[str] = frozenset()) -> evaluate.Outcome:
        del tests  # all results are cached once they have run
        outcome = self.judge.run(texts)
        return evaluate.Outcome(
            passed=outcome.passed & self.tests, failed=outcome.failed & self.tests
        )

    def run_baseline(self, texts: Texts) -> evaluate.Outcome:
        return self.run(texts)

    def trace_tests(self, texts: Texts, kind: str) -> list[dict[str, Any]]:
        return [
            event for event in self.judge.trace_tests(texts, kind) if event["test"] in self.tests
        ]


class InformedSearch(search.Search):
    """A search that skips the candidates that others have tried."""

    tried: set[Key]

    def _evaluate_edit(
        self,
        result: search.Result,
        base: search.Variant,
        edit: mutate.Edit,
        suspects: locate.Suspects,
    ) -> search.Variant | None:
        texts = base.texts | {edit.path: edit.apply(base.texts[edit.path])}
        key = frozenset(texts.items())
        if key in self.tried:
            return None
        self.tried.add(key)
        return super()._evaluate_edit(result, base, edit, suspects)


class Task(Struct, frozen=True):
    """A program to repair, for one seed."""

    judge: PartialJudge
    texts: Texts
    chance: random.Random
    differ: bool

    def choose_agents(self) -> list[str]:
        """Return the strategies of three agents."""
        return self.chance.sample(ALL_STRATEGIES, 3) if self.differ else [DEFAULT_STRATEGY] * 3

    def run_agent(
        self, name: str, texts: Texts, evaluations: int, tried: set[Key]
    ) -> search.Result:
        """Let one agent try `evaluations` candidates, starting from `texts`."""
        agent_search = InformedSearch(
            evaluator=self.judge,
            strategy=strategies.STRATEGIES[name],
            budget=evaluate.Budget(seconds=float("inf"), evaluations=evaluations),
            random=random.Random(self.chance.random()),
            on_improvement=lambda _: None,
            on_progress=lambda _: None,
        )
        agent_search.tried = tried
        return agent_search.run(texts)


def run_single_agent(task: Task, budget: int) -> Texts:
    """Spend the whole budget on one agent."""
    return task.run_agent(task.choose_agents()[0], task.texts, budget, set()).best.texts


def run_in_sequence(task: Task, budget: int) -> Texts:
    """Let three agents continue from each other's best result until the tests pass."""
    texts = task.texts
    for name in task.choose_agents():
        result = task.run_agent(name, texts, budget // 3, set())
        texts = result.best.texts
        if result.repaired:
            break
    return texts


def run_in_parallel(task: Task, budget: int, *, share_tried: bool = False) -> Texts:
    """Run three agents in parallel, then three more from the best result."""
    texts, tried = task.texts, frozenset[Key]()
    for _ in range(2):
        notes = [{*tried} for _ in range(3)]
        wave = [
            task.run_agent(name, texts, budget // 6, note)
            for name, note in zip(task.choose_agents(), notes, strict=True)
        ]
        best = max(wave, key=_score_result)
        texts = best.best.texts
        if best.repaired:
            break
        if share_tried:
            tried = frozenset[Key]().union(*notes)
    return texts


def _score_result(result: search.Result) -> tuple[int, int]:
    return len(result.best.outcome.passed), agent.estimate_confidence(
        result, confirmed=result.repaired
    )


BUDGET_STRATEGIES: dict[str, Callable[[Task, int], Texts]] = {
    "one agent, one long attempt": run_single_agent,
    "three in turn, tests between": run_in_sequence,
    "three at once, then three from the best": run_in_parallel,
    "the same, told what was tried": lambda task, budget: run_in_parallel(
        task, budget, share_tried=True
    ),
}


def _measure_program(name: str, seeds: int) -> dict[tuple[str, int, bool], list[bool | None]]:
    """Run every strategy and budget. Each outcome is correct, wrong, or None if tests fail."""
    outcomes: dict[tuple[str, int, bool], list[bool | None]] = {}
    project, hidden = repair.locate_program(name)
    with tempfile.TemporaryDirectory() as directory:
        root = Path(shutil.copytree(project, Path(directory).resolve() / name))
        sources = agent.find_sources(root, [])
        with (
            evaluate.Evaluator(repair.PYTEST, root, sources) as judge,
            evaluate.Evaluator(hidden, root, sources) as others,
        ):
            texts = agent.read_sources(root, sources)
            first = judge.run_baseline(texts)
            others.run_baseline(texts)
            for seed in range(seeds):
                tests = _draw_visible_tests(random.Random(f"{name}/{seed}"), first)
                for way, spend in BUDGET_STRATEGIES.items():
                    for budget in BUDGETS:
                        for differ in (False, True):
                            chance = random.Random(f"{name}/{seed}/{budget}/{differ}")
                            task = Task(PartialJudge(judge, tests), texts, chance, differ)
                            repaired = spend(task, budget)
                            test_results = judge.run(repaired), others.run(repaired)
                            right = None
                            if not test_results[0].failed & tests:
                                right = not any(outcome.failed for outcome in test_results)
                            outcomes.setdefault((way, budget, differ), []).append(right)
    return outcomes


def _draw_visible_tests(chance: random.Random, first: evaluate.Outcome) -> frozenset[str]:
    """Draw the tests that agents see: a third, including at least one that fails."""
    tests = sorted(first.passed | first.failed)
    visible = {test for test in tests if chance.random() < 1 / 3}
    return frozenset({*visible, chance.choice(sorted(first.failed))})


def measure_strategies(seeds: int = SEEDS, programs: Sequence[str] = ()) -> list[Row]:
    """Run every strategy with every budget on all programs."""
    outcomes: dict[tuple[str, int, bool], list[bool | None]] = {}
    for name in programs or repair.list_programs()[1:]:  # the demo's own project takes too long
        report_progress(f"budget strategies: {name}")
        for key, values in _measure_program(name, seeds).items():
            outcomes.setdefault(key, []).extend(values)
    return [
        Row(way=way, budget=budget, differ=differ, right=values.count(True),
            wrong=values.count(False), tasks=len(values))
        for (way, budget, differ), values in outcomes.items()
    ]  # fmt: skip
