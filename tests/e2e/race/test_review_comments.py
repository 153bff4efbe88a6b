"""Sending a candidate back to its agent with review comments, using a scripted client."""

from __future__ import annotations

import json

from tests.support.race.revising_client import install_client
from tests.support.race.workspace import FIX, TEST, Workspace

RENAME = "good, but name it right RUN open('calc.py', 'a').write('total = add\\n')"


def test_candidate_returns_to_its_agent_with_the_conversation(workspace: Workspace) -> None:
    install_client(workspace)
    first = workspace.race("--agent", "claude", "--no-reviewer", "--test", TEST).result["winner"]
    outcome = workspace.waggle("remark", "claude", RENAME, "--at", "calc.py:2", "--json")
    assert outcome.status == 0, outcome
    revision = outcome.result
    assert (revision["agent"], revision["status"], revision["before"]["id"]) == (
        "claude.2",
        "done",
        first["id"],
    )
    assert "+total = add" in revision["lines"]
    prompts = json.loads(workspace.content(revision["result"]["commit"], "prompts.json"))
    assert prompts[0].startswith("make the test pass\n")
    assert "`FOLLOW-UP:`" in prompts[0]
    assert "- calc.py:2 `return a + b`: good, but name it right" in prompts[1]
    assert "make the test pass" not in prompts[1], "the conversation already has the task"
    assert 'tester commented at calc.py:2: "good' in workspace.waggle("show").out


def test_client_that_lost_its_conversation_starts_over(workspace: Workspace) -> None:
    """It receives everything that it has forgotten."""
    install_client(workspace)
    workspace.race("--agent", "claude", "--no-reviewer", "--test", TEST)
    for session_file in workspace.repo_root.glob(
        ".git/waggle/runs/*/run-1.conversation/home/.claude/projects/here/*"
    ):
        session_file.rename(session_file.with_name("other.jsonl"))
    revision = workspace.waggle("remark", "claude", RENAME, "--json")
    (prompt,) = json.loads(workspace.content(revision.result["result"]["commit"], "prompts.json"))
    assert prompt.startswith("make the test pass")
    assert "+    return a + b" in prompt
    assert any("could not resume" in (item.get("message") or "") for item in revision.events)


def test_other_agent_gets_the_task_diff_and_all_comments(workspace: Workspace) -> None:
    """A plain command has no conversation, but still starts from the candidate's files."""
    workspace.race("--agent", workspace.write_fixer(), "--test", TEST)
    other = workspace.write_agent(
        "other",
        "import os\nassert 'a + b' in open('calc.py').read()\n"
        "open('prompt.txt', 'w').write(os.environ['WAGGLE_PROMPT'])\n",
    )
    args = ("remark", "fixer", "name it", "explain it", "--at", "calc.py:1", "--agent", other)
    revision = workspace.waggle(*args, "--json").result
    assert (revision["agent"], revision["files"], len(revision["remarks"])) == (
        "other",
        ["prompt.txt"],
        2,
    )
    prompt = workspace.content(revision["result"]["commit"], "prompt.txt")
    assert prompt.startswith("make the test pass")
    assert "- calc.py:1 `def add(a, b):`: name it\n- explain it" in prompt
    again = workspace.waggle("remark", "other", "more", "--json").result
    assert again["agent"] == "other.2"
    assert "- more" in workspace.content(again["result"]["commit"], "prompt.txt")


def test_unchanged_revision_is_no_candidate_and_a_key_prevents_repeats(
    workspace: Workspace,
) -> None:
    lazy = workspace.write_agent(
        "lazy",
        workspace.mark_script("ran") + "import os\nif not os.path.exists('done.txt'):\n"
        f"    open('calc.py', 'w').write({FIX!r})\n    open('done.txt', 'w').write('x')\n",
    )
    workspace.race("--agent", lazy, "--test", TEST)
    for _ in range(2):
        revision = workspace.waggle("remark", "lazy", "more", "--key", "once", "--json")
        assert revision.status == 10
        assert (revision.result["agent"], revision.result["status"]) == ("lazy.2", "empty")
    assert workspace.count_marks("ran") == 2
    assert len(workspace.entries("remark.make")) == 1
    assert workspace.expect_error("remark", "lazy", "less", "--key", "once")[0] == 2


def test_invalid_comment_starts_nothing(workspace: Workspace) -> None:
    workspace.race("--agent", workspace.write_fixer(), "--test", TEST)
    for args, code in (
        (("fixer", "x", "--at", "nowhere.py"), "not_found"),
        (("fixer", "x", "--at", "calc.py:3"), "not_found"),
        (("fixer", "x", "--at", "../calc.py:1"), "not_found"),
        (("fixer", "x", "--at", "calc.py", "--at", "calc.py"), "usage"),
        (("fixer", " "), "usage"),
        (("nobody", "x"), "invalid"),
        (("fixer", "x", "--agent", "no-such-program"), "environment"),
    ):
        assert workspace.expect_error("remark", *args)[1]["code"] == code, args
    assert workspace.entries("remark.make") == []
    assert len(workspace.entries("run.plan")) == 1


