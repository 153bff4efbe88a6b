"""An effect gets the answers of its dependencies as files, and its approval covers their text."""

from __future__ import annotations

import json
import os
import re
import shlex
from unittest import mock

import pytest
from tests.support.queue.effect_tasks import add_effect, offer

from waggle.core.ledger import requests
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import read_task_fields
from waggle.core.winners import chosen_answers
from waggle.workqueue.effects import facts
from waggle.workqueue.integration.goal_chains import list_goals

pytestmark = pytest.mark.usefixtures("without_sandbox")

LETTER = "Dear Ann,\n\n$(touch pwned) `id` \u202e\n" + "Come at seven.\n" * 700 + "Bob\n"
"""It is too long for an entry, so it is attached as a file."""
_RECORD = """
import json, pathlib
directory = pathlib.Path(os.environ["WAGGLE_ANSWERS"])
assert directory.stat().st_mode & 0o077 == 0
assert not directory.is_relative_to(os.environ["WAGGLE_TREE"])
files = {{path.name: path.read_text() for path in directory.iterdir()}}
with open({path!r}, "a") as log:
    print(json.dumps([str(directory), os.environ.get("WAGGLE_ANSWER_FILE"), files]), file=log)
"""


def offer_mail(team, code="", settings=""):
    offer(team, _RECORD.format(path=str(team.marks / "sent")) + code, settings=settings)


def list_sent(team):
    path = team.marks / "sent"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def choose(team, question, text, author="ann"):
    answer = team.json("publish", question, "--text", text, "--as", author)["candidate"]["id"]
    team.json("approve", answer)


def add_answered(team, text, *args):
    question = team.add_task("Draft it", "--answer", *args)
    choose(team, question, text)
    return question


def serve(team, status=0, env=None):
    ran = team.waggle("work", "--json", env=env)
    assert ran.status == status, ran
    return ran.result["effects"]


def lose_attached_files():
    """Stand in for a device that has an entry from the sync daemon, but not yet its files."""
    return mock.patch.object(chosen_answers, "read_entry_file", return_value=b"")


def test_any_device_shows_the_text_and_the_effect_gets_exactly_that(team):
    other = team.add_device()
    offer_mail(team)
    question = add_answered(team, f"ANSWER: {LETTER}CONFIDENCE: 90")
    add_effect(team, question)
    with lose_attached_files():
        assert "has not arrived" in serve(team)[0]["why"]
    (row,) = serve(team)
    assert "with answer" in row["why"]

    team.json("sync", cwd=other)
    assert team.json("effects", cwd=other)["tasks"][0]["answers"][0]["text"] == LETTER
    assert "run `waggle effects`" in team.waggle("status", cwd=other).out
    assert "  | Bob\n" in team.waggle("effects", cwd=other).out
    with lose_attached_files():
        assert "cannot be approved here" in team.waggle("effects", cwd=other).out
        _, error = team.expect_error("effects", "approve", row["request"])
        assert "has not arrived" in error["message"]
    assert "  | Bob\n" in team.waggle("effects", "approve", row["request"]).out

    assert serve(team) == []
    ((directory, file, files),) = list_sent(team)
    assert (file, files) == (f"{directory}/{question}.md", {f"{question}.md": LETTER})
    assert not os.path.exists(directory)


@pytest.mark.usefixtures("without_remote")
def test_an_approval_does_not_cover_another_answer(team):
    offer_mail(team)
    question = add_answered(team, "At seven")
    add_effect(team, question)
    (first,) = serve(team)
    team.json("effects", "approve", first["request"])
    choose(team, question, "At eight", author="bob")
    assert "not the chosen answer" in team.json("effects")["tasks"][0]["why"]
    _, error = team.expect_error("effects", "approve", first["request"])
    assert "was not approved" in error["message"]
    (second,) = serve(team)
    assert list_sent(team) == []
    team.follow_advice(second["why"])
    serve(team)
    assert list_sent(team)[0][2] == {f"{question}.md": "At eight\n"}


@pytest.mark.usefixtures("without_remote")
def test_what_an_older_version_requested_or_approved_covers_no_text(team):
    offer_mail(team)
    add_effect(team, add_answered(team, "At seven"))
    with (
        mock.patch.object(facts, "read_effect_answers", return_value=()),
        mock.patch.object(facts.FactReader, "_check_answer", lambda _, item, *_args: item),
    ):
        (old,) = serve(team)
    team.json("effects", "approve", old["request"])
    (new,) = serve(team)
    assert new["request"] != old["request"]

    sign = requests.sign_approval
    with mock.patch.object(requests, "sign_approval", lambda *a, **_: sign(*a, is_refused=False)):
        team.json("effects", "approve", new["request"])
    (unread,) = serve(team)
    assert "older version" in unread["why"]
    assert list_sent(team) == []
    team.follow_advice(unread["why"])
    assert serve(team) == []


@pytest.mark.usefixtures("without_remote")
def test_a_probe_and_a_retry_get_the_direct_answers(team):
    indirect = add_answered(team, "Ann")
    first = add_answered(team, "Seven", "--depends", indirect)
    second = add_answered(team, 'ANSWER: "a\\nb"\n\nWhy.', "--schema", '{"type": "string"}')
    add_effect(team, first, second)
    stale = {"WAGGLE_ANSWER_FILE": "/stale", "WAGGLE_ANSWERS": "/stale"}
    offer_mail(team, "raise SystemExit(75)", "approve = false")
    serve(team, status=10, env=stale)
    offer_mail(team, "raise SystemExit(1)", "approve = false")
    serve(team, status=10, env=stale)
    expected = [None, {f"{first}.md": "Seven\n", f"{second}.md": "a\nb\n"}]
    assert [sent[1:] for sent in list_sent(team)] == [expected, expected]

    probe = json.dumps(["--probe", f'grep -q Seven "$WAGGLE_ANSWERS/{first}.md"'])
    offer_mail(team, "raise SystemExit(1)", f"approve = false\nonce = {probe}")
    assert serve(team) == []
    assert not any(os.path.exists(sent[0]) for sent in list_sent(team))


