"""A whole race compared with its unavoidable work: the agents and the tests of each candidate."""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path

from bench.speed import fixtures
from bench.speed.commands import WAGGLE, run_process
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, make_timer, report_progress

AGENTS = 4
_WORK = """import time


def slow(n):
    time.sleep(0.03)
    return n


def half(n):
    raise NotImplementedError
"""
_TESTS = """import pytest
from work import slow


@pytest.mark.parametrize("n", range(15))
def test_{0}(n):
    assert slow(n) == n
"""
_AGENT = """import sys, time
time.sleep({seconds})
text = open("work.py").read()
open("work.py", "w").write(text.replace("raise NotImplementedError", "return " + sys.argv[1]))
"""


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure a race whose agents produce different candidates that all pass."""
    report_progress("a race")
    repo_dir = fixtures.create_repository(directory / "race")
    (repo_dir / "work.py").write_text(_WORK)
    (repo_dir / "test_half.py").write_text(
        "from work import half\n\n\ndef test_half():\n    assert half(2) == 1\n"
    )
    for number in range(sizes.test_files):
        (repo_dir / f"test_part{number}.py").write_text(_TESTS.format(number))
    agent = directory / "agent.py"
    agent.write_text(_AGENT.format(seconds=sizes.agent_s))
    fixtures.run_git(repo_dir, "add", ".")
    fixtures.run_git(repo_dir, "commit", "--quiet", "-m", "begin")
    test = f"{shlex.quote(sys.executable)} -m pytest -q -p no:cacheprovider"
    suite = Samples((make_timer(lambda: run_process(shlex.split(test), repo_dir, status=1))(),))
    halves = ("n // 2", "n >> 1", "int(n / 2)", "(n - n % 2) // 2")[:AGENTS]
    agent_options = [
        word
        for number, half in enumerate(halves)
        for word in ("--agent", shlex.join([f"a{number}={sys.executable}", str(agent), half]))
    ]
    race: list[str | Path] = [WAGGLE, "race", "half of it", *agent_options, "--test", test]
    measured = Samples(
        (make_timer(lambda: run_process(race, repo_dir, WAGGLE_READABLE=str(directory)))(),)
    )
    parallelism = min(AGENTS, os.cpu_count() or 1)
    minimum = suite.convert(
        lambda suite_s: sizes.agent_s + suite_s + suite_s * AGENTS / parallelism, "s"
    )
    row = Row(
        label=f"a race of {AGENTS} agents",
        measured=measured,
        baseline=minimum,
        baseline_label="the agents, plus the tests once on the base and once per candidate",
        goals=(Goal(limit=1.5),),
    )
    setting = (
        f"{15 * sizes.test_files + 1} pytest tests that take {suite.median:.0f} s on their own, "
        f"and agents that take {sizes.agent_s:g} s. One candidate per core is tested "
        f"concurrently: {parallelism}."
    )
    return Section(title="Races", setting=setting, rows=(row,))
