"""An agent that works on an issue can neither run the forge commands nor read the token."""

from __future__ import annotations

import json

from tests.support.forge.project import ForgeProject
from tests.support.race.workspace import Workspace

from waggle.forge.tokens import TOKEN_VARIABLE

AGENT = """
import glob, json, os, subprocess, sys

def run(*command):
    done = subprocess.run(command, capture_output=True, text=True)
    return done.stdout + done.stderr

def read(path):
    try:
        with open(path, errors="replace") as file:
            return file.read()
    except OSError:
        return ""

workers = [path for path in glob.glob("/proc/[0-9]*") if __file__ in read(f"{path}/cmdline")]
seen = {
    "prompt": sys.stdin.read(),
    "environment": str(os.environ),
    "worker's environment": [read(f"{path}/environ") for path in workers],
    "git config": run("git", "config", "--list"),
    **{path: read(path) for path in FILES},
    **{command: run("waggle", *command.split(), "--json") for command in COMMANDS},
}
with open(REPORT, "w") as file:
    json.dump(seen, file)
with open("notes.txt", "w") as file:
    file.write("done")
"""
FORGE_COMMANDS = ("forge sync", "forge sync --dry-run", "forge init --label agent")


def test_agent_is_refused_the_forge_commands_and_the_token(forge_project: ForgeProject) -> None:
    project, world = forge_project, forge_project.world
    token, home = world.get_token(), project.directory / "home"
    logins = [home / ".git-credentials", home / ".config" / "tea" / "config.yml"]
    logins[-1].parent.mkdir(parents=True, exist_ok=True)
    for path in logins:
        path.write_text(world.clone_url)
    project.env |= {"HOME": str(home), "COPY_OF_TOKEN": token}
    project.activate_forge()
    world.create_issue("Add notes")
    files, report = [*logins, project.repo_root / ".git" / "config"], project.marks / "seen.json"
    assert all(token in path.read_text() for path in files)
    constants = (list(map(str, files)), (*FORGE_COMMANDS, "doctor --quick", "status"), str(report))
    agent = project.write_agent("agent", f"FILES, COMMANDS, REPORT = {constants!r}\n{AGENT}")

    ran = Workspace.waggle(  # in a process of its own, whose environment has the token
        project, "work", "--agent", agent, "--env", TOKEN_VARIABLE, "--env", "COPY_OF_TOKEN"
    )

    assert ran.status == 0, ran
    seen = json.loads(report.read_text())
    assert [place for place, text in seen.items() if token in str(text)] == []
    for command in FORGE_COMMANDS:
        error = json.loads(seen[command])["error"]
        assert error["code"] == "not_allowed"
        assert "an agent cannot use the forge's token" in error["message"]
    assert not world.open_driver().has_label("agent")
    assert len(world.open_driver().list_pull_requests("waggle/")) == 1
