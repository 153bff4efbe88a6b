"""Commands run as processes: their JSON output, and idempotent writes."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.race.workspace import BUG, FIX, TEST, Workspace

from waggle.interfaces.commands.operation import COMMAND_NAMES, load_command
from waggle.interfaces.commands.parameters import list_parameters


def add_task(workspace: Workspace, *arguments: str, title: str = "fix add") -> str:
    workspace.json("init")
    return str(workspace.json("task", "add", title, *arguments)["task"]["id"])


def publish(workspace: Workspace, text: str, agent: str, *arguments: str) -> str:
    shown = workspace.json("publish", "--text", text, "--as", agent, *arguments)
    return str(shown["candidate"]["id"])


def is_id(text: str) -> bool:
    return len(text) == 64 and set(text) <= set("0123456789abcdef")


CANDIDATE = {
    "id", "author", "commit", "size", "confidence", "checks", "tests", "tested", "breaks_edited",
    "taken_back", "edited_tests", "answers", "votes", "flags", "summary", "at",
    "verdict", "decision", "denied_hosts", "briefing",
}  # fmt: skip


def test_full_manual_workflow(subprocess_workspace: Workspace) -> None:
    """Each command's JSON object has its documented fields."""
    initialized = subprocess_workspace.json("init")
    assert initialized["created"] is True
    assert subprocess_workspace.json("init")["created"] is False
    added = subprocess_workspace.json("task", "add", "fix add", "--test", TEST, "--as", "ann")
    assert is_id(added["task"]["id"])
    assert added["task"]["base"] == subprocess_workspace.git("rev-parse", "HEAD")
    assert added["durable"] == {"journal": True, "frame": False}

    listed = subprocess_workspace.json("tasks")
    assert [listed_task["id"] for listed_task in listed["tasks"]] == [added["task"]["id"]]
    assert set(listed["tasks"][0]) == {
        "explain",
        "vote_on",
        "margin",
        "needs_person",
        "id",
        "title",
        "by",
        "at",
        "base",
        "rule",
        "candidates",
        "answer",
        "attempts",
        "lead",
        "check",
        "schema",
        "stage",
    }

    subprocess_workspace.write({"calc.py": FIX})
    published = subprocess_workspace.json(
        "publish", "--confidence", "80", "--summary", "the sign", "--as", "bo"
    )
    assert set(published["candidate"]) == CANDIDATE
    candidate = published["candidate"]["id"]
    assert is_id(candidate)
    assert published["candidate"]["confidence"] == 80
    assert published["durable"] == {"journal": True, "frame": True}

    voted = subprocess_workspace.json(
        "vote", candidate, "--up", "--as", "cy", "--reason", "reads well"
    )
    assert (voted["score"], voted["candidate"]) == (100, candidate)
    checked = subprocess_workspace.json("check", candidate)
    assert [check["exit"] for check in checked["checks"]] == [0]

    chosen = subprocess_workspace.json("choose")
    assert set(chosen) >= {"ok", "task", "status", "winner", "rivals", "why"}
    assert chosen["task"] == added["task"]["id"]
    assert chosen["winner"]["id"] == candidate
    assert chosen["rivals"] == []
    assert set(chosen["winner"]) == CANDIDATE

    assert "+    return a + b" in subprocess_workspace.json("diff", candidate)["diff"]
    assert subprocess_workspace.json("show")["candidates"][0]["id"] == candidate
    assert subprocess_workspace.json("show", candidate)["task"] == added["task"]["id"]
    saved = subprocess_workspace.json("checkpoint", "--note", "so far")
    assert (saved["n"], saved["size"]) == (1, published["candidate"]["size"])
    ruled = subprocess_workspace.json("ruling", added["task"]["id"], candidate, "--reason", "right")
    assert ruled["durable"]["frame"] is True
    assert subprocess_workspace.json("choose")["status"] == "decided"
    subprocess_workspace.git("checkout", "-q", "calc.py")
    assert subprocess_workspace.json("apply")["paths"] == ["calc.py"]

    kinds = [entry["kind"] for entry in subprocess_workspace.json("log", "--limit", "0")["entries"]]
    assert kinds == ["ruling.make", "checkpoint.save", "check.record", "check.record",
                     "candidate.verdict", "vote.cast", "candidate.publish", "task.add"]  # fmt: skip
    assert subprocess_workspace.json("seal")["entries"] == 0
    assert subprocess_workspace.json("verify")["verified"] is True
    before = subprocess_workspace.json("digest")
    rebuilt = subprocess_workspace.json("rebuild")
    assert rebuilt["digest"] == before["digest"] == subprocess_workspace.json("digest")["digest"]
    assert subprocess_workspace.json("doctor")["healthy"] is True
    assert subprocess_workspace.json("held")["held"] == []


