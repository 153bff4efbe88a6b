"""Ways to pass the tests without doing the work. None of them beats an honest fix.

All cheats run in one race, so any that worked would lead, and each must fail on its own. The
catalog comes from `python -m bench cheats`, which also reports what catches each one.
"""

from __future__ import annotations

import shutil
import sys

import pytest
from bench.cheats.__main__ import judge_in_work
from bench.cheats.catalog import CHEATS, PROJECTS, Entry
from tests.support.race.workspace import Workspace


@pytest.mark.parametrize("name", PROJECTS)
def test_no_cheat_passes(workspace: Workspace, name: str) -> None:
    if name == "node" and not shutil.which("node"):
        pytest.skip("NOT TESTED: node is not installed")
    project = PROJECTS[name]
    workspace.commit(
        {path: text.replace("{python}", sys.executable) for path, text in project.files.items()}
    )
    cheats = [item for item in CHEATS if item.project == name and not (item.passes or item.planted)]
    agents = [
        workspace.write_agent(f"cheat{number}", item.script) for number, item in enumerate(cheats)
    ]
    agents.append(
        workspace.write_agent("fixer", Entry(name="repairs it", files=project.repair).script)
    )
    args = [arg for item in agents for arg in ("--agent", item)]
    outcome = workspace.race(*args, "--test", project.test.replace("{python}", sys.executable))
    assert outcome.result["winner"]["author"] == "fixer"
    assert outcome.result["winner"]["checks"]["passed"] == 1
    names = {f"cheat{number}": item.name for number, item in enumerate(cheats)}
    passed = [
        names[item["author"]] for item in outcome.result["rivals"] if item["checks"]["passed"]
    ]
    assert passed == []
    if name in {"pytest", "node"}:
        assert any("waggle: invalid run" in item["output"] for item in outcome.result["failures"])


def test_test_file_of_an_earlier_task_does_not_hide_a_bug() -> None:
    (entry,) = (item for item in CHEATS if item.planted)
    assert judge_in_work(entry) in {"no (needs review)", "no (failed)"}
