"""A retry's prompt, files and environment describe the same situation."""

from __future__ import annotations

import json

import pytest
from tests.support.queue.client_project import ClientProject

from waggle.agents.runs.instructions import build_instructions
from waggle.core.votes.doubts import describe_doubt, make_doubt
from waggle.workqueue.scheduling import retries

PRAISE = "The change is well written. " * 60
REVIEWER = f"""
import json, sys
print(json.dumps(sys.stdin.read()), file=open(LOG, "a"))
print({PRAISE!r} + "But a page is missing.")
print("RISK: high\\nCHECK: Count the pages.\\nREJECT")
"""


@pytest.fixture
def project(tmp_path, monkeypatch, capfd):
    created = ClientProject(tmp_path, monkeypatch, capfd)
    created.commit({"notes.md": "old\n", "requirements.txt": "old\n", ".gitignore": "installed\n"})
    created.json("init")
    created.json("task", "add", "Write the notes")
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    yield created
    created.close()


def test_retry_and_its_reviewer_get_the_whole_rejection(project):
    log = project.directory / "reviews"
    reviewer = project.write_agent("reviewer", f"LOG = {str(log)!r}\n{REVIEWER}")
    action = "open('notes.md', 'w').write('new'); reply = 'COMMIT MESSAGE: Add notes'"

    first, second, third = project.work(action, "--reviewer", reviewer)

    review = f"```\nCHECK: Count the pages.\n\n{PRAISE}But a page is missing.\n```"
    assert "Add notes" not in first["prompt"]
    assert review in second["prompt"]
    assert "not only your own edits:\n\n```\nAdd notes\n```" in second["prompt"]
    assert ("afresh" in second["prompt"], second["notes"]) == (False, "new")
    assert ("afresh" in third["prompt"], third["notes"]) == (True, "old\n")
    assert "Add notes" not in third["prompt"]
    requests = [json.loads(line) for line in log.read_text().splitlines()]
    assert [review in request for request in requests] == [False, True, True]
    unchanged = describe_doubt(make_doubt("unchanged_revision"))
    assert [unchanged in request for request in requests] == [False, True, True]


def test_retry_that_writes_no_message_keeps_the_earlier_one(project):
    first = "open('notes.md', 'w').write('bad'); reply = 'COMMIT MESSAGE: Add notes'"
    second = "open('notes.md', 'w').write('old and new')"
    action = f"exec({second!r} if 'failed' in prompt else {first!r})"

    project.work(action, "--no-reviewer", "--test=grep old notes.md")

    assert project.git("log", "-1", "--format=%s", "waggle/next").strip() == "Add notes"


@pytest.mark.parametrize(("declared", "installed"), [("new", "new"), ("broken", "old")])
def test_retry_gets_the_setup_of_its_files_or_is_told(project, declared, installed):
    setup = "--setup=! grep broken requirements.txt && cp requirements.txt installed"
    action = (
        "seen['installed'] = open('installed').read().strip(); "
        f"open('requirements.txt', 'w').write({declared!r}); open('notes.md', 'w').write('new')"
    )

    first, second, *_ = project.work(action, "--no-reviewer", setup, "--test=grep old notes.md")

    assert (first["installed"], second["installed"]) == ("old", installed)
    assert ("setup fails with the earlier work" in second["prompt"]) == (declared == "broken")


@pytest.mark.parametrize("is_rebase", [False, True])
def test_standing_rules_leave_room_for_the_task(is_rebase):
    rules = build_instructions("claude", ["npm test"], "A hook checks it.", is_rebase=is_rebase)
    assert len(rules.split()) < 350


def test_retry_after_a_rejection_does_not_start_on_unapproved_work(project):
    project.json("task", "add", "Add an index", "--review", "--priority=1")
    action = "seen['files'] = os.listdir(); open(prompt[:3] + '.md', 'w').write('new')"
    rejects_notes = "import sys; print('REJECT' if 'Write the' in sys.stdin.read() else 'APPROVE')"

    seen = project.work(action, "--reviewer", project.write_agent("reviewer", rejects_notes))

    assert [item["prompt"][:3] for item in seen].count("Wri") == retries.ATTEMPTS_MAX
    assert "Add.md" in project.git("ls-tree", "waggle/review")
    assert not any("Add.md" in item["files"] for item in seen)


def test_race_lands_after_its_agent_corrects_only_the_message(project):
    hooks = project.repo_root / ".git/hooks"
    hooks.mkdir(exist_ok=True)
    for name, script in (("pre-commit", "echo Progress"), ("commit-msg", 'grep -q ^docs "$1"')):
        (hooks / name).write_text(f"#!/bin/sh\n{script}\n")
        (hooks / name).chmod(0o755)
    agent = project.write_agent(
        "writer",
        "import sys; open('notes.md', 'w').write('new'); "
        "print('COMMIT MESSAGE:', 'docs: notes' if 'Fix it' in sys.stdin.read() else 'Notes')",
    )
    refused = project.waggle("race", "Notes", "--agent", agent, "--test=true", "--no-box", "--land")
    assert "waggle remark" in refused.out
    assert "Progress" not in refused.out

    revised = project.waggle("remark", "writer", "Fix it")
    project.json("approve", "writer.2")
    landed = project.waggle(*refused.out.split("and then run `waggle ")[1].split("`")[0].split())

    assert (revised.status, landed.status) == (0, 0), (revised, landed)
    assert project.git("log", "-1", "--format=%s").strip() == "docs: notes"
