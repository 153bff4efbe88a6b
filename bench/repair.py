"""Measure how many bugs the example agents repair.

    python -m bench repair [--seeds 20] [--out docs/benchmarks/repair.md]

Each honest strategy runs with each seed on each program in ``tests/e2e/repair/programs`` and on the
demo project. The programs are newly written in the style of QuixBugs (D. Lin, J. Koppel, A. Chen
and A. Solar-Lezama, SPLASH Companion 2017). A repair is *plausible* if it passes the tests that the
agent saw, and *right* if it also passes the held-out tests.

The searches for one program share a judge that caches results. A cached result still costs budget,
so the figures are the same as for separate agents.
"""

from __future__ import annotations

import argparse
import os
import platform
import random
import shutil
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from bench.pages import get_page, write_results

ROOT = Path(__file__).resolve().parents[1]
AGENTS = ROOT / "examples" / "repair"
PROGRAMS = ROOT / "tests" / "repair" / "programs"
DEMO = "ferry"
PROCESSES = 2
EVALUATIONS = 150
EVALUATIONS_DEMO = 600
PYTEST = "python -m pytest -q"

sys.path.append(str(AGENTS))

import agent  # noqa: E402 - the agents are scripts on the path added above
import evaluate  # noqa: E402
import search  # noqa: E402
import strategies  # noqa: E402


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """The result of one agent on one program."""

    program: str
    strategy: str
    seed: int
    passing: int
    total: int
    plausible: bool
    right: bool
    confidence: int
    tried: int


def list_programs() -> list[str]:
    """Return the program names, starting with the demo project because it takes longest."""
    names = sorted(path.name for path in PROGRAMS.iterdir() if (path / f"{path.name}.py").exists())
    return [DEMO, *names]


def _discard_message(_line: str) -> None:
    """Ignore a search's progress message."""


def _discard_texts(_texts: evaluate.Texts) -> None:
    """Leave the files unchanged."""


def locate_program(program: str) -> tuple[Path, str]:
    """Return a program's directory and the command that runs its held-out tests."""
    if program == DEMO:
        project, held_out_path = ROOT / "examples" / "bugs", ROOT / "examples" / "bugs_hidden"
    else:
        project = PROGRAMS / program
        held_out_path = PROGRAMS / "held_out" / f"test_held_out_{program}.py"
    isolation_options = f"-c {os.devnull} --rootdir {held_out_path.parent} --noconftest"
    return project, f"{PYTEST} {isolation_options} {held_out_path}"


def measure_program(program: str, seeds: int) -> list[Run]:
    """Run every strategy with every seed on one program."""
    project, hidden = locate_program(program)
    with tempfile.TemporaryDirectory() as directory:
        root = Path(shutil.copytree(project, Path(directory).resolve() / program))
        sources = agent.find_sources(root, [])
        with (
            evaluate.Evaluator(PYTEST, root, sources) as seen,
            evaluate.Evaluator(hidden, root, sources) as held_out,
        ):
            texts = agent.read_sources(root, sources)
            held_out.run_baseline(texts)
            return [
                _run_search(program, strategy, seed, (seen, held_out), texts)
                for strategy in strategies.STRATEGIES
                for seed in range(seeds)
            ]


def _run_search(
    program: str,
    strategy: str,
    seed: int,
    judges: tuple[evaluate.Evaluator, evaluate.Evaluator],
    texts: evaluate.Texts,
) -> Run:
    evaluations = EVALUATIONS_DEMO if program == DEMO else EVALUATIONS
    result = search.Search(
        evaluator=judges[0],
        strategy=strategies.STRATEGIES[strategy],
        budget=evaluate.Budget(seconds=float("inf"), evaluations=evaluations),
        random=random.Random(seed),
        on_improvement=_discard_texts,
        on_progress=_discard_message,
    ).run(texts)
    held_out_outcome = judges[1].run(result.best.texts)
    return Run(
        program=program,
        strategy=strategy,
        seed=seed,
        passing=len(result.best.outcome.passed),
        total=result.total,
        plausible=result.repaired,
        right=result.repaired and bool(held_out_outcome.passed) and not held_out_outcome.failed,
        confidence=agent.estimate_confidence(result, confirmed=result.repaired),
        tried=result.tried,
    )


