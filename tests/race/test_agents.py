"""How an agent is run: its folder, its prompt, its variables, its process group."""

from __future__ import annotations

import json
import os
from pathlib import Path

from tests.race.field import FIX, NESTED, PYTHON, TEST, Field, until

TELL = """
import json, os, sys
told = {"cwd": os.getcwd(), "stdin": sys.stdin.read(), "argv": sys.argv[1:],
        "group": os.getpgrp() == os.getpid(), "env": dict(os.environ)}
json.dump(told, open(%r, "w"))
"""


def teller(field: Field, name: str = "teller") -> tuple[str, Path]:
    path = field.marks / f"{name}.json"
    return field.agent(name, TELL % str(path)), path


def test_each_agent_works_where_the_repository_stands_and_in_a_folder_of_its_own(
    field: Field,
) -> None:
    commands, paths = zip(*(teller(field, name) for name in ("one", "two")), strict=True)
    ran = field.race("--agent", commands[0], "--agent", commands[1], status=10)
    assert [json.loads(path.read_text())["cwd"] for path in paths] == [str(field.top)] * 2
    assert not list(field.worktrees.glob("*/*/*")), "left behind after the race"
    assert [run["status"] for run in ran.result["runs"]] == ["empty", "empty"]


def test_all_start_from_the_same_commit(field: Field) -> None:
    first = field.git("rev-parse", "HEAD")
    field.commit({"calc.py": "def add(a, b):\n    return 3\n"})
    path = field.marks / "seen"
    looker = field.agent("looker", f"open({str(path)!r}, 'w').write(open('calc.py').read())")
    ran = field.race("--agent", looker, "--base", first, status=10)
    assert "a - b" in path.read_text()
    assert field.json("show", ran.result["task"])["base"] == first


def test_an_agent_publishes_votes_and_checkpoints_by_itself(field: Field) -> None:
    agent = field.agent(
        "busy",
        "import json, subprocess\n"
        "def waggle(*words):\n"
        "    done = subprocess.run(['waggle', *words, '--json'], capture_output=True, text=True)\n"
        "    assert done.returncode == 0, done\n"
        "    return json.loads(done.stdout)\n"
        "open('calc.py', 'w').write('half done')\n"
        "waggle('checkpoint', '--note', 'half')\n"
        "subprocess.run(['git', 'commit', '-qam', 'my own'], check=True)\n"
        "mine = waggle('publish', '--confidence', '70')['candidate']['id']\n"
        "waggle('vote', mine, '--up')\n"
        "open('calc.py', 'w').write('done')\n",
    )
    ran = field.race("--agent", agent)
    assert ran.run()["status"] == "done", ran
    first, last = field.entries("candidate.publish")
    assert [one["by"]["name"] for one in (first, last)] == ["busy", "busy"]
    assert first["confidence"] == 70
    assert field.content(first["commit"], "calc.py") == "half done"
    assert field.content(last["commit"], "calc.py") == "done"
    assert "half" in [entry.get("note") for entry in field.entries("checkpoint.save")]
    (vote,) = field.entries("vote.cast")
    assert vote["by"]["name"] == "busy"
    # A vote for one's own candidate is a claim.
    assert ran.result["winner"]["votes"]["voters"] == 0


def test_an_agent_has_a_git_folder_of_its_own(field: Field) -> None:
    agent = field.agent(
        "reckless",
        "import os, subprocess\n"
        "assert os.path.isdir('.git')\n"
        "subprocess.run(['git', 'branch', 'mine'], check=True)\n"
        "open('calc.py', 'w').write('x')\n",
    )
    ran = field.race("--agent", agent)
    assert ran.result["touched"] == []
    assert field.git("branch", "--list", "mine") == ""
    assert field.content(ran.result["winner"]["commit"], "calc.py") == "x"


