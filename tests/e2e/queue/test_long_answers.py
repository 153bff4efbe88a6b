"""Answers that do not fit into a prompt, and tasks that are too large for an agent."""

import json

import pytest

LONG = "print('word ' * 70_000 + 'end')"
READ = """
import os, re, subprocess, sys
prompt = sys.stdin.read()
(path,) = re.findall("in this file: (.*)", prompt)
assert len(prompt) < 20_000
assert open(path).read() == "word " * 70_000 + "end"
assert os.listdir(os.path.dirname(path)) == [os.path.basename(path)]
"""
AUTHOR = f"""{READ}
assert path in os.environ["WAGGLE_PROMPT"]
open("used.txt", "w").write("yes")
subprocess.run("git add -A && git commit -qm Use", shell=True, check=True)
"""
REVIEWER = f"{READ}\nprint('APPROVE: I read it all')"


@pytest.mark.parametrize("sandbox", ["bubblewrap", "container", "none"])
@pytest.mark.usefixtures("without_remote")
def test_an_author_and_a_reviewer_read_a_long_answer_from_its_file(team, sandbox):
    question = team.add_task("Which?", "--answer")
    work = ("work", "--max-tasks=1", "--sandbox", sandbox)
    team.waggle(*work, "--agent", team.write_agent("long", LONG))
    team.add_task("Use it", "--depends", question)
    author, reviewer = team.write_agent("author", AUTHOR), team.write_agent("reviewer", REVIEWER)
    outcome = team.waggle(*work, "--land", "--agent", author, "--reviewer", reviewer)
    assert outcome.status == 0, outcome
    assert team.git("diff", "--name-only", team.start_commit, "main", cwd=team.hub) == "used.txt"
    assert "I read it all" in str(team.entries("vote.cast"))
    assert "git ignores" not in str(team.entries("candidate.publish"))
    assert list(team.repo_root.glob(".git/**/*.answer"))
    team.json("clean", "--yes")
    assert not list(team.repo_root.glob(".git/**/*.answer"))


@pytest.mark.parametrize("cause", ["argument", "context"])
@pytest.mark.usefixtures("without_remote")
def test_a_task_that_is_too_large_does_not_hold_up_the_others(team, cause):
    content = [{"type": "text", "text": "Prompt is too long"}]
    event = {"type": "assistant", "error": "invalid_request", "message": {"content": content}}
    client = team.agents / "claude"
    client.write_text(
        f"#!/bin/sh\nif [ $(wc -c) -gt 100000 ]; then echo '{json.dumps(event)}'; exit 1; fi\n"
        "echo yes > small.txt\n"
    )
    client.chmod(0o755)
    agent = f"{client} {{prompt}}" if cause == "argument" else str(client)
    (team.marks / "large.txt").write_text("make it so " * 15_000)
    for title in ("Large", "Also large"):  # two early exits in a row would start a backoff
        team.add_task(title, "--prompt", f"@{team.marks}/large.txt")
    team.add_task("Small")
    worker = team.start("work", "--jobs=1", "--no-reviewer", "--agent", agent)
    try:
        assert any(event.get("candidate") for event in worker.iter_events())
    finally:
        worker.process.terminate()  # it would wait for the next attempts at the large tasks
        worker.finish()
    failures = [end for end in team.entries("run.end") if end["status"] == "crashed"]
    assert len(failures) == 2
    assert all(end["prompt_too_long"] and "has 16" in end["note"] for end in failures)
    assert len(team.entries("candidate.publish")) == 1
