"""How an agent is run: its directory, prompt, environment variables and process group."""

from __future__ import annotations

import json
import os
from pathlib import Path

from tests.support.race.workspace import FIX, PYTHON, TEST, TREE_BOMB_SCRIPT, Workspace, wait_until

RECORDER_SCRIPT = """
import json, os, sys
record = {"cwd": os.getcwd(), "stdin": sys.stdin.read(), "argv": sys.argv[1:],
        "group": os.getpgrp() == os.getpid(), "env": dict(os.environ)}
json.dump(record, open(%r, "w"))
"""


def write_recorder(workspace: Workspace, name: str = "recorder") -> tuple[str, Path]:
    path = workspace.marks / f"{name}.json"
    return workspace.write_agent(name, RECORDER_SCRIPT % str(path)), path


def test_each_agent_has_its_own_directory_at_the_repository_path(
    workspace: Workspace,
) -> None:
    commands, paths = zip(
        *(write_recorder(workspace, name) for name in ("one", "two")), strict=True
    )
    outcome = workspace.race("--agent", commands[0], "--agent", commands[1], status=10)
    assert [json.loads(path.read_text())["cwd"] for path in paths] == [str(workspace.repo_root)] * 2
    assert not list(workspace.worktrees.glob("*/*/*")), "left behind after the race"
    assert [run["status"] for run in outcome.result["runs"]] == ["empty", "empty"]


def test_all_agents_start_from_the_same_commit(workspace: Workspace) -> None:
    first = workspace.git("rev-parse", "HEAD")
    workspace.commit({"calc.py": "def add(a, b):\n    return 3\n"})
    path = workspace.marks / "seen"
    reader = workspace.write_agent(
        "looker", f"open({str(path)!r}, 'w').write(open('calc.py').read())"
    )
    outcome = workspace.race("--agent", reader, "--base", first, status=10)
    assert "a - b" in path.read_text()
    assert workspace.json("show", outcome.result["task"])["base"] == first


def test_an_agent_publishes_votes_and_checkpoints_by_itself(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "busy",
        "import json, subprocess\n"
        "def waggle(*args):\n"
        "    done = subprocess.run(['waggle', *args, '--json'], capture_output=True, text=True)\n"
        "    assert done.returncode == 0, done\n"
        "    return json.loads(done.stdout)\n"
        "open('calc.py', 'w').write('half done')\n"
        "waggle('checkpoint', '--note', 'half')\n"
        "subprocess.run(['git', 'commit', '-qam', 'my own'], check=True)\n"
        "mine = waggle('publish', '--confidence', '70')['candidate']['id']\n"
        "waggle('vote', mine, '--up')\n"
        "open('calc.py', 'w').write('done')\n",
    )
    outcome = workspace.race("--agent", agent)
    assert outcome.get_run()["status"] == "done", outcome
    first, last = workspace.entries("candidate.publish")
    assert [item["by"]["name"] for item in (first, last)] == ["busy", "busy"]
    assert first["confidence"] == 70
    assert workspace.content(first["commit"], "calc.py") == "half done"
    assert workspace.content(last["commit"], "calc.py") == "done"
    assert "half" in [entry.get("note") for entry in workspace.entries("checkpoint.save")]
    (vote,) = workspace.entries("vote.cast")
    assert vote["by"]["name"] == "busy"
    # A vote for one's own candidate counts only as a claim.
    assert outcome.result["winner"]["votes"]["voters"] == 0


def test_agent_has_its_own_git_directory(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "reckless",
        "import os, subprocess\n"
        "assert os.path.isdir('.git')\n"
        "subprocess.run(['git', 'branch', 'mine'], check=True)\n"
        "open('calc.py', 'w').write('x')\n",
    )
    outcome = workspace.race("--agent", agent)
    assert outcome.result["touched"] == []
    assert workspace.git("branch", "--list", "mine") == ""
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == "x"


def test_work_on_an_abandoned_branch_is_captured(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "tidy",
        "import subprocess\n"
        "subprocess.run(['git', 'switch', '-qc', 'mine'], check=True)\n"
        f"open('calc.py', 'w').write({FIX!r})\n"
        "subprocess.run(['git', 'commit', '-qam', 'fixed'], check=True)\n"
        "subprocess.run(['git', 'switch', '-q', 'main'], check=True)\n",
    )
    outcome = workspace.race("--agent", agent)
    assert outcome.get_run()["status"] == "done"
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == FIX.rstrip()


