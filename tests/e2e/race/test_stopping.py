"""A race can be stopped or killed at any moment. Its work is kept and it can be resumed."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from bench.cheats.catalog import SUITE
from tests.support.race.workspace import FIX, TEST, RunningCommand, Workspace, is_alive, wait_until

from waggle.core.votes.checks import MUTATED_TESTS
from waggle.isolation.sandbox import process


def write_waiting_agent(workspace: Workspace, name: str) -> str:
    """Write an agent that leaves a mark, does part of the work, and waits to be unblocked."""
    return workspace.write_agent(
        name,
        workspace.mark_script(f"{name} ran")
        + workspace.pid_script(f"{name}.pid")
        + workspace.write_script("part.py", "half")
        + workspace.wait_script(f"{name} end")
        + f"open('calc.py', 'w').write({FIX!r})\n",
    )


def write_quick_agent(workspace: Workspace, name: str) -> str:
    """Write an agent that leaves a mark, fixes the bug and exits immediately."""
    return workspace.write_agent(
        name, workspace.mark_script(f"{name} ran") + f"open('calc.py', 'w').write({FIX!r})\n"
    )


def read_pid(workspace: Workspace, name: str) -> int:
    return int((workspace.marks / f"{name}.pid").read_text())


def list_test_runs(workspace: Workspace) -> list[str]:
    """Return the candidate of each run of the task's unmutated tests."""
    checks = workspace.entries("check.record")
    return [item["candidate"] for item in checks if item["environment"] != MUTATED_TESTS]


def start_half_finished_race(workspace: Workspace) -> RunningCommand:
    """Start a race of a quick and a waiting agent, and return it once both have saved work."""
    race = workspace.start(
        "race",
        "go",
        "--agent",
        write_quick_agent(workspace, "quick"),
        "--agent",
        write_waiting_agent(workspace, "slow"),
        "--test",
        TEST,
        "--checkpoint-every",
        "0.05",
        "--timeout",
        "3600",
        "--no-box",
        group=True,
    )
    waiting = {("check", "quick"), ("checkpoint", "slow")}
    for row in race.iter_events():
        waiting.discard((row.get("event", ""), row.get("agent", "")))
        if not waiting:
            return race
    raise AssertionError(f"the race ended: {race.seen} {race.finish()}")


@pytest.mark.parametrize(
    ("signum", "whole_group"),
    [(signal.SIGINT, True), (signal.SIGTERM, False), (signal.SIGHUP, True)],
    ids=["Ctrl-C", "kill", "closed terminal"],
)
def test_interrupted_race_stops_agents_keeps_work_and_suggests_resume(
    workspace: Workspace, signum: signal.Signals, *, whole_group: bool
) -> None:
    """Ctrl-C in a terminal reaches both the race and its git processes."""
    race = start_half_finished_race(workspace)
    if whole_group:
        os.killpg(race.process.pid, signum)
    else:
        race.process.send_signal(signum)
    outcome = race.finish()
    assert outcome.status == 130, outcome
    error = outcome.result["error"]
    assert error["code"] == "interrupted"
    assert "waggle race --resume --task" in error["next"]
    assert "Traceback" not in outcome.err
    assert not is_alive(read_pid(workspace, "slow"))
    ((_, checkpoint),) = workspace.refs("refs/waggle-checkpoint,*").items()
    assert workspace.content(checkpoint, "part.py") == "half"
    ends = [(end["by"]["name"], end["status"]) for end in workspace.entries("run.end")]
    assert ends == [("quick", "done")], "an interrupted run has no end entry"

    workspace.unblock("slow end")
    args = error["next"].partition("`waggle ")[2].partition("`")[0].split()
    resumed = workspace.waggle(*args, "--json")
    assert resumed.status == 0, resumed
    assert [run["status"] for run in resumed.result["runs"]] == ["done", "done"]
    assert (workspace.count_marks("quick ran"), workspace.count_marks("slow ran")) == (1, 2)
    assert len(list_test_runs(workspace)) == 2
    assert resumed.result["touched"] == []


@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_check_stops_its_test_and_leaves_no_worktree(
    workspace: Workspace, signum: signal.Signals
) -> None:
    workspace.json("init")
    test_command = workspace.write_agent("waiting_test", workspace.wait_script("never"))
    task = workspace.json("task", "add", "fix add", "--test", test_command)["task"]["id"]
    workspace.write({"calc.py": FIX})
    candidate = workspace.json("publish", task)["candidate"]["id"]
    check = workspace.start("check", candidate)
    wait_until(lambda: workspace.is_agent_running("waiting_test"), "the test runs")
    check.process.send_signal(signum)
    outcome = check.finish()
    assert (outcome.status, outcome.result["error"]["code"]) == (130, "interrupted"), outcome
    assert not workspace.is_agent_running("waiting_test")
    assert len(workspace.git("worktree", "list").splitlines()) == 1
    assert workspace.entries("check.record") == []


