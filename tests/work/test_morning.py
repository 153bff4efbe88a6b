"""What the operator sees and decides after a queue run: verdicts, reviews and questions."""

from __future__ import annotations

import re

from tests.work.morning import run_queue
from tests.work.test_work import TEST, Desk, desk

__all__ = ["desk"]


def read(desk: Desk, *args: str) -> str:
    ran = desk.waggle(*args)
    assert ran.status == 0, ran
    return ran.out


def count_entries(desk: Desk) -> int:
    entries: int = desk.json("status")["entries"]
    return entries


def test_one_approve_and_one_land_finish_the_queue(desk: Desk) -> None:
    tasks = run_queue(desk)
    status, branch = read(desk, "status"), read(desk, "next")
    for text in (status, branch):
        assert "1 verified, 1 unverified, 1 no code change" in text
        assert re.search("already failing on main: .*test_old_bug", text)
        assert not re.search("all pass|they pass", text)
        assert "  | Which currency?\n" in text
        assert "invoices END\n" in text
        assert "\x1b" not in text
        assert f"waggle answer {tasks['price the order'][:8]}" in text
    assert re.search(r"no code change: no test proves.*\n +\w+ export as CSV", status)
    assert [title for title in tasks if branch.count(title) != 1] == []

    shown = read(desk, "show", tasks["greet with hi"])
    assert re.search("changed expectations: .*test_greet", shown)
    assert "-        self.assertEqual(greeting.greet(), 'hello')" in shown
    assert "def greet" not in shown, "only test files are shown"
    for command in ("show", "choose", "task show"):
        text = read(desk, *command.split(), tasks["add a total"])
        assert re.search("proven by: .*test_total", text), command
    assert desk.json("task", "show", tasks["add a total"])["verdict"]["kind"] == "verified"

    before = count_entries(desk)
    assert desk.refused("approve", "agent")[1]["code"] == "ambiguous"
    _, error = desk.refused("approve", tasks["greet with hi"], tasks["price the order"])
    assert "has no candidate in review" in error["message"]
    assert count_entries(desk) == before, "all or nothing"

    (command,) = re.findall("`waggle (approve .*)`", branch)
    approved = read(desk, *command.split())
    assert re.findall('^approved .* "(.*)"', approved, re.MULTILINE) == [
        "greet with hi",
        "part with ciao",
    ]
    assert "released 1 held dependent" in approved
    assert count_entries(desk) == before + 2, "no agent and no test ran"
    read(desk, "answer", tasks["price the order"], "EUR")
    for text in (read(desk, "status"), read(desk, "next")):
        assert not re.search("review|for you|currency", text)
        assert "2 verified, 2 approved" in text
    assert len(desk.json("land")["results"]) == 6


def test_a_rejection_says_that_the_task_is_retried(desk: Desk) -> None:
    task = desk.task("open('a.txt', 'w').write('x')", "--review")
    desk.work(*TEST)
    rejected = read(desk, "reject", task, "--reason", "not so")
    assert f"for task {task[:8]}" in rejected
    assert "will retry the task" in rejected
    assert desk.json("status")["work"]["counts"] == {"ready": 1}


def test_an_outdated_candidate_is_not_approved(desk: Desk) -> None:
    task = desk.task("open('a.txt', 'w').write('reviewed')", "--review")
    desk.work(*TEST)
    old = desk.json("status")["work"]["for_you"][0]["result"]
    desk.commit({"a.txt": "the user's"})
    for name in (old, task):
        _, error = desk.refused("approve", name)
        assert "needs a rebase" in error["message"]
    desk.work(*TEST)
    new = desk.json("status")["work"]["for_you"][0]["result"]
    assert f"candidate {new[:8]} replaces it" in desk.refused("approve", old)[1]["message"]
    assert desk.json("approve", task)["candidate"] == new


def test_a_name_decides_nothing_while_it_could_mean_two_races(desk: Desk) -> None:
    agent = desk.agent("ant", "open('a.txt', 'w').write('x')")
    first, second = (desk.race("--agent", f"ant={agent}", *TEST).result for _ in range(2))
    ids = [race["winner"]["id"] for race in (first, second)]
    for command in ("approve ant", "reject ant --reason no", "land ant --as pr"):
        _, error = desk.refused(*command.split())
        assert error["code"] == "ambiguous", command
        assert all(candidate[:8] in error["message"] for candidate in ids)
    assert desk.json("diff", "ant")["candidate"] == ids[1]
    assert desk.json("ruling", first["task"], "ant")["candidate"] == ids[0]
    desk.json("task", "done", first["task"])
    assert desk.json("approve", "ant")["candidate"] == ids[1]


def test_a_question_in_a_race_is_shown_until_it_is_answered(desk: Desk) -> None:
    agent = desk.agent("ant", "print('QUESTION: EUR or USD?')")
    task = desk.race("--agent", agent, *TEST, status=10).result["task"]
    assert f"  | EUR or USD?\n  answer it: `waggle answer {task[:8]} " in read(desk, "status")
    desk.agent("ant", "open('a.txt', 'w').write('x')")
    read(desk, "answer", task, "EUR")
    assert desk.json("status")["race_questions"] == []
