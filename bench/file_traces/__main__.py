"""Replay seeded editing traces against shared files, git's union merge and a CRDT. Needs Linux.

Exits with 1 if waggle misses a goal. Only a run with all seeds and systems updates the page.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from bench.file_traces.replay import Counts
from bench.file_traces.report import SYSTEM_TITLES, find_missed_goals, format_results
from bench.pages import ROOT, get_page, write_results
from bench.speed.timing import report_progress

SYSTEMS = ("stamp", "plain", "union", "crdt")
SEED_SETS: Mapping[str, Sequence[int]] = {
    "Seeds 0 to 5": range(6),
    "Seeds 100 to 102": range(100, 103),
}
CRDT_REQUIREMENT = "pycrdt==0.14.13"


def install_crdt(directory: Path) -> Path:
    """Install the pinned library below `directory`, once, and return the path to import it from."""
    target = directory / f"{CRDT_REQUIREMENT.replace('==', '-')}-{sys.implementation.cache_tag}"
    marker = target / "installed"
    if not marker.exists():
        report_progress(f"Installing {CRDT_REQUIREMENT} in {target}...")
        pip = (sys.executable, "-m", "pip", "install", "--quiet", "--upgrade")
        subprocess.run((*pip, "--target", str(target), CRDT_REQUIREMENT), check=True)
        marker.touch()
    return target


def measure_system(
    system: str, seeds: Sequence[int], options: argparse.Namespace
) -> dict[str, Counts]:
    """Replay all workloads on `system` in another process, and return the counts of each."""
    report_progress(f"{SYSTEM_TITLES[system]}, seeds {', '.join(map(str, seeds))}...")
    environ = dict(os.environ)
    if system == "crdt":
        environ["PYTHONPATH"] = str(install_crdt(options.install.absolute()))
    argv = (sys.executable, "-m", "bench.file_traces.measure", system, *map(str, seeds))
    output = subprocess.check_output(argv, cwd=ROOT, env=environ)
    return msgspec.json.decode(output, type=dict[str, Counts])


def parse_options() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(prog="python -m bench file-traces", description=__doc__)
    parser.add_argument("--seeds", type=int, nargs="+", metavar="N", help="replay only these")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, help="measure only these")
    parser.add_argument(
        "--install",
        type=Path,
        metavar="DIR",
        default=Path.home() / ".cache" / "waggle-crdt",
        help="where to install the CRDT library",
    )
    return parser.parse_args()


def main() -> None:
    """Run the benchmark, print its tables, and exit with an error if a goal is missed."""
    options = parse_options()
    systems = options.systems or SYSTEMS
    seed_sets = SEED_SETS
    if options.seeds:
        seed_sets = {f"Seeds {', '.join(map(str, options.seeds))}": options.seeds}
    sections = []
    missed_goals: list[str] = []
    for title, seeds in seed_sets.items():
        results = {system: measure_system(system, seeds, options) for system in systems}
        sections.append(f"### {title}\n\n{format_results(results)}")
        print(f"{sections[-1]}\n", flush=True)
        missed_goals += [f"{title}. {goal}" for goal in find_missed_goals(results)]
    if not (options.seeds or options.systems):
        write_results(get_page("file-traces"), "\n\n".join(sections))
    if missed_goals:
        sys.exit("\n".join(missed_goals))


if __name__ == "__main__":
    main()
