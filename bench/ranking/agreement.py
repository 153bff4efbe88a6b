"""Rank recorded patches with waggle's default rule, and write the agreement benchmark.

  python -m bench agreement --agent FAMILY PATCHES LABELS [--agent ...] [--out FILE]
      [--reviewer AGENT TASKS REPLIES]

bench/ranking/agreement.md describes the method, and reviewer.md that of a run with a reviewer.
"""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import combinations
from pathlib import Path
from random import Random
from typing import get_args

from bench.pages import get_page, write_results
from bench.ranking import reviewer
from bench.ranking.recorded_patches import load_agent, load_task_texts
from bench.ranking.recorded_tasks import (
    Ratios,
    RecordedTask,
    Team,
    build_tasks,
    estimate_percent,
    list_leaders,
)
from waggle.core.votes.comparisons import AgreementLevel

TEAM_SIZES = (2, 3, 5)


def measure_lead(task: RecordedTask, team: Team) -> float:
    """Return the chance that waggle's winner is right, minus that of a random candidate."""
    names = task.list_names(team)
    right_count = len(task.right.intersection(names))
    if right_count in {0, len(names)}:
        return 0
    leaders = list_leaders(task.rank(names))
    return len(task.right.intersection(leaders)) / len(leaders) - right_count / len(names)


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
    parser.add_argument(
        "--reviewer",
        nargs=3,
        metavar=("AGENT", "TASKS", "REPLIES"),
        help="an agent to ask about a sample, the tasks' texts, and a file for its replies",
    )
    parser.add_argument("--out", type=Path)
    options = parser.parse_args(arguments)
    agents = [load_agent(family, *map(Path, files)) for family, *files in options.agent]
    if len({agent.name for agent in agents}) < max(2, len(agents)):
        parser.error("give at least two agents, whose files of patches have different names")
    tasks = list(build_tasks(agents))
    page = get_page("agreement")
    if options.reviewer:
        spec, texts, replies = options.reviewer
        page = page.with_name("reviewer.md")
        rows = reviewer.measure_reviewer(
            agents, tasks, load_task_texts(Path(texts)), spec, Path(replies)
        )
    else:
        rows = [
            *format_leads(agents, tasks),
            *format_review_order(agents, tasks),
            *format_levels(tasks),
            *format_agents(agents, tasks),
        ]
    write_results(options.out or page, "\n".join(rows))
    print("\n".join(rows))


if __name__ == "__main__":
    main()