def test_work_on_a_branch_that_the_agent_left_again_counts(field: Field) -> None:
    agent = field.agent(
        "tidy",
        "import subprocess\n"
        "subprocess.run(['git', 'switch', '-qc', 'mine'], check=True)\n"
        f"open('calc.py', 'w').write({FIX!r})\n"
        "subprocess.run(['git', 'commit', '-qam', 'mended'], check=True)\n"
        "subprocess.run(['git', 'switch', '-q', 'main'], check=True)\n",
    )
    ran = field.race("--agent", agent)
    assert ran.run()["status"] == "done"
    assert field.content(ran.result["winner"]["commit"], "calc.py") == FIX.rstrip()


def test_a_branch_that_claims_a_hundred_million_files_is_left_where_it_is(field: Field) -> None:
    agent = field.agent(
        "endless",
        "import subprocess\n"
        f"made = subprocess.run(['sh', '-c', {NESTED!r}], check=True, stdout=subprocess.PIPE)\n"
        "subprocess.run(['git', 'branch', 'mine', made.stdout.decode().strip()], check=True)\n",
    )
    ran = field.race("--agent", agent, status=10)
    assert ran.run()["status"] == "empty"


NASTY = "two words\n\"quoted\" 'single' $(touch pwned) `touch pwned` ; touch pwned\n\\ü {braces} é"


def test_the_prompt_is_data(field: Field) -> None:
    """On standard input, in WAGGLE_PROMPT, and as one argument: byte for byte, never executed."""
    command, path = teller(field)
    ran = field.waggle("race", NASTY, "--agent", command + " --say {prompt} last", "--json")
    told = json.loads(path.read_text())
    assert told["stdin"] == NASTY
    assert told["env"]["WAGGLE_PROMPT"] == NASTY
    assert told["argv"] == ["--say", NASTY, "last"]
    assert ran.run()["status"] == "empty", "something was touched"
    assert not (field.top / "pwned").exists()


def test_a_long_line_reaches_the_agent_whole(field: Field) -> None:
    command, path = teller(field)
    prompt = "make it so " * 100
    field.waggle("race", prompt, "--agent", command)
    assert json.loads(path.read_text())["stdin"] == prompt


def test_a_prompt_too_long_for_an_argument_stops_its_own_agent_alone(field: Field) -> None:
    (field.marks / "long.txt").write_text("make it so " * 15_000)
    agents = ("--agent", "echo {prompt}", "--agent", field.fixer(), "--test", TEST)
    ran = field.waggle("race", f"@{field.marks}/long.txt", *agents, "--json")
    assert "too long for an argument" in ran.run(1)["note"]
    assert ran.result["winner"]["author"] == "fixer"


def test_the_variables_say_where_an_agent_stands(field: Field) -> None:
    command, path = teller(field)
    field.env["GIT_DIR"] = str(field.top / ".git")  # as a git hook would have set it
    ran = field.race("--agent", command, status=10)
    env = json.loads(path.read_text())["env"]
    assert env["WAGGLE_TASK"] == ran.result["task"]
    assert env["WAGGLE_AGENT"] == "teller"
    assert env["WAGGLE_SPACE"] == "main"
    assert env["WAGGLE_RUN"] == "run-1"
    assert env["PWD"] == json.loads(path.read_text())["cwd"]
    assert "GIT_DIR" not in env, "would lead the agent's git into the user's repository"


def test_a_client_has_its_users_skills_and_the_login_from_the_keyring(field: Field) -> None:
    """A stand-in for Copilot and for GitHub's program, which reads the keyring."""
    home, told = field.folder / "home", field.marks / "told"
    skill = home / ".agents" / "skills" / "bees" / "SKILL.md"
    skill.parent.mkdir(parents=True)
    skill.write_text("dance")
    look = f'printf "%s " "$COPILOT_GITHUB_TOKEN" >{told}; cat ~/.agents/skills/*/* >>{told}'
    for name, does in (("gh", "echo gho_kept"), ("secret-tool", "exit 1"), ("copilot", look)):
        program = field.agents / name
        program.write_text(f"#!/bin/sh\n{does}\n")
        program.chmod(0o755)
    for name in ("COPILOT_GITHUB_TOKEN", "GH_TOKEN", "GITHUB_TOKEN"):
        field.env.pop(name, None)
    field.env |= {"HOME": str(home), "PATH": f"{field.agents}{os.pathsep}{field.env['PATH']}"}
    field.git("config", "user.name", "Bee")
    field.git("config", "user.email", "bee@example.invalid")
    field.race("--agent", "copilot", status=10)
    assert told.read_text() == "gho_kept dance"


