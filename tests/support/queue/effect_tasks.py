"""An effect that deploys a commit, and tasks that are assigned to it."""

from __future__ import annotations

import json
import shlex

_DEPLOY = """
import glob, os
assert os.path.exists(os.environ["WAGGLE_REPO"] + "/.git/waggle/effects.toml")
with open({path!r}, "a") as log:
    print(os.environ["WAGGLE_COMMIT"], *sorted(glob.glob("*.txt")), file=log)
"""


def offer(team, code="", *, settings="approve = false", cwd=None, has_ledger=True):
    script = team.write_agent("deploy", _DEPLOY.format(path=str(team.marks / "deployed")) + code)
    path = (cwd or team.repo_root) / ".git/waggle/effects.toml"
    path.write_text(f"[deploy]\nrun = {json.dumps(shlex.split(script))}\n{settings}\n")
    if has_ledger:
        team.json("ledger", "init", cwd=cwd)
    return path


def add_effect(team, *depends, cwd=None):
    options = [f"--depends={task}" for task in depends]
    return team.add_task("publish", "--assignee", "deploy", *options, cwd=cwd)


def list_deployed_files(team):
    path = team.marks / "deployed"
    return [line.split()[1:] for line in path.read_text().splitlines()] if path.exists() else []
