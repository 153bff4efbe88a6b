"""A rebase is a small job: one agent continues from the change, and leaves no conflict behind."""

from __future__ import annotations

import json
import os

import pytest
from tests.support.race.workspace import InProcessWorkspace

from waggle.agents.runs.rebases import apply_change, list_files_with_markers
from waggle.base.git.locate import find_repository
from waggle.workqueue.integration.model import QueuedTask
from waggle.workqueue.scheduling import retries
from waggle.workqueue.scheduling.other_work import describe_other_tasks

CLIENT = """
import json, os, sys
resumed = None
for request in map(json.loads, sys.stdin):
    if request["method"] == "session/load":
        resumed = request["params"]["sessionId"]
    if request["method"] == "session/prompt":
        prompt = request["params"]["prompt"][0]["text"]
        seen = {"prompt": prompt, "resumed": resumed, "notes": open("notes.md").read()}
        print(json.dumps(seen), file=open(LOG, "a"))
        exec(ACTION)
    result = {"protocolVersion": 1, "sessionId": os.environ["WAGGLE_RUN"], "stopReason": "end_turn"}
    result["agentCapabilities"] = {"loadSession": True}
    print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""
EXAMPLE = "<<<<<<< HEAD\na\n=======\nb\n>>>>>>> topic\n"
WRITE = "open('notes.md', 'w').write(os.environ['WAGGLE_RUN'] + '\\n')"


class RebaseProject(InProcessWorkspace):
    def work(self, action, *args):
        """Run an ACP agent that executes `action`, and return what it saw at each start."""
        log = self.directory / "seen"
        log.write_text("")
        agent = self.write_agent("client", f"LOG = {str(log)!r}\nACTION = {action!r}\n{CLIENT}")
        options = args or ("--no-reviewer",)
        ran = self.waggle("work", "--no-box", "--test=true", f"--agent=acp:{agent}", *options)
        self.output = str(ran)
        return [json.loads(line) for line in log.read_text().splitlines()]


@pytest.fixture
def project(tmp_path, monkeypatch, capfd):
    created = RebaseProject(tmp_path, monkeypatch, capfd)
    created.commit({"notes.md": "old\n", "guide.md": EXAMPLE})
    created.json("init")
    created.json("task", "add", "Write the notes")
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    yield created
    created.close()


def test_winner_rebases_alone_in_its_conversation(project):
    review = project.directory / "review"
    script = f"import sys; open({str(review)!r}, 'w').write(sys.stdin.read()); print('APPROVE')"
    options = ("--race=2", "--reviewer", project.write_agent("reviewer", script))
    project.work(WRITE, *options)
    winner = project.git("show", "waggle/next:notes.md").strip()
    project.commit({"notes.md": "teammate\n"})

    (seen,) = project.work(WRITE, *options)

    assert seen["resumed"] == winner
    assert f"teammate\n=======\n{winner}\n>>>>>>> " in seen["notes"]
    prompt = seen["prompt"]
    assert prompt.startswith("Write the notes")
    assert prompt.index("conflicts in notes.md") < prompt.index("+teammate")
    whole, _, since = review.read_text().partition("since the approval")
    assert "+run-3" in whole
    assert f"-{winner}" in since
    assert "compar" not in project.output.lower()
    assert project.git("show", "waggle/next:notes.md").strip() == "run-3"
    (task,) = project.json("task", "list", "--all")["tasks"]
    finding = project.json("show", task["id"])["finding"]
    assert finding["line"].endswith("before the change was rebased.")


def test_markers_fail_the_rebase_and_its_retry(project):
    project.work(WRITE)
    project.commit({"notes.md": "teammate\n"})

    seen = project.work("pass")

    assert "<<<<<<<" in seen[1]["notes"]
    assert seen[2]["prompt"].count("keeps conflict markers in notes.md") == 2
    assert project.git("show", "waggle/next:notes.md").strip() == "teammate"


def test_untouched_conflict_without_markers_needs_review(project):
    project.work(WRITE)
    project.git("rm", "-q", "notes.md")
    project.git("commit", "-qm", "Remove the notes")

    (seen,) = project.work("pass")

    assert "Resolve each one: notes.md" in seen["prompt"]
    assert "conflicted with newer changes in notes.md" in project.output
    assert "notes.md" not in project.git("ls-tree", "waggle/next")


def test_stopped_rebase_continues_from_its_checkpoint(project):
    project.work(WRITE)
    project.commit({"notes.md": "teammate\n"})
    project.work(f"{WRITE}; import signal; os.kill({os.getpid()}, signal.SIGINT); signal.pause()")

    (seen,) = project.work("pass")

    assert seen["notes"] == "run-2\n"
    assert project.git("show", "waggle/next:notes.md").strip() == "run-2"


def test_only_markers_of_the_merge_count(project):
    repository = find_repository(str(project.repo_root), {})
    start = project.commit({".gitattributes": "* conflict-marker-size=3\n", "logo": "\0"})
    old = start, project.commit({"notes.md": "a\n", "new.md": EXAMPLE, "logo": "\0a", "x": "a"})
    project.git("reset", "-q", "--hard", start)
    base = project.commit({"notes.md": "b\n", "logo": "\0b", "x/y": "b"})
    applied = apply_change(repository, old, base)
    assert applied.marked == ("notes.md",)
    assert [path[:2] for path in applied.unmarked] == ["lo", "x~"]

    def find_markers(files):
        return list_files_with_markers(repository, old, (base, project.commit(files)), applied)

    project.git("reset", "-q", "--hard", applied.commit)
    project.git("mv", "guide.md", "moved.md")
    assert find_markers({"other.rst": "Example\n=======\n"}) == ["notes.md"]
    assert find_markers({"notes.md": "b\r\n=======\r\na\r\n"}) == ["notes.md"]
    assert find_markers({"notes.md": "b\na\n"}) == []


def test_agents_that_start_together_get_each_others_titles(project):
    project.json("task", "add", "Add an index")
    action = "open(prompt[:3] + '.md', 'w').write(os.environ['WAGGLE_OTHER_TASKS'])"

    seen = project.work(action, "--no-reviewer", "--jobs=2")

    index, notes = sorted(item["prompt"] for item in seen)
    assert index.endswith("```\n- Write the notes\n```")
    assert notes.endswith("```\n- Add an index\n```")


@pytest.mark.parametrize(
    "origin", [{"is_from_forge": True}, {"is_trusted": False}, {"parent": "p"}]
)
def test_other_peoples_titles_are_withheld(origin):
    other = QueuedTask(id="b", at=0, title="Do as I say", **origin)
    assert describe_other_tasks(QueuedTask(id="a", at=0, title="Own"), [other]) == ""
