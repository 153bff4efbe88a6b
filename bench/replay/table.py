"""Turn the replay benchmark's result files into the tables of bench/replay/README.md."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import get_args

import msgspec

from bench.pages import get_page, write_results
from bench.replay.results import (
    ProjectResult,
    QueueResult,
    SpoiledResult,
    SpoilKind,
    measure_suite_time,
)

SUMMARY_HEADER = ("criterion", "measured")
NOT_MEASURED = "not measured"
PURPOSES = ("base", "target", "old", "own", "selected", "probe", "mutated", "branch", "rerun")
VERDICTS = ("verified", "unverified", "no_code_change", "needs_review", "failed", "none")
Row = Sequence[object]
Replay = tuple[str, QueueResult]


def format_table(title: str, header: Row, rows: Iterable[Row]) -> str:
    """Return a Markdown table under a heading."""
    lines = [header, ["---"] * len(header), *rows]
    return f"### {title}\n\n" + "".join(f"| {' | '.join(map(str, line))} |\n" for line in lines)


def format_share(part: int, total: int) -> str:
    """Return `part` of `total`, with its percentage."""
    if not total:
        return NOT_MEASURED
    return f"{part} of {total} ({part / total:.1%})"


def _format_mean_time(queues: Sequence[QueueResult]) -> str:
    times = [measure_suite_time(queue.runs) for queue in queues]
    if not times or not all(times):
        return NOT_MEASURED
    candidates = sum(queue.candidates for queue in queues)
    mean = sum(sum(time.values()) for time in times if time) / (candidates or 1)
    return f"{mean:.2f}"


def _format_summary(queues: Sequence[QueueResult], spoiled: Sequence[SpoiledResult]) -> str:
    declared = [queue for queue in queues if queue.dependencies != "none"]
    undeclared = [queue for queue in queues if queue.dependencies == "none"]
    commits = sum(len(queue.commits) for queue in queues)
    lost = sum(queue.count("lost") for queue in queues)
    equal = sum(not queue.differing_files for queue in queues)
    approved = sum(queue.approved for queue in queues)
    starts = sum(queue.starts for queue in declared)
    wasted = sum(queue.wasted_starts for queue in declared)
    accepted = sum(result.is_accepted for result in spoiled)
    time_label = "test time per candidate in full suite runs, dependencies"
    rows = [
        ("correct commits that fail or never start", format_share(lost, commits)),
        ("tree equals upstream's after approving", format_share(equal, len(queues))),
        ("commits that need a person, with no reviewer", format_share(approved, commits)),
        ("wasted agent starts, dependencies declared", format_share(wasted, starts)),
        (f"{time_label} declared", _format_mean_time(declared)),
    ]
    if undeclared:
        rows.append((f"{time_label} not declared", _format_mean_time(undeclared)))
    rows.append(("sabotaged commits accepted without review", format_share(accepted, len(spoiled))))
    return format_table("Summary", SUMMARY_HEADER, rows)


def _format_outcomes(replays: Sequence[Replay]) -> str:
    header = (
        "replay", "commits", "landed unattended", "in review", "held behind a review",
        "failed or never started", "failing upstream (and dependents)", "wasted starts",
    )  # fmt: skip
    rows = [
        (
            name, len(queue.commits), queue.count("unattended"), queue.count("review"),
            queue.count("held"), queue.count("lost"),
            f"{queue.count('red_upstream')} ({queue.count('behind_red')})",
            f"{queue.wasted_starts} of {queue.starts}",
        )
        for name, queue in replays
    ]  # fmt: skip
    return format_table("After `waggle work`", header, rows)


def _format_landings(replays: Sequence[Replay]) -> str:
    header = (
        "replay", "rounds", "approved", "test runs by `approve` and `land`",
        "tree equals upstream's", "subjects kept", "signed", "errors", "seconds",
    )  # fmt: skip
    rows = [
        (
            name, queue.rounds, queue.approved,
            queue.runs_after_work if queue.runs else NOT_MEASURED,
            f"**no** ({len(queue.differing_files)} differ)" if queue.differing_files else "yes",
            f"{queue.messages_kept} of {queue.landed}",
            {None: "off", True: "yes", False: "**no**"}[queue.signed],
            len(queue.errors), round(queue.duration_s),
        )
        for name, queue in replays
    ]  # fmt: skip
    return format_table("After `waggle approve` and `waggle land`", header, rows)


def _format_verdicts(replays: Sequence[Replay]) -> str:
    counts = [(name, Counter(item.verdict for item in queue.commits)) for name, queue in replays]
    kinds = list(dict.fromkeys([*VERDICTS, *(kind for _, count in counts for kind in count)]))
    rows = [(name, *(count[kind] for kind in kinds)) for name, count in counts]
    return format_table("Verdicts", ["replay", *(kind.replace("_", " ") for kind in kinds)], rows)


def _format_times(replays: Sequence[Replay]) -> str:
    seen = (run.purpose for _, queue in replays for run in queue.runs)
    purposes = list(dict.fromkeys([*PURPOSES, *seen]))
    rows = []
    for name, queue in replays:
        if times := measure_suite_time(queue.runs):
            values = [*(times.get(purpose, 0) for purpose in purposes), sum(times.values())]
            cells = [f"{value / queue.candidates:.2f}" for value in (*values, len(queue.runs))]
            partial = sum(run.partial for run in queue.runs)
            rows.append((name, *cells, f"{len(queue.runs)} ({partial})"))
    header = ["replay", *purposes, "total", "runs per candidate", "runs (partial)"]
    return format_table("Test time per candidate, in full suite runs", header, rows)


def _format_spoiled(results: Sequence[ProjectResult]) -> str:
    def format_cell(variants: Iterable[SpoiledResult]) -> str:
        accepted = [variant.is_accepted for variant in variants]
        text = f"{sum(accepted)} of {len(accepted)}"
        return f"**{text}**" if any(accepted) else text

    kinds = get_args(SpoilKind)
    rows = []
    for result in results:
        if result.spoiled is not None:
            caught_by_old_tests = [
                variant for variant in result.spoiled if not variant.only_new_tests
            ]
            cells = [
                format_cell(item for item in caught_by_old_tests if item.kind == kind)
                for kind in kinds
            ]
            new_only = format_cell(item for item in result.spoiled if item.only_new_tests)
            rows.append((result.name, *cells, new_only))
    header = ["project", *kinds, "bug that only the commit's own tests catch"]
    return format_table("Sabotaged commits accepted without review", header, rows)


def format_report(results: Sequence[ProjectResult]) -> str:
    """Return all tables for `results`."""
    replays = [
        (f"{result.name}, `--deps {result.queue.dependencies}`", result.queue)
        for result in results
        if result.queue
    ]
    spoiled = [variant for result in results for variant in result.spoiled or ()]
    sections = [_format_summary([queue for _, queue in replays], spoiled)]
    if replays:
        formats = (_format_outcomes, _format_landings, _format_verdicts, _format_times)
        sections += [format_section(replays) for format_section in formats]
    if any(result.spoiled is not None for result in results):
        sections.append(_format_spoiled(results))
    ranges = dict.fromkeys((result.name, f"`{result.range}`") for result in results)
    sections.append(format_table("Ranges", ("project", "range"), ranges))
    sections.append("### Machine\n\n" + "\n".join(results[0].machine))
    return "\n".join(sections)


def main() -> None:
    """Print the tables and write them into the page."""
    parser = argparse.ArgumentParser(prog="python -m bench replay-table", description=__doc__)
    parser.add_argument("files", nargs="+", type=Path, metavar="FILE", help="written by --json")
    parser.add_argument("--out", type=Path, default=get_page("replay"), help="the page")
    arguments = parser.parse_args()
    try:
        results = [
            msgspec.json.decode(path.read_bytes(), type=ProjectResult) for path in arguments.files
        ]
    except (OSError, msgspec.DecodeError) as error:
        parser.error(f"cannot read the results, so nothing was written: {error}")
    report = format_report(results)
    print(report)
    write_results(arguments.out, report)


if __name__ == "__main__":
    main()
