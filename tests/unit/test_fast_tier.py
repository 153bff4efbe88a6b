"""A test that starts many processes cannot stay in `make test`."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.fast_tier import is_in_fast_tier, limit_processes, mark_slow_seeds


def run_git_repeatedly(directory: Path, count: int) -> None:
    for _ in range(count):
        assert git(directory, "--version").startswith("git version")


def test_processes_up_to_the_limit_are_allowed(tmp_path: Path) -> None:
    with limit_processes(2):
        run_git_repeatedly(tmp_path, 2)


def test_one_more_process_fails_with_a_next_step(tmp_path: Path) -> None:
    message = r"started 3 processes.* allows 2\. Move it to tests/integration"
    with pytest.raises(pytest.fail.Exception, match=message), limit_processes(2):
        run_git_repeatedly(tmp_path, 3)


def test_limit_does_not_hide_another_failure(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="no-such-option"), limit_processes(0):
        git(tmp_path, "--no-such-option")


@pytest.mark.parametrize("seed", mark_slow_seeds(3, fast=2))
def test_only_the_first_seeds_are_fast(request: pytest.FixtureRequest, seed: int) -> None:
    assert is_in_fast_tier(request.node) == (seed < 2)
