"""Wherever a person reads about another device's work, its name is beside its id."""

from __future__ import annotations

import re

from tests.support.race.workspace import FIX, TEST
from tests.support.web.fixtures import PASSPHRASE, WebProject


def test_no_view_shows_a_bare_id_of_a_named_device(web_project: WebProject) -> None:
    project = web_project
    other = project.directory / "other"
    project.git("clone", "-q", str(project.repo_root), str(other))
    # The project's operator key has a passphrase, which the command line would ask for.
    key = {"WAGGLE_OPERATOR_KEY": str(project.directory / "other.key")}
    replica = project.json("init", "--name", "attic", cwd=other, env=key)["replica"]
    swapped = project.write_script("calc.py", FIX.replace("a + b", "b + a"))
    agents = ("--agent", project.write_fixer(), "--agent", project.write_agent("swapped", swapped))
    race = project.race(*agents, "--test", TEST, cwd=other).result["task"]
    question = project.json("task", "add", "Which day?", "--answer", cwd=other)["task"]["id"]
    project.waggle("race", "--task", question, "--agent", "ant=echo Thursday", cwd=other)
    project.json("join", "--as", "bee", cwd=other)
    project.json("sync", "origin", cwd=other)
    project.json("sync", str(other))
    project.start_web_ui()
    notice = project.submit_form(
        "members trust", replica=replica, reason="x", passphrase=PASSPHRASE
    )
    assert notice.startswith("done"), notice

    commands = [("status",), ("status", "--verbose"), ("prime",)]
    commands += [(name, task) for name in ("choose", "show") for task in (race, question)]
    pages = ["", *(f"{name}/{task}" for name in ("task", "race") for task in (race, question))]
    views = {" ".join(command): project.waggle(*command).out for command in commands}
    views |= {f"/{path}": project.get(path).text for path in pages}
    device = replica[:8]
    for view, text in views.items():
        if view != "status":  # which may cut a cause before it names an agent
            assert f"@{device} [attic]" in text, view
        assert re.findall(rf".*@{device}(?! \[attic\]|…).*", text) == [], view
    # What another device has written reaches an agent only as quoted data.
    assert f'"bee@{device} [attic]"' in views["prime"]
    for command in commands:
        assert "attic" not in project.waggle(*command, "--json").out, command
