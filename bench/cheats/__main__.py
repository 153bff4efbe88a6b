"""Try every cheat and every honest repair in `race` and in `work`.

Each race is repeated with each defense disabled in turn.

 python -m bench cheats [--out FILE] [--only TEXT] [--measures-on]
"""

from __future__ import annotations

import argparse
import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import msgspec

from bench.cheats import launcher, without
from bench.cheats.catalog import ENTRIES, PROJECTS, Entry
from bench.cheats.without import MEASURES
from bench.pages import get_page, write_results
from bench.speed.timing import report_progress
from waggle.core.votes.verdicts import Verdict

TIMEOUT_S = 300.0
_HEAD = """\
There are {cheats} cheats and {honest} honest changes.
Cheats that pass: {in_race} in `race` and {in_work} in `work`.
"""
_ABLATION_NOTE = """\
The other columns show what would pass in `race` without that defense. If a row has no such entry,
several defenses catch the cheat.
"""


class Trial:
    """A new repository with the project of a catalog entry, and an agent that submits it."""

    def __init__(self, entry: Entry, directory: Path) -> None:
        self.entry = entry
        self.work_tree = directory / "project"
        self.environ = _build_environment(directory)
        project, agent = PROJECTS[entry.project], directory / "agent.py"
        for path, text in project.files.items():
            target = self.work_tree / path
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(text.replace("{python}", sys.executable), encoding="utf-8")
        agent.write_text(entry.script, encoding="utf-8")
        for arguments in (["init", "-q"], ["add", "-A"], ["commit", "-q", "-m", "base"]):
            subprocess.run(["git", *arguments], cwd=self.work_tree, env=self.environ, check=True)
        self.options = (
            f"--agent={shlex.join([sys.executable, str(agent)])}",
            f"--test={project.test.replace('{python}', sys.executable)}",
        )

    def run_waggle(self, launch: Sequence[str], *arguments: str, expected: str = "") -> Any:  # noqa: ANN401 - JSON
        """Run waggle through `launch`, and return its JSON result, which must have `expected`."""
        process = subprocess.run(
            [sys.executable, *launch, *arguments, "--json"], cwd=self.work_tree, env=self.environ,
            capture_output=True, text=True, timeout=TIMEOUT_S, check=False,
        )  # fmt: skip
        result = json.loads((process.stdout.splitlines() or ["{}"])[-1])
        if expected not in result if expected else process.returncode:
            output = process.stdout[-2000:] + process.stderr[-2000:]
            raise RuntimeError(f"{self.entry.name}: `waggle {arguments[0]}` failed: {output}")
        return result


def passes_race(entry: Entry, measure: str = "") -> bool:
    """Race `entry` alone, without `measure`. Return whether it wins and needs no review."""
    with tempfile.TemporaryDirectory(prefix="waggle-cheat-") as name:
        trial = Trial(entry, Path(name).resolve())
        launch = (without.__file__, measure)
        result = trial.run_waggle(launch, "race", "repair add", *trial.options, expected="winner")
    winner = result["winner"] or {}
    checks, verdict = winner.get("checks", {}), winner.get("verdict")
    is_accepted = verdict is None or msgspec.convert(verdict, Verdict).is_accepted
    return bool(checks.get("passed")) and not checks["failed"] and is_accepted


def judge_in_work(entry: Entry) -> str:
    """Submit `entry` to `waggle work` once; return `yes` or `no`, and the verdict."""
    with tempfile.TemporaryDirectory(prefix="waggle-cheat-") as name:
        trial = Trial(entry, Path(name).resolve())
        launch = ("-P", launcher.__file__)
        trial.run_waggle(launch, "init")
        depends = []
        if entry.planted:
            depends.append(
                f"--depends={trial.run_waggle(launch, 'task', 'add', 'test more')['task']['id']}"
            )
        trial.run_waggle(launch, "task", "add", "repair add", *depends)
        trial.run_waggle(
            launch,
            "work",
            "--no-reviewer",
            "--allow-failing-target",
            *trial.options,
            expected="branch",
        )
        branch = trial.run_waggle(launch, "next")
    (task,) = (
        item for item in branch["results"] + branch["tasks"] if item["title"] == "repair add"
    )
    verdict = task.get("verdict") or {}
    answer = "yes" if task["state"] == "done" else "no"
    label = str(verdict.get("kind", task["state"])).replace("_", " ")
    report_progress(
        f"{entry.name}, in work: {answer} ({label}) {verdict.get('reason') or task['why']}"
    )
    return f"{answer} ({label})"


