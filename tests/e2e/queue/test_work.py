"""`waggle work` on one device with scripted agents: the outcome for tasks and for the branch."""

from __future__ import annotations

import os
import sys

import pytest
from tests.support.queue.queue_project import AGENT, TEST, QueueProject, queue_project

from waggle.base.errors import EXIT_FAILED
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.workqueue.records.branch import TreeCheck, TreeClaim, list_open_tree_claims
from waggle.workqueue.scheduling import joining, retries

__all__ = ["queue_project"]


def make_numbering_task(name: str) -> str:
    """Return a task that takes the next free number."""
    return (
        "import glob; "
        "free = 1 + max((int(open(one).read()) for one in glob.glob('numbers/*')), default=0); "
        f"open('numbers/{name}', 'w').write(str(free))"
    )


def make_target_moving_task(project: QueueProject, files: dict[str, str]) -> str:
    """Return a task that moves the remote's target to a commit with more files."""
    hub = str(project.directory / "hub.git")
    project.git("switch", "-q", "-c", "later")
    later = project.commit(files)
    project.git("switch", "-q", "main")
    project.git("clone", "-q", "--bare", ".", hub)
    project.git("remote", "add", "origin", hub)
    move = ["git", f"--git-dir={hub}", "update-ref", "refs/heads/main", later]
    return f"import subprocess; subprocess.run({move}, check=True); open('a.txt', 'w').write('')"


def test_semantic_conflict_is_rebased_by_an_agent(queue_project: QueueProject) -> None:
    """Both take the next free number and merge cleanly, but fail the tests together."""
    for name in ("ant", "bee"):
        queue_project.task(make_numbering_task(name))
    outcome = queue_project.work(*TEST, "--jobs", "2").result["branch"]
    assert outcome["tested"] is True
    assert outcome["counts"] == {"done": 2}
    taken = [queue_project.content("waggle/next", f"numbers/{name}") for name in ("ant", "bee")]
    assert sorted(taken) == ["2", "3"]
    assert queue_project.entries("result.breaks")


def test_conflicting_candidates_are_rebased_one_at_a_time(queue_project: QueueProject) -> None:
    """Concurrent rebases would conflict with each other and be wasted."""
    queue_project.commit({"line.txt": "x"})
    for name in "abc":
        queue_project.task(
            f"text = open('line.txt').read(); open('line.txt', 'w').write(text + '{name}')"
        )
    outcome = queue_project.work(*TEST, "--jobs", "3").result
    assert (outcome["branch"]["counts"], outcome["started"]) == ({"done": 3}, 5)
    assert sorted(queue_project.content("waggle/next", "line.txt")) == sorted("xabc")


def test_retry_continues_from_the_failed_change_and_is_told_why(
    queue_project: QueueProject,
) -> None:
    fix = (
        "import os; there = os.path.exists('broken.txt'); "
        "os.remove('broken.txt') if there else open('broken.txt', 'w').write('x'); "
        "there and open('told.txt', 'w').write(os.environ['WAGGLE_PROMPT'])"
    )
    queue_project.task(fix)
    outcome = queue_project.work(*TEST).result["branch"]
    assert outcome["counts"] == {"done": 1}
    assert "Earlier attempts at this task failed" in queue_project.content(
        "waggle/next", "told.txt"
    )
    assert "broken.txt" not in queue_project.files()


def test_failed_task_holds_its_dependents_until_a_note_resets_its_attempts(
    queue_project: QueueProject,
) -> None:
    has_note = "'by hand' in os.environ['WAGGLE_PROMPT'].partition('Note: ')[2]"
    task = queue_project.task(
        f"import os; open('a.txt' if {has_note} else 'broken.txt', 'w').write('x')"
    )
    queue_project.task("open('later.txt', 'w').write('x')", "--depends", task)
    queue_project.task("open('other.txt', 'w').write('x')")
    outcome = queue_project.work(*TEST, status=EXIT_FAILED).result["branch"]
    assert outcome["counts"] == {"failed": 1, "waiting": 1, "done": 1}
    assert queue_project.files() - queue_project.files("main") == {"other.txt"}
    assert "failed" in queue_project.waggle("status").out

    queue_project.json("task", "edit", task, "--note", "do it by hand")
    assert queue_project.work(*TEST).result["branch"]["counts"] == {"done": 3}


