"""`task edit` with --answer, --no-answer, --attempts and --lead."""

import pytest
from tests.support.queue.finished_tasks import record_finished_task

from waggle.workqueue.scheduling import retries

pytestmark = pytest.mark.usefixtures("without_sandbox")

AGENT = (
    '--agent=ann=sh -c \'if [ -n "$WAGGLE_ANSWER" ]; then echo ANSWER: 8002; '
    "else cat > received.txt; fi'"
)


def edit(team, task, *options, cwd=None):
    row = team.json("task", "edit", task, *options, cwd=cwd)["task"]
    return row["answer"], row["attempts"], row["lead"]


def refuse(team, task, *options):
    outcome = team.waggle("task", "edit", task, *options)
    assert outcome.status != 0, outcome
    return outcome.err


def test_an_edited_task_is_counted_and_gives_its_answer_to_its_dependent(team):
    task = team.add_task("Which port?", "--test", "false")
    team.add_task("Use it", "--depends", task)
    assert edit(team, task, "--answer", "--lead", "2") == (True, 8, 2)
    assert "(answer) (needs a lead of 2 in at most 8 attempts)" in team.waggle("task", "list").out

    assert team.waggle("work", AGENT, "--no-join").status == 0
    assert team.json("task", "show", task)["task"]["candidates"] == 2
    team.json("land")
    assert "8002" in team.git("show", "main:received.txt", cwd=team.hub)
    assert "has started" in refuse(team, task, "--lead", "1")


def test_an_edit_obeys_the_rules_of_a_new_task(team):
    task = team.add_task("Which port?", "--assignee", "ann")
    assert "Add --answer" in refuse(team, task, "--lead", "2")
    assert "--no-assignee" in refuse(team, task, "--attempts", "2")
    assert edit(team, task, "--attempts", "3", "--no-assignee") == (False, 3, 0)
    assert edit(team, task, "--answer", "--lead", "2") == (True, 3, 2)
    assert edit(team, task, "--no-answer") == (False, 1, 0)
    (note,) = team.json("task", "show", task)["task"]["notes"]
    assert "lowered the requirements" in note
    assert "`--answer --attempts 3 --lead 2`" in note

    team.json("task", "take", task)
    team.follow_advice(refuse(team, task, "--answer"))
    assert edit(team, task, "--answer") == (True, 1, 0)


def test_a_list_can_be_imported_again_after_an_edit(team):
    path = team.directory / "list.md"
    path.write_text("- [ ] Which port?\n")
    team.json("import", str(path))
    (task,) = team.json("task", "list")["tasks"]
    edit(team, task["id"], "--answer")
    assert "cannot be changed" not in str(team.json("import", str(path)))
    assert [row["answer"] for row in team.json("task", "list")["tasks"]] == [True]


def test_a_change_that_was_made_meanwhile_does_not_land(team):
    laptop = team.add_device()
    task = team.add_task("question")
    team.sync_all()
    team.set_online(laptop, is_online=False)
    edit(team, task, "--answer", cwd=laptop)
    record_finished_task(team, "question", task)
    record_finished_task(team, "other")
    team.set_online(laptop, is_online=True)
    team.sync_all()

    team.json("land")
    assert team.list_changes() == {"other"}
    shown = team.json("task", "show", task)
    assert (shown["task"]["state"], shown["answers"]["chosen"]) == ("open", None)


def test_an_answer_that_was_given_meanwhile_does_not_complete_a_change(team, monkeypatch):
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    laptop = team.add_device()
    task = team.add_task("port", "--answer")
    team.sync_all()
    team.set_online(laptop, is_online=False)
    edit(team, task, "--no-answer", cwd=laptop)
    assert team.waggle("work", AGENT, "--no-join").status == 0
    team.set_online(laptop, is_online=True)
    team.sync_all()

    team.work("--land")
    assert team.list_changes() == {"port"}
