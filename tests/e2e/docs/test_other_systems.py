"""Runs the recipes for two repositories and for a tracker, with the settings that they show.

A script plays Claude Code, and the clock of waggle's processes is set forward between periods.
"""

from __future__ import annotations

import json
import re
import shutil
import sys
import time
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.docs.console_examples import DOCS, ShellSession, run_examples, shell_session
from tests.support.jira_server import TOKEN, USER, Issue, JiraServer, jira_server

__all__ = ["jira_server", "shell_session"]

NAME = "connect-other-systems"
_, TWO_REPOSITORIES, TRACKER = re.split(r"(?m)^## ", (DOCS / "how-to" / f"{NAME}.md").read_text())
HOUR_S = 3600
DAY_S = 24 * HOUR_S
SETTINGS = 'tests = ["true"]\nplaceholder_tests = true\n'
# Its plan leaves something out, so the goal needs a second round.
_CLAUDE = """#!{python}
import json, os, sys
if sys.argv[1] in ("auth", "--version"):
    sys.exit()
prompt = sys.stdin.read()
if prompt.startswith("Review"):
    reply = "RISK: low\\nAPPROVE"
elif "waggle-plan.md" in prompt:
    reply = "Planned."
    open("waggle-plan.md", "w").write("- Write parser\\n")
elif os.environ.get("WAGGLE_ANSWER"):
    is_met = os.path.exists("stream.py")
    reply = "ANSWER: yes" if is_met else "ANSWER: no\\nFOLLOW-UP: Write stream"
else:
    reply = "Done."
    open(prompt.split("Write ")[1].split()[0] + ".py", "a").write("VALUE = 1\\n")
print(json.dumps(dict(type="assistant", message=dict(content=[dict(type="text", text=reply)]))))
print(json.dumps(dict(type="result", subtype="success", result=reply)))
"""
_SHIFTED_CLOCK = """\
import os, time
real_time_ns = time.time_ns
time.time_ns = lambda: real_time_ns() + int(os.environ["CLOCK_OFFSET_S"]) * 10**9
time.time = lambda: time.time_ns() / 1e9
"""


@pytest.fixture
def shell(shell_session: ShellSession, tmp_path: Path) -> ShellSession:
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "claude").write_text(_CLAUDE.format(python=sys.executable))
    (programs / "claude").chmod(0o755)
    (programs / "sitecustomize.py").write_text(_SHIFTED_CLOCK)
    (tmp_path / "reader").mkdir()
    shell_session.env |= {
        "HOME": str(tmp_path / "reader"),
        "PATH": f"{programs}:{shell_session.env['PATH']}",
        "PYTHONPATH": str(programs),
        "CLOCK_OFFSET_S": "0",
        "WAGGLE_KEEP_AWAKE": "0",
        "WAGGLE_SANDBOX": "none",
        "no_proxy": "127.0.0.1",
    }
    return shell_session


def list_settings(section: str) -> list[str]:
    return re.findall(r"(?ms)^```toml\n(.*?)^```$", section)


def create_project(shell: ShellSession, name: str, settings: str = "", effects: str = "") -> Path:
    root = shell.directory / name
    root.mkdir()
    (root / ".waggle.toml").write_text(SETTINGS + settings)
    for command in ("init -q -b main", "add .", "commit -qm Start"):
        git(root, *command.split())
    run_json(shell, f"waggle -C {name} init")
    (root / ".git/waggle/effects.toml").write_text(effects)
    return root


def run_json(shell: ShellSession, command: str, status: int = 0) -> dict:
    lines = shell.run(f"{command} --json")
    assert shell.status == status, "\n".join(lines)
    return json.loads(lines[-1])


def test_the_application_gets_one_task_once_the_librarys_goal_has_landed(shell):
    (effects,) = list_settings(TWO_REPOSITORIES)
    library = create_project(shell, "lib", effects=effects)
    create_project(shell, "app")
    assert run_examples(shell, NAME, TWO_REPOSITORIES) == 5
    commit = git(library, "rev-parse", "main").strip()
    assert "stream.py" in git(library, "ls-tree", commit)
    (task,) = run_json(shell, "waggle -C ../app task list")["tasks"]
    assert task["title"] == f"Upgrade to commit {commit} of the library"


@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
def test_the_tracker_is_followed_through_an_outage_and_old_files_are_cleaned(
    shell, jira_server: JiraServer
):
    first_s = (int(time.time()) // DAY_S + 1) * DAY_S + HOUR_S + 60

    def work_after(seconds: int, status: int = 0) -> dict[str, list[str]]:
        shell.env["CLOCK_OFFSET_S"] = str(first_s + seconds - int(time.time()))
        routines = run_json(shell, "waggle work --agent claude --land", status)["routines"]
        return {item["name"]: [run["state"] for run in item["periods"]] for item in routines}

    shell.env["CLOCK_OFFSET_S"] = str(first_s - int(time.time()))
    shell.env["JIRA_URL"] = jira_server.url
    Path(shell.env["HOME"], ".netrc").write_text(f"machine 127.0.0.1 login {USER} password {TOKEN}")
    shell.cwd = root = create_project(shell, "app", *list_settings(TRACKER))
    jira_server.issues = [Issue("Write basket"), Issue("Write login", "Done", "Done")]
    assert run_examples(shell, NAME, TRACKER) == 2
    assert jira_server.queries == ["project = APP AND labels = waggle ORDER BY updated DESC"]
    assert git(root, "show", "main:basket.py").strip() == "VALUE = 1"
    transcripts = list((root / ".git/waggle").rglob("run-1*.log"))
    assert transcripts

    jira_server.is_down = True
    assert work_after(HOUR_S, status=10)["issues"] == ["failed", "done"]

    jira_server.is_down = False
    jira_server.issues.append(Issue("Write search"))
    assert work_after(2 * HOUR_S)["issues"][0] == "done"
    # Files keep the real time, so `clean` would take those of a running task for a week old.
    states = work_after(8 * DAY_S)
    assert (states["issues"][0], states["cleanup"][0]) == ("done", "done")
    assert git(root, "ls-tree", "--name-only", "main").split()[1:] == ["basket.py", "search.py"]
    assert git(root, "show", "main:basket.py").strip() == "VALUE = 1"
    assert run_json(shell, "waggle task list")["tasks"] == []
    assert not any(path.exists() for path in transcripts)