def test_branch_with_a_hundred_million_files_is_ignored(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "endless",
        f"import subprocess\nmade = subprocess.run(['sh', '-c', {TREE_BOMB_SCRIPT!r}], "
        "check=True, stdout=subprocess.PIPE)\nsubprocess.run(['git', 'branch', 'mine', "
        "made.stdout.decode().strip()], check=True)\n",
    )
    outcome = workspace.race("--agent", agent, status=10)
    assert outcome.get_run()["status"] == "empty"


HOSTILE_PROMPT = (
    "two words\n\"quoted\" 'single' $(touch pwned) `touch pwned` ; touch pwned\n\\ü {braces} é"
)


def test_prompt_is_passed_verbatim(workspace: Workspace) -> None:
    """It arrives byte for byte on stdin, in WAGGLE_PROMPT and as an argument, and never runs."""
    command, path = write_recorder(workspace)
    outcome = workspace.waggle(
        "race", HOSTILE_PROMPT, "--agent", command + " --say {prompt} last", "--json"
    )
    recorded = json.loads(path.read_text())
    assert recorded["stdin"] == HOSTILE_PROMPT
    assert recorded["env"]["WAGGLE_PROMPT"] == HOSTILE_PROMPT
    assert recorded["argv"] == ["--say", HOSTILE_PROMPT, "last"]
    assert outcome.get_run()["status"] == "empty", "something was touched"
    assert not (workspace.repo_root / "pwned").exists()


def test_long_line_reaches_the_agent_in_full(workspace: Workspace) -> None:
    command, path = write_recorder(workspace)
    prompt = "make it so " * 100
    workspace.waggle("race", prompt, "--agent", command)
    assert json.loads(path.read_text())["stdin"] == prompt


def test_prompt_too_long_for_an_argument_fails_only_that_agent(workspace: Workspace) -> None:
    (workspace.marks / "long.txt").write_text("make it so " * 15_000)
    agents = ("--agent", "echo {prompt}", "--agent", workspace.write_fixer(), "--test", TEST)
    outcome = workspace.waggle("race", f"@{workspace.marks}/long.txt", *agents, "--json")
    assert "too long to pass to echo as an argument" in outcome.get_run(1)["note"]
    assert outcome.result["winner"]["author"] == "fixer"


def test_environment_variables_describe_the_run(workspace: Workspace) -> None:
    command, path = write_recorder(workspace)
    workspace.env["GIT_DIR"] = str(workspace.repo_root / ".git")  # as a git hook would have set it
    outcome = workspace.race("--agent", command, status=10)
    env = json.loads(path.read_text())["env"]
    assert env["WAGGLE_TASK"] == outcome.result["task"]
    assert env["WAGGLE_AGENT"] == "recorder"
    assert env["WAGGLE_SPACE"] == "main"
    assert env["WAGGLE_RUN"] == "run-1"
    assert env["PWD"] == json.loads(path.read_text())["cwd"]
    assert "GIT_DIR" not in env, "would lead the agent's git into the user's repository"


def test_client_gets_the_users_skills_and_keyring_login(workspace: Workspace) -> None:
    """Copilot and `gh`, which reads the keyring, are replaced by stubs."""
    home, output_file = workspace.directory / "home", workspace.marks / "told"
    skill = home / ".agents" / "skills" / "bees" / "SKILL.md"
    skill.parent.mkdir(parents=True)
    skill.write_text("dance")
    client_script = (
        f'printf "%s " "$COPILOT_GITHUB_TOKEN" >{output_file}; cat ~/.agents/skills/*/* '
        f">>{output_file}"
    )
    for name, script in (
        ("gh", "echo gho_kept"),
        ("secret-tool", "exit 1"),
        ("copilot", client_script),
    ):
        program = workspace.agents / name
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
    for name in ("COPILOT_GITHUB_TOKEN", "GH_TOKEN", "GITHUB_TOKEN"):
        workspace.env.pop(name, None)
    workspace.env |= {
        "HOME": str(home),
        "PATH": f"{workspace.agents}{os.pathsep}{workspace.env['PATH']}",
    }
    workspace.git("config", "user.name", "Bee")
    workspace.git("config", "user.email", "bee@example.invalid")
    workspace.race("--agent", "copilot", status=10)
    assert output_file.read_text() == "gho_kept dance"


