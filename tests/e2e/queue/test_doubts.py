"""A change with a doubt waits for a person, and the other changes land."""

import os
import re

import pytest

from waggle.workqueue.scheduling import retries

pytestmark = pytest.mark.usefixtures("without_sandbox")

WRITE_IGNORED = (
    "orders: [os.mkdir(name) or open(name + '/orders.js', 'w') for name in ('lib', 'dist', 'gen')]"
)


def write_reviewer(team):
    """Return the options for a reviewer that approves everything, and the file with its prompt."""
    prompt = team.marks / "prompt"
    script = f"import sys; open({str(prompt)!r}, 'w').write(sys.stdin.read()); print('APPROVE')"
    return ("--reviewer", team.write_agent("reviewer", script)), prompt


def read_waiting_change(team):
    """Return the one candidate that waits for approval, and the codes of its doubts."""
    (item,) = [task for task in team.json("next")["tasks"] if task["state"] == "review"]
    return item["result"], [doubt["code"] for doubt in item["doubts"]]


def test_a_change_that_lacks_source_waits_despite_its_reviewer_and_a_rebase(team):
    settings = 'tests = ["mkdir -p gen && touch gen/a.js"]\nplaceholder_tests = true\n'
    team.commit({".gitignore": "lib/\ndist/\ngen/\n*.sqlite3\n", ".waggle.toml": settings})
    team.git("push", "-q")
    reviewer, prompt = write_reviewer(team)
    team.add_task(WRITE_IGNORED)
    team.work(*reviewer, "--land", statuses=(0, 1))
    assert "files that git ignores: lib/orders.js." in prompt.read_text()
    team.add_task("local: open('dev.sqlite3', 'w')")
    team.work(*reviewer, "--land", statuses=(0, 1))
    assert team.list_changes() == {"local"}

    team.git("pull", "-q")
    team.commit({"orders.txt": "a colleague's"})
    team.git("push", "-q")
    team.agent = team.write_agent("agent", "open('orders.txt', 'w').write('rebased')")
    assert team.work(*reviewer, "--land", statuses=(0, 1))["started"] == 1
    candidate, codes = read_waiting_change(team)
    assert codes == ["left_out"]

    team.json("approve", candidate)
    assert team.work(*reviewer, "--land")["landed"] == [candidate]


@pytest.mark.parametrize("sender", ["reviewer", "person"])
def test_an_attempt_that_continues_an_incomplete_change_waits_too(team, sender):
    team.commit({".gitignore": "lib/\n"})
    team.git("push", "-q")
    script = (
        "import os\n"
        "if os.path.exists('orders.txt'): open('orders.txt', 'w').write('better')\n"
        "else: open('orders.txt', 'w').write('first'); os.mkdir('lib'); open('lib/a.js', 'w')\n"
    )
    team.agent = team.write_agent("agent", script)
    task = team.add_task("orders")
    if sender == "reviewer":
        review = "import sys; print('APPROVE' if '+better' in sys.stdin.read() else 'REJECT')"
        team.work("--reviewer", team.write_agent("reviewer", review), "--land", statuses=(0, 1))
    else:
        team.work()
        team.json("remark", task, "Improve it.")
        team.work("--land", statuses=(0, 1))
    candidate, codes = read_waiting_change(team)
    assert "+better" in team.waggle("diff", candidate).out
    assert (codes, team.list_changes()) == (["left_out"], set())

    team.add_task("settings")
    team.agent = team.write_agent("agent", "open('.waggle.toml', 'a').write('# a comment')")
    team.work()
    (approval,) = re.findall(r"`waggle approve (\w[^`]*)`", team.waggle("next").out)
    assert candidate[:8] not in approval, "one command for all must not settle a doubt"


@pytest.mark.parametrize(("revision", "codes"), [("a", ["unchanged_revision"]), (" a", [])])
def test_a_revision_waits_only_if_it_changes_nothing(team, revision, codes):
    team.agent = team.write_agent("agent", "open('orders.txt', 'w').write('a')")
    task = team.add_task("orders")
    team.work()
    team.json("task", "edit", task, "--note", "Indent the line.")
    team.agent = team.write_agent("agent", f"open('orders.txt', 'w').write({revision!r})")
    landed = team.work("--land", statuses=(0, 1))["landed"]
    assert bool(landed) == (not codes)
    if codes:
        assert read_waiting_change(team)[1] == codes


def test_the_reviewer_gets_the_task_as_it_was_edited_during_the_run(team):
    task = team.add_task("Set the fee to FIVE")
    reviewer, prompt = write_reviewer(team)
    started, edited = team.marks / "started", team.marks / "edited"
    script = (
        "import os, sys\n"
        "if 'SEVEN' not in sys.stdin.read():\n"
        f"    open({str(started)!r}, 'w').close()\n"
        f"    open({str(edited)!r}).read()\n"
        "open('fee.txt', 'w').write('7')\n"
    )
    os.mkfifo(started)
    os.mkfifo(edited)  # never written to, so the agent runs until the edit restarts it
    worker = team.start("work", "--agent", team.write_agent("agent", script), *reviewer)
    started.read_text()
    team.json("task", "edit", task, "--prompt", "Set the fee to SEVEN")
    next(
        event for event in worker.iter_events() if event["event"] == "ended" and "verdict" in event
    )
    assert "SEVEN" in prompt.read_text()


def test_a_change_that_had_only_failed_is_no_unchanged_revision_after_an_edit(team, monkeypatch):
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 1)
    ready = team.marks / "ready"
    team.commit({".waggle.toml": f'tests = ["test ! -e orders.txt || test -e {ready}"]\n'})
    team.git("push", "-q")
    task = team.add_task("orders")
    team.work(statuses=(1, 10))
    ready.touch()
    team.json("task", "edit", task, "--note", "The service is ready now.")
    team.work("--land")
    assert team.list_changes() == {"orders"}