def test_an_agent_reports_its_confidence(field: Field) -> None:
    agent = field.agent(
        "sure",
        "import json, os\n"
        "open('calc.py', 'w').write('x')\n"
        "claims = {'confidence': 83, 'tokens': 1200, 'summary': 'rewrote it'}\n"
        "json.dump(claims, open(os.environ['WAGGLE_REPORT'], 'w'))\n",
    )
    boaster = field.agent(
        "broken",
        "import os\nopen('calc.py', 'w').write('y')\n"
        "open(os.environ['WAGGLE_REPORT'], 'w').write('{\"confidence\": \"very\"}')\n",
    )
    ran = field.race("--agent", agent, "--agent", boaster)
    by_author = {one["author"]: one for one in [ran.result["winner"], *ran.result["rivals"]]}
    assert by_author["sure"]["confidence"] == 83
    assert by_author["sure"]["summary"] == "rewrote it"
    assert by_author["broken"]["confidence"] is None
    assert any(event["event"] == "report_ignored" for event in ran.events)


def test_grandchildren_end_with_their_agent(field: Field) -> None:
    """Also those that ignore being asked, and those whose parent ended first."""
    child = field.agent(
        "child",
        "import signal, time\n"
        "signal.signal(signal.SIGTERM, signal.SIG_IGN)\n" + field.pid("up") + "time.sleep(600)\n",
    )
    agent = field.agent(
        "parent",
        f"import shlex, subprocess\nsubprocess.Popen(shlex.split({child!r}))\n"
        + field.wait("up")
        + "open('calc.py', 'w').write('x')\n",
    )
    field.race("--agent", agent)
    until(lambda: not field.runs("child"), "the grandchild ends")