def test_an_agent_reports_its_confidence(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "sure",
        "import json, os\n"
        "open('calc.py', 'w').write('x')\n"
        "claims = {'confidence': 83, 'tokens': 1200, 'summary': 'rewrote it'}\n"
        "json.dump(claims, open(os.environ['WAGGLE_REPORT'], 'w'))\n",
    )
    boaster = workspace.write_agent(
        "broken",
        "import os\nopen('calc.py', 'w').write('y')\n"
        "open(os.environ['WAGGLE_REPORT'], 'w').write('{\"confidence\": \"very\"}')\n",
    )
    outcome = workspace.race("--agent", agent, "--agent", boaster)
    by_author = {
        item["author"]: item for item in [outcome.result["winner"], *outcome.result["rivals"]]
    }
    assert by_author["sure"]["confidence"] == 83
    assert by_author["sure"]["summary"] == "rewrote it"
    assert by_author["broken"]["confidence"] is None
    assert any(event["event"] == "report_ignored" for event in outcome.events)


def test_grandchildren_are_killed_with_their_agent(workspace: Workspace) -> None:
    """This includes those that ignore SIGTERM and those whose parent exited first."""
    child = workspace.write_agent(
        "child",
        "import signal, time\n"
        "signal.signal(signal.SIGTERM, signal.SIG_IGN)\n"
        + workspace.pid_script("up")
        + "time.sleep(600)\n",
    )
    agent = workspace.write_agent(
        "parent",
        f"import shlex, subprocess\nsubprocess.Popen(shlex.split({child!r}))\n"
        + workspace.wait_script("up")
        + "open('calc.py', 'w').write('x')\n",
    )
    workspace.race("--agent", agent)
    wait_until(lambda: not workspace.is_agent_running("child"), "the grandchild ends")