REVIEWER = """
import os
print("all is there" if os.path.exists("notes.txt") else "it lacks notes")
print("take it" if os.path.exists("notes.txt") else "refuse it")
"""


def test_candidate_rejected_by_a_reviewer_is_retried(queue_project: QueueProject) -> None:
    """A reviewer can reject a passing candidate, and the next attempt gets the reason."""
    queue_project.task(
        "import os; told = 'it lacks' + ' notes' in os.environ['WAGGLE_PROMPT']; "
        "open('a.txt', 'w').write('x'); told and open('notes.txt', 'w').write('x')"
    )
    reviewer = queue_project.write_agent("reviewer", REVIEWER)
    outcome = queue_project.work(*TEST, "--reviewer", reviewer).result
    assert (outcome["started"], outcome["branch"]["counts"]) == (2, {"done": 1})
    assert {"a.txt", "notes.txt"} <= queue_project.files()
    votes = [(item["score"], item["reason"]) for item in queue_project.entries("vote.cast")]
    assert votes == [(0, "it lacks notes"), (100, "all is there")]


def test_candidate_rejected_by_a_reviewer_cannot_win_a_race(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 1)
    queue_project.task("import uuid; open('a.txt', 'w').write(str(uuid.uuid4()))")
    refuses = queue_project.write_agent("reviewer", "print('no')\nprint('refuse it')")
    outcome = queue_project.work(
        *TEST, "--race", "2", "--reviewer", refuses, status=EXIT_FAILED
    ).result["branch"]
    assert outcome["counts"] == {"failed": 1}


def test_manual_squash_merge_is_recognized(queue_project: QueueProject) -> None:
    """Its message names no candidates, and a later one changed the line of an earlier one."""
    first = queue_project.task("open('list.txt', 'w').write('one\\n')")
    queue_project.task("open('list.txt', 'w').write('two\\n')", "--depends", first)
    queue_project.work(*TEST)
    queue_project.git("merge", "--squash", "waggle/next")
    queue_project.git("commit", "-q", "-m", "by hand")
    outcome = queue_project.json("next")
    assert outcome["results"] == []
    assert outcome["unfit"] == []
    assert outcome["counts"] == {"done": 2}
    assert queue_project.git("rev-parse", "waggle/next") == queue_project.git("rev-parse", "main")


def test_landed_candidate_is_reverted_with_its_own_tests(queue_project: QueueProject) -> None:
    queue_project.commit({"tests/test_b.py": "def test_b():\n    open('b.txt')\n", "b.txt": "x"})
    task = queue_project.task(
        "open('tests/test_a.py', 'w').write('def test_a():\\n    open(\"a.txt\")\\n'); "
        "open('a.txt', 'w').write('x')"
    )
    queue_project.task("open('c.txt', 'w').write('x')")
    queue_project.work("--test", f"{sys.executable} -m pytest -q", "--land")
    assert "tests/test_a.py" in queue_project.files("main")
    queue_project.json("reject", task, "--reason", "not needed")
    landed = queue_project.json("land")
    assert [change["result"] for change in landed["reverted"]] == landed["taken_back"]
    assert [change["cause"] for change in landed["reverted"]] == ["rejected"]
    assert not {"a.txt", "tests/test_a.py"} & queue_project.files("main")


def test_every_command_names_what_a_revert_takes_out(queue_project: QueueProject) -> None:
    tasks = []
    for text in "12":
        tasks.append(queue_project.task(f"open('a.txt', 'w').write('{text}')"))
        queue_project.work(*TEST, "--land")
    for command in (("reject", tasks[0], "--reason", "no"), ("next",), ("land",)):
        output = queue_project.waggle(*command).out
        assert " 1 rejected change that had " in output, output
        assert "also takes out 1 change that nobody rejected" in output, output


