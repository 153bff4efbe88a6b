"""The real command takes an issue on the fake GitHub to a merged pull request."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from tests.support.forge.github.world import GitHubWorld, needs_description
from tests.support.forge.world import OUTSIDER
from tests.support.race.workspace import Workspace

from waggle.forge.tokens import HOST_VARIABLE, TOKEN_VARIABLE

POLICY = 'tests = ["python3 -S -c pass"]\n'
AGENT = """
import sys
open("notes.txt", "w").write("tidy" if "notes.txt is untidy" in sys.stdin.read() else "first")
"""


def push_policy(project: Workspace, forge: GitHubWorld, text: str) -> None:
    forge.push_commit("main", ".waggle.toml", text)
    project.git("fetch", "-q", "origin", "main")
    project.git("reset", "-q", "--hard", "origin/main")


@needs_description
def test_app_takes_an_issue_through_red_ci_to_a_merge(tmp_path: Path) -> None:
    with GitHubWorld(tmp_path / "github") as forge, closing(Workspace(tmp_path)) as project:
        project.env |= {TOKEN_VARIABLE: forge.get_token("app"), HOST_VARIABLE: "127.0.0.1"}
        project.git("remote", "add", "origin", forge.clone_url)
        project.choose_origin()
        push_policy(project, forge, POLICY)
        location = forge.location
        options = ("--kind", "github", "--url", location.url, "--repository", location.repository)
        project.json("forge", "init", *options)
        push_policy(project, forge, (project.repo_root / ".waggle.toml").read_text())
        issue = forge.create_issue("Add notes", "Create notes.txt.", author=OUTSIDER)
        agent, driver = project.write_agent("agent", AGENT), forge.open_driver()

        ran = project.waggle("work", "--agent", agent)
        assert ran.status == 0, ran
        [pull] = driver.list_pull_requests("waggle/")
        assert pull.branch == f"waggle/issue-{issue}"

        forge.report_check(pull.head, "lint", "failure", log="notes.txt is untidy\n")
        ran = project.waggle("work", "--agent", agent)
        assert ran.status == 0, ran
        assert [revised.number for revised in driver.list_pull_requests("waggle/")] == [pull.number]

        forge.merge_pull_request(pull.number)
        project.json("forge", "sync")
        assert forge.git.run_git("show", "main:notes.txt") == "tidy"
        assert driver.list_issues("waggle") == []
        [task] = project.json("task", "list", "--all")["tasks"]
        assert (task["state"], task["forge"]["pull_request"]["state"]) == ("done", "merged")
        assert project.json("forge", "sync")["done"] == []
