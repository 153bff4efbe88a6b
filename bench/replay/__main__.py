"""Replay the commits of a local clone through `waggle work`; see bench/replay/README.md.

Exits with 0 if every correct commit landed, the tree equals upstream's and no spoiled commit was
accepted; with 1 if not; and with 2 if nothing could be measured.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
from pathlib import Path
from typing import get_args

import msgspec

from bench.replay.history import BenchmarkError, DependencyMode, read_commits
from bench.replay.replaying import replay_queue
from bench.replay.results import ProjectResult
from bench.replay.scratch import Settings
from bench.replay.spoil import judge_spoiled_commits
from bench.replay.table import format_report
from bench.speed import machine_info
from bench.speed.timing import report_progress


def build_parser() -> argparse.ArgumentParser:
    """Return the command-line parser."""
    parser = argparse.ArgumentParser(prog="python -m bench replay", description=__doc__)
    add = parser.add_argument
    add("clone", type=Path, metavar="CLONE", help="a local git repository; it is only read")
    add("range", metavar="RANGE", help="the commits to replay, as BASE..TIP")
    add("--test", required=True, metavar="CMD", help="the project's test command")
    add("--setup", metavar="CMD", help="the command that installs its dependencies")
    add("--deps", choices=get_args(DependencyMode), default="lines", help="what tasks declare")
    add("--jobs", type=int, default=3, metavar="N", help="concurrent agents (default: 3)")
    add("--sign", action="store_true", help="sign with a scratch key and verify what lands")
    add("--spoil", action="store_true", help="judge spoiled variants instead of the real commits")
    add("--spoil-limit", type=int, metavar="N", help="add bugs to N commits only; implies --spoil")
    add("--readable", action="append", default=[], metavar="PATH", help="passed to `waggle work`")
    add("--timeout", type=float, default=3600, metavar="S", help="limit for each waggle command")
    add("--name", help="the project's name in the tables (default: the clone's)")
    add("--keep", type=Path, metavar="DIR", help="work in this new directory and keep it")
    add("--json", type=Path, metavar="FILE", help="write the result for bench.replay.table")
    return parser


def measure_project(arguments: argparse.Namespace, directory: Path) -> ProjectResult:
    """Run the replay that `arguments` describe in `directory`."""
    settings = Settings(
        clone=arguments.clone.resolve(),
        test=arguments.test,
        setup=arguments.setup,
        jobs=arguments.jobs,
        readable=[os.path.abspath(path) for path in arguments.readable],
        timeout_s=arguments.timeout,
    )
    commits = read_commits(settings.clone, arguments.range)
    machine = machine_info.format_machine_info(directory, os.getloadavg()[0])
    queue = spoiled = None
    if arguments.spoil or arguments.spoil_limit is not None:
        spoiled = judge_spoiled_commits(settings, commits, directory, arguments.spoil_limit)
    else:
        queue = replay_queue(settings, commits, directory, arguments.deps, sign=arguments.sign)
        for commit, result in zip(commits, queue.commits, strict=True):
            report_progress(
                f"{commit.id[:8]} {result.outcome:12} starts={result.starts} "
                f"{commit.subject[:40]!r} {result.verdict}: {result.reason}"
            )
        for error in queue.errors:
            report_progress(f"error: {error}")
    return ProjectResult(
        name=arguments.name or settings.clone.name,
        range=f"{commits[0].parent[:8]}..{commits[-1].id[:8]}",
        machine=machine,
        queue=queue,
        spoiled=spoiled,
    )


def is_success(result: ProjectResult) -> bool:
    """Return whether all real commits landed correctly, or no spoiled one would."""
    if queue := result.queue:
        faults = (queue.count("lost"), queue.differing_files, queue.errors, queue.signed is False)
        return not any(faults)
    return not any(variant.is_accepted for variant in result.spoiled or ())


def main() -> int:
    """Measure, print the tables and return the exit status."""
    parser = build_parser()
    arguments = parser.parse_args()
    try:
        if arguments.json:
            arguments.json.parent.mkdir(parents=True, exist_ok=True)
        if arguments.keep:
            arguments.keep.mkdir(parents=True)
            result = measure_project(arguments, arguments.keep.resolve())
        else:
            with tempfile.TemporaryDirectory(prefix="replay-", ignore_cleanup_errors=True) as name:
                result = measure_project(arguments, Path(name).resolve())
    except (BenchmarkError, OSError) as error:
        parser.exit(2, f"Nothing was measured: {error}\n")
    if arguments.json:
        arguments.json.write_bytes(msgspec.json.format(msgspec.json.encode(result)))
    print(format_report([result]))
    if result.spoiled == []:
        parser.exit(2, "Nothing was measured: no commit could be spoiled. Choose another range.\n")
    return 0 if is_success(result) else 1


if __name__ == "__main__":
    sys.exit(main())
