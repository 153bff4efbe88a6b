"""The search: edit the most suspicious location, keep what makes more tests pass, and repeat.

This is generate-and-validate, as in GenProg (C. Le Goues et al., "GenProg: a generic method for
automatic software repair", TSE 2012). Z. Qi et al. showed how often a patch that passes the tests
is not a correct repair ("An analysis of patch plausibility and correctness for
generate-and-validate patch generation systems", ISSTA 2015). The search therefore does not accept
the first edit that helps. It keeps looking in the same function, prefers the edit that helps most,
and counts the alternatives that help equally, because each one lowers its confidence.
"""

from __future__ import annotations

import contextlib
import warnings
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from evaluate import Budget, Evaluator, Outcome, OutOfBudgetError, Texts
from locate import Suspects, locate_faults
from mutate import Edit, generate_edits

if TYPE_CHECKING:
    from collections.abc import Callable
    from random import Random

    from strategies import Strategy

FURTHER_IF_PARTIAL = 120
FURTHER_IF_COMPLETE = 8
STEPPING_STONES_MAX = 12
EDITS_PER_STEPPING_STONE_MAX = 150
PROGRESS_EVERY = 40


@dataclass(frozen=True, slots=True, kw_only=True)
class Variant:
    """A version of the program that was evaluated."""

    texts: Texts
    outcome: Outcome
    made_by: str


@dataclass(slots=True, kw_only=True)
class Result:
    """The outcome of a search.

    For each accepted edit, ``alternatives`` has the number of other edits that did equally well.
    """

    first: Outcome
    best: Variant
    repairs: list[str] = field(default_factory=list)
    alternatives: list[int] = field(default_factory=list)
    tried: int = 0

    @property
    def total(self) -> int:
        """The number of tests."""
        return len(self.best.outcome.passed | self.best.outcome.failed)

    @property
    def repaired(self) -> bool:
        """Whether every test passes and none has disappeared."""
        baseline_tests = self.first.passed | self.first.failed
        return not self.best.outcome.failed and len(self.best.outcome.passed) >= len(baseline_tests)


@dataclass(slots=True, kw_only=True)
class Search:
    """One agent's search in one project. It does not read the clock or write files itself."""

    evaluator: Evaluator
    strategy: Strategy
    budget: Budget
    random: Random
    on_improvement: Callable[[Texts], None]
    on_progress: Callable[[str], None]
    stepping_stones: list[Variant] = field(default_factory=list)
    edit_cache: dict[tuple[str, str], list[Edit]] = field(default_factory=dict)

    def run(self, texts: Texts) -> Result:
        """Repair as much as the budget allows, passing each improvement to ``on_improvement``."""
        first = self.evaluator.run_baseline(texts)
        result = Result(first=first, best=Variant(texts=texts, outcome=first, made_by="nothing"))
        self.on_progress(f"{len(first.passed)} of {result.total} tests pass")
        with contextlib.suppress(OutOfBudgetError):  # a normal way for a search to end
            while result.best.outcome.failed and self._apply_next_improvement(result):
                pass
        result.tried = self.budget.spent
        return result

    def _apply_next_improvement(self, result: Result) -> bool:
        better, alternatives = self._find_improvement(result, result.best, None)
        if better is None and self.strategy.evolves:
            for stone in sorted(self.stepping_stones, key=_count_passing_tests, reverse=True)[
                :STEPPING_STONES_MAX
            ]:
                better, alternatives = self._find_improvement(
                    result, stone, EDITS_PER_STEPPING_STONE_MAX
                )
                if better is not None:
                    break
        if better is None:
            return False
        result.best = better
        result.repairs.append(better.made_by)
        result.alternatives.append(alternatives)
        self.stepping_stones.clear()
        self.on_progress(
            f"{_count_passing_tests(better)}/{result.total} tests pass after {better.made_by}"
        )
        self.on_improvement(better.texts)
        return True

    def _find_improvement(
        self, result: Result, base: Variant, edits_max: int | None
    ) -> tuple[Variant | None, int]:
        """Return the best improvement near the first one found, and how many were as good."""
        suspects = locate_faults(
            self.evaluator.trace_tests(base.texts, "lines"), self.evaluator.root, base.texts
        )
        best: Variant | None = None
        scope, further, alternatives = "", 0, 0
        try:
            for edit in self._rank_edits(base.texts, suspects)[:edits_max]:
                if best is not None and edit.scope != scope:
                    continue
                variant = self._evaluate_edit(result, base, edit, suspects)
                if best is not None:
                    further -= 1
                    alternatives += variant is not None and _count_passing_tests(
                        variant
                    ) == _count_passing_tests(best)
                if variant is not None and (
                    best is None or _count_passing_tests(variant) > _count_passing_tests(best)
                ):
                    best, scope, alternatives = variant, edit.scope, 0
                    related_tests = suspects.get_failing_tests(edit.path, edit.first, edit.last)
                    complete = related_tests <= variant.outcome.passed
                    further = FURTHER_IF_COMPLETE if complete else FURTHER_IF_PARTIAL
                if best is not None and further <= 0:
                    break
        except OutOfBudgetError:
            if best is None:
                raise
        return best, alternatives

    def _rank_edits(self, texts: Texts, suspects: Suspects) -> list[Edit]:
        ranked = []
        for path in sorted(texts):
            for edit in self._get_edits(path, texts[path]):
                suspicion = suspects.get_suspicion(path, edit.first, edit.last)
                if edit.scope == path:
                    suspicion = suspicion or suspects.files.get(path, 0.0) / 2
                jitter = 1 - self.strategy.chance * self.random.random()
                if suspicion:
                    ranked.append((suspicion * edit.change.weight * jitter, edit))
        ranked.sort(key=lambda pair: -pair[0])
        return [edit for _, edit in ranked]

    def _get_edits(self, path: str, text: str) -> list[Edit]:
        if (path, text) not in self.edit_cache:
            self.edit_cache[path, text] = list(generate_edits(path, text, self.strategy.operators))
        return self.edit_cache[path, text]

    def _evaluate_edit(
        self, result: Result, base: Variant, edit: Edit, suspects: Suspects
    ) -> Variant | None:
        """Return the edited variant if it is the best so far. The related tests run first."""
        text = edit.apply(base.texts[edit.path])
        if not _compiles(text):
            return None
        self.budget.spend()
        if self.budget.spent % PROGRESS_EVERY == 0:
            passing = len(result.best.outcome.passed)
            self.on_progress(
                f"{passing}/{result.total} tests pass; tried {self.budget.spent} edits"
            )
        texts = base.texts | {edit.path: text}
        tests = suspects.get_failing_tests(edit.path, edit.first, edit.last)
        if not self.evaluator.run(texts, tests).passed:
            return None
        outcome = self.evaluator.run(texts)
        made_by = str(edit) if base is result.best else f"{base.made_by}, {edit}"
        variant = Variant(texts=texts, outcome=outcome, made_by=made_by)
        if _count_passing_tests(variant) > _count_passing_tests(result.best):
            return variant
        if base is result.best:
            self.stepping_stones.append(variant)
        return None


def _count_passing_tests(variant: Variant) -> int:
    return len(variant.outcome.passed)


def _compiles(text: str) -> bool:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        try:
            compile(text, "candidate", "exec")
        except SyntaxError, ValueError:
            return False
    return True
