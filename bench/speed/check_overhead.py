"""The overhead of a test run: checkout, sandbox, reporting and canary tests."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from bench.speed import fixtures
from bench.speed.commands import WAGGLE, run_process
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, make_timer, measure_alternately, report_progress

ALLOWED_SLOWDOWN = 0.1
"""The fraction by which a test run may exceed the plain tests, in addition to the goal."""
_TESTS = """import time, pytest
from work import double

@pytest.mark.parametrize("n", range({count}))
def test_double(n):
    time.sleep(0.01)
    assert double(n) == 2 * n
"""


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure test runs of a candidate whose baseline has already run."""
    report_progress("exams")
    repo_dir = fixtures.create_repository(directory / "exams")
    count = 20 * sizes.test_runs
    (repo_dir / "work.py").write_text("def double(n):\n    return n\n")
    (repo_dir / "test_work.py").write_text(_TESTS.format(count=count))
    fixtures.run_git(repo_dir, "add", ".")
    fixtures.run_git(repo_dir, "commit", "--quiet", "-m", "begin")
    command = f"{sys.executable} -m pytest -q -p no:cacheprovider"
    added = json.loads(run_process((WAGGLE, "task", "add", "double", "--json"), repo_dir).stdout)
    task = added["task"]["id"]
    (repo_dir / "work.py").write_text("def double(n):\n    return 2 * n\n")
    published = run_process((WAGGLE, "publish", task, "--as", "ann", "--json"), repo_dir).stdout
    check = (WAGGLE, "check", json.loads(published)["candidate"]["id"], "--test", command)
    run_process(check, repo_dir)  # Run the baseline once.
    measured, bare = measure_alternately(
        sizes.test_runs,
        make_timer(lambda: run_process(check, repo_dir)),
        make_timer(lambda: run_process(command.split(), repo_dir)),
    )
    overhead = Samples(
        tuple(
            max(0, with_waggle - (1 + ALLOWED_SLOWDOWN) * without_waggle)
            for with_waggle, without_waggle in zip(measured.values, bare.values, strict=True)
        ),
        measured.unit,
    )
    rows = (
        Row(
            label="`waggle check`",
            measured=measured,
            baseline=bare,
            baseline_label="the tests alone",
        ),
        Row(
            label=f"… minus the tests and {ALLOWED_SLOWDOWN:.0%} of their time",
            measured=overhead,
            goals=(Goal(limit=1, of="figure"),),
        ),
    )
    setting = f"A project with {count} pytest tests, each of which sleeps for 10 ms."
    return Section(title="Test runs", setting=setting, rows=rows)