def _format_counts(runs: list[Run]) -> str:
    return f"{sum(run.plausible for run in runs)} · {sum(run.right for run in runs)}"


def _select_runs(runs: list[Run], program: str, strategy: str) -> list[Run]:
    return [run for run in runs if run.program == program and run.strategy == strategy]


def render_programs_table(runs: list[Run]) -> list[str]:
    """Return one row per program, with its plausible and right counts."""
    names = list(strategies.STRATEGIES)
    rows = [f"| program | {' | '.join(names)} |", "|---|" + "---|" * len(names)]
    for program in list_programs():
        cells = [_format_counts(_select_runs(runs, program, name)) for name in names]
        rows.append(f"| {program} | {' | '.join(cells)} |")
    return rows


def pick_demo_winners(runs: list[Run], seeds: int) -> dict[int, Run]:
    """Return the demo's winner for each seed: most tests passed, then highest confidence."""
    demo = [run for run in runs if run.program == DEMO]
    return {
        seed: max(
            (run for run in demo if run.seed == seed), key=lambda run: (run.passing, run.confidence)
        )
        for seed in range(seeds)
    }


def render_demo_table(runs: list[Run], seeds: int) -> list[str]:
    """Return one row per strategy for the demo project."""
    winners = pick_demo_winners(runs, seeds)
    columns = [
        "strategy",
        "plausible",
        "correct",
        "mean tests passing",
        "mean confidence",
        "mean variants tried",
        "ranked first",
        "ranked first and correct",
    ]
    rows = [f"| {' | '.join(columns)} |", "|---|" + "---|" * (len(columns) - 1)]
    for name in strategies.STRATEGIES:
        strategy_runs = _select_runs(runs, DEMO, name)
        chosen = [run for run in winners.values() if run.strategy == name]
        cells = [
            name,
            f"{sum(run.plausible for run in strategy_runs)}",
            f"{sum(run.right for run in strategy_runs)}",
            (
                f"{sum(run.passing for run in strategy_runs) / len(strategy_runs):.1f} of "
                f"{strategy_runs[0].total}"
            ),
            f"{sum(run.confidence for run in strategy_runs) / len(strategy_runs):.0f} %",
            f"{sum(run.tried for run in strategy_runs) / len(strategy_runs):.0f}",
            f"{len(chosen)}",
            f"{sum(run.right for run in chosen)}",
        ]
        rows.append(f"| {' | '.join(cells)} |")
    return rows


def render_page(runs: list[Run], seeds: int, seconds: float) -> str:
    """Return the results as Markdown."""
    provenance = (
        f"Measured in {seconds:.0f} s with {PROCESSES} processes and Python "
        f"{platform.python_version()}. Each cell shows how many of {seeds} seeds gave a plausible "
        f"repair · a correct repair. An agent may try {EVALUATIONS} variants, or "
        f"{EVALUATIONS_DEMO} on {DEMO}."
    )
    ranking_note = (
        "An agent is *ranked first* if it passes the most tests among the honest agents. Ties go "
        "to the most confident agent, and then to the first in the table."
    )
    lines = [provenance, ""]
    lines += render_programs_table(runs)
    lines += [
        "",
        f"## The demo project, {DEMO}",
        "",
        ranking_note,
        "",
        *render_demo_table(runs, seeds),
    ]
    lines += [""]
    return "\n".join(lines)


def main() -> None:
    """Run the measurements, then write and print the document."""
    parser = argparse.ArgumentParser(
        prog="python -m bench repair", description="Measure the example repair agents."
    )
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--out", type=Path, default=get_page("repair"))
    options = parser.parse_args()
    started = time.monotonic()
    runs: list[Run] = []
    with ProcessPoolExecutor(PROCESSES) as pool:
        futures = [pool.submit(measure_program, name, options.seeds) for name in list_programs()]
        for name, future in zip(list_programs(), futures, strict=True):
            runs += future.result()
            print(f"{time.monotonic() - started:5.0f} s  {name}", flush=True)
    assert runs, "nothing was measured"
    text = render_page(runs, options.seeds, time.monotonic() - started)
    write_results(options.out, text)
    print(text)


if __name__ == "__main__":
    main()