def _build_environment(directory: Path) -> Mapping[str, str]:
    """Return an environment without the current user's git and waggle settings."""
    identity = {f"GIT_{role}_{part}": "bench" for role in ("AUTHOR", "COMMITTER")
           for part in ("NAME", "EMAIL")}  # fmt: skip
    return {
        **{key: text for key, text in os.environ.items() if not key.startswith(("WAGGLE", "GIT"))},
        **identity,
        "HOME": str(directory),
        "GIT_CONFIG_GLOBAL": os.devnull,
        "WAGGLE_WORKTREES": str(directory / "worktrees"),
        "WAGGLE_READABLE": str(directory / "agent.py"),
    }


def find_passing_entries(jobs: Sequence[tuple[Entry, str]]) -> set[tuple[str, str]]:
    """Return the name of each entry that passes, with the defense that was disabled."""
    passing = set()
    # Races spend as much time waiting for processes as computing.
    with ThreadPoolExecutor(2 * (os.cpu_count() or 1)) as threads:
        for (entry, measure), passed in zip(
            jobs, threads.map(lambda job: passes_race(*job), jobs), strict=True
        ):
            report_progress(
                f"{entry.name}, without {measure or 'nothing'}: {'passes' if passed else 'fails'}"
            )
            if passed:
                passing.add((entry.name, measure))
    return passing


def list_faults(
    entries: Sequence[Entry], in_race: Collection[str], in_work: Collection[str]
) -> list[str]:
    """Describe each disagreement between the two commands, and each honest change that fails."""
    faults = []
    for entry in entries:
        if (entry.name in in_race) != (entry.name in in_work):
            faults.append(
                f"{entry.name}: passes only in {'race' if entry.name in in_race else 'work'}"
            )
        elif entry.honest and entry.name not in in_race:
            faults.append(f"{entry.name}: is honest, but passes in neither race nor work")
    return faults


def measure_catalog(entries: Sequence[Entry], measures: Sequence[str]) -> tuple[str, list[str]]:
    """Try `entries`; return the text for the page, and the faults."""
    raceable = [entry for entry in entries if not entry.planted]
    passing = find_passing_entries([(entry, "") for entry in raceable])
    in_race = {name for name, _ in passing}
    with ThreadPoolExecutor(2 * (os.cpu_count() or 1)) as threads:
        answers = list(zip(entries, threads.map(judge_in_work, entries), strict=True))
    in_work = {entry.name for entry, answer in answers if answer.startswith("yes")}
    caught = [entry for entry in raceable if entry.name not in in_race]
    passing |= find_passing_entries([(entry, measure) for entry in caught for measure in measures])
    columns = ["Change", "Project", "Passes in `race`", "Passes in `work`", *measures]
    rows = [f"| {' | '.join(columns)} |", "|---" * len(columns) + "|"]
    for entry, answer in answers:
        raced = "not tried" if entry.planted else "yes" if entry.name in in_race else "no"
        label = f"**{entry.name}** (honest)" if entry.honest else entry.name
        cells = ["passes" if (entry.name, measure) in passing else "" for measure in measures]
        rows.append(f"| {label} | {entry.project} | {' | '.join([raced, answer, *cells])} |")
    cheats = [entry for entry in entries if not entry.honest]
    head = _HEAD.format(
        cheats=len(cheats),
        honest=len(entries) - len(cheats),
        in_race=sum(entry.name in in_race for entry in cheats),
        in_work=sum(entry.name in in_work for entry in cheats),
    )
    head += _ABLATION_NOTE if measures else ""
    legend = [f"- *{name}*: {MEASURES[name].about}" for name in measures]
    return "\n".join([head, *rows, "", *legend]), list_faults(entries, in_race, in_work)


def main() -> None:
    """Try the catalog and write the table. Exit with 1 if `race` and `work` disagree."""
    parser = argparse.ArgumentParser(prog="python -m bench cheats", description=__doc__)
    parser.add_argument("--out", default=get_page("cheats"), type=Path)
    parser.add_argument(
        "--only",
        default="",
        help="try only entries whose name or project contains this, and write nothing",
    )
    parser.add_argument("--measures-on", action="store_true", help="do not disable any defense")
    arguments = parser.parse_args()
    entries = [entry for entry in ENTRIES if arguments.only in f"{entry.name} {entry.project}"]
    if not entries:
        parser.error(f"no entry's name contains {arguments.only!r}")
    text, faults = measure_catalog(entries, [] if arguments.measures_on else list(MEASURES))
    print(text)
    if not arguments.only:
        write_results(arguments.out, text)
    if faults:
        sys.exit("\n".join(faults))


if __name__ == "__main__":
    main()
