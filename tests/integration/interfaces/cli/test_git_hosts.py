"""Hosts that rename branches, refuse pushes or store large files, and the advice about them."""

from __future__ import annotations

import re
import shlex
import shutil
import socket
from pathlib import Path

import pytest
from tests.support.race.workspace import CommandOutcome, Workspace

VENDOR_KEY = "acme-fixture-1234"
PUSH_PROTECTION = f"""while read old new ref; do
  git rev-list --objects $new --not --all 2>/dev/null | cut -c1-40 | git cat-file --batch |
    grep -aq {VENDOR_KEY} || continue
  printf 'Push cannot contain secrets\\n  path: fixture.txt:1\\nhttps://host.example/unblock/1\\n'
  exit 1
done"""
WORKFLOW = ".github/workflows/ci.yml"
WORKFLOW_RULE = f"""while read old new ref; do
  git rev-list --objects $new --not --all 2>/dev/null | grep -q {WORKFLOW} || continue
  echo 'refusing to allow a GitHub App to create or update workflow `{WORKFLOW}`' \\
    'without `workflows` permission'
  exit 1
done"""


@pytest.fixture
def hub(workspace: Workspace) -> Path:
    path = workspace.directory / "hub.git"
    workspace.git("init", "-q", "--bare", "-b", "main", str(path))
    workspace.git("remote", "add", "origin", str(path))
    workspace.git("push", "-q", "-u", "origin", "main")
    workspace.git("remote", "set-head", "origin", "main")
    workspace.json("init", "--remote", "origin")
    return path


def install_hook(hub: Path, script: str) -> None:
    hook = hub / "hooks" / "pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\n{script}\n")
    hook.chmod(0o755)


def clone_device(workspace: Workspace, hub: Path) -> Path:
    workspace.git("clone", "-q", str(hub), str(workspace.directory / "second"))
    workspace.json("init", "--remote", "origin", cwd=workspace.directory / "second")
    return workspace.directory / "second"


def run_worker(workspace: Workspace, files: dict[str, str], status: int = 0) -> CommandOutcome:
    """Have an agent write each of `files` as a task of its own."""
    for path in files:
        workspace.json("task", "add", path)
    script = "import os\npath = os.environ['WAGGLE_PROMPT'].splitlines()[0]\n"
    script += "os.makedirs(os.path.dirname(path) or '.', exist_ok=True)\n"
    agent = workspace.write_agent("writer", f"{script}open(path, 'w').write({files!r}[path])\n")
    outcome = workspace.waggle("work", "--agent", agent, "--test", "test -s calc.py", "--no-join")
    assert outcome.status == status, outcome
    return outcome


def find_advice(text: str, start: str) -> list[str]:
    """Return the arguments of the quoted command in `text` that begins with `start`."""
    match = re.search(rf"`({re.escape(start)}[^`]*)`", text)
    assert match, text
    return shlex.split(match[1])[1:]


@pytest.mark.parametrize("cleanup", ["none", "prune", "prune and set-head"])
def test_renamed_default_branch_is_followed(workspace: Workspace, hub: Path, cleanup: str) -> None:
    workspace.json("next", "main")
    workspace.git("branch", "-m", "main", "trunk", cwd=hub)
    if cleanup != "none":
        workspace.git("fetch", "-q", "--prune")
    if cleanup == "prune and set-head":
        workspace.git("remote", "set-head", "origin", "--auto")
    assert workspace.json("land", "main")["branch"] == "trunk"
    assert workspace.json("land")["branch"] == "trunk"


@pytest.mark.parametrize("is_pruned", [False, True])
def test_deleted_target_is_reported(workspace: Workspace, hub: Path, *, is_pruned: bool) -> None:
    workspace.git("branch", "release")
    workspace.git("push", "-q", "origin", "release")
    workspace.json("next", "release")
    workspace.git("branch", "-D", "release", cwd=hub)
    if is_pruned:
        workspace.git("fetch", "-q", "--prune")
    _, error = workspace.expect_error("land", "release")
    assert "release no longer exists on origin" in error["message"]
    workspace.json(*find_advice(error["next"], "waggle land"))
    workspace.git(*find_advice(error["next"], "git push"))
    workspace.json("land", "release")