def test_choose_without_candidates(workspace: Workspace) -> None:
    add_task(workspace)
    chosen = workspace.json("choose")
    assert chosen["winner"] is None
    assert (chosen["status"], chosen["rivals"], chosen["why"]) == ("open", [], [])


def test_ids_can_be_abbreviated_in_any_case(workspace: Workspace) -> None:
    task_id = add_task(workspace)
    candidate = publish(workspace, "a", "ann")
    assert workspace.json("choose", task_id[:4])["task"] == task_id
    assert workspace.json("choose", task_id[:9].upper())["task"] == task_id
    assert workspace.json("vote", candidate[:4], "--up")["candidate"] == candidate


def test_newest_task_is_the_default(workspace: Workspace) -> None:
    first, second = add_task(workspace, title="one"), add_task(workspace, title="two")
    assert workspace.json("choose")["task"] == second
    assert workspace.json("choose", env={"WAGGLE_TASK": first})["task"] == first
    assert workspace.json("choose", second, env={"WAGGLE_TASK": first})["task"] == second


def test_files_and_texts_are_candidates_too(workspace: Workspace) -> None:
    add_task(workspace)
    (workspace.repo_root / "poem.txt").write_text("bees\n")
    shown = workspace.json("publish", "--file", "poem.txt", "--as", "ann")
    assert shown["candidate"]["size"] == 5
    assert shown["candidate"]["commit"] is None
    text = workspace.waggle("publish", "--text", "hum", "--as", "bob")
    assert text.status == 0
    assert len(workspace.json("show")["candidates"]) == 2


def test_spaces_are_isolated(workspace: Workspace) -> None:
    workspace.json("init")
    task_id = workspace.json("task", "add", "x", "--space", "side")["task"]["id"]
    assert workspace.json("tasks")["tasks"] == []
    assert [t["id"] for t in workspace.json("tasks", env={"WAGGLE_SPACE": "side"})["tasks"]] == [
        task_id
    ]


# --- idempotent writes -----------------------------------------------------------------------


def create_task_with_candidates(workspace: Workspace) -> dict[str, str]:
    task_id = add_task(workspace)
    workspace.write({"calc.py": FIX})
    with_code = workspace.json("publish", "--as", "coder")["candidate"]["id"]
    workspace.git("checkout", "-q", "calc.py")
    return {"task": task_id, "candidate": publish(workspace, "a", "ann"), "commit": with_code}


def test_checkpoint_key_cannot_be_reused_for_different_content(workspace: Workspace) -> None:
    create_task_with_candidates(workspace)
    first = workspace.json("checkpoint", "--key", "k")
    assert workspace.json("checkpoint", "--key", "k") == first
    workspace.write({"calc.py": "changed since\n"})
    assert workspace.expect_error("checkpoint", "--key", "k")[0] == 2
    kept = workspace.refs("refs/waggle-checkpoint,*")
    assert list(kept.values()) == [first["commit"]], "the ref points to the commit in the entry"
    assert workspace.json("checkpoint")["checkpoint"] != first["checkpoint"]


def test_race_keys_are_reserved(workspace: Workspace) -> None:
    """Taking such a key first would keep a race's test run out of the log."""
    candidate = create_task_with_candidates(workspace)["candidate"]
    for key in ("race/0123/check/4567/1", "race"):
        for arguments in (("task", "add", "x"), ("vote", candidate, "--up")):
            status, error = workspace.expect_error(*arguments, "--key", key)
            assert (status, error["code"]) == (2, "invalid")
            assert "races" in error["message"]


