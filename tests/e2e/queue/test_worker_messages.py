"""What a person reads about a queue run, and after the commands that steer it."""

from __future__ import annotations

import re
import sys

import pytest

from waggle.workqueue.scheduling import retries

pytestmark = pytest.mark.usefixtures("without_remote", "without_sandbox")

PROGRESS_LINE = re.compile(r"^\d\d:\d\d(?::\d\d)?  (\S+) +(.*)$", re.MULTILINE)
PRICE_TESTS = """
import unittest
import price

class T(unittest.TestCase):
    def test_a(self): self.assertEqual(price.CENTS, 1)
    def test_b(self): self.assertEqual(price.CENTS, 1)
    def test_c(self): self.assertEqual(price.CENTS, 1)
"""
CRASH = "for number in range(40): print(f'line {number} ' + 'x' * 150)\nraise SystemExit('THE END')"


def read_progress(output, state):
    """Return the text of the progress lines that have `state` in their column."""
    return [text for label, text in PROGRESS_LINE.findall(output) if label == state]


def test_a_failed_task_counts_its_failing_tests_and_then_names_them(team, monkeypatch):
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 1)
    settings = f'tests = ["{sys.executable} -m unittest"]\n'
    team.commit({".waggle.toml": settings, "price.py": "CENTS = 1\n", "test_price.py": PRICE_TESTS})
    task = team.add_task("Raise the price")
    agent = team.write_agent("breaker", "open('price.py', 'w').write('CENTS = 2\\n')")

    ran = team.waggle("work", "--agent", agent, "--no-join")

    counted = re.compile(r"3 tests fail: \S*test_a, \S*test_b, \S*test_c\.")
    assert read_progress(ran.out, "started")
    assert counted.search(read_progress(ran.out, "failed")[0])
    assert counted.search(team.waggle("status").out)
    assert counted.search(team.json("task", "show", task)["queue_reason"])
    assert counted.search(team.waggle("task", "show", task).out)


def test_the_last_message_is_reworded_for_people_but_not_for_the_next_agent(team, monkeypatch):
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 2)
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0,))
    prompt = team.marks / "prompt"
    code = (
        f"import os\nopen({str(prompt)!r}, 'w').write(os.environ['WAGGLE_PROMPT'])\n"
        "print('I gave up.')\nraise SystemExit(1)"
    )
    team.add_task("Try")
    agent = team.write_agent("quitter", code)

    ran = team.waggle("work", "--agent", agent)

    assert "made no changes; last message: I gave up." in prompt.read_text()
    assert "Its last message was: I gave up." in read_progress(ran.out, "failed")[0]


def test_a_failed_revision_shows_the_end_of_the_output(team):
    team.add_task("one")
    candidate = team.work()["branch"]["results"][0]["result"]

    ran = team.waggle("remark", candidate, "again", "--agent", team.write_agent("crasher", CRASH))

    summary = ran.out.partition("made no new candidate for “one”")[2]
    assert "line 39 " in summary
    assert "line 0 " not in summary


def test_a_revision_says_that_it_needs_approval(team):
    team.add_task("one")
    candidate = team.work()["branch"]["results"][0]["result"]
    agent = team.write_agent("reviser", "open('one.txt', 'w').write('better')")

    ran = team.waggle("remark", candidate, "again", "--agent", agent)

    assert "revised the change for “one”." in ran.out
    assert "replaces the old one only if you approve it" in ran.out
    assert "`waggle approve " in ran.out


def test_a_reply_names_the_task_and_says_that_no_worker_is_running(team):
    task = team.add_task("Add prices")
    team.waggle("work", "--agent", team.write_agent("asker", "print('EUR or USD?')"))

    first, second, action = team.waggle("answer", task, "EUR").out.splitlines()

    assert first == f"Replied to 1 request for input on “Add prices” ({task[:8]})."
    assert "no worker is running" in second
    assert "`waggle work`" in action


def test_pause_and_resume_say_when_other_devices_follow(team):
    paused = team.waggle("pause", "--reason", "main is red").out
    resumed = team.waggle("resume").out

    assert paused.startswith("Work is paused")
    assert "main is red" in paused
    assert "Other devices pause when they next sync" in paused
    assert "`waggle resume`" in paused
    assert resumed.startswith("Work resumed. Other devices resume when they next sync.")


def test_each_task_command_says_what_happened_to_which_task(team):
    added = team.waggle("task", "add", "Add prices").out
    task = added[5:13]  # scripts cut the id out of these columns
    name = f"“Add prices” ({task})"

    def run(*args):
        return team.waggle("task", args[0], task, *args[1:]).out

    assert added == f"Task {task} was added: “Add prices”.\n"
    edited = run("edit", "--priority", "1")
    assert edited.startswith(f"Saved {name}.")
    assert "no worker is running" in edited
    assert run("edit", "--state", "dropped").startswith(f"Gave up {name}.")
    assert run("done").startswith(f"Marked {name} as done.")
    assert run("remove") == f"{name} is removed.\n"