def test_refused_candidate_blocks_neither_the_log_nor_the_queue(
    workspace: Workspace, hub: Path
) -> None:
    install_hook(hub, PUSH_PROTECTION)
    workspace.commit({"draft.txt": "unpushed"})
    worked = run_worker(workspace, {"notes.txt": "fine", "fixture.txt": VENDOR_KEY}, status=11)
    assert (worked.out + worked.err).count("main has 1 unpushed commit") == 1
    workspace.json("task", "add", f"rotate {VENDOR_KEY}")
    workspace.json("task", "add", "a later task")
    refused = workspace.waggle("sync")
    assert refused.status == 11
    assert "Push cannot contain secrets" in refused.out
    assert "https://host.example/unblock/1" in refused.out

    skipped = workspace.json(*find_advice(refused.out, "waggle sync"))["skipped"]
    assert (len(skipped["candidates"]), len(skipped["entries"])) == (1, 1)
    workspace.json("sync")
    assert "probe" not in workspace.git("for-each-ref", cwd=hub)
    assert VENDOR_KEY in workspace.waggle("task", "list").out, "nothing is lost on this device"
    second = clone_device(workspace, hub)
    workspace.json("sync", cwd=second)
    listed = workspace.waggle("task", "list", cwd=second).out
    assert (listed.count("a later task"), listed.count(VENDOR_KEY)) == (1, 0)
    workspace.json("verify", cwd=second)

    _, error = workspace.expect_error("land")
    assert (error["code"], error["happened"]) == ("not_allowed", "no")
    workspace.json(*find_advice(error["next"], "waggle reject"))
    workspace.json("land")
    assert workspace.git("diff", "--name-only", "main^", "main", cwd=hub) == "notes.txt"


def test_refused_workflow_holds_back_nothing_and_follows_once_it_is_allowed(
    workspace: Workspace, hub: Path
) -> None:
    install_hook(hub, WORKFLOW_RULE)
    worked = run_worker(workspace, {WORKFLOW: "on: push", "notes.txt": "fine"}, status=10)
    assert "without `workflows` permission" in worked.out
    assert WORKFLOW not in workspace.git("rev-list", "--objects", "--all", cwd=hub)
    second = clone_device(workspace, hub)
    device = workspace.json("init")["replica"]
    workspace.json("members", "trust", device, "--reason", "the worker", cwd=second)
    workspace.json("sync", cwd=second)
    status = workspace.waggle("status", "--verbose", cwd=second).out
    assert "without `workflows` permission" in status
    assert workspace.git("diff", "--name-only", "main", "waggle/next", cwd=second) == "notes.txt"

    install_hook(hub, "")
    workspace.json("sync")
    workspace.json("sync", cwd=second)
    assert WORKFLOW in workspace.git("rev-list", "--objects", "--all", cwd=second)
    assert "probe" not in workspace.git("for-each-ref", cwd=hub)
    assert "untried" not in workspace.git("for-each-ref")


def test_skipping_changes_nothing_if_the_host_refuses_every_log(
    workspace: Workspace, hub: Path
) -> None:
    install_hook(hub, "echo computer says no; exit 1")
    workspace.json("task", "add", "a task")
    before = workspace.json("members")["members"]
    _, error = workspace.expect_error("sync", "--skip-refused")
    assert "computer says no" in error["message"]
    assert "waggle sync" not in error["next"]
    assert workspace.json("members")["members"] == before