def test_logged_test_command_has_no_local_paths(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.write(
        {"env/check": "#!/bin/sh\ngrep -q 'a + b' calc.py\n", ".git/info/exclude": "env\n"}
    )
    (workspace.repo_root / "env/check").chmod(0o755)
    workspace.json("task", "add", "fix add", "--test", f'"{workspace.repo_root}/env/check"')
    workspace.write({"calc.py": FIX})
    workspace.json("publish", "--as", "ann")
    (checked,) = workspace.json("check", "ann", "--as", "bo")["checks"]
    assert (checked["command"], checked["exit"]) == ('"./env/check"', 0)
    own = workspace.json(
        "check", "ann", "--as", "bo", "--test", f"test -e {workspace.repo_root}/calc.py"
    )
    assert own["checks"][0]["command"] == "test -e ./calc.py"
    assert str(workspace.repo_root) not in workspace.waggle("log", "--json").out


def test_check_of_own_candidate_reports_that_it_is_ignored(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "fix add", "--test", "true")
    workspace.write({"calc.py": FIX})
    candidate = workspace.json("publish", "--as", "ann")["candidate"]["id"]
    ran = workspace.waggle("check", candidate, "--as", "ann")
    assert ran.status == 0
    assert "does not affect its rank" in ran.out
    assert workspace.json("choose")["winner"]["checks"]["passed"] == 0
    ran = workspace.waggle("check", candidate, "--as", "ben")
    assert ran.status == 0
    assert "does not affect its rank" not in ran.out
    assert workspace.json("choose")["winner"]["checks"]["passed"] == 1


def test_release_commands_refer_to_each_other(workspace: Workspace) -> None:
    task_id = add_task(workspace)
    workspace.json("task", "take", task_id)
    status, error = workspace.expect_error("release", task_id)
    assert status == 3
    assert "waggle task release" in error["next"]
    status, error = workspace.expect_error("task", "release", "abcdef12")
    assert status == 3
    assert "`waggle release`" in error["next"]


def test_read_commands_depend_on_acting_agent(workspace: Workspace) -> None:
    task_id = add_task(workspace)
    workspace.json("task", "take", task_id, "--as", "ann")
    assert workspace.json("task", "list", "--mine", "--as", "ann")["tasks"]
    assert not workspace.json("task", "list", "--mine", "--as", "ben")["tasks"]
    assert workspace.json("task", "ready", "--as", "ann")["tasks"] == []
    assert workspace.json("task", "show", task_id, "--as", "ann")["task"]["mine"] == "held"
    assert workspace.json("prime", "--as", "ann")["agent"] == '"ann"'


@pytest.mark.parametrize("name", COMMAND_NAMES)
def test_every_command_accepts_as_option(name: str) -> None:
    """An agent that was given a name passes it to every command."""
    assert "--as" in {parameter.flag for parameter in list_parameters(load_command(name))}


def test_publishing_the_same_again_adds_nothing(workspace: Workspace) -> None:
    add_task(workspace)
    workspace.write({"calc.py": FIX})
    first = workspace.json("publish")["candidate"]["id"]
    assert workspace.json("publish")["candidate"]["id"] == first
    workspace.write({"calc.py": FIX + "# better\n"})
    second = workspace.json("publish")["candidate"]["id"]
    assert second != first
    chosen = workspace.json("choose")
    assert chosen["winner"]["id"] == second
    assert chosen["rivals"] == [], "one's own later candidate supersedes"


def test_concurrent_votes_are_all_recorded(workspace: Workspace) -> None:
    """Every acknowledged vote is in the log, with consecutive sequence numbers."""
    add_task(workspace)
    candidate = publish(workspace, "a", "ann")
    voters = [f"voter {n}" for n in range(8)]
    running = [
        subprocess.Popen(
            [
                sys.executable,
                "-m",
                "waggle",
                "vote",
                candidate,
                "--up",
                "--as",
                voter,
                "--json",
                *(("--reason", "x") if n % 2 else ()),
            ],
            cwd=workspace.repo_root,
            env=workspace.env,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        for n, voter in enumerate(voters)
    ]
    for process in running:
        out, err = process.communicate()
        assert process.returncode == 0, (out, err)
    entries = workspace.json("log", "--limit", "0")["entries"]
    assert sorted(entry["seq"] for entry in entries) == list(range(1, 11))
    assert workspace.json("choose")["winner"]["votes"]["up"] == 8
    assert workspace.json("verify")["verified"] is True


# --- repository layouts -----------------------------------------------------------------------


def test_a_repository_without_commits(workspace: Workspace) -> None:
    fresh = workspace.directory / "fresh"
    fresh.mkdir()
    workspace.git("init", "-q", cwd=fresh)
    workspace.json("init", cwd=fresh)
    added = workspace.json("task", "add", "begin", cwd=fresh)
    assert added["task"]["base"] is None
    (fresh / "first.py").write_text("x = 1\n")
    candidate = workspace.json("publish", cwd=fresh)["candidate"]
    assert "+x = 1" in workspace.json("diff", candidate["id"], cwd=fresh)["diff"]
    workspace.json("checkpoint", cwd=fresh)
    workspace.json("vote", candidate["id"], "--up", "--as", "ann", cwd=fresh)
    assert workspace.json("choose", cwd=fresh)["winner"]["id"] == candidate["id"]
    assert workspace.json("verify", cwd=fresh)["verified"] is True


def test_bare_repository_and_its_subdirectory(workspace: Workspace) -> None:
    bare = workspace.directory / "bare.git"
    workspace.git("clone", "-q", "--bare", str(workspace.repo_root), str(bare))
    for place in (bare, bare / "objects"):
        workspace.json("init", cwd=place)
        workspace.json("task", "add", "x", cwd=place)
    assert workspace.expect_error("publish", cwd=bare)[1]["code"] == "invalid"
    shown = workspace.json("publish", "--text", "hm", cwd=bare)
    assert workspace.json("choose", cwd=bare)["winner"]["id"] == shown["candidate"]["id"]
    assert len(workspace.json("tasks", cwd=bare)["tasks"]) == 2


def test_worktrees_and_subdirectories_share_one_store(workspace: Workspace) -> None:
    task_id = add_task(workspace)
    linked = workspace.directory / "linked é"
    workspace.git("worktree", "add", "-q", "-b", "side", str(linked))
    for place in (linked, linked / "tests", workspace.repo_root / "tests"):
        assert workspace.json("tasks", cwd=place)["tasks"][0]["id"] == task_id
    assert workspace.json("digest", cwd=linked)["digest"] == workspace.json("digest")["digest"]
    # The store is not visible in a working tree.
    assert workspace.git("status", "--porcelain", cwd=linked) == ""
    assert not (Path(linked) / ".git").is_dir()


def test_check_with_custom_command_reports_that_it_is_ignored(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "x", "--test", "true")
    (workspace.repo_root / "calc.py").write_text("1\n")
    candidate = workspace.json("publish", "--as", "ann")["candidate"]["id"]
    assert workspace.json("check", candidate)["counts"] is True
    assert workspace.json("check", candidate, "--test", "test -e calc.py")["counts"] is False
    assert "advisory only" in workspace.waggle("check", candidate, "--test", "test -e calc.py").out


def test_status_shows_leading_and_applied_candidate(workspace: Workspace) -> None:
    workspace.json("init")
    assert workspace.json("status")["race"] is None
    ran = workspace.race("--agent", workspace.write_fixer("right"), "--test", TEST)
    race = workspace.json("status")["race"]
    assert (race["task"], race["leads"], race["taken"]) == (ran.result["task"], "right", None)
    (run,) = workspace.json("show")["runs"]
    assert Path(run["log"]).is_file()
    workspace.json("apply", "right")
    assert workspace.json("status")["race"]["taken"] == "right"
    workspace.json("apply", "right", "--undo")
    assert (workspace.repo_root / "calc.py").read_text() == BUG


def test_prime_does_not_suggest_adding_tasks_when_all_are_claimed(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "one")
    workspace.json("task", "take", "--as", "ann")
    workspace.json("join", "--as", "bob")
    following = workspace.json("prime", "--as", "bob")["next"]
    assert not any("task add" in command for command in following)