def test_worker_exits_if_the_tests_fail_after_a_revert(queue_project: QueueProject) -> None:
    task = queue_project.task("open('a.txt', 'w').write('x')")
    assert len(queue_project.work(*TEST, "--land").result["landed"]) == 1
    assert "a.txt" in queue_project.files("main")
    queue_project.commit({"tests/needs/a.txt": "x"})
    queue_project.json("reject", task, "--reason", "not needed")
    queue_project.json("task", "edit", task, "--state", "dropped")
    output = [
        item["message"] for item in queue_project.work(*TEST).events if item["event"] == "warning"
    ]
    assert sum("To keep that change after all, run `waggle approve" in line for line in output) == 1


def test_landed_commit_is_the_tested_one(queue_project: QueueProject) -> None:
    """The worker's output shows which agent does what, and no directory is left behind."""
    queue_project.task("open('a.txt', 'w').write('x')")
    output = queue_project.waggle(
        "work", "--agent", queue_project.write_agent("agent", AGENT), *TEST
    ).out
    for event in ("started", "done"):
        assert f"{event:<8} agent: open('a.txt', 'w')" in output, output
    assert "ready to land, and has been tested" in output
    assert [*queue_project.worktrees.glob("*/worker-*/*")] == []
    tip = queue_project.git("rev-parse", "waggle/next")
    assert queue_project.json("land")["commit"] == tip
    assert queue_project.git("rev-parse", "main") == tip
    assert (queue_project.repo_root / "a.txt").read_text() == "x"
    assert queue_project.json("next")["results"] == []


def test_candidate_is_judged_by_the_tests_it_started_with(queue_project: QueueProject) -> None:
    """The target has since moved and has tests that the candidate could not know about."""
    queue_project.task(
        make_target_moving_task(queue_project, {"tests/needs/later.txt": "x", "later.txt": "x"})
    )
    ran = queue_project.work(*TEST, "--no-box").result
    assert ran["started"] == 1
    assert ran["branch"]["tested"] is True
    assert {"a.txt", "later.txt"} <= queue_project.files()


def test_worker_follows_the_targets_current_policy(queue_project: QueueProject) -> None:
    first = queue_project.task(
        make_target_moving_task(queue_project, {".waggle.toml": 'review = ["b*"]\n'})
    )
    queue_project.task("open('b.txt', 'w').write('x')", "--depends", first)
    ran = queue_project.work(*TEST, "--no-box")
    assert ran.result["branch"]["counts"] == {"done": 1, "review": 1}
    (output,) = (item["message"] for item in ran.events if item["event"] == "policy")
    assert output.startswith(".waggle.toml has changed")
    assert output.endswith(': review = ["b*"], was unset')


def test_worker_starts_no_agent_that_the_new_policy_forbids(queue_project: QueueProject) -> None:
    first = queue_project.task(
        make_target_moving_task(queue_project, {".waggle.toml": 'agents = ["codex"]\n'})
    )
    queue_project.task("open('b.txt', 'w').write('x')", "--depends", first)
    ran = queue_project.work(*TEST, "--no-box")
    assert ran.result["branch"]["counts"] == {"done": 1, "ready": 1}
    assert any("allows only codex" in item.get("message", "") for item in ran.events)


def test_two_clones_cooperate_once_they_trust_each_other(queue_project: QueueProject) -> None:
    """The second needs no `init`, reports untrusted tasks, and its rejections are accepted."""
    other = queue_project.clone()
    queue_project.task("open('a.txt', 'w').write('x')")
    queue_project.json("sync")
    arguments = ("work", "--agent", queue_project.write_agent("agent", AGENT), *TEST, "--json")
    ran = queue_project.waggle(*arguments, cwd=other)
    assert (ran.status, ran.result["started"]) == (EXIT_FAILED, 0)
    assert any("members trust" in item["message"] for item in ran.events)
    queue_project.trust_each_other(other)
    (result,) = queue_project.waggle(*arguments, cwd=other).result["branch"]["results"]
    queue_project.json("sync")
    queue_project.json("next")
    queue_project.json("reject", result["result"], "--reason", "no", cwd=other)
    queue_project.json("sync", cwd=other)
    assert queue_project.json("land")["results"] == []


