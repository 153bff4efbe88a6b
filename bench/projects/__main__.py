"""Run a race in public projects that waggle has never seen.

     python -m bench projects [NAME ...]

The projects are fetched and prepared in the user's cache, or in the directory that
WAGGLE_BENCH_PROJECTS names, and reused on later runs. Without names, it also measures the overhead
and writes bench/projects/README.md. With names, it prints their rows and writes nothing.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from bench.pages import get_page, write_results
from bench.projects import overhead
from bench.projects.prepare import ensure_prepared
from bench.projects.projects import get_cache_dir, load_projects
from bench.projects.run_race import RaceResult, race_in_project
from bench.speed import fixtures, machine_info

OUT = get_page("projects")
_HEAD = ("project", "version", "from", "kind", "detected test command", "won", "seconds")


def format_table(results: Sequence[RaceResult]) -> list[str]:
    """Return a row for each project, and waggle's output for races that ended unexpectedly."""
    rows = [f"| {' | '.join(_HEAD)} |", "|---" * len(_HEAD) + "|"]
    for result in results:
        project = result.project
        cells = (
            project.name,
            project.version,
            project.registry,
            project.kind,
            f"`{result.tests}`" if result.tests else "-",
            result.winner or "none",
            f"{result.seconds:.1f}",
        )
        rows.append(f"| {' | '.join(cells)} |")
    for result in results:
        if not result.is_as_expected:
            lacks = f" (without {result.project.lacks})" if result.project.lacks else ""
            rows += ["", f"{result.project.name}{lacks}:", "", "```text", result.output, "```"]
    return rows


def format_summary(results: Sequence[RaceResult]) -> str:
    """Return how many races ended as expected, and which did not."""
    wrong = [result.project.name for result in results if not result.is_as_expected]
    sentence = f"{len(results) - len(wrong)} of {len(results)} races ended as expected"
    return f"{sentence}; these did not: {', '.join(wrong)}." if wrong else f"{sentence}."


def main() -> None:
    """Prepare all projects, then race in each in turn."""
    projects = load_projects()
    parser = argparse.ArgumentParser(prog="python -m bench projects")
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"any of: {', '.join(projects)}")
    names = parser.parse_args().names
    if unknown := set(names) - set(projects):
        parser.error(f"unknown project: {', '.join(sorted(unknown))}")
    began, load_before = time.monotonic(), os.getloadavg()[0]
    get_cache_dir().mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=get_cache_dir()) as directory:
        work = Path(directory)
        fixtures.isolate_environment(work)
        chosen = [projects[name] for name in names or projects]
        for project in chosen:
            ensure_prepared(project)
        results = [race_in_project(project) for project in chosen]
        text = [format_summary(results), "", *format_table(results)]
        if not names:
            section = overhead.measure_overhead(work)
            method = f"Measured in {time.monotonic() - began:.0f} s."
            machine = machine_info.format_machine_info(work, load_before)
            head = [method, "", *machine, ""]
            text = [*head, *text, "", *section]
            write_results(OUT, "\n".join(text).replace(str(Path.home()), "~"))
    print("\n".join(text))
    sys.exit(not all(result.is_as_expected for result in results))


if __name__ == "__main__":
    main()
