"""No work of an agent is lost, and its outcome is recorded accurately."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from tests.support.race.timeouts import control_agent_timeout
from tests.support.race.workspace import FIX, TEST, Workspace, wait_until

from waggle.base.utils.clock import OUTPUT_BYTES_MAX

SECRET = "AKIA" + "Q7VZ2K4WX9J3M5T8"
"""A made-up key in a cloud provider's format."""
OMISSION = "The change does not include some of what the agent made, namely"


def list_checkpoint_refs(workspace: Workspace) -> dict[str, str]:
    return workspace.refs("refs/waggle-checkpoint,*")


def test_work_is_checkpointed_without_bloating_the_log(workspace: Workspace) -> None:
    """Two changes make two checkpoints on the same ref, and idle time adds none."""
    agent = workspace.write_agent(
        "slow",
        "open('scratch.tmp', 'w').write('ignored')\n"
        + workspace.write_script("new file.py", "untracked")
        + workspace.wait_script("second")
        + workspace.write_script("calc.py", "two")
        + workspace.wait_script("end"),
    )
    race = workspace.start("race", "go", "--agent", agent, "--checkpoint-every", "0.05")
    race.wait_for_event("checkpoint")
    ((ref, first),) = list_checkpoint_refs(workspace).items()
    assert workspace.content(first, "new file.py") == "untracked"
    assert "scratch.tmp" not in workspace.git("ls-tree", "-r", "--name-only", first)
    workspace.unblock("second")
    race.wait_for_event("checkpoint")
    assert list(list_checkpoint_refs(workspace)) == [ref]
    assert workspace.content(list_checkpoint_refs(workspace)[ref], "calc.py") == "two"
    # The history stays short: a checkpoint's parent is the base, not the previous checkpoint.
    assert workspace.git("rev-parse", f"{ref}^") == workspace.git("rev-parse", "HEAD")
    workspace.unblock("end")
    outcome = race.finish()
    assert outcome.get_run()["status"] == "done"
    assert [entry["n"] for entry in workspace.entries("checkpoint.save")] == [1, 2]
    assert list_checkpoint_refs(workspace) == {}, "the candidate's log segment has the content"


def test_an_unchanged_worktree_is_not_saved_again(workspace: Workspace) -> None:
    """It is scanned as often as another worktree, whose every change is saved."""
    idle = workspace.write_agent(
        "idle", workspace.write_script("calc.py", "once") + workspace.wait_script("end")
    )
    steps = "".join(
        workspace.write_script("calc.py", f"step {n}") + workspace.wait_script(f"step {n}")
        for n in range(4)
    )
    busy = workspace.write_agent("busy", steps + workspace.wait_script("end"))
    race = workspace.start(
        "race", "go", "--agent", idle, "--agent", busy, "--checkpoint-every", "0.02"
    )  # fmt: skip
    for n in range(4):
        race.wait_for_event("checkpoint", "busy")
        workspace.unblock(f"step {n}")
    workspace.unblock("end")
    race.finish()
    saved = [entry["by"]["name"] for entry in workspace.entries("checkpoint.save")]
    assert (saved.count("idle"), saved.count("busy")) == (1, 4)


@pytest.mark.parametrize(
    ("crash_code", "exit_text"),
    [
        ("os.kill(os.getpid(), signal.SIGKILL)", "signal 9"),
        ("raise SystemExit(3)", "exit status 3"),
    ],
)
def test_crashed_agents_work_becomes_a_candidate(
    workspace: Workspace, crash_code: str, exit_text: str
) -> None:
    agent = workspace.write_agent(
        "mortal", f"import os, signal\nopen('calc.py', 'w').write({FIX!r})\n{crash_code}\n"
    )
    outcome = workspace.race("--agent", agent, "--test", TEST)
    assert outcome.get_run()["status"] == "crashed"
    (flag,) = outcome.result["winner"]["flags"]
    assert flag.endswith(f"the agent ended with {exit_text}.")
    assert outcome.result["winner"]["verdict"]["kind"] == "failed"
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == FIX.rstrip("\n")
    assert outcome.result["winner"]["checks"]["passed"] == 1


def test_crashed_agent_that_fixed_no_test_does_not_win(workspace: Workspace) -> None:
    stub = workspace.write_agent(
        "stub", "open('export.py', 'w').write('pass')\nraise SystemExit(1)\n"
    )
    assert workspace.race("--agent", stub, "--test", "true", status=10).result["winner"] is None


