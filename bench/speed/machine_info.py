"""Describes the machine and software that the figures were measured on."""

from __future__ import annotations

import os
import platform
import sqlite3
from datetime import UTC, datetime
from pathlib import Path

import pygit2

from bench.pages import ROOT
from bench.speed import fixtures
from waggle.core.log.store_creation import get_filesystem_type


def _read_processor_name() -> str:
    """Return the processor's name, if the system reports it."""
    try:
        rows = Path("/proc/cpuinfo").read_text().splitlines()
    except FileNotFoundError:
        return platform.processor() or platform.machine()
    names = [row.partition(":")[2].strip() for row in rows if row.startswith("model name")]
    return names[0] if names else platform.machine()


def describe_commit() -> str:
    """Return the measured commit, noting any uncommitted changes to the sources."""
    oid = fixtures.run_git(ROOT, "rev-parse", "--short=12", "HEAD")
    changed = fixtures.run_git(
        ROOT, "status", "--porcelain", "--", "src", "bench", ":!bench/*.md", "pyproject.toml"
    )
    return f"{oid} with uncommitted changes" if changed else oid


def format_machine_info(work_dir: Path, load: float) -> list[str]:
    """Return the details as a Markdown list. `load` is the load average before the run."""
    facts = {
        "date": f"{datetime.now(UTC):%Y-%m-%d}",
        "commit": describe_commit(),
        "processor": f"{_read_processor_name()}, {os.cpu_count()} cores",
        "load before the run": f"{load:.2f} (one-minute average; near 0 on an idle machine)",
        "kernel": f"{platform.system()} {platform.release()}",
        "file system": get_filesystem_type(str(work_dir)),
        "Python": platform.python_version(),
        "SQLite": sqlite3.sqlite_version,
        "git": fixtures.run_git(work_dir, "version").removeprefix("git version "),
        "libgit2": pygit2.LIBGIT2_VERSION,
    }
    return [f"- {name}: {value}" for name, value in facts.items()]
