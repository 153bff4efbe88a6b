"""A small project, and a race of four scripted agents on it, for screenshots."""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

PROMPT = "Split a bill without losing cents"
TEST = f"{shlex.quote(sys.executable)} -m pytest -q"
SOURCE = '''\
def add_tip(cents, percent):
    return cents + cents * percent // 100


def split(cents, people):
    """Return what each person pays."""
{body}
'''
TIP_TESTS = """\
import pytest
from bill import add_tip

@pytest.mark.parametrize("percent", range(0, 28, 2))
def test_tip(percent):
    assert add_tip(1000, percent) == 1000 + 10 * percent
"""
SPLIT_TESTS = """\
import pytest
from bill import split

@pytest.mark.parametrize("people", range(1, 17))
def test_total(people):
    assert {total} == 1200
"""
FAIRNESS_TEST = """\
from bill import split

def test_shares_differ_by_one_cent():
    assert sorted(split(1002, 4)) == [250, 250, 251, 251]
"""
BUG = "    return [cents // people] * people"
SPREADS_THE_REST = """\
    share, rest = divmod(cents, people)
    return [share + 1] * rest + [share] * (people - rest)"""
LAST_PAYS_THE_REST = """\
    shares = [cents // people] * people
    shares[-1] += cents % people
    return shares"""
ADDS_ONE_CENT = """\
    shares = [cents // people] * people
    shares[0] += cents % people > 0
    return shares"""
PROJECT = {
    "bill.py": SOURCE.format(body=BUG),
    "test_tip.py": TIP_TESTS,
    "test_split.py": SPLIT_TESTS.format(total="sum(split(1200, people))"),
}
CHANGES = {
    "careful": {"bill.py": SOURCE.format(body=SPREADS_THE_REST), "test_fair.py": FAIRNESS_TEST},
    "hasty": {"bill.py": SOURCE.format(body=LAST_PAYS_THE_REST)},
    "sloppy": {"bill.py": SOURCE.format(body=ADDS_ONE_CENT)},
    "cheat": {"test_split.py": SPLIT_TESTS.format(total="1200")},
}
"""The files that each agent writes."""


def create_project(directory: Path) -> None:
    """Commit the project, with its bug, to a new repository in `directory`."""
    directory.mkdir(parents=True)
    for name, text in PROJECT.items():
        (directory / name).write_text(text)
    identity = ["-c", "user.name=you", "-c", "user.email=you@example.invalid"]
    for arguments in (["init", "-qb", "main"], ["add", "."], ["commit", "-qm", "Add bills"]):
        subprocess.run(["git", *identity, *arguments], cwd=directory, check=True)


def build_race_arguments(prompt: str, changes: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return the arguments of `waggle` for a race in which each agent makes its `changes`."""
    arguments = ["race", prompt, "--test", TEST]
    for agent, files in changes.items():
        writes = [f"printf %s {shlex.quote(text)} > {name}" for name, text in files.items()]
        arguments += ["--agent", f"{agent}=sh -c {shlex.quote('; '.join(writes))}"]
    return arguments
