"""The driver of the projects benchmark, on a small local project that needs no registry."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT))  # last, because benchmarks run from the project root

from bench.projects.__main__ import format_summary  # noqa: E402
from bench.projects.prepare import ensure_prepared  # noqa: E402
from bench.projects.projects import Edit, Project  # noqa: E402
from bench.projects.run_race import REPAIRS, race_in_project  # noqa: E402
from bench.speed import fixtures  # noqa: E402

TINY = Project(
    name="tiny",
    kind="Makefile",
    registry="its own tools",
    version="1",
    prepare=(
        "printf 'one 1\\ntwo 2\\n' > numbers\n"
        'printf \'test:\\n\\tgrep -q "one 1" numbers\\n\\tgrep -q "two 2" numbers\\n\' > Makefile'
    ),
    tests="make test",
    bug=Edit(file="numbers", right="one 1", wrong="one 2"),
    harm=Edit(file="numbers", right="two 2", wrong="two 1"),
)


@pytest.fixture
def isolate_git_environment(tmp_path: Path) -> Iterator[None]:
    before = dict(os.environ)
    fixtures.isolate_environment(tmp_path)
    os.environ["WAGGLE_BENCH_PROJECTS"] = str(tmp_path / "scratch")
    yield
    os.environ.clear()
    os.environ.update(before)


@pytest.mark.usefixtures("isolate_git_environment")
def test_repairing_agent_wins() -> None:
    ensure_prepared(TINY)
    result = race_in_project(TINY)
    assert result.winner == REPAIRS, result.output
    assert result.is_as_expected
    assert "make test" in result.tests
    assert "1 of 1" in format_summary([result])