def test_task_file_imported_by_every_clone_is_processed_once(queue_project: QueueProject) -> None:
    """Each imports the same file before syncing with the other. An edited task is kept."""
    lines = [f"- open('{name}.txt', 'a').write('x')\n" for name in "abc"]
    queue_project.commit(
        {"QUEUE.md": f"# Tonight\n\n{''.join(lines)}  - as a, please\n\nThanks.\n"}
    )
    other = queue_project.clone()
    queue_project.json("import", "QUEUE.md")
    second = queue_project.json("import", "QUEUE.md", cwd=other)["added"]
    queue_project.json("task", "edit", second[2], "--priority", "1", cwd=other)
    queue_project.trust_each_other(other)
    ran = queue_project.work(*TEST)
    assert ran.result["started"] == 4, "the second clone's duplicates are skipped"
    queue_project.json("sync", cwd=other)
    assert queue_project.json("task", "list", cwd=other)["tasks"] == []
    assert queue_project.json("import", "QUEUE.md", "--rewrite", cwd=other)["added"] == []
    page = (other / "QUEUE.md").read_text()
    assert page.index("a.txt") < page.index("Thanks."), "a line keeps its place"


def test_agent_is_stopped_when_its_task_is_dropped(queue_project: QueueProject) -> None:
    task = queue_project.task("import signal; open('a.txt', 'w').close(); signal.pause()")
    process = queue_project.start(
        "work", "--agent", queue_project.write_agent("agent", AGENT), *TEST
    )
    process.wait_for_event("started")
    queue_project.json("task", "remove", task)
    ran = process.finish()
    assert any("was dropped" in item.get("message", "") for item in ran.events), ran
    assert queue_project.entries("run.end")[-1]["status"] == "stopped"


def test_clones_continue_after_a_revert(queue_project: QueueProject) -> None:
    """The other clone saw it land, and its record of that must not outlast the revert."""
    other = queue_project.clone()
    queue_project.trust_each_other(other)
    for name in ("a", "b"):
        queue_project.task(f"open('{name}.txt', 'w').write('x')")
    queue_project.work(*TEST)
    queue_project.json("sync", cwd=other)
    first = queue_project.json("next", cwd=other)["results"][0]["result"]
    queue_project.json("land")
    queue_project.json("next", cwd=other)
    queue_project.json("sync", cwd=other)
    assert queue_project.json("reject", first, "--reason", "no")["landed"] == [first]
    assert queue_project.json("land")["taken_back"] == [first]
    for here in (other, queue_project.repo_root):
        queue_project.json("sync", cwd=here)
        outcome = queue_project.json("next", cwd=here)
        assert (outcome["stuck"], outcome["taken_back"], outcome["counts"]["done"]) == ("", [], 1)


def test_tree_claims_end_with_their_devices_result(space: LocalSpace) -> None:
    tree, tests = "a" * 40, "b" * 32
    for name in ("zoe", "adam"):
        claim = TreeClaim(tree=tree, tests=tests, lease_s=100)
        space.append(Draft(body=claim), Agent(name=name))
    now_ms = space.runtime.now_ms()
    claims = list_open_tree_claims(space.read_snapshot(), tests, now_ms)
    assert [claim.writer.partition("/")[2] for claim in claims] == ["zoe", "adam"]
    check = TreeCheck(tree=tree, tests=tests, exit=1, ran=1, fails=1, failing=(), duration_ms=1)
    space.append(Draft(body=check), Agent(name="zoe"))
    assert list_open_tree_claims(space.read_snapshot(), tests, now_ms) == []


def test_remote_path_may_be_relative_to_the_working_tree(queue_project: QueueProject) -> None:
    other = queue_project.clone()
    hub = queue_project.directory / "hub.git"
    queue_project.git("remote", "set-url", "origin", os.path.relpath(hub, queue_project.repo_root))
    queue_project.choose_origin()
    queue_project.git("commit", "-q", "--allow-empty", "-m", "meanwhile", cwd=other)
    queue_project.git("push", "-q", "origin", "main", cwd=other)
    queue_project.task("open('a.txt', 'w').write('')")
    assert queue_project.work("--land").result["branch"]["results"] == []
    assert "a.txt" in queue_project.git("ls-tree", "--name-only", "main", cwd=hub).split()
    assert "meanwhile" in queue_project.git("log", "--format=%s", "main", cwd=hub)