def test_advice_for_a_commit_rule_lands_the_changes(workspace: Workspace, hub: Path) -> None:
    workspace.git("branch", "trunk", "main", cwd=hub)
    workspace.git("symbolic-ref", "HEAD", "refs/heads/trunk", cwd=hub)
    worked = run_worker(workspace, {"notes.txt": "fine"})
    assert "the default branch of origin is trunk" in worked.out + worked.err
    second = clone_device(workspace, hub)
    workspace.json("sync", cwd=second)
    workspace.git("rev-parse", "--verify", "waggle/next", cwd=second)
    install_hook(
        hub,
        "read old new ref; [ $ref != refs/heads/main ] || git log -1 $new | grep -q JIRA- ||"
        " { echo 'GitLab: Commit message does not follow the pattern'; exit 1; }",
    )
    _, error = workspace.expect_error("land")
    assert "Commit message does not follow" in error["message"]
    workspace.git(*find_advice(error["next"], "git merge"))
    workspace.git("commit", "-qm", "JIRA-1 add notes")
    workspace.git("push", "-q")
    assert workspace.json("land")["results"] == []


def test_ledger_reports_a_refusal_that_is_only_in_gits_summary(
    workspace: Workspace, hub: Path
) -> None:
    workspace.git("config", "receive.hideRefs", "refs/waggle-ledger", cwd=hub)
    _, error = workspace.expect_error("ledger", "init", "origin")
    assert error["happened"] == "no"
    assert "deny updating a hidden ref" in error["message"]


def test_pull_request_branch_is_updated_at_the_push_url(workspace: Workspace, hub: Path) -> None:
    fork = workspace.directory / "fork.git"
    workspace.git("clone", "-q", "--bare", str(hub), str(fork))
    workspace.git("config", f"url.{fork}.pushInsteadOf", str(hub))
    workspace.choose_origin()
    for path in ("one.txt", "two.txt"):
        run_worker(workspace, {path: "text"})
        commit = workspace.json("land", "--as", "feature")["commit"]
        assert workspace.git("rev-parse", "feature", cwd=fork) == commit


def test_lfs_content_reaches_the_remote_on_sync_and_on_landing(
    workspace: Workspace, hub: Path
) -> None:
    workspace.git("lfs", "install", "--local")
    workspace.commit({".gitattributes": "*.bin filter=lfs -text\n"})
    workspace.git("push", "-q")
    run_worker(workspace, {"model.bin": "weights"})
    second = clone_device(workspace, hub)
    workspace.git("lfs", "install", "--local", cwd=second)
    workspace.json("sync", cwd=second)
    workspace.json("apply", cwd=second)
    assert (second / "model.bin").read_text() == "weights"

    shutil.rmtree(hub / "lfs")
    store = workspace.repo_root / ".git/lfs/objects"
    store.rename(workspace.directory / "aside")
    _, error = workspace.expect_error("land")
    assert "Git LFS content did not reach origin" in error["message"]
    shutil.copytree(workspace.directory / "aside", store, dirs_exist_ok=True)
    workspace.json("land")
    stored = [path.read_text() for path in (hub / "lfs/objects").rglob("*") if path.is_file()]
    assert stored == ["weights"]


def test_sync_timeout_ends_an_lfs_upload_to_a_silent_server(
    workspace: Workspace, hub: Path
) -> None:
    workspace.git("lfs", "install", "--local")
    workspace.commit({".gitattributes": "*.bin filter=lfs -text\n"})
    workspace.git("push", "-q")
    agent = workspace.write_agent("writer", "open('model.bin', 'w').write('weights')")
    workspace.race("--agent", agent, "--test", "test -s calc.py")
    with socket.create_server(("127.0.0.1", 0)) as server:  # It never accepts a connection.
        workspace.git("config", "lfs.url", f"http://127.0.0.1:{server.getsockname()[1]}/lfs")
        outcome = workspace.waggle("sync", "--timeout", "1", "--json")
    # On a loaded machine, the exchange of logs may time out as well.
    assert outcome.status in {7, 11}, outcome
    if outcome.status == 11:
        (space,) = outcome.object["spaces"]
        assert space["large"]["reason"] == "the upload made no progress for 1 s"
    workspace.git("config", "--unset", "lfs.url")
    workspace.json("sync")
    stored = [path.read_text() for path in (hub / "lfs/objects").rglob("*") if path.is_file()]
    assert stored == ["weights"]
