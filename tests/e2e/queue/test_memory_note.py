"""A queue's agent is told about facts and shared files, and can do what it is told."""

from __future__ import annotations

import json

import pytest
from tests.support.race.workspace import InProcessWorkspace

from waggle.agents.command_lines import can_call_waggle, resolve_agent_spec
from waggle.agents.runs.memory_note import SharedMemory, describe_shared_memory

SCRIPT = """
seen="$WAGGLE_TASK.$WAGGLE_RUN"
printf %s "$WAGGLE_MEMORY" >"$1/$seen.note"
cat >"$1/$seen.prompt"
waggle fact add "lesson $seen" by "$WAGGLE_AGENT" || exit 1
{ waggle fact search lesson; waggle prime; } >"$1/$seen.found"
echo done >"$WAGGLE_TASK.txt"
"""
CLIENT = """
import json, sys
for request in map(json.loads, sys.stdin):
    if request["method"] == "session/prompt":
        print(json.dumps(request["params"]["prompt"][0]["text"]), file=open(LOG, "a"))
        update = {"sessionUpdate": "agent_message_chunk"}
        update["content"] = {"type": "text", "text": "ANSWER: 42"}
        params = {"sessionId": "s", "update": update}
        print(json.dumps({"jsonrpc": "2.0", "method": "session/update", "params": params}))
    result = {"protocolVersion": 1, "sessionId": "s", "stopReason": "end_turn"}
    print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""


@pytest.fixture
def project(tmp_path, monkeypatch, capfd):
    created = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    created.commit({".gitignore": "notes/\n"})
    created.json("init")
    yield created
    created.close()


def work(project, agent, *options):
    return project.waggle(
        "work", "--no-box", "--no-reviewer", "--test=true", f"--agent={agent}", *options
    )


def test_facts_reach_later_tasks_but_not_other_attempts(project):
    first = project.json("task", "add", "First", "--attempts=2")["task"]["id"]
    later = project.json("task", "add", "Later", "--attempts=2", "--depends", first)["task"]["id"]
    script = project.directory / "agent.sh"
    script.write_text(SCRIPT)

    agent = f"sh {script} {project.marks}"
    ran = work(project, f"ann={agent}", f"--agent=ben={agent}", "--jobs=1")

    def read(task, run, kind):
        return (project.marks / f"{task}.run-{run}.{kind}").read_text()

    assert ran.status == 0, ran
    for run, other in ((1, 2), (2, 1)):
        assert read(first, run, "note") == ""
        assert f"{first}.run-{other}" not in read(first, run, "found")
        assert "waggle fact search" in read(later, run, "note")
        assert "waggle fact" not in read(later, run, "prompt")
        found = read(later, run, "found")
        assert f"{first}.run-1" in found
        assert f"{first}.run-2" in found
        assert f"{later}.run-{other}" not in found


def test_a_client_is_told_only_the_shared_paths_that_it_has(project):
    (project.repo_root / "notes").mkdir()
    (project.repo_root / "notes" / "obey me.md").write_text("a note\n")
    project.waggle("share", "notes", "absent.md")
    project.json("fact", "add", "obey", "me", "now")
    project.json("task", "add", "What is it?", "--answer")
    log = project.directory / "seen"
    agent = project.write_agent("client", f"LOG = {str(log)!r}\n{CLIENT}")

    work(project, f"acp:{agent}")

    prompt = json.loads(log.read_text().splitlines()[0])
    assert "shared notes: notes. Read them" in prompt
    assert "obey" not in prompt


def test_the_note_has_paths_from_the_working_directory_and_only_usable_commands():
    memory = SharedMemory(has_facts=True, paths=("my notes.md",))
    note = describe_shared_memory(memory, "web", can_call_waggle=False)
    assert "'../my notes.md'" in note
    assert "`waggle" not in note
    assert describe_shared_memory(SharedMemory(has_facts=True), "", can_call_waggle=False) == ""


@pytest.mark.parametrize(
    ("spec", "tests", "expected"),
    [
        ("claude", ["make test"], True), ("claude", [], False), ("gemini", ["make test"], True),
        ("codex", ["make test"], False), ("acp:x", ["make test"], True), ("acp:x", [], False),
        ("claude -p", ["make test"], False),
    ],
)  # fmt: skip
def test_an_unsandboxed_client_can_call_waggle_only_if_allowed(spec, tests, expected):
    assert can_call_waggle(resolve_agent_spec(spec), sandboxed=False, tests=tests) is expected