def test_empty_and_crashed_runs_are_distinguished(workspace: Workspace) -> None:
    nothing = workspace.write_agent("nothing", "pass\n")
    crash = workspace.write_agent("crash", "raise SystemExit(1)\n")
    undone = workspace.write_agent(
        "undone", "old = open('calc.py').read()\nfor text in ('x', old):\n"
        "    open('calc.py', 'w').write(text)\n",
    )  # fmt: skip
    outcome = workspace.race(
        *(arg for item in (nothing, crash, undone) for arg in ("--agent", item)), status=10
    )
    assert [run["status"] for run in outcome.result["runs"]] == ["empty", "crashed", "empty"]
    assert outcome.result["winner"] is None
    assert outcome.result["status"] == "open"
    assert workspace.entries("candidate.publish") == []


def test_oversized_change_is_not_published_but_is_kept(workspace: Workspace) -> None:
    workspace.json("init")
    settings = workspace.repo_root / ".git" / "waggle" / "config.toml"
    settings.write_text("content_bytes_max = 1000\n")
    dump = "open('big.bin', 'wb').write(bytes(2000))\n"
    large = workspace.write_agent("large", dump)
    both = workspace.write_agent("both", f"{dump}open('calc.py', 'w').write({FIX!r})\n")
    outcome = workspace.race("--agent", large, "--agent", both, "--test", TEST)
    assert outcome.get_run(1)["status"] == "limit"
    assert "big.bin" in outcome.get_run(1)["note"]
    winner = outcome.result["winner"]
    assert winner["author"] == "both", (
        "an oversized file does not invalidate the rest of the change"
    )
    (flag,) = winner["flags"]
    assert flag.endswith("too large for a candidate: big.bin.")
    assert workspace.git("diff", "--name-only", "main", winner["commit"]) == "calc.py"
    assert len(list_checkpoint_refs(workspace)) == 2
    for checkpoint in list_checkpoint_refs(workspace).values():
        assert workspace.git("cat-file", "-s", f"{checkpoint}:big.bin") == "2000"


def test_change_with_a_suspected_secret_is_quarantined(workspace: Workspace) -> None:
    leak = workspace.write_agent("leak", f"open('calc.py', 'w').write('key = \"{SECRET}\"')\n")
    outcome = workspace.race("--agent", leak, "--agent", workspace.write_fixer(), "--test", TEST)
    assert outcome.get_run(1)["status"] == "held"
    assert "waggle release" in outcome.get_run(1)["note"]
    assert "calc.py:1" in outcome.get_run(1)["note"]
    assert outcome.result["winner"]["author"] == "fixer"
    (quarantined,) = workspace.json("held")["held"]
    assert quarantined["findings"]
    assert SECRET not in outcome.out
    assert SECRET not in workspace.waggle("log", "--raw", "--limit", "0").out
    workspace.git("init", "-q", "--bare", "../hub.git")
    workspace.json("sync", "../hub.git", "--unpushed")
    pushable = list(workspace.refs("refs/waggle/"))
    reachable = workspace.git("log", "-p", "--format=", *pushable)
    assert SECRET not in reachable
    assert "a + b" in reachable, "the other candidate is reachable"
    ((_, checkpoint),) = list_checkpoint_refs(workspace).items()
    assert SECRET in workspace.content(checkpoint, "calc.py")
    # The operator inspects it and releases it.
    workspace.json("release", quarantined["id"])
    assert {item["author"] for item in workspace.json("show")["candidates"]} == {"leak", "fixer"}


def test_prompt_with_a_suspected_secret_starts_no_race(workspace: Workspace) -> None:
    agent = workspace.write_agent("never", workspace.mark_script("ran"))
    status, error = workspace.expect_error("race", f"use the key {SECRET}", "--agent", agent)
    assert (status, error["code"]) == (5, "held")
    assert SECRET not in error["message"]
    assert workspace.count_marks("ran") == 0
    assert workspace.entries("task.add") == []


@pytest.mark.parametrize(
    "endless_code",
    [
        "import time\n{ready}time.sleep(600)\n",
        (
            "import os\nchunk = b'It has much to say.\\n' * 9999\n"
            f"for _ in range({OUTPUT_BYTES_MAX} // len(chunk) + 1):\n    os.write(1, chunk)\n"
            "{ready}while True:\n    os.write(1, chunk)\n"
        ),
    ],
)
def test_timed_out_agent_is_stopped_flagged_and_kept(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch, endless_code: str
) -> None:
    limits = control_agent_timeout(monkeypatch, lambda: workspace.count_marks("ready") > 0)
    script = endless_code.format(ready=workspace.mark_script("ready"))
    agent = workspace.write_agent("endless", f"open('calc.py', 'w').write({FIX!r})\n{script}")
    outcome = workspace.race("--agent", agent, "--timeout", "600.5", "--test", TEST)
    assert limits == [600.5]
    assert outcome.get_run()["status"] == "timeout"
    (log,) = {Path(item["log"]) for item in outcome.events if item["event"] == "started"}
    assert log.stat().st_size <= OUTPUT_BYTES_MAX
    (flag,) = outcome.result["winner"]["flags"]
    assert "exceeded the time limit of 600.5 s" in flag
    assert outcome.result["winner"]["checks"]["passed"] == 1


