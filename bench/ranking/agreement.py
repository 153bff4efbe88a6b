"""Rank recorded patches with waggle's default rule, and write the agreement benchmark.

  python -m bench agreement --agent FAMILY PATCHES LABELS [--agent ...] [--out FILE]

bench/ranking/agreement.md describes the method.
"""

from __future__ import annotations

import argparse
import statistics
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from pathlib import Path
from random import Random
from typing import get_args

from msgspec import Struct
from msgspec.structs import replace

from bench.pages import get_page, write_results
from bench.ranking.recorded_patches import RecordedAgent, load_agent
from waggle.core.votes.ballot import Ballot, BallotCandidate, CheckSummary
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.comparisons import AgreementLevel, Comparison, split_into_sides
from waggle.core.votes.outcome import Outcome, parse_rule_expression, rank_candidates
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.core.votes.track_records import VoterGroup
from waggle.core.votes.verdicts import Verdict
from waggle.testrunner.changes.stray_files import find_stray_files, list_leftovers
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.comparison.agreement import build_source_change, measure_agreement
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.testrunner.verdicts.verdict import Evidence, decide_verdict

TEAM_SIZES = (2, 3, 5)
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

    def rank(self, names: Sequence[str]) -> Outcome:
        """Return waggle's ranking of a race between the agents `names`."""
        sides = split_into_sides(self.comparisons[pair] for pair in combinations(names, 2))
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


def measure_lead(task: RecordedTask, team: Team) -> float:
    """Return the chance that waggle's winner is right, minus that of a random candidate."""
    names = task.list_names(team)
    right_count = len(task.right.intersection(names))
    if right_count in {0, len(names)}:
        return 0
    tied = []
    for place in task.rank(names).places:  # averaging over a tie removes the noise of the lot
        tied.append(place.candidate.id in task.right)
        if place.by != "lot":
            break
    return sum(tied) / len(tied) - right_count / len(names)


def measure_review_order(tasks: Sequence[RecordedTask], team: Team) -> dict[str, bool]:
    """Return the tasks whose winner is wrong, each with whether it is in the first half."""
    outcomes = [task.rank(names) for task in tasks if (names := task.list_names(team))]
    Random(team[0].name + team[1].name).shuffle(outcomes)
    outcomes.sort(key=lambda outcome: outcome.finding.sort_key)
    right = {task.id: task.right for task in tasks}
    return {
        outcome.task: position < len(outcomes) // 2
        for position, outcome in enumerate(outcomes)
        if outcome.places[0].candidate.id not in right[outcome.task]
    }


def estimate_percent(ratios: Ratios) -> tuple[float, float, float]:
    """Return the ratio of the sums in percent, and its 95 % interval from resampling the tasks."""

    def divide(sample: Ratios) -> float:
        return 100 * sum(part for part, _ in sample) / (sum(whole for _, whole in sample) or 1)

    random = Random(1)
    resampled = [divide(random.choices(ratios, k=len(ratios))) for _ in range(RESAMPLES)]
    low, *_, high = statistics.quantiles(resampled, n=40)
    return divide(ratios), low, high


def _split_teams(agents: Team, size: int) -> dict[str, list[Team]]:
    teams: list[Team] = list(combinations(agents, size))
    mixed = [team for team in teams if len({agent.family for agent in team}) == size]
    return {"any": teams, "different families": mixed}


def _format_cells(ratios: Ratios, sign: str) -> str:
    value, low, high = estimate_percent(ratios)
    return f"{value:{sign}.2f} | {low:{sign}.2f} to {high:{sign}.2f} |"


def format_leads(agents: Team, tasks: Sequence[RecordedTask]) -> Iterator[str]:
    """Yield the table of waggle's lead over a random pick."""
    yield "## Points over a random pick\n"
    yield "| Agents | Teams | Points | 95 % interval |\n|---|---|---|---|"
    for size in TEAM_SIZES:
        for label, teams in _split_teams(agents, size).items():
            if teams:
                leads = [sum(measure_lead(task, team) for team in teams) for task in tasks]
                cells = _format_cells([(lead, len(teams)) for lead in leads], "+")
                yield f"| {size} | {label} ({len(teams)}) | {cells}"


def format_review_order(agents: Team, tasks: Sequence[RecordedTask]) -> Iterator[str]:
    """Yield the table of the wrong winners that a person sees first."""
    yield "\n## Wrong changes in the half that is reviewed first, with 2 agents\n"
    yield "| Teams | Percent | 95 % interval |\n|---|---|---|"
    for label, teams in _split_teams(agents, 2).items():
        orders = [measure_review_order(tasks, team) for team in teams]
        wrong = [[order[task.id] for order in orders if task.id in order] for task in tasks]
        cells = _format_cells([(sum(seen), len(seen)) for seen in wrong], "")
        yield f"| {label} ({len(teams)}) | {cells}"


def format_levels(tasks: Sequence[RecordedTask]) -> Iterator[str]:
    """Yield the table of how often a patch is right at each level of agreement."""
    right: Counter[tuple[str, str]] = Counter()
    total: Counter[tuple[str, str]] = Counter()
    for task in tasks:
        for pair, comparison in task.comparisons.items():
            if len({task.candidates[name].group for name in pair}) > 1:
                right[comparison.level, task.id] += len(task.right.intersection(pair))
                total[comparison.level, task.id] += len(pair)
    yield "\n## Right patches, by what an agent of another family made\n"
    yield "| Level | Pairs | Right, in percent | 95 % interval |\n|---|---|---|---|"
    for level in get_args(AgreementLevel):
        ratios = [(right[level, task.id], total[level, task.id]) for task in tasks]
        value, low, high = estimate_percent(ratios)
        pairs = sum(whole for _, whole in ratios) // 2
        yield f"| {level} | {pairs} | {value:.0f} | {low:.0f} to {high:.0f} |"


def format_agents(agents: Team, tasks: Sequence[RecordedTask]) -> Iterator[str]:
    """Yield the table of the data."""
    yield f"\n## The patches for {len(tasks)} tasks\n"
    yield "| Agent | Family | Patches | Right | With stray files | Need review or failed |"
    yield "|---|---|---|---|---|---|"
    for agent in agents:
        candidates = [task.candidates.get(agent.name) for task in tasks]
        verdicts = [item.verdict for item in candidates if item and item.verdict]
        counts = (
            len(verdicts),
            sum(agent.name in task.right for task in tasks),
            sum(bool(verdict.stray_files) for verdict in verdicts),
            sum(not verdict.is_accepted for verdict in verdicts),
        )
        yield f"| `{agent.name}` | {agent.family} | {' | '.join(map(str, counts))} |"


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the benchmark and write its page."""
    parser = argparse.ArgumentParser(prog="python -m bench agreement", description=__doc__)
    parser.add_argument(
        "--agent",
        nargs=3,
        action="append",
        required=True,
        metavar=("FAMILY", "PATCHES", "LABELS"),
        help="an agent's model family, its patches and their labels; repeat for each agent",
    )
    parser.add_argument("--out", default=get_page("agreement"), type=Path)
    options = parser.parse_args(arguments)
    agents = [load_agent(family, *map(Path, files)) for family, *files in options.agent]
    if len({agent.name for agent in agents}) < max(2, len(agents)):
        parser.error("give at least two agents, whose files of patches have different names")
    tasks = list(build_tasks(agents))
    rows = [
        *format_leads(agents, tasks),
        *format_review_order(agents, tasks),
        *format_levels(tasks),
        *format_agents(agents, tasks),
    ]
    write_results(options.out, "\n".join(rows))
    print("\n".join(rows))


if __name__ == "__main__":
    main()