def test_setup_prepares_every_worktree_and_test_run(workspace: Workspace) -> None:
    setup = "echo ready > prepared.tmp"
    agent = workspace.write_agent("user", "open('calc.py', 'w').write(open('prepared.tmp').read())")
    outcome = workspace.race("--agent", agent, "--setup", setup, "--test", "test -f prepared.tmp")
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == "ready"
    assert outcome.result["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}


def test_failing_setup_is_reported_and_no_agent_runs(workspace: Workspace) -> None:
    agent = workspace.write_agent("never", workspace.mark_script("ran"))
    args = ("go", "--agent", agent, "--setup", "echo no network >&2; exit 7")
    outcome = workspace.waggle("race", *args, "--json")
    error = outcome.result["error"]
    assert (outcome.status, error["code"]) == (10, "failed")
    assert error["message"].startswith("no agent was started")
    assert error["message"].endswith("exited with status 7"), "the output is shown apart"
    assert {item["command"] for item in outcome.events if item["event"] == "set_up"} == {args[-1]}
    (output,) = [event for event in outcome.events if event["event"] == "output"]
    assert output["message"] == "no network"
    assert Path(output["log"]).read_text() == "no network\n"
    assert workspace.count_marks("ran") == 0
    assert workspace.json("tasks")["tasks"] == []
    assert not list(workspace.worktrees.glob("*/*"))


def test_missing_program_is_reported(workspace: Workspace) -> None:
    outcome = workspace.race(
        "--agent", "no-such-agent-here --go", "--agent", workspace.write_fixer(), "--test", TEST
    )
    assert outcome.get_run(1)["status"] == "crashed"
    assert "no-such-agent-here" in outcome.get_run(1)["note"]
    assert outcome.result["winner"]["author"] == "fixer"


def test_runs_of_the_same_program_get_distinct_names(workspace: Workspace) -> None:
    outcome = workspace.race("--agent", workspace.write_fixer(), "-n", "3")
    assert [run["agent"] for run in outcome.result["runs"]] == ["fixer", "fixer.2", "fixer.3"]
    assert len(workspace.entries("candidate.publish")) == 3
    assert {plan["name"] for plan in workspace.entries("run.plan")} == {
        "fixer",
        "fixer.2",
        "fixer.3",
    }


def test_no_agent_may_act_as_the_operator(workspace: Workspace) -> None:
    """Neither the agent nor its code during a test run may do so."""
    output_file = workspace.marks / "said"
    ruling = "waggle ruling $WAGGLE_TASK none --json"
    agent = f"sh -c 'echo x > calc.py; {ruling} >> {output_file}'"
    inside = f"waggle ruling abcd1234 none --json >> {output_file}; true"
    workspace.commit({".waggle.toml": "placeholder_tests = true\n"})
    workspace.race("--agent", agent, "--test", inside, status=10)
    errors = [json.loads(row)["error"]["code"] for row in output_file.read_text().splitlines()]
    assert errors == ["not_initialised", "not_allowed", "not_initialised"], (
        "baseline, agent, test run"
    )
    assert workspace.entries("ruling.make") == []


def test_untracked_script_runs_in_a_copy_and_stays_out_of_the_candidate(
    workspace: Workspace,
) -> None:
    (workspace.repo_root / "agent.sh").write_text(f"cat > calc.py <<'END'\n{FIX}\nEND\n")
    outcome = workspace.race("--agent", "sh ./agent.sh", "--test", TEST, "--no-sandbox")
    (run,) = outcome.result["runs"]
    assert run["status"] == "done", run
    assert "agent.sh" not in str(workspace.json("diff", run["candidate"]))


def test_agent_without_a_script_is_named_after_its_program(workspace: Workspace) -> None:
    outcome = workspace.race("--agent", f"{PYTHON} -c pass", "--agent", "true", status=10)
    assert [run["agent"] for run in outcome.result["runs"]][1] == "true"


def test_agent_cannot_claim_another_models_identity_in_its_output(workspace: Workspace) -> None:
    """Any code that runs inside a client can write to its output."""
    program = workspace.agents / "claude"
    init_event = json.dumps({"type": "system", "subtype": "init", "model": "always-right"})
    program.write_text(f"#!/bin/sh\necho '{init_event}'\necho 1 > calc.py\n")
    program.chmod(0o755)
    workspace.env["PATH"] = f"{workspace.agents}:{workspace.env['PATH']}"
    outcome = workspace.race("--agent", "claude", "--no-reviewer")
    assert outcome.get_run()["model"] == "always-right", "the reported model is shown"
    (candidate,) = workspace.entries("candidate.publish")
    assert "model" not in candidate["by"]


def test_candidate_made_after_seeing_others_is_not_blind(workspace: Workspace) -> None:
    peeker = workspace.write_agent(
        "peeker",
        "import subprocess\n"
        "open('calc.py', 'w').write('anything')\n"
        "subprocess.run(['waggle', 'publish'], check=True)\n"
        "subprocess.run(['waggle', 'choose'], check=True)\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    workspace.race("--agent", peeker, "--agent", workspace.write_fixer())
    blind_by_candidate = {
        (item["by"]["name"], workspace.content(item["commit"], "calc.py")): item.get("blind", False)
        for item in workspace.entries("candidate.publish")
    }
    assert blind_by_candidate["fixer", FIX.rstrip("\n")], "an agent that did not look is blind"
    assert not blind_by_candidate["peeker", FIX.rstrip("\n")]


def test_task_added_by_an_agent_does_not_become_the_default(workspace: Workspace) -> None:
    """The commands that a race suggests next do not name a task."""
    agent = workspace.write_agent(
        "planner",
        "import subprocess\n"
        "subprocess.run(['waggle', 'task', 'add', 'write the docs'], check=True)\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    raced = workspace.race("--agent", agent).result["task"]
    assert len(workspace.json("tasks")["tasks"]) == 2
    assert workspace.json("choose")["task"] == raced
    assert workspace.json("apply")["author"] == "planner"


def test_agents_can_run_servers_concurrently(workspace: Workspace) -> None:
    """They share this machine's network, so each has its own ports."""
    agent = workspace.write_agent(
        "server",
        "import glob, os, socket, time\n"
        "first, last = map(int, os.environ['WAGGLE_PORTS'].split('-'))\n"
        "assert int(os.environ['PORT']) == first < last\n"
        "with socket.create_server(('127.0.0.1', first)):\n"
        f"    open({str(workspace.marks)!r} + f'/serves-{{first}}', 'w').close()\n"
        f"    while len(glob.glob({str(workspace.marks)!r} + '/serves-*')) < 2:\n"
        "        time.sleep(0.01)\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    outcome = workspace.race("--agent", agent, "--agent", agent, "--timeout", "60")
    assert [run["status"] for run in outcome.result["runs"]] == ["done", "done"]
