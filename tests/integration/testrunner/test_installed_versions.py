"""Changed version bounds need no setup if the user's installed packages meet them."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from tests.support.sandbox.host import Host
from tests.support.testrunner.side_commits import commit_aside

from waggle.base.git.locate import find_repository
from waggle.testrunner.ecosystems.packages.versions import is_in_range
from waggle.testrunner.setup.setup_plans import SetupPlanner

RANGES = {
    ">=1.4": True, ">=1.4.2,<2": True, ">=1.10": False, ">1.3": True, ">1.4.2": False,
    "<1.4": False, "<=1.4": False, "==1.4.2.0": True, "==1.4": False, "!=1.4.2": False,
    "~=1.3": True, "~=1.3.0": False, "^1.2.0": True, "^0.9": False, "~1.4.0": True, "~1.3": False,
}  # fmt: skip


def test_ranges() -> None:
    assert {bounds: is_in_range("1.4.2", bounds) for bounds in RANGES} == RANGES
    assert not is_in_range("2.0rc1", ">=2.0")
    assert not is_in_range("0.3.0", "^0.2.0")


def test_only_bounds_that_are_met_count_as_installed(tmp_path: Path) -> None:
    host = Host(tmp_path, as_root=True)
    host.commit(
        {"requirements.txt": "a-b>=1\npytest\n", "package.json": '{"dependencies": {"c": "^1.0"}}'}
    )
    cases = {
        ("requirements.txt", "a-b>=1.4\npytest\n"): True,
        ("requirements.txt", "a-b>=2\npytest\n"): False,
        ("requirements.txt", "a-b>=1.4.0rc1\npytest\n"): False,
        ("requirements.txt", "a-b[extra]>=1.4\npytest\n"): False,
        ("requirements.txt", "a-b>=1.4\npytest\nnew\n"): False,
        ("requirements.txt", "a-b>=1.4\npytest\n--pre\n"): False,
        ("requirements.txt", "a-b>=1\npytest>=7\n"): False,
        ("package.json", '{"dependencies": {"c": "^1.2"}}'): True,
        ("package.json", '{"dependencies": {"c": "^2.0"}}'): False,
    }
    commits = {case: commit_aside(host, dict([case])) for case in cases}
    host.write(
        {
            ".venv/lib/python3.11/site-packages/a_b-1.4.2.dist-info/METADATA": "Version: 1.4.2\n",
            "node_modules/c/package.json": '{"version": "1.2.3"}',
        }
    )
    environ = {"PATH": os.path.dirname(sys.executable)}
    planner = SetupPlanner(find_repository(str(host.repo_root), {}), None, environ)
    assert {
        case: planner.is_already_installed(commit, case[0], [".venv/bin/python -m pytest"])
        for case, commit in commits.items()
    } == cases
    newer_pytest = commits["requirements.txt", "a-b>=1\npytest>=7\n"]
    assert planner.is_already_installed(newer_pytest, "requirements.txt", ["python -m pytest"])
