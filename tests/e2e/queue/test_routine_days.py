"""The ordinary days of a routine, with a real worker, real agents and a real effect."""

from __future__ import annotations

import pytest
from tests.support.queue.effect_tasks import offer

pytestmark = pytest.mark.usefixtures("without_remote", "without_sandbox")

SETTINGS = 'tests = ["true"]\nplaceholder_tests = true\n'
CHORE = """
[schedules.chore]
cron = "0 0 29 2 *"
tasks = '''
[seq:1] [test:test ! -e warnings] Fix any new warnings
[seq:2] [depends:1] [agent:deploy] Tell me
'''
"""
SEND = """
if os.path.exists({marks!r} + "/down"):
    raise SystemExit(7)
open({marks!r} + "/sent", "a").write(open(os.environ["WAGGLE_ANSWER_FILE"]).read())
"""


def work(team, reply):
    return team.waggle("work", "--agent", team.write_agent("chore", f"print({reply!r})"))


def read_sent(team):
    path = team.marks / "sent"
    return path.read_text().splitlines() if path.exists() else []


def test_a_reply_is_sent_after_a_failed_send_and_nothing_is_after_a_removal(team):
    team.commit({".waggle.toml": SETTINGS + CHORE})
    offer(team, SEND.format(marks=str(team.marks)), has_ledger=False)
    (team.marks / "down").touch()
    team.json("import", "--routine", "chore")
    ran = work(team, "ANSWER: Nothing on Monday.")
    assert ran.status == 10, ran
    assert "found nothing to change. It said: Nothing on Monday." in ran.out + ran.err

    (team.marks / "down").unlink()
    team.json("import", "--routine", "chore")
    assert team.expect_error("import", "--routine", "chore")[0] == 125
    work(team, "ANSWER: Nothing on Tuesday.")
    assert read_sent(team) == ["Nothing on Tuesday."]
    status = team.json("status")
    assert [item["kind"] for item in status["attention"]] == ["in doubt"]
    assert [period["state"] for period in status["routines"][0]["periods"]] == ["done", "failed"]

    team.json("import", "--routine", "chore")
    team.commit({".waggle.toml": SETTINGS})
    ran = work(team, "ANSWER: Nothing on Wednesday.")
    dropped = "“chore”, with 2 unfinished tasks, because its routine was removed"
    assert dropped in ran.out + ran.err
    assert "started 0 agent runs" in ran.out
    assert (read_sent(team), team.json("task", "list")["tasks"]) == (["Nothing on Tuesday."], [])
    assert [item["kind"] for item in team.json("status")["attention"]] == ["in doubt"]


@pytest.mark.parametrize(
    ("files", "code", "reason"),
    [
        ({"warnings": "1"}, "print('ANSWER: None.')", "made no changes, but the task's test fails"),
        ({}, "print('ANSWER: None.'); raise SystemExit(1)", "made no changes. Its last message"),
        ({}, "pass", "made no changes"),
    ],
)
def test_a_wrong_reply_a_crash_or_silence_does_not_complete_the_task(
    team, monkeypatch, files, code, reason
):
    monkeypatch.setattr("waggle.workqueue.scheduling.retries.ATTEMPTS_MAX", 1)
    team.commit({".waggle.toml": SETTINGS + CHORE, **files})
    team.json("import", "--routine", "chore")
    ran = team.waggle("work", "--agent", team.write_agent("chore", code))
    assert ran.status == 10, ran
    assert reason in ran.out + ran.err
    assert len(team.json("task", "list")["tasks"]) == 2


def test_only_the_operator_runs_a_routine_now(team, tmp_path):
    team.commit({".waggle.toml": SETTINGS + CHORE})
    assert len(team.json("import", "--routine", "chore", "--dry-run")["planned"]) == 2
    assert team.expect_error("import", "NEWS", "--routine", "chore")[0] == 2
    elsewhere = {"HOME": str(tmp_path / "none"), "XDG_CONFIG_HOME": str(tmp_path / "none")}
    assert "no operator key" in team.waggle("import", "--routine", "chore", env=elsewhere).err
    assert team.json("task", "list")["tasks"] == []
