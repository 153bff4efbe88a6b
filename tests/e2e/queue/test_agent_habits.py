"""What agents do by habit works in every role's directory, and tells them the truth."""

from __future__ import annotations

import json
import os
from pathlib import Path

from tests.support.queue.queue_project import QueueProject, queue_project
from tests.support.race.tied_candidates import FIRST, LAST, build_writer_script

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox.object_snapshot import provide_snapshot
from waggle.isolation.worktree.run_dirs import create_worktree

__all__ = ["queue_project"]

TEST = "PYTHONPATH=. python3 -S tests/test_shares.py"
FILES = {
    "notes.md": "old\n",
    "shares.py": "def split(total, parts):\n    return [total // parts] * parts\n",
    "tests/test_shares.py": (
        "from shares import split\n\ndef one():\n    assert split(10, 2) == [5, 5]\n\none()\n"
    ),
}
HABITS = """
import json, os, subprocess, sys

def run(command):
    return subprocess.check_output(command, shell=True, text=True, input="")

def look(role, prompt=""):
    status, diff = run("git status --short").rstrip(), run("git diff --name-only main").strip()
    commits = int(run("git rev-list --count main..HEAD"))
    view = [role, status, commits, diff, "a.txt" in run("git ls-tree main")]
    advice = run("(waggle prime; waggle diff) 2>&1 || true")
    run(f"git log --all --patch && git blame shares.py && {TEST}")
    assert not run("find -L . -type l")  # a dangling link breaks `node --test`
    if role != "rebase":  # git refuses these during any conflict
        run("echo '# edited' >> shares.py && git stash && git diff --quiet HEAD")
        run("git checkout -b habit main && git diff --quiet main && git checkout -")
        run("git stash pop && grep edited shares.py && git checkout shares.py")
    print(json.dumps({"view": view, "advice": advice, "prompt": prompt}), file=open(LOG, "a"))
"""
AUTHOR = """
for request in map(json.loads, sys.stdin):  # an ACP agent, since a plain command gets no conflict
    if request["method"] == "session/prompt":
        if request["params"]["prompt"][0]["text"].startswith("Add a"):
            open("a.txt", "w").write("a")
        else:
            slot = int(os.environ["WAGGLE_RUN"].removeprefix("run-"))
            role = ("dependent", "retry", "rebase", "revision")[slot - 1]
            look(role)
            run(f"echo {role} > notes.md")
    result = {"protocolVersion": 1, "sessionId": "one", "stopReason": "end_turn"}
    print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""
REVIEWER = """
prompt = sys.stdin.read()
if "Which one is correct?" in prompt:
    look("judge", prompt)
    print("Either order is fair.\\n0")
elif prompt.startswith("Compare"):
    look("comparison", prompt)
    print(1)
else:
    look("review", prompt)
    print("The notes are wrong.\\nREJECT" if "+dependent" in prompt else "APPROVE")
"""
VIEWS = [
    # The role, its status, its commits and diff since main, and if main has the first change.
    ["review", "", 1, "a.txt", False],
    ["dependent", "", 0, "", True],
    ["review", "", 1, "notes.md", True],
    ["retry", " M notes.md", 0, "notes.md", True],
    ["review", "", 1, "notes.md", True],
    ["rebase", "UU notes.md", 0, "notes.md", True],
    ["review", "", 1, "notes.md", True],
    ["revision", " M notes.md", 0, "notes.md", True],
    ["racer", "", 0, "", False],
    ["racer", "", 0, "", False],
    ["judge", "", 0, "", False],
    ["comparison", "", 0, "", False],
    ["comparison", "", 0, "", False],
    ["review", "", 1, "shares.py", False],
]


def test_habits_work_and_tell_the_truth_in_every_role(queue_project: QueueProject) -> None:
    project, log = queue_project, queue_project.marks / "seen"

    def write_agent(name: str, script: str) -> str:
        return project.write_agent(name, f"LOG = {str(log)!r}\nTEST = {TEST!r}\n{HABITS}{script}")

    author = f"--agent=acp:{write_agent('author', AUTHOR)}"
    reviewer = write_agent("reviewer", REVIEWER)
    options = ("--test", TEST, "--jobs=1")
    project.commit(FILES)
    task = project.task("Write the notes", "--depends", project.task("Add a"))
    project.waggle("work", author, "--reviewer", reviewer, *options)
    project.commit({"notes.md": "teammate\n"})
    project.waggle("work", author, "--reviewer", reviewer, *options)
    project.waggle("remark", project.json("diff", task)["candidate"], "Be brief")
    first = write_agent("first", f"look('racer')\n{build_writer_script(FIRST)}")
    last = write_agent("last", f"look('racer')\n{build_writer_script(LAST)}")
    race = project.race("--agent", first, "--agent", last, "--judge", reviewer, *options).result
    asked_again = project.waggle("question", race["task"], "--judge", reviewer)

    seen = [json.loads(line) for line in log.read_text().splitlines()]
    assert [item["view"] for item in seen] == VIEWS
    for item in seen:
        role = item["view"][0]
        is_author = role not in {"review", "comparison", "judge"}
        assert ("next: `waggle task show" in item["advice"]) == is_author
        assert ("You do not need waggle" in item["advice"]) != is_author
        assert ("waggle publish" in item["advice"]) == (role == "racer")
        assert ("10 minutes" in item["prompt"]) != is_author
    assert "The notes are wrong." in seen[4]["prompt"]
    # The judge found both values correct. VIEWS shows that it was asked only once.
    assert project.entries("question.answer") == []
    assert "waggle added no test. It said: Either order is fair." in asked_again.out
    assert list(project.worktrees.rglob("own-objects")) == []


def test_later_author_gets_its_new_base_but_no_rival(queue_project: QueueProject) -> None:
    project = queue_project
    repository = find_repository(str(project.repo_root), os.environ)

    def list_visible_objects(run: str, base: str) -> set[str]:
        tree = create_worktree(repository, str(project.worktrees / "task" / run), base)
        paths = Path(provide_snapshot(repository, tree)).glob("??/*")
        return {path.parent.name + path.name for path in paths}

    def commit_without_ref(message: str) -> str:
        return project.git("commit-tree", "HEAD^{tree}", "-p", "HEAD", "-m", message)

    earlier = list_visible_objects("run-1", project.git("rev-parse", "HEAD"))
    project.git("branch", "waggle/review", commit_without_ref("rival"))
    project.commit({"notes.md": "teammate\n"})
    base = commit_without_ref("accepted")

    new = project.git("rev-list", "--objects", "--no-object-names", f"HEAD~..{base}").split()
    assert list_visible_objects("run-2", base) == {*earlier, *new}