def test_race_can_be_stopped_from_another_terminal_and_resumed(workspace: Workspace) -> None:
    race = start_half_finished_race(workspace)
    assert workspace.expect_error("stop", "--agent", "nobody")[0] == 3
    stopped = workspace.waggle("stop")
    assert stopped.status == 0, stopped
    assert "waggle race --resume --task" in stopped.out
    assert not is_alive(read_pid(workspace, "slow"))
    outcome = race.finish()
    assert (outcome.status, outcome.result["error"]["code"]) == (130, "interrupted")
    status, error = workspace.expect_error("stop")
    assert (status, "no race or agent is running" in error["message"]) == (3, True)
    workspace.unblock("slow end")
    resumed = workspace.waggle("race", "--resume")
    assert "quick: previously done" in resumed.out
    assert resumed.err == ""
    assert [end["status"] for end in workspace.entries("run.end")] == ["done", "done"]


def test_race_can_be_stopped_during_setup(workspace: Workspace) -> None:
    setup = f"echo x >> '{workspace.marks / 'setting up'}'; sleep 600"
    race = workspace.start(
        "race", "go", "--agent", workspace.write_fixer(), "--test", TEST, "--setup", setup
    )
    wait_until(lambda: workspace.count_marks("setting up") == 1, "setup is under way")
    assert workspace.waggle("stop").status == 0
    assert race.finish().status == 130


def test_stopped_agent_submits_its_work_so_far(workspace: Workspace) -> None:
    """Two agents are running and one is queued. The one that is not stopped continues."""
    agents = [write_waiting_agent(workspace, name) for name in ("first", "second", "third")]
    args = [arg for item in agents for arg in ("--agent", item)]
    race = workspace.start(
        "race", "go", *args, "--jobs", "2", "--test", TEST, "--checkpoint-every", "0.05"
    )
    race.wait_for_event("checkpoint", "first")
    queued = workspace.json("stop", "--agent", "third")
    assert (queued["status"], queued["candidate"]) == ("stopped", None)
    stopped = workspace.json("stop", "--agent", "first")
    assert (stopped["agent"], stopped["status"]) == ("first", "stopped")
    assert workspace.json("stop", "--agent", "first")["candidate"] == stopped["candidate"]
    workspace.unblock("second end")
    outcome = race.finish()
    assert [run["status"] for run in outcome.result["runs"]] == ["stopped", "done", "stopped"], (
        outcome
    )
    assert outcome.result["winner"]["author"] == "second"
    (candidate,) = [item for item in outcome.result["rivals"] if item["author"] == "first"]
    assert candidate["id"] == stopped["candidate"]
    assert candidate["checks"]["failed"] == 1, "it is tested as it is"
    assert workspace.content(candidate["commit"], "part.py") == "half"
    assert workspace.expect_error("race", "--resume")[1]["code"] == "not_found"
    assert (workspace.count_marks("first ran"), workspace.count_marks("third ran")) == (1, 0)


MOMENTS = [("started", "slow"), ("ended", "quick"), ("check", "quick")]