def test_timed_out_test_fails(workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> None:
    control_agent_timeout(monkeypatch, lambda: False)
    outcome = workspace.race(
        "--agent", workspace.write_fixer(), "--test", "sleep 600", "--timeout", "1.5", status=10
    )
    assert outcome.result["rivals"][0]["checks"] == {"passed": 0, "failed": 1, "flaky": 0}
    assert "timed out after 1.5 s" in outcome.result["failures"][0]["output"]
    assert [check["exit"] for check in workspace.entries("check.record")] == [124]


def test_change_over_the_size_budget_is_flagged(workspace: Workspace) -> None:
    agent = workspace.write_agent("wordy", "open('calc.py', 'w').write('#' * 3000)\n")
    outcome = workspace.race("--agent", agent, "--max-size", "2000")
    (flag,) = outcome.result["winner"]["flags"]
    assert "over 2000 bytes" in flag
    text = workspace.waggle("choose").out
    assert f"! {flag}" in text


def test_nested_repository_is_captured_as_files(workspace: Workspace) -> None:
    """Agents do run `git init`, and git alone would keep only a commit ID, or nothing."""
    agent = workspace.write_agent(
        "nester",
        "import os, subprocess\n"
        "for name in ('unborn', 'born'):\n"
        "    subprocess.run(['git', 'init', '-q', name], check=True)\n"
        "    open(f'{name}/main.py', 'w').write(name)\n"
        "subprocess.run(['git', '-C', 'born', 'add', '.'], check=True)\n"
        "subprocess.run(['git', '-C', 'born', 'commit', '-qm', 'x'], check=True)\n"
        "open('calc.py', 'w').write('x')\n",
    )
    outcome = workspace.race("--agent", agent)
    commit = outcome.result["winner"]["commit"]
    assert workspace.content(commit, "unborn/main.py") == "unborn"
    assert workspace.content(commit, "born/main.py") == "born"
    assert workspace.content(commit, "calc.py") == "x"


def test_uncaptured_work_is_reported_and_its_directory_kept(workspace: Workspace) -> None:
    """Files generated by tests and common tools are exempt, or every directory would be kept."""
    start = f"import os, subprocess\nopen('calc.py', 'w').write({FIX!r})\n"
    git = "subprocess.run(['git', {!r}, *{!r}.split()], check=True)\n"
    agents = {
        "writer": "os.mkdir('new')\nopen('new/plan.tmp', 'w').write('x')\n",
        "stasher": "open('more.py', 'w').write('x')\n"
        + git.format("stash", "-u")
        + f"open('calc.py', 'w').write({FIX!r})\n",
        "nester": git.format("init", "-q inner")
        + "os.chdir('inner')\n"
        + git.format("commit", "-qm one --allow-empty")
        + git.format("switch", "-qc idea")
        + "open('idea.py', 'w').write('x')\n"
        + git.format("add", ".")
        + git.format("commit", "-qm two")
        + git.format("switch", "-q -"),
        "builder": "for name in ('node_modules', '__pycache__', 'cache.tmp'):\n"
        "    os.mkdir(name)\n"
        "    open(f'{name}/x.tmp', 'w').write('x')\n"
        "open('cache.tmp/CACHEDIR.TAG', 'w').write('x')\n"
        "open('made22.tmp', 'w').write('x')\n" + git.format("commit", "-qam one"),
    }
    args = [
        arg
        for name, script in agents.items()
        for arg in ("--agent", workspace.write_agent(name, start + script))
    ]
    outcome = workspace.race(*args, "--test", f"echo x > made$$.tmp; {TEST}")
    uncaptured = {
        "writer": "files that git ignores: new/plan.tmp",
        "stasher": "work on other branches or in stashes: stash",
        "nester": "work on other branches or in stashes: branch idea in inner",
        "builder": None,
    }
    results = [outcome.result["winner"], *outcome.result["rivals"]]
    flags = {
        name: [f"{OMISSION} {description}."] if description else []
        for name, description in uncaptured.items()
    }
    flags["writer"] = []  # A temporary file is kept, but casts no doubt on the change.
    assert {item["author"]: item["flags"] for item in results} == flags
    # The directories survive both a continued race and `clean`, which have no other record.
    directories = {Path(directory): reason for directory, reason in outcome.result["kept"].items()}
    assert sorted(directories.values()) == sorted(
        f"it has {description}" for description in uncaptured.values() if description
    )
    workspace.waggle("race", "--task", outcome.result["task"], "--agent", "true", "--test", TEST)
    (race_usage,) = workspace.json("clean", "--yes")["races"]
    assert str(min(directories)) in race_usage["stays"]
    assert all(directory.is_dir() for directory in directories)


def test_agents_own_commits_do_not_affect_the_candidate(workspace: Workspace) -> None:
    """Only the directory's content counts, wherever the agent's HEAD is."""
    agent = workspace.write_agent(
        "committer",
        "import subprocess\n"
        "open('calc.py', 'w').write('one')\n"
        "subprocess.run(['git', 'commit', '-qam', 'one'], check=True)\n"
        "open('calc.py', 'w').write('two')\n"
        "subprocess.run(['git', 'add', '.'], check=True)\n",
    )
    commit = workspace.race("--agent", agent).result["winner"]["commit"]
    assert workspace.content(commit, "calc.py") == "two"
    assert workspace.git("rev-parse", f"{commit}^") == workspace.git("rev-parse", "HEAD")
    assert workspace.git("log", "-1", "--format=%an <%ae>", commit) == (
        "candidate <candidate@waggle.invalid>"
    )


def test_agent_that_deletes_its_directory_affects_no_other(workspace: Workspace) -> None:
    wrecker = workspace.write_agent("wrecker", "import os, shutil\nshutil.rmtree(os.getcwd())\n")
    outcome = workspace.race("--agent", wrecker, "--agent", workspace.write_fixer(), "--test", TEST)
    assert outcome.get_run(1)["status"] == "crashed"
    assert outcome.result["winner"]["author"] == "fixer"
    assert workspace.git("worktree", "list").count("\n") == 0


def test_the_log_of_a_race_verifies(workspace: Workspace) -> None:
    workspace.race("--agent", workspace.write_fixer(), "--agent", "true", "--test", TEST)
    workspace.json("seal")
    shown = workspace.json("verify")
    assert shown["verified"] is True
    assert shown["report"]["unsealed"] == 0
    workspace.git("fsck", "--strict")
    wait_until(lambda: workspace.json("doctor")["healthy"], "`waggle doctor` passes")


NESTED_COPIES = [
    ("git worktree add -q .claude/worktrees/x -b x; within .claude/worktrees/x; git merge -q x",
     None),
    ("git clone -q . tmp/copy; within tmp/copy; git pull -q tmp/copy", None),
    ("{fix}; git worktree add -q x; echo idea > x/idea", "changes in x"),
    ("{fix}; git clone -q . x; echo idea > x/idea", "changes in x"),
    ("{fix}; git worktree add -q --detach x; cd x; echo 2 > 2; git add .; git commit -qm 2",
     "commit"),
]  # fmt: skip


def test_nested_copies_of_the_project_are_not_captured(workspace: Workspace) -> None:
    """These are worktrees and clones that an agent created for its subagents and left behind."""
    workspace.git("branch", "other")
    fix = f"printf %s {shlex.quote(FIX)} > calc.py"
    within = f"within() {{ (cd $1; {fix}; git commit -qam x); }}; "
    agents = [
        f"--agent=agent{n}={shlex.join(['sh', '-c', within + script.format(fix=fix)])}"
        for n, (script, _) in enumerate(NESTED_COPIES)
    ]
    result = workspace.race(*agents).result
    candidates = {item["author"]: item for item in (result["winner"], *result["rivals"])}
    for n, (script, lacks) in enumerate(NESTED_COPIES):
        candidate = candidates[f"agent{n}"]
        assert workspace.git("diff", "--name-only", "HEAD", candidate["commit"]) == "calc.py"
        expected_flag = f"{OMISSION} work on other branches or in stashes: {lacks}"
        assert [item[: len(expected_flag)] for item in candidate["flags"]] == (
            [expected_flag] if lacks else []
        ), script


def test_users_nested_worktree_is_not_published(workspace: Workspace) -> None:
    workspace.git("worktree", "add", "-q", ".claude/worktrees/x", "-b", "x")
    workspace.write({"calc.py": FIX})
    workspace.json("init")
    task = workspace.json("task", "add", "fix add")["task"]["id"]
    commit = workspace.json("publish", task)["candidate"]["commit"]
    assert workspace.git("diff", "--name-only", "HEAD", commit) == "calc.py"