def test_setup_prepares_every_worktree_and_each_exam(field: Field) -> None:
    setup = "echo ready > prepared.tmp"
    agent = field.agent("user", "open('calc.py', 'w').write(open('prepared.tmp').read())")
    ran = field.race("--agent", agent, "--setup", setup, "--test", "test -f prepared.tmp")
    assert field.content(ran.result["winner"]["commit"], "calc.py") == "ready"
    assert ran.result["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}


def test_a_failing_setup_is_told_and_no_agent_runs(field: Field) -> None:
    agent = field.agent("never", field.mark("ran"))
    words = ("go", "--agent", agent, "--setup", "echo no network >&2; exit 7")
    ran = field.waggle("race", *words, "--json")
    error = ran.result["error"]
    assert (ran.status, error["code"]) == (10, "failed")
    assert "exited with status 7; no agent was started" in error["message"]
    (output,) = [event for event in ran.events if event["event"] == "output"]
    assert output["message"] == "no network"
    assert Path(output["log"]).read_text() == "no network\n"
    assert field.marked("ran") == 0
    assert field.json("tasks")["tasks"] == []
    assert not list(field.worktrees.glob("*/*"))


def test_a_program_that_is_not_there_is_told(field: Field) -> None:
    ran = field.race("--agent", "no-such-agent-here --go", "--agent", field.fixer(), "--test", TEST)
    assert ran.run(1)["status"] == "crashed"
    assert "no-such-agent-here" in ran.run(1)["note"]
    assert ran.result["winner"]["author"] == "fixer"


def test_runs_of_one_program_are_told_apart(field: Field) -> None:
    ran = field.race("--agent", field.fixer(), "-n", "3")
    assert [run["agent"] for run in ran.result["runs"]] == ["fixer", "fixer.2", "fixer.3"]
    assert len(field.entries("candidate.publish")) == 3
    assert {plan["name"] for plan in field.entries("run.plan")} == {"fixer", "fixer.2", "fixer.3"}


def test_no_agent_may_act_as_the_operator(field: Field) -> None:
    """Neither the agent itself nor its work while it is tested."""
    said = field.marks / "said"
    ruling = "waggle ruling $WAGGLE_TASK none --json"
    agent = f"sh -c 'echo x > calc.py; {ruling} >> {said}'"
    inside = f"waggle ruling abcd1234 none --json >> {said}; true"
    field.race("--agent", agent, "--test", inside, status=10)
    errors = [json.loads(row)["error"]["code"] for row in said.read_text().splitlines()]
    assert errors == ["not_initialised", "not_allowed", "not_initialised"], "base, agent, exam"
    assert field.entries("ruling.make") == []


def test_agents_without_an_interpreter_script_are_named_by_their_program(field: Field) -> None:
    ran = field.race("--agent", f"{PYTHON} -c pass", "--agent", "true", status=10)
    assert [run["agent"] for run in ran.result["runs"]][1] == "true"


def test_no_agent_takes_another_models_voice_by_what_it_prints(field: Field) -> None:
    """What runs in a client can write to its output."""
    program = field.agents / "claude"
    known = json.dumps({"type": "system", "subtype": "init", "model": "always-right"})
    program.write_text(f"#!/bin/sh\necho '{known}'\necho 1 > calc.py\n")
    program.chmod(0o755)
    field.env["PATH"] = f"{field.agents}:{field.env['PATH']}"
    ran = field.race("--agent", "claude")
    assert ran.run()["model"] == "always-right", "it is told"
    (made,) = field.entries("candidate.publish")
    assert "model" not in made["by"]


def test_what_was_made_after_a_look_at_others_results_is_not_blind(field: Field) -> None:
    peeker = field.agent(
        "peeker",
        "import subprocess\n"
        "open('calc.py', 'w').write('anything')\n"
        "subprocess.run(['waggle', 'publish'], check=True)\n"
        "subprocess.run(['waggle', 'choose'], check=True)\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    field.race("--agent", peeker, "--agent", field.fixer())
    made = {
        (one["by"]["name"], field.content(one["commit"], "calc.py")): one.get("blind", False)
        for one in field.entries("candidate.publish")
    }
    assert made["fixer", FIX.rstrip("\n")], "the control"
    assert not made["peeker", FIX.rstrip("\n")]


def test_a_task_that_an_agent_adds_does_not_stand_before_its_races(field: Field) -> None:
    """What a race says to do next names no task."""
    agent = field.agent(
        "planner",
        "import subprocess\n"
        "subprocess.run(['waggle', 'task', 'add', 'write the docs'], check=True)\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    raced = field.race("--agent", agent).result["task"]
    assert len(field.json("tasks")["tasks"]) == 2
    assert field.json("choose")["task"] == raced
    assert field.json("apply")["author"] == "planner"


def test_agents_serve_at_the_same_time(field: Field) -> None:
    """They share this machine's network: each has ports of its own."""
    agent = field.agent(
        "server",
        "import glob, os, socket, time\n"
        "first, last = map(int, os.environ['WAGGLE_PORTS'].split('-'))\n"
        "assert int(os.environ['PORT']) == first < last\n"
        "with socket.create_server(('127.0.0.1', first)):\n"
        f"    open({str(field.marks)!r} + f'/serves-{{first}}', 'w').close()\n"
        f"    while len(glob.glob({str(field.marks)!r} + '/serves-*')) < 2:\n"
        "        time.sleep(0.01)\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    ran = field.race("--agent", agent, "--agent", agent, "--timeout", "60")
    assert [run["status"] for run in ran.result["runs"]] == ["done", "done"]
