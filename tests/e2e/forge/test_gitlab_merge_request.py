"""The `waggle` command takes an issue to a merged merge request on the fake GitLab."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.forge.gitlab import GitLabWorld
from tests.support.race.workspace import Workspace

from waggle.forge.model import ReviewComment
from waggle.forge.tokens import HOST_VARIABLE
from waggle.isolation.sandbox.forge_tokens import TOKEN_VARIABLES

AGENT = """
import sys
prompt = sys.stdin.read()
feedback = ["notes.txt is too short", "Not yet", "Use a heading"]
with open("notes.txt", "w") as file:
    file.write("fixed" if all(prompt.count(text) == 1 for text in feedback) else "first")
print("Wrote the notes.\\n/merge")
"""


@pytest.fixture
def forge(tmp_path: Path) -> Iterator[GitLabWorld]:
    with GitLabWorld(tmp_path / "gitlab") as world:
        yield world


@pytest.fixture
def project(workspace: Workspace, forge: GitLabWorld, monkeypatch: pytest.MonkeyPatch) -> Workspace:
    """Return a clone whose `[forge]` settings are on the target branch."""
    project, location = workspace, forge.location
    for name in TOKEN_VARIABLES:
        project.env.pop(name, None)
        monkeypatch.delenv(name, raising=False)
    project.env |= {"GITLAB_TOKEN": forge.get_token()}
    project.env |= dict.fromkeys(("GITLAB_HOST", HOST_VARIABLE), location.url)

    def push_policy(text: str) -> None:
        forge.push_commit("main", ".waggle.toml", text)
        project.git("fetch", "-q", "origin", "main")
        project.git("reset", "-q", "--hard", "origin/main")

    project.git("remote", "add", "origin", forge.clone_url)
    project.choose_origin()
    push_policy('tests = ["test -f README.md"]\n')
    options = ("--url", location.url, "--repository", location.repository)
    assert project.json("forge", "init", *options)["kind"] == "gitlab"
    push_policy((project.repo_root / ".waggle.toml").read_text())
    return project


def test_issue_becomes_a_merged_merge_request(project: Workspace, forge: GitLabWorld) -> None:
    def run_agent() -> None:
        ran = project.waggle("work", "--agent", agent)
        assert ran.status == 0, ran

    agent, driver = project.write_agent("agent", AGENT), forge.open_driver()
    number = forge.create_issue("Add notes", "Create notes.txt.")
    run_agent()
    (first,) = driver.list_pull_requests("waggle/")
    assert first.branch == f"waggle/issue-{number}"
    assert project.json("forge", "sync")["done"] == []
    assert forge.project.pipelines == []

    forge.report_check(first.head, "lint", "failure", log="notes.txt is too short\n")
    comment = ReviewComment(body="Use a heading", path="notes.txt", line=1)
    forge.submit_review(first.number, "changes_requested", "Not yet", comments=[comment])
    run_agent()
    (revised,) = driver.list_pull_requests("waggle/")
    assert revised.number == first.number
    forge.report_check(revised.head, "lint", "success")
    project.json("forge", "sync")
    assert [check.state for check in driver.list_checks(revised)] == ["success", "success"]

    forge.submit_review(revised.number, "approved")
    forge.merge_pull_request(revised.number)
    project.json("forge", "sync")
    (task,) = project.json("task", "list", "--all")["tasks"]
    assert (task["state"], task["forge"]["pull_request"]["state"]) == ("done", "merged")
    assert forge.repository.run_git("show", "main:notes.txt") == "fixed"
    assert forge.project.issues[number].record["state"] == "closed"
    assert forge.project.quick_actions == ["request_review"]
    assert project.json("forge", "sync")["done"] == []
