"""Two insertions at one place land by themselves only after a reviewer has seen them together."""

import pytest

from waggle.base.errors import EXIT_FAILED
from waggle.workqueue.scheduling import review_turns

pytestmark = pytest.mark.usefixtures("without_sandbox")

AGENT = """\
import os, time
name = os.environ["WAGGLE_PROMPT"].split()[0]
open(name + ".txt", "w").write(name)
if name in {names!r}:
    open(os.path.join({marks!r}, name), "w")
    while not set({names!r}) <= set(os.listdir({marks!r})):
        time.sleep(0.01)
    print(name, file=open("NEWS", "a"))
"""
REVIEWER = """\
import sys
prompt = sys.stdin.read()
is_merge = "# Merge 1" in prompt
with open({marks!r} + ("/merges" if is_merge else "/changes"), "a") as file:
    file.write(prompt + "\\0")
print({reply!r} if is_merge else "APPROVE")
"""


def add_insertions(team, *names):
    """Add tasks whose agents wait for each other, so that all start from the same commit."""
    team.agent = team.write_agent("agent", AGENT.format(marks=str(team.marks), names=names))
    for name in names:
        team.add_task(name)


def name_reviewer(team, reply):
    script = REVIEWER.format(marks=str(team.marks), reply=reply)
    return "--reviewer", team.write_agent("reviewer", script)


def read_prompts(team, kind="merges"):
    path = team.marks / kind
    return path.read_text().split("\0")[:-1] if path.exists() else []


def list_doubts(team):
    results = team.json("next")["results"]
    return [[doubt["code"] for doubt in result["doubts"]] for result in results]


def test_an_unreviewed_merge_holds_only_itself_and_a_person_lands_it(team):
    add_insertions(team, "one", "two")
    team.work("--jobs=2")
    team.add_task("unrelated")  # its base contains the merge
    assert team.work("--land", statuses=(EXIT_FAILED,))["not_landed"]
    assert team.list_changes() in ({"one", "unrelated"}, {"two", "unrelated"})
    assert list_doubts(team) == [["unreviewed_merge"]]
    assert "NEWS" in team.json("land", "--as", "proposal")["text"]
    (warned,) = (change for change in team.json("land")["warned"] if change["kept_both"])
    assert any("NEWS" in warning for warning in warned["warnings"])
    assert team.list_changes() == {"one", "two", "unrelated"}


def test_a_batch_is_reviewed_once_for_all_devices(team):
    other = team.add_device()
    add_insertions(team, "one", "two", "three")
    team.work("--jobs=3")
    reviewer = name_reviewer(team, "APPROVE")
    team.work(*reviewer)
    assert list_doubts(team) == [[], [], []]
    team.sync_all()
    team.work("--land", *reviewer, cwd=other)
    assert team.list_changes() == {"one", "two", "three"}
    (prompt,) = read_prompts(team)
    assert (prompt.count("\nA| "), prompt.count("\nB| ")) == (3, 2)


def test_a_worker_lands_a_batch_whole_after_its_review(team):
    add_insertions(team, "one", "two")
    team.work("--jobs=2")
    team.work("--land", *name_reviewer(team, "APPROVE"))
    assert team.list_changes() == {"one", "two"}
    assert len(team.entries("result.landed")) == 1


def test_an_objection_reaches_the_rebase_of_only_that_change(team):
    add_insertions(team, "one", "two", "three")
    last = team.work("--jobs=3")["branch"]["results"][-1]
    prompt = team.marks / "rebase"
    script = f"import sys; open({str(prompt)!r}, 'w').write(sys.stdin.read()); open('z.txt', 'w')"
    team.agent = team.write_agent("rebaser", script)
    result = team.work("--land", *name_reviewer(team, "OBJECTION 2: it is said twice\nREJECT"))
    assert result["started"] == 1
    assert "it is said twice" in prompt.read_text()
    assert "it is said twice" in read_prompts(team, "changes")[0]
    assert team.list_changes() == {"one", "two", "three", "z"} - {last["title"]}
    assert len(read_prompts(team)) == 1


def test_a_failed_review_holds_the_merge_until_a_later_one_succeeds(team, monkeypatch):
    monkeypatch.setattr(review_turns, "list_retry_delays_ms", lambda **_: (0,))
    add_insertions(team, "one", "two")
    team.work("--jobs=2")
    team.work("--land", *name_reviewer(team, "I cannot tell."), statuses=(EXIT_FAILED,))
    assert len(read_prompts(team)) == 2
    assert list_doubts(team) == [["unreviewed_merge"]]
    team.work("--land", *name_reviewer(team, "APPROVE"))
    assert team.list_changes() == {"one", "two"}


@pytest.mark.parametrize("reply", ["APPROVE", "REJECT", "I cannot tell."])
def test_a_race_lands_such_a_merge_only_if_its_reviewer_approves(team, reply):
    agent = team.write_agent("racer", "print('two', file=open('NEWS', 'a'))")
    judge = name_reviewer(team, reply)[1]
    task = team.waggle("race", "Add two", "--agent", agent, "--judge", judge, "--json").result[
        "task"
    ]
    (team.repo_root / "NEWS").write_text("news\none\n")
    team.git("commit", "-qam", f"Add one\n\nWaggle-Result: {'a' * 64}")
    resumed = team.waggle("race", "--resume", "--task", task, "--land", "--json").result
    assert bool(resumed["landed"]) == (reply == "APPROVE"), resumed["not_landed"]
    assert len(read_prompts(team)) == 1


def test_combined_insertions_are_a_doubt_until_a_person_approves_them(team):
    script = "print({!r}, file=open('NEWS', 'a'))"
    agents = [f"--agent={name}={team.write_agent(name, script.format(name))}" for name in "ab"]
    team.waggle("race", "Add news", *agents)
    combined = team.json("combine", "a", "b")
    assert [doubt["code"] for doubt in combined["verdict"]["doubts"]] == ["unreviewed_merge"]
    team.json("approve", combined["candidate"])
    assert list_doubts(team) == [[]]
