"""Heartbeat benchmarks: the cost of one, and what a simulated day of them leaves in git."""

from __future__ import annotations

import sys
from pathlib import Path

from bench.speed import commands, fixtures
from bench.speed.heartbeat_simulation import (
    DEVICES,
    HEARTBEAT_S,
    RepositorySize,
    SimulationResult,
    simulate,
)
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, make_timer, measure_alternately, report_progress

_PYTHON = (sys.executable, "-c", "import sqlite3")
_NONE = (Goal(limit=0, of="figure"),)
_SETTING = (
    "{seconds:,} simulated seconds of {agents} agents on {devices} devices. Each agent sends a "
    "heartbeat every {beat} s. Every {sync} s each device syncs with a local bare repository, "
    "sending a signed record of its agents' latest heartbeats, which the others verify. The "
    "clock is simulated, but the {renewals:,} renewals and {syncs:,} syncs are real. Growth "
    "covers all reachable objects from the first syncs to the end, measured in a copy after `git "
    "gc --prune=now`. Replaced heartbeats remain until git collects garbage, as the last rows "
    "show."
)


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure one heartbeat, then a simulated day of them."""
    work_dir = directory / "beating"
    work_dir.mkdir()
    command = _measure_command(sizes, work_dir)
    report_progress(
        f"{sizes.heartbeat_agents} agents send heartbeats for {sizes.day_s:,} simulated seconds"
    )
    simulation = simulate(sizes, work_dir)
    setting = _SETTING.format(
        seconds=sizes.day_s,
        agents=sizes.heartbeat_agents,
        devices=len(DEVICES),
        beat=HEARTBEAT_S,
        sync=sizes.day_sync_s,
        renewals=len(simulation.renewals),
        syncs=len(simulation.syncs),
    )
    return Section(
        title="Heartbeats",
        setting=setting,
        rows=(command, *_build_cost_rows(simulation), *_build_growth_rows(simulation)),
    )


def _measure_command(sizes: Sizes, work_dir: Path) -> Row:
    report_progress("the heartbeat command")
    repo_dir = fixtures.create_repository(work_dir / "command")
    commands.run_process((commands.WAGGLE, "join"), repo_dir)
    measured, python = measure_alternately(
        sizes.commands,
        make_timer(lambda: commands.run_process((commands.WAGGLE, "beat"), repo_dir)),
        make_timer(lambda: commands.run_process(_PYTHON, repo_dir)),
    )
    against = '`python -c "import sqlite3"`'
    return Row(
        label="`waggle beat` as a command",
        measured=measured,
        baseline=python,
        baseline_label=against,
    )


def _build_cost_rows(simulation: SimulationResult) -> tuple[Row, ...]:
    return (
        Row(
            label="a heartbeat in a running process",
            measured=Samples(tuple(simulation.renewals)),
            baseline=Samples(tuple(simulation.bare)),
            baseline_label="opening a plain SQLite file, replacing a row and closing it",
        ),
        Row(
            label="a sync that sends and receives heartbeats",
            measured=Samples(tuple(simulation.syncs)),
        ),
    )


def _build_growth_rows(simulation: SimulationResult) -> list[Row]:
    """Return rows for growth, which must be zero, and for garbage that awaits collection."""
    grown = [
        Row(
            label=f"growth of {location}: {label}",
            measured=_single_sample(after - before, unit),
            goals=_NONE,
        )
        for location, before_and_after in simulation.repository_sizes.items()
        for label, unit, before, after in _list_reachable_measures(*before_and_after)
    ]
    packs = [
        Row(
            label=f"packs of {location} at the end",
            measured=_single_sample(after.packed, "bytes"),
            baseline=_single_sample(before.packed, "bytes"),
            baseline_label="after the first syncs",
        )
        for location, (before, after) in simulation.repository_sizes.items()
    ]
    garbage = [
        Row(
            label=f"objects of {location} before any `git gc`",
            measured=_single_sample(after.before_gc, "KiB"),
        )
        for location, (_, after) in simulation.repository_sizes.items()
    ]
    return [*grown, *packs, *garbage]


def _list_reachable_measures(
    before: RepositorySize, after: RepositorySize
) -> tuple[tuple[str, str, int, int], ...]:
    return (
        ("reachable objects", "objects", before.objects, after.objects),
        ("their size", "bytes", before.content, after.content),
    )


def _single_sample(value: int, unit: str) -> Samples:
    return Samples((float(value),), unit)
