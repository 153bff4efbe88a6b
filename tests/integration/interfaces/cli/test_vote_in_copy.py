"""A vote in a copied store is written by a new device."""

from __future__ import annotations

import subprocess

from tests.support.race.workspace import Workspace

import waggle
from waggle.core.log.space import Draft
from waggle.shapes import Candidate, TaskAdd


def test_a_copied_store_votes_as_a_new_device(workspace: Workspace) -> None:
    workspace.json("init")
    with workspace.space() as space:
        ann = waggle.Agent(name="ann")
        task = space.append(Draft(body=TaskAdd(title="x")), ann).id
        candidate = space.append(Draft(body=Candidate(task=task, result="00" * 16)), ann).id
        original = space.replica
    copy = workspace.directory / "copy"
    subprocess.run(["cp", "-a", str(workspace.repo_root), str(copy)], check=True)
    assert workspace.json("vote", candidate, "--up", cwd=copy)["score"] == 100
    entries = workspace.json("log", "--limit", "0", cwd=copy)["entries"]
    (vote,) = [entry for entry in entries if entry["kind"] == "vote.cast"]
    assert vote["replica"] != original
