"""`forge init`, `forge sync` and `doctor` against a real Gitea."""

from __future__ import annotations

import shutil

import pytest
from tests.support.forge.project import POLICY, ForgeProject
from tests.support.forge.pull_scenarios import list_comments, list_open_pulls

import waggle
from waggle.forge.tokens import TOKEN_VARIABLE
from waggle.workqueue.scheduling import retries


def list_forge_findings(project: ForgeProject, token: str) -> list[tuple[str, str]]:
    findings = project.json("doctor", "--quick", env={TOKEN_VARIABLE: token})["diagnoses"]
    return [(item["severity"], item["what"]) for item in findings if item["code"] == "forge"]


def test_init_changes_nothing_without_a_usable_token(forge_project: ForgeProject) -> None:
    world = forge_project.world
    unusable = (world.get_token("wrong"), world.get_token("read_only"))
    for token in ("", *unusable, world.get_token("no_issue_scope")):
        status, error = forge_project.expect_error("forge", "init", env={TOKEN_VARIABLE: token})
        assert (status, error["happened"]) == (7, "no"), error
        assert "write:issue" in error["next"], error
        assert not token or token not in str(error)
    assert forge_project.expect_error("forge", "init", "--label", "a,b")[0] == 2
    assert (forge_project.repo_root / ".waggle.toml").read_text() == POLICY


def test_settings_apply_only_once_they_are_on_the_target(forge_project: ForgeProject) -> None:
    project, world = forge_project, forge_project.world
    assert "forge init" in project.expect_error("forge", "sync")[1]["next"]
    first = project.json("forge", "init", "--label", "agent")
    assert (first["created_labels"], first["active"]) == (["agent", "needs-human"], False)
    text = (project.repo_root / ".waggle.toml").read_text()
    assert text.startswith(POLICY)
    again = project.json("forge", "init")
    assert (again["label"], again["created_labels"], again["written"]) == ("agent", [], False)

    world.create_issue("Add notes", labels=["agent"])
    world.create_issue("Not for agents")
    unused = "from origin/main, where they are missing"
    assert unused in project.expect_error("forge", "sync")[1]["next"]
    assert project.expect_error("work", "--agent", "true")[1]["code"] == "invalid"
    assert unused in str(list_forge_findings(project, world.get_token()))
    remote_refs = project.git("ls-remote", "origin")
    (planned,) = project.json("forge", "sync", "--dry-run")["planned"]
    assert project.json("task", "list")["tasks"] == []
    assert project.git("ls-remote", "origin") == remote_refs

    project.push_policy(text)
    assert project.json("forge", "sync")["done"] == [planned]
    assert [severity for severity, _ in list_forge_findings(project, world.get_token())] == ["ok"]
    assert list_forge_findings(project, world.get_token("wrong"))[0][0] == "warning"


def test_dry_run_in_a_new_clone_names_steps_that_work(forge_project: ForgeProject) -> None:
    project = forge_project
    project.activate_forge()
    shutil.rmtree(project.repo_root / ".git" / "waggle")
    _, error = project.expect_error("forge", "sync", "--dry-run")
    assert "`waggle init --remote origin` and `waggle sync`" in error["next"]
    project.choose_origin()
    project.json("sync")
    assert project.json("forge", "sync", "--dry-run")["failed"] == []


def test_a_wrong_token_and_a_protected_branch_need_a_person(forge_project: ForgeProject) -> None:
    project, wrong = forge_project, forge_project.world.get_token("wrong")
    project.activate_forge()
    project.expect_error("forge", "sync", env={TOKEN_VARIABLE: wrong})
    (item,) = project.json("status")["attention"]
    assert (item["kind"], "rejected the token" in item["cause"]) == ("forge", True)
    assert project.find_stored_copies(wrong, [project.repo_root]) == []

    project.json("task", "add", "Add notes")
    agent = project.write_agent("agent", "open('notes.txt', 'w').write('x')")
    project.waggle("work", "--agent", agent, "--land")
    (item,) = project.json("status")["attention"]
    assert (item["kind"], "protected branch" in item["cause"]) == ("landing", True)
    assert "`waggle land --as NAME`" in item["action"]


def test_python_api_syncs(forge_project: ForgeProject, monkeypatch: pytest.MonkeyPatch) -> None:
    forge_project.activate_forge()
    number = forge_project.world.create_issue("Add notes")
    monkeypatch.setenv(TOKEN_VARIABLE, forge_project.world.get_token())
    with waggle.open(forge_project.repo_root) as space:
        assert space.forge.init().active
        assert [step.subject for step in space.forge.sync().done] == [f"issue #{number}"]
        (linked,) = space.status().forge
    assert linked.issue is not None
    assert linked.issue.number == number


def test_renamed_repository_keeps_its_tasks(forge_project: ForgeProject) -> None:
    project, world = forge_project, forge_project.world
    project.activate_forge()
    world.create_issue("Add notes")
    project.json("forge", "sync")
    (before,) = project.json("task", "list")["tasks"]
    former = world.location.repository
    world.rename(f"{former.partition('/')[2]}-renamed")
    project.git("remote", "set-url", "origin", world.clone_url.replace(".git", "-renamed.git"))
    project.choose_origin()
    assert project.json("forge", "init")["repository"] == world.location.repository
    project.push_policy((project.repo_root / ".waggle.toml").read_text())
    project.json("forge", "sync")
    (after,) = project.json("task", "list", "--all")["tasks"]
    assert after["id"] == before["id"]
    assert after["forge"]["issue"]["url"].endswith("-renamed/issues/1")
    driver = world.open_driver()
    assert driver.find_repository_id(former) == driver.get_repository_id()


def test_the_pre_push_hook_stops_a_pull_request(forge_project: ForgeProject) -> None:
    project = forge_project
    project.activate_forge()
    project.world.create_issue("Add notes")
    runs, hook = project.marks / "pushes", project.repo_root / ".git" / "hooks" / "pre-push"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\ncat >>{runs}\nexit 1\n")
    hook.chmod(0o755)
    agent = project.write_agent("agent", "open('notes', 'w').write('x')")
    project.waggle("work", "--agent", agent, "--writable", str(project.marks))
    assert not list_open_pulls(project.world)
    assert len(runs.read_text().splitlines()) == 1
    assert "pre-push" in project.waggle("status").out
    hook.write_text("#!/bin/sh\n")
    project.json("forge", "sync")
    assert len(list_open_pulls(project.world)) == 1


def test_comment_on_a_failed_task_quotes_the_hook(
    forge_project: ForgeProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 1)
    project, world = forge_project, forge_project.world
    project.activate_forge()
    issue = world.create_issue("Add notes")
    hook = project.repo_root / ".git" / "hooks" / "pre-commit"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\nenv | grep TOKEN\necho 'notes.txt: no licence'\nexit 1\n")
    hook.chmod(0o755)
    agent = project.write_agent("agent", "open('notes.txt', 'a').write('x')")
    assert project.waggle("work", "--agent", agent).status != 0
    (comment,) = list_comments(world, issue, is_pull=False)
    assert "      notes.txt: no licence\n" in comment
    assert world.get_token() not in comment