def test_manual_candidate_needs_an_explicit_agent(workspace: Workspace) -> None:
    workspace.json("init")
    task = workspace.json("task", "add", "fix add", "--test", TEST)["task"]["id"]
    workspace.write({"calc.py": FIX})
    candidate = workspace.json("publish", task)["candidate"]["id"]
    status, error = workspace.expect_error("remark", candidate, "name it")
    assert (status, "--agent CMD" in error["next"]) == (7, True)
    agent = workspace.write_agent("other", "open('calc.py', 'a').write('total = add\\n')\n")
    revision = workspace.waggle("remark", candidate, "name it", "--agent", agent, "--json")
    assert revision.status == 0, revision
    assert revision.result["lines"] == ["+total = add"]


def test_stopped_revision_resumes_with_its_race(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "steady",
        "import os\nif 'a + b' in open('calc.py').read():\n    "
        + workspace.wait_script("end").replace("\n", "\n    ")
        + "open('prompt.txt', 'w').write(os.environ['WAGGLE_PROMPT'])\n"
        + f"open('calc.py', 'w').write({FIX!r})\n",
    )
    workspace.race("--agent", agent, "--test", TEST)
    remark_command = workspace.start("remark", "steady", "name it")
    remark_command.wait_for_event("started", "steady.2")
    assert workspace.waggle("stop").status == 0
    assert remark_command.finish().status == 130
    workspace.unblock("end")
    outcome = workspace.waggle("race", "--resume", "--json")
    (revision,) = [item for item in outcome.result["runs"] if item["agent"] == "steady.2"]
    commits = {item["id"]: item["commit"] for item in workspace.json("show")["candidates"]}
    assert "- name it" in workspace.content(commits[revision["candidate"]], "prompt.txt")


def test_candidate_from_another_device_needs_a_local_agent(workspace: Workspace) -> None:
    """Its task runs here only if that device is trusted. Both devices see the comment."""
    hub, other = workspace.directory / "hub.git", workspace.directory / "other"
    workspace.git("clone", "-q", "--bare", ".", str(hub))
    workspace.git("remote", "add", "origin", str(hub))
    workspace.git("clone", "-q", str(hub), str(other))
    candidate = workspace.race("--agent", workspace.write_fixer(), "--test", TEST).result["winner"][
        "id"
    ]
    workspace.json("sync", "origin")
    workspace.json("init", "--remote", "origin", cwd=other)
    workspace.json("sync", cwd=other)
    device = workspace.json("init")["replica"]
    agent = workspace.write_agent("second", "open('calc.py', 'a').write('total = add\\n')\n")
    args = ("remark", candidate, "name it", "--agent", agent)
    status, error = workspace.expect_error(*args, cwd=other)
    assert (status, f"members trust {device[:8]}" in error["next"]) == (6, True), error
    trust = ("members", "trust", device, "--operator", "--reason", "mine")
    workspace.json(*trust, cwd=other)
    status, error = workspace.expect_error(*args[:3], cwd=other)
    assert (status, "runs on another device" in error["message"]) == (7, True), error
    assert "--agent CMD" in error["next"]
    sent = workspace.waggle(*args, "--json", cwd=other)
    assert (sent.status, sent.result["lines"]) == (0, ["+total = add"]), sent
    workspace.json("sync", cwd=other)
    workspace.json("sync")
    assert 'commented: "name it"' in workspace.waggle("show").out


def test_candidate_can_be_sent_back_while_other_agents_run(workspace: Workspace) -> None:
    """The running race executes the revision and tests it with the others."""
    slow = workspace.write_agent(
        "slow", workspace.wait_script("end") + f"open('calc.py', 'w').write({FIX!r})\n"
    )
    again = workspace.write_agent(
        "again",
        "import os\nopen('prompt.txt', 'w').write(os.environ['WAGGLE_PROMPT'])\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    race = workspace.start("race", "go", "--agent", again, "--agent", slow, "--test", TEST)
    race.wait_for_event("check", "again")
    revision = workspace.waggle("remark", "again", "name it", "--json")
    assert revision.status == 0, revision
    assert "- name it" in workspace.content(revision.result["result"]["commit"], "prompt.txt")
    workspace.unblock("end")
    outcome = race.finish()
    assert [(item["agent"], item["status"]) for item in outcome.result["runs"]] == [
        ("again", "done"), ("slow", "done"), ("again.2", "done"),
    ]  # fmt: skip


def test_no_agent_starts_from_an_untrusted_devices_files(workspace: Workspace) -> None:
    """A client obeys the settings, instructions and hooks in its directory."""
    hub, other = workspace.directory / "hub.git", workspace.directory / "other"
    workspace.git("clone", "-q", "--bare", ".", str(hub))
    workspace.git("remote", "add", "origin", str(hub))
    workspace.git("clone", "-q", str(hub), str(other))
    workspace.json("init", "--remote", "origin")
    task = workspace.json("task", "add", "fix add", "--test", TEST)["task"]["id"]
    workspace.json("sync")
    workspace.json("init", "--remote", "origin", cwd=other)
    workspace.json("sync", cwd=other)
    (other / "calc.py").write_text(FIX)
    candidate = workspace.json("publish", task, cwd=other)["candidate"]["id"]
    workspace.json("sync", cwd=other)
    workspace.json("sync")
    status, error = workspace.expect_error(
        "remark", candidate, "name it", "--agent", workspace.write_fixer()
    )
    assert (status, "members trust" in error["next"]) == (6, True), error
    assert workspace.entries("run.plan") == []