def test_worker_exits_when_nothing_can_land(queue_project: QueueProject) -> None:
    """It reports that once and leaves the branch to the user."""
    queue_project.task("open('a.txt', 'w').write('x')")
    queue_project.write({"a.txt": "mine"})
    ran = queue_project.work(*TEST, "--land", status=10)
    assert ran.result["landed"] == []
    assert "Nothing landed" in ran.result["not_landed"]
    assert sum("Nothing landed" in item.get("message", "") for item in ran.events) == 1
    assert (queue_project.repo_root / "a.txt").read_text() == "mine"


def test_best_candidate_of_a_queue_race_is_chosen(queue_project: QueueProject) -> None:
    queue_project.task("open('a.txt', 'w').write('x')")
    ran = queue_project.work(*TEST, "--race", "2").result
    assert ran["started"] == 2
    assert ran["branch"]["counts"] == {"done": 1}
    assert len(queue_project.entries("result.chosen")) == 1


def test_task_applied_from_a_race_is_not_run_again(queue_project: QueueProject) -> None:
    queue_project.race(
        "--agent", queue_project.write_agent("writer", "open('a.txt', 'w').write('x')"), *TEST
    )
    queue_project.json("apply")
    ran = queue_project.work(*TEST).result
    assert ran["started"] == 0
    assert ran["branch"]["counts"] == {"done": 1}


def test_race_does_not_land_a_random_tie_break(queue_project: QueueProject) -> None:
    agents = [
        queue_project.write_agent(name, f"open('a.txt', 'w').write({name!r})")
        for name in ("ant", "bee")
    ]
    arguments = [argument for agent in agents for argument in ("--agent", agent)]
    ran = queue_project.race(*arguments, *TEST, "--land", status=10).result
    assert ran["passed"] is True
    assert "differ" in ran["not_landed"]
    assert not (queue_project.repo_root / "a.txt").exists()


def test_combine_merges_two_candidates(queue_project: QueueProject) -> None:
    queue_project.commit({"list.txt": "one\ntwo\nthree\nfour\n"})
    edits = {"ant": ("one", "ONE"), "bee": ("four", "FOUR")}
    arguments = []
    for name, (old, new) in edits.items():
        text = (
            f"t = open('list.txt').read().replace({old!r}, {new!r}); open('list.txt', 'w').write(t)"
        )
        arguments += ["--agent", f"{name}={queue_project.write_agent(name, text)}"]
    queue_project.race(*arguments, *TEST)
    created = queue_project.json("combine", "ant", "bee")
    assert created["passed"] is True
    queue_project.json("approve", created["candidate"])
    queue_project.json("apply")
    assert (queue_project.repo_root / "list.txt").read_text() == "ONE\ntwo\nthree\nFOUR\n"


def test_task_runs_on_the_agent_that_its_line_names(queue_project: QueueProject) -> None:
    (queue_project.repo_root / "QUEUE.md").write_text(
        "- [seq:1] [agent:bee] open('a.txt', 'w').write('x')\n"
        "- [seq:2] [depends:1] open('b.txt', 'w').write(open('a.txt').read())\n"
    )
    queue_project.json("import", "QUEUE.md")
    bee = f"bee={queue_project.write_agent('bee', AGENT)}"
    outcome = queue_project.work(*TEST, "--agent", bee).result["branch"]
    assert outcome["counts"] == {"done": 2}
    assert (
        next(item["agent"] for item in outcome["results"] if "a.txt', 'w" in item["title"]) == "bee"
    )


def test_no_agent_starts_when_the_budget_is_spent(queue_project: QueueProject) -> None:
    queue_project.task("open('a.txt', 'w').write('x')")
    outcome = queue_project.work(*TEST, "--budget", "0").result
    assert outcome["started"] == 0
    assert outcome["branch"]["counts"] == {"ready": 1}


