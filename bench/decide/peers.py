"""The CPU time of a linked step in waggle, DBOS and LangGraph."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from bench.decide import workload
from bench.decide.processes import create_project, run_chain
from bench.decide.tables import divide_rounds, format_table
from bench.speed.timing import Samples, report_progress

REQUIREMENTS = (
    "dbos==3.9.0",
    "langchain-core==1.9.7",
    "langgraph==1.3.6",
    "langgraph-checkpoint==4.4.2",
    "langgraph-checkpoint-sqlite==3.2.0",
    "openai==3.77.0",
    "SQLAlchemy==2.1.10",
)
SYSTEMS = ("waggle", "DBOS", "LangGraph")
RATIO_MAX_BY_PEER = {"DBOS": 0.8, "LangGraph": 1}


def install_peers(directory: Path, requirements: Sequence[str]) -> str:
    """Install the pinned peers in an environment in `directory`, once, and return its Python."""
    python = str(directory / "bin" / "python")
    marker = directory / "installed"
    pins = "\n".join([sys.version, *requirements])
    if not marker.exists() or marker.read_text(encoding="utf-8") != pins:
        report_progress(f"Installing the peers in {directory}...")
        subprocess.run([sys.executable, "-m", "venv", str(directory)], check=True)
        subprocess.run([python, "-m", "pip", "install", "--quiet", *requirements], check=True)
        marker.write_text(pins, encoding="utf-8")
    return python


def measure_rounds(
    systems: tuple[str, ...], measure_chain: Callable[[str, int], float], steps: int, repeats: int
) -> tuple[dict[str, Samples], dict[str, Samples]]:
    """Return each system's CPU time for a step, and for its start-up with the first step."""
    for system in systems:
        measure_chain(system, 1)  # compiles the bytecode, which would inflate the first baseline
    start_s: dict[str, list[float]] = {system: [] for system in systems}
    step_s: dict[str, list[float]] = {system: [] for system in systems}
    for number in range(repeats):
        report_progress(f"Round {number + 1} of {repeats}...")
        first = number % len(systems)
        for system in systems[first:] + systems[:first]:
            baseline = measure_chain(system, 1)
            start_s[system].append(baseline)
            step_s[system].append((measure_chain(system, 1 + steps) - baseline) / steps)
    costs = {system: Samples(tuple(step_s[system])) for system in systems}
    starts = {system: Samples(tuple(start_s[system])) for system in systems}
    return costs, starts


def describe_rounds(steps: int, repeats: int) -> str:
    """Return the sentences that introduce the results of `measure_rounds`."""
    _, samples = workload.compute_expected_outcome(1 + steps)
    return (
        f"Medians and ranges of {repeats} rounds of {steps:,} steps, with "
        f"{samples / (1 + steps):.1f} samples a step. Versions: {', '.join(REQUIREMENTS)}."
    )


def measure_peers(work_dir: Path, install_dir: Path, steps: int, repeats: int) -> str:
    """Compare chains of `steps` steps in `repeats` rounds, and return the tables."""
    pythons = dict.fromkeys(SYSTEMS, install_peers(install_dir, REQUIREMENTS))
    pythons["waggle"] = sys.executable

    def measure_chain(system: str, length: int) -> float:
        return run_chain(system, create_project(work_dir), length, pythons[system]).total_cpu_s

    costs, starts = measure_rounds(SYSTEMS, measure_chain, steps, repeats)
    ratios = {system: divide_rounds(costs[system], costs["DBOS"]) for system in SYSTEMS}
    cost_rows = [(system, costs[system], ratios[system], starts[system]) for system in SYSTEMS]
    goal_rows = []
    for peer, ratio_max in RATIO_MAX_BY_PEER.items():
        ratio = divide_rounds(costs["waggle"], costs[peer])
        verdict = _format_verdict(ratio, ratio_max)
        goal_rows.append((f"waggle to {peer}", ratio, f"at most {ratio_max}", verdict))
    parts = [
        describe_rounds(steps, repeats),
        format_table(("System", "CPU of a step", "To DBOS", "Start-up and first step"), cost_rows),
        format_table(("Comparison", "Ratio", "Goal", "Met"), goal_rows),
    ]
    return "\n\n".join(parts)


def _format_verdict(ratio: Samples, ratio_max: float) -> str:
    if ratio.median <= 0:
        return "unknown: too few steps"
    return "yes" if ratio.median <= ratio_max else "no"
