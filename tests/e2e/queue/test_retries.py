"""A retry's prompt, files and environment describe the same situation."""

from __future__ import annotations

import json

import pytest
from tests.support.queue.client_project import ClientProject

from waggle.agents.runs.instructions import build_instructions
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
    assert ["same change as a" in request for request in requests] == [False, True, True]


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