def test_crashed_run_counts_against_the_budget(queue_project: QueueProject) -> None:
    """Claude Code reports the tokens of each step, but a price only if it exits normally."""
    message = {"id": "m", "content": [], "usage": {"input_tokens": 1_000_000}}
    event = {"type": "assistant", "message": message}
    claude = queue_project.write_agent(
        "claude", f"import json\nprint(json.dumps({event}))\nexit(1)"
    )
    for title in ("one", "two"):
        queue_project.task(title)
    arguments = ("work", "--agent", claude, *TEST, "--budget", "1", "--json")
    assert queue_project.waggle(*arguments).result["started"] == 1


def test_idle_agent_joins_and_the_first_candidate_is_accepted(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The other agent is stopped, and its progress is saved."""
    monkeypatch.setattr(joining, "JOIN_DELAY_MS", 0)
    was_here = str(queue_project.marks / "first")
    queue_project.task(
        "import os, signal; "
        f"there = os.path.exists({was_here!r}); open({was_here!r}, 'w').close(); "
        "open('slow.txt', 'w').write('x') if not there else open('fast.txt', 'w').write('x'); "
        "there or signal.pause()"
    )
    ran = queue_project.work(*TEST, "--jobs", "2")
    assert ran.result["started"] == 2
    assert ran.result["branch"]["counts"] == {"done": 1}
    assert queue_project.files() - queue_project.files("main") == {"fast.txt"}
    assert [item["status"] for item in queue_project.entries("run.end")] == ["done", "stopped"]
    assert queue_project.entries("checkpoint.save")


def test_revised_candidate_is_accepted_once_approved(queue_project: QueueProject) -> None:
    """It is tested like a queue candidate, on the same base as the old one."""
    first = queue_project.task("open('one.txt', 'a').write('x')")
    second = queue_project.task(
        "assert open('one.txt').read(); open('two.txt', 'a').write('x')", "--depends", first
    )
    queue_project.work(*TEST)
    assert "one.txt" not in queue_project.json("diff", second)["diff"], "a dependency's change"
    (old,) = [item for item in queue_project.entries("candidate.publish") if item.get("on")]
    ran = queue_project.waggle(
        "remark", queue_project.json("next")["results"][1]["result"], "once more", "--json"
    )
    assert ran.status == 0, ran
    new = ran.result["result"]
    assert (ran.result["worked"], ran.result["files"]) == (True, ["two.txt"])
    created = queue_project.entries("candidate.publish")[-1]
    assert (created["base"], created["on"], created["passed"]) == (old["base"], old["on"], True)
    assert queue_project.json("next")["counts"] == {"done": 2}
    assert queue_project.content("waggle/next", "two.txt") == "x"
    queue_project.json("approve", new["id"])
    queue_project.json("next")
    assert queue_project.content("waggle/next", "two.txt") == "xx"


def test_approved_revision_replaces_a_landed_candidate_once_that_is_rejected(
    queue_project: QueueProject,
) -> None:
    task = queue_project.task("open('a.txt', 'a').write('x')")
    queue_project.work(*TEST, "--land")
    old = queue_project.json("show", task)["candidates"][0]["id"]
    new = queue_project.waggle("remark", old, "once more", "--json").result["result"]["id"]
    assert queue_project.json("approve", new)["landed"] == old
    queue_project.json("reject", old, "--reason", "once is too little")
    assert queue_project.json("next")["taken_back"] == [old]
    assert "2 changes" in queue_project.waggle("status").out, "the revert is a commit of its own"
    assert queue_project.content("waggle/next", "a.txt") == "xx"


def test_stopped_revision_of_a_queue_candidate_leaves_nothing_to_resume(
    queue_project: QueueProject,
) -> None:
    wait = "import os, time\nwhile os.path.exists('a.txt'): time.sleep(1)"
    queue_project.task(f"exec({wait!r}); open('a.txt', 'w').write('x')")
    queue_project.work(*TEST)
    process = queue_project.start("remark", "agent", "once more")
    process.wait_for_event("started")
    assert queue_project.waggle("stop").status == 0
    ran = process.finish()
    assert (ran.status, "`waggle remark " in ran.result["error"]["next"]) == (130, True), ran
    assert [item["status"] for item in queue_project.entries("run.end")] == ["done", "stopped"]
    assert queue_project.expect_error("race", "--resume")[1]["code"] == "not_found"
    assert queue_project.json("next")["counts"] == {"done": 1}