@pytest.mark.usefixtures("without_remote")
def test_an_agent_is_told_how_its_answer_gets_sent(team):
    team.add_task("Draft it", "--answer")
    output = team.marks / "refusals"
    script = f"(waggle once mail -- true; waggle ask mail) > {output} 2>&1; echo At seven"
    assert team.waggle("work", "--agent", f"writer=sh -c {shlex.quote(script)}").status == 0
    text = output.read_text()
    assert text.count("depends on yours") == text.count("Only a person can order") == 2, text


@pytest.mark.usefixtures("without_remote")
def test_a_disputed_answer_is_sent_only_after_another_approval(team):
    offer_mail(team, settings="approve = false")
    question = team.add_task("Draft it", "--answer")
    team.waggle("work", "--agent", "echo At seven")
    correction = team.json("approve", question, "--text", "At eight")["candidate"]
    team.json("reject", correction, "--reason", "a slip")
    add_effect(team, question)
    (row,) = serve(team)
    assert row["state"] == "on hold"
    assert f"({question[:8]}), which is disputed" in row["why"]
    assert "chosen again only for that reason" in team.waggle("status").out
    assert list_sent(team) == []
    team.json("approve", question, "--text", "At seven")
    assert serve(team) == []
    assert list_sent(team)[0][2] == {f"{question}.md": "At seven\n"}


QUIZ = "Capital of France?\nANSWER: Paris\n\nWho makes honey?\nANSWER: bees\n"
_QUIZ_WRITER = f"""
import os
is_fenced = "Put the whole text" in os.environ["WAGGLE_PROMPT"]
print("ANSWER:\\n```\\n" + {QUIZ!r} + "```" if is_fenced else {QUIZ!r})
"""


@pytest.mark.usefixtures("without_remote")
@pytest.mark.parametrize("choice", ["approve", "ask again", "write it"])
def test_a_part_of_a_reply_is_not_sent_unread(team, choice):
    offer_mail(team, settings="approve = false")
    question = team.add_task("Write a quiz", "--answer")
    add_effect(team, question)
    work = ("work", "--agent", team.write_agent("writer", _QUIZ_WRITER), "--json")
    (row,) = team.waggle(*work).result["effects"]
    assert (row["state"], list_sent(team)) == ("needs approval", [])
    shown = team.waggle("effects").out
    assert "  | ANSWER: Paris\n" in shown
    assert "gets only this part:\n  | bees\n" in shown

    approve, reject, write, _ = (shlex.split(text)[1:] for text in row["why"].split("`")[1::2])
    write[-1] = f"~~~~\n{QUIZ}~~~~"
    team.json(*{"approve": approve, "ask again": reject, "write it": write}[choice])
    assert team.waggle(*work).result["effects"] == []
    expected = "bees\n" if choice == "approve" else QUIZ
    assert [files for *_, files in list_sent(team)] == [{f"{question}.md": expected}]


@pytest.mark.usefixtures("without_remote")
def test_a_reply_in_place_of_a_change_keeps_all_its_answers(team):
    offer_mail(team, settings="approve = false")
    task = team.add_task("Write a quiz")
    add_effect(team, task)
    team.waggle("work", "--agent", team.write_agent("writer", _QUIZ_WRITER))
    (reply,) = set(re.findall(r"--result (\w+)", team.waggle("status").out))
    team.json("task", "done", task, "--result", reply)
    (row,) = serve(team)
    assert row["state"] == "needs approval"
    assert row["answers"][0]["whole_reply"] == QUIZ.strip()
    team.follow_advice(row["why"], 1)
    team.follow_advice(row["why"], 2)


_GOAL_AGENT = """
import sys
prompt = sys.stdin.read()
if prompt.startswith("Plan"):
    open("waggle-plan.md", "w").write("- [seq:1] Update the callers\\n")
elif prompt.startswith("Update the callers"):
    print("ANSWER: Every caller reads RATE.")
else:
    print("ANSWER: no\\n\\nI was wrong.\\n\\nANSWER: yes")
"""


@pytest.mark.usefixtures("without_remote")
@pytest.mark.parametrize("approves_reply", [False, True])
def test_a_goal_that_was_met_without_a_change_releases_no_effect(team, approves_reply):
    offer_mail(team, settings="approve = false")
    agent = ("--agent", team.write_agent("agent", _GOAL_AGENT))
    assert team.waggle("plan", "Make the rate 3", *agent, "--yes", "--rounds=2").status == 0
    with team.space() as space:
        (goal,) = list_goals(space.read_snapshot())
    add_effect(team, goal.question)
    (row,) = team.waggle("work", *agent, "--json").result["effects"]
    assert (row["state"], list_sent(team)) == ("needs approval", [])
    assert '"Every caller reads RATE."' in row["why"]
    assert "several ANSWER:" not in row["why"]

    if approves_reply:
        with team.space() as space:
            fields = read_task_fields(space.refresh_view(), goal.tasks[0])
        team.json("approve", get_task_state_candidate(fields))
    else:
        team.follow_advice(row["why"])
    assert team.waggle("work", *agent, "--json").result["effects"] == []
    assert len(list_sent(team)) == 1
