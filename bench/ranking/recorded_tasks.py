"""Recorded patches as waggle's candidates, and estimates over their tasks."""

from __future__ import annotations

import statistics
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from random import Random

from msgspec import Struct
from msgspec.structs import replace

from bench.ranking.recorded_patches import RecordedAgent
from waggle.core.votes.ballot import Ballot, BallotCandidate, CheckSummary
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.comparisons import Comparison, split_into_sides
from waggle.core.votes.outcome import Outcome, parse_rule_expression, rank_candidates
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.core.votes.track_records import VoterGroup
from waggle.core.votes.verdicts import Verdict
from waggle.testrunner.changes.stray_files import find_stray_files, list_leftovers
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.comparison.agreement import build_source_change, measure_agreement
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.testrunner.verdicts.verdict import Evidence, decide_verdict

RESAMPLES = 2000
Team = Sequence[RecordedAgent]
Ratios = Sequence[tuple[float, float]]
"""A numerator and a denominator for each task."""


class RecordedTask(Struct, frozen=True):
    """The candidates for one task. Their ids are the names of their agents."""

    id: str
    candidates: Mapping[str, BallotCandidate]
    comparisons: Mapping[tuple[str, str], Comparison]
    right: frozenset[str]

    def list_names(self, team: Team) -> list[str]:
        """Return the members of `team` that made a change."""
        return [agent.name for agent in team if agent.name in self.candidates]

    def rank(self, names: Sequence[str], reviewed: Comparison | None = None) -> Outcome:
        """Return waggle's ranking of a race between the agents `names`.

        `reviewed` replaces the comparison of two agents.
        """
        comparisons = [self.comparisons[pair] for pair in combinations(names, 2)]
        sides = split_into_sides([reviewed] if reviewed else comparisons)
        candidates = tuple(
            replace(self.candidates[name], comparisons=tuple(sides.get(name, ()))) for name in names
        )
        return rank_candidates(Ballot(self.id, candidates), parse_rule_expression(DEFAULT_RULE))


def build_tasks(agents: Team) -> Iterator[RecordedTask]:
    """Yield each task, with the verdicts and comparisons that need no test run."""
    base_paths: dict[str, set[str]] = defaultdict(set)
    for agent in agents:
        for task, edits in agent.edits.items():
            base_paths[_get_project(task)].update(edit.path for edit in edits if not edit.is_new)
    for task in sorted({task for agent in agents for task in agent.edits}):
        authors = [agent for agent in agents if agent.edits.get(task)]
        paths = base_paths[_get_project(task)]
        changes = {agent.name: build_source_change(agent.edits[task], paths) for agent in authors}
        comparisons = {}
        for first, second in combinations(changes, 2):
            agreement = measure_agreement(changes[first], changes[second])
            comparisons[first, second] = Comparison(
                first=first,
                second=second,
                level=agreement.level,
                similarity=agreement.similarity,
                first_lines=changes[first].size,
                second_lines=changes[second].size,
            )
        candidates = {agent.name: _build_candidate(agent, task, paths) for agent in authors}
        right = frozenset(agent.name for agent in authors if task in agent.resolved)
        yield RecordedTask(task, candidates, comparisons, right)


def _get_project(task: str) -> str:
    return task.rpartition("-")[0]


def _build_candidate(agent: RecordedAgent, task: str, base_paths: set[str]) -> BallotCandidate:
    """Return the candidate as it would be if it passed the existing tests and added none."""
    edits = agent.edits[task]
    strays = find_stray_files(edits, base_paths)
    evidence = Evidence(
        change=ChangeSummary(code=tuple(edit.path for edit in edits)),
        changed_path_count=len(edits),
        stray_files=strays,
        runs={"base": SuiteRun(), "own": SuiteRun(), "old": SuiteRun()},
        fooled_tests=(),
        unseen_change="",
    )
    verdict = decide_verdict(evidence)
    if not isinstance(verdict, Verdict):
        raise TypeError(f"the verdict needs the test run {verdict.run}")
    return BallotCandidate(
        id=agent.name, author=f"device/{agent.name}", at=0, commit=None, base=None,
        result=repr(edits), size=0, tokens=None, confidence=None, supersedes=None, summary=None,
        content="", raced=1, ruling_effect=RulingEffect.NONE,
        flags=("stray files",) if list_leftovers(strays) else (),
        denied_hosts=(), group=VoterGroup(agent.family), checks=CheckSummary(passed=1),
        verdict=verdict,
    )  # fmt: skip


def list_leaders(outcome: Outcome) -> list[str]:
    """Return the candidates that tie for the first place. Their mean has no noise from the lot."""
    leaders = []
    for place in outcome.places:
        leaders.append(place.candidate.id)
        if place.by != "lot":
            break
    return leaders


def estimate_percent(ratios: Ratios) -> tuple[float, float, float]:
    """Return the ratio of the sums in percent, and its 95 % interval from resampling the tasks."""

    def divide(sample: Ratios) -> float:
        return 100 * sum(part for part, _ in sample) / (sum(whole for _, whole in sample) or 1)

    random = Random(1)
    resampled = [divide(random.choices(ratios, k=len(ratios))) for _ in range(RESAMPLES)]
    low, *_, high = statistics.quantiles(resampled, n=40)
    return divide(ratios), low, high