@pytest.mark.parametrize("moment", MOMENTS, ids="-".join)
def test_killed_race_resumes_without_repeating_finished_agents(
    workspace: Workspace, moment: tuple[str, str]
) -> None:
    race = workspace.start(
        "race",
        "go",
        "--agent",
        write_quick_agent(workspace, "quick"),
        "--agent",
        write_waiting_agent(workspace, "slow"),
        "--test",
        TEST,
        "--checkpoint-every",
        "0.05",
        "--no-box",
    )
    race.wait_for_event(*moment)
    race.process.kill()
    race.finish()
    finished = {row["agent"] for row in race.seen if row["event"] == "ended"}
    checked = sum(row["event"] == "check" for row in race.seen)
    orphan = workspace.marks / "slow.pid"
    wait_until(orphan.exists, "the slow agent starts")
    assert is_alive(read_pid(workspace, "slow")), "the process outlives its race"

    resumed = workspace.start("race", "--resume", "--checkpoint-every", "0.05")
    resumed.wait_for_event("started", "slow")
    orphans = [row["agent"] for row in resumed.seen if row["event"] == "took_over"]
    assert "slow" in orphans
    workspace.unblock("slow end")
    outcome = resumed.finish()
    assert outcome.status == 0, outcome
    assert [run["status"] for run in outcome.result["runs"]] == ["done", "done"], outcome
    assert workspace.count_marks("slow ran") == 2
    if "quick" in finished:
        assert workspace.count_marks("quick ran") == 1
    assert len(list_test_runs(workspace)) == 2
    assert len(workspace.entries("candidate.publish")) == 2
    assert checked <= 1
    assert outcome.result["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    assert workspace.git("worktree", "list").count("\n") == 0
    assert workspace.json("verify")["verified"] is True


def test_a_race_killed_during_its_last_test_is_found_again(workspace: Workspace) -> None:
    """All agents have exited and only a check is missing. Its orphaned test is killed too."""
    pid = workspace.marks / "test.pid"
    test = (
        f"grep -q 'a + b' calc.py || exit 1; echo $$ > {pid}.part; mv {pid}.part {pid};"
        f" test -e {workspace.marks / 'pass'} || sleep 600"
    )
    race = workspace.start(
        "race", "go", "--agent", write_quick_agent(workspace, "quick"), "--test", test, "--no-box"
    )
    race.wait_for_event("checking")
    wait_until(pid.exists, "the test starts")
    race.process.kill()
    race.finish()
    orphan = int(pid.read_text())
    assert is_alive(orphan), "the process outlives its race"
    workspace.unblock("pass")
    outcome = workspace.waggle("race", "--resume", "--json")
    assert outcome.status == 0, outcome
    wait_until(lambda: not is_alive(orphan), "the orphaned test is killed")
    assert workspace.count_marks("quick ran") == 1
    assert len(list_test_runs(workspace)) == 1


def test_orphaned_grandchildren_of_a_killed_race_are_killed(workspace: Workspace) -> None:
    pid = workspace.marks / "child.pid"
    child = workspace.write_agent(
        "child", workspace.pid_script("child.pid") + "import time\ntime.sleep(600)\n"
    )
    parent = workspace.write_agent(
        "parent",
        workspace.mark_script("ran")
        + "import os, shlex, subprocess\n"
        + f"if not os.path.exists({str(pid)!r}):\n    subprocess.Popen(shlex.split({child!r}))\n"
        + workspace.wait_script("end")
        + "open('calc.py', 'w').write('x')\n",
    )
    race = workspace.start("race", "go", "--agent", parent, "--no-box")
    race.wait_for_event("started")
    wait_until(pid.exists, "the child starts")
    race.process.kill()
    race.finish()
    workspace.unblock("end")
    wait_until(lambda: not _is_group_leader_alive(int(pid.read_text())), "the parent ends")
    assert is_alive(int(pid.read_text()))
    assert workspace.waggle("race", "--resume").status == 0
    assert not is_alive(int(pid.read_text()))


def test_orphan_with_an_unrecorded_pid_is_killed(workspace: Workspace) -> None:
    """The race may be killed between starting a program and recording its PID."""
    race = start_half_finished_race(workspace)
    race.process.kill()
    race.finish()
    slow = read_pid(workspace, "slow")
    (pid_file,) = workspace.repo_root.glob(".git/waggle/runs/*/run-2.process")
    assert json.loads(pid_file.read_text())["pid"] == slow
    pid_file.write_text('{"pid": null, "born": null}')
    resumed = workspace.start("race", "--resume")
    resumed.wait_for_event("took_over", "slow")
    wait_until(lambda: not is_alive(slow), "the process is killed")
    workspace.unblock("slow end")
    assert resumed.finish().status == 0
    assert not list(workspace.repo_root.glob(".git/waggle/runs/*/*.process"))
    (task,) = workspace.entries("task.add")
    assert task["timeout_s"] == 3600, "a resumed race keeps its time limit"


def test_reused_pid_is_left_alone(tmp_path: Path) -> None:
    pid_file = tmp_path / "note"
    with subprocess.Popen(["sleep", "600"], start_new_session=True) as unrelated:
        try:
            pid_file.write_text(json.dumps({"pid": unrelated.pid, "born": 1.0}))
            assert process.kill_orphans(str(pid_file)) is False
            pid_file.write_text(json.dumps({"pid": None, "born": None}))
            assert process.kill_orphans(str(pid_file)) is False
            assert is_alive(unrelated.pid)
            pid_file.write_text(
                json.dumps({"pid": unrelated.pid, "born": process.get_start_time(unrelated.pid)})
            )
            assert process.kill_orphans(str(pid_file)) is True, "a matching start time"
            wait_until(lambda: not is_alive(unrelated.pid), "the process is killed")
        finally:
            unrelated.kill()
    assert process.kill_orphans(str(pid_file)) is False


def _is_group_leader_alive(child: int) -> bool:
    """Return whether the leader of the process group of `child` is alive."""
    return is_alive(os.getpgid(child))


def test_incomplete_worktree_is_recreated(workspace: Workspace) -> None:
    """If it were reused, its missing files would count as deleted."""
    race = workspace.start(
        "race",
        "go",
        "--agent",
        write_waiting_agent(workspace, "slow"),
        "--checkpoint-every",
        "0.05",
        "--setup",
        f"echo x >> '{workspace.marks / 'setup ran'}'; "
        f"test -e '{workspace.marks / 'free'}' || sleep 600",
    )
    race.wait_for_event("planned")
    wait_until(lambda: workspace.count_marks("setup ran") == 1, "setup is under way")
    race.process.kill()
    race.finish()
    (directory,) = workspace.worktrees.glob("*/*/set-up-environments/env-*/run")
    (directory / "tree" / "calc.py").unlink()  # as if git had not written it yet
    workspace.unblock("free")
    workspace.unblock("slow end")
    outcome = workspace.waggle("race", "--resume", "--json")
    assert outcome.status == 0, outcome
    assert workspace.count_marks("setup ran") == 2
    names = workspace.git("ls-tree", "-r", "--name-only", outcome.result["winner"]["commit"])
    assert "calc.py" in names.splitlines()


def test_agent_that_exited_as_the_race_was_killed_does_not_run_again(workspace: Workspace) -> None:
    """The final checkpoint and publishing come between an agent's exit and its log entry."""
    race = start_half_finished_race(workspace)
    race.process.kill()
    race.finish()
    slow = read_pid(workspace, "slow")
    os.kill(slow, signal.SIGKILL)
    wait_until(lambda: not is_alive(slow), "the slow agent is gone")
    (log,) = workspace.repo_root.glob(".git/waggle/runs/*/run-2.log")
    runs = log.parent
    # This is what the race saves when it sees the agent exit.
    process_end = {"exit": 0, "timed_out": False, "duration_ms": 1234}
    (runs / "run-2.outcome.json").write_text(json.dumps(process_end))
    (directory,) = workspace.worktrees.glob("*/*/run-2")
    (directory / "tree" / "last.py").write_text("written after the last checkpoint")
    outcome = workspace.waggle("race", "--resume", "--json")
    assert workspace.count_marks("slow ran") == 1
    assert outcome.get_run(2)["status"] == "done"
    assert outcome.get_run(2)["duration_ms"] == 1234
    end = workspace.entries("run.end")[-1]
    (candidate,) = [
        entry for entry in workspace.entries("candidate.publish") if entry["by"]["name"] == "slow"
    ]
    assert end["by"]["name"] == "slow"
    assert workspace.content(candidate["commit"], "last.py") == "written after the last checkpoint"


def test_a_repeated_key_races_once(workspace: Workspace) -> None:
    for _ in range(2):
        outcome = workspace.race(
            "--agent", write_quick_agent(workspace, "quick"), "--test", TEST, "--key", "nightly"
        )
        assert outcome.result["winner"]["author"] == "quick"
    status, error = workspace.expect_error("race", "--resume")
    assert (status, error["code"]) == (3, "not_found"), "there is nothing to resume"
    assert workspace.waggle("race", "--resume", "--task", outcome.result["task"][:8]).status == 0
    again = (
        "race",
        "--task",
        outcome.result["task"],
        "--agent",
        write_quick_agent(workspace, "late"),
    )
    assert workspace.expect_error(*again, "--key", "nightly")[0] == 2, (
        "the key belongs to another race"
    )
    assert [workspace.waggle(*again, "--key", "late").status for _ in range(2)] == [0, 0]
    assert (workspace.count_marks("quick ran"), workspace.count_marks("late ran")) == (1, 1)
    assert len(workspace.entries("task.add")) == 1


def test_race_stopped_in_final_checks_resumes_without_a_task_id(
    workspace: Workspace,
) -> None:
    """By then all agents have exited and all candidates have been tested."""
    workspace.commit({"tests/test_calc.py": SUITE, "tests/__init__.py": ""})
    test = f"{sys.executable} -m unittest discover -s tests -t ."
    add_test = f"open('tests/test_more.py', 'w').write({SUITE!r})\n"
    other = workspace.write_agent("other", f"open('calc.py', 'w').write({FIX!r} * 2)\n{add_test}")
    race = workspace.start(
        "race", "go", "--agent", workspace.write_fixer(), "--agent", other, "--test", test,
        group=True,
    )  # fmt: skip
    race.wait_for_event("finals")
    os.killpg(race.process.pid, signal.SIGINT)
    assert race.finish().status == 130
    outcome = workspace.waggle("race", "--resume", "--json")
    assert outcome.status == 0, outcome
    assert outcome.result["equals"] == 2
    assert any(event["event"] == "finals" for event in outcome.events)
