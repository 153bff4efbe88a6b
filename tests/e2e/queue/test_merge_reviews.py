"""Two insertions at one place land by themselves only after a reviewer has seen them together."""

import pytest

from waggle.workqueue.scheduling import review_turns

pytestmark = pytest.mark.usefixtures("without_sandbox")

REVIEWER = """\
import sys
prompt = sys.stdin.read()
is_merge = "# Merge 1" in prompt
with open({marks!r} + ("/merges" if is_merge else "/changes"), "a") as file:
    file.write(prompt + "\\0")
print({reply!r} if is_merge else "APPROVE")
"""


def add_insertions(team, *names):
    return [team.add_task(f"{name}: print({name!r}, file=open('NEWS', 'a'))") for name in names]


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
    assert team.work("--land", statuses=(1,))["not_landed"]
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
    result = team.work("--land", *name_reviewer(team, "APPROVE"))
    assert [path for change in result["warned"] for path in change["kept_both"]] in ([], ["NEWS"])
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
    assert team.list_changes() == {"one", "two", "three", "z"} - {last["title"].partition(":")[0]}
    assert len(read_prompts(team)) == 1


def test_a_failed_review_holds_the_merge_until_a_later_one_succeeds(team, monkeypatch):
    monkeypatch.setattr(review_turns, "list_retry_delays_ms", lambda **_: (0,))
    add_insertions(team, "one", "two")
    team.work("--jobs=2")
    team.work("--land", *name_reviewer(team, "I cannot tell."), statuses=(1,))
    assert len(read_prompts(team)) == 2
    assert list_doubts(team) == [["unreviewed_merge"]]
    team.work("--land", *name_reviewer(team, "APPROVE"))
    assert team.list_changes() == {"one", "two"}
