"""`waggle work` on one device, with scripted agents: what becomes of tasks, and of the branch."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.race.field import InProcess, Ran

from waggle.base.errors import FAILED
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state.branch import TreeCheck, TreeClaim, under_test
from waggle.work import schedule, tending

AGENT = """
import os
exec(os.environ["WAGGLE_PROMPT"].partition("\\n\\n")[0])
"""
EXAM = """
import glob, os
taken = [open(path).read().strip() for path in sorted(glob.glob("numbers/*"))]
assert len({*taken}) == len(taken), f"a number is taken twice: {taken}"
assert not glob.glob("broken*"), "something is broken"
for one in glob.glob("tests/needs/*"):
    assert os.path.exists(os.path.basename(one)), f"{one} is not there"
"""
"""A test that fails where two changes that go together by line do not by what they mean."""


def number(name: str) -> str:
    """Give a task that takes the next free number."""
    return (
        "import glob; "
        "free = 1 + max((int(open(one).read()) for one in glob.glob('numbers/*')), default=0); "
        f"open('numbers/{name}', 'w').write(str(free))"
    )


class Desk(InProcess):
    """A project on which agents work whose tasks are the code that they run."""

    def work(self, *args: str, status: int = 0) -> Ran:
        agent = self.agent("agent", AGENT)
        ran = self.waggle("work", "--agent", agent, *args, "--json")
        assert ran.status == status, ran
        return ran

    def task(self, title: str, *args: str) -> str:
        found: str = self.json("task", "add", title, *args)["task"]["id"]
        return found

    def clone(self) -> Path:
        """Give another device's clone, by way of a remote that both have."""
        hub, other = self.folder / "hub.git", self.folder / "other"
        self.git("clone", "-q", "--bare", ".", str(hub))
        self.git("remote", "add", "origin", str(hub))
        self.git("clone", "-q", str(hub), str(other))
        return other

    def befriend(self, other: Path) -> None:
        """Let both trust one another, and know what each has."""
        for here, there in ((self.top, other), (other, self.top)):
            device = self.json("init", cwd=there)["replica"]
            self.json("members", "trust", device, "--operator", "--reason", "mine", cwd=here)
            self.json("sync", cwd=here)

    def files(self, commit: str = "waggle/next") -> set[str]:
        return set(self.git("ls-tree", "-r", "--name-only", commit).splitlines())


@pytest.fixture
def desk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Desk]:
    made = Desk(tmp_path, monkeypatch, capfd)
    made.commit({"tests/check.py": EXAM, "numbers/one": "1\n"})
    made.json("init")
    monkeypatch.setattr(schedule, "PAUSES_MS", (0, 0, 0))
    monkeypatch.setattr(tending, "PAUSE_S", 0.0)
    yield made
    made.close()


TEST = ("--test", "python3 -S tests/check.py")


def moving(desk: Desk, files: dict[str, str]) -> str:
    """Give a task during which the remote's target moves to a commit with more files."""
    hub = str(desk.folder / "hub.git")
    desk.git("switch", "-q", "-c", "later")
    later = desk.commit(files)
    desk.git("clone", "-q", "--bare", ".", hub)
    desk.git("switch", "-q", "main")
    desk.git("remote", "add", "origin", hub)
    move = ["git", f"--git-dir={hub}", "update-ref", "refs/heads/main", later]
    return f"import subprocess; subprocess.run({move}, check=True); open('a.txt', 'w').write('')"


def test_what_breaks_together_is_fitted_in_by_an_agent(desk: Desk) -> None:
    """Both take the next free number, merge without a collision, and fail beside one another."""
    for name in ("ant", "bee"):
        desk.task(number(name))
    found = desk.work(*TEST, "--jobs", "2").result["branch"]
    assert found["tested"] is True
    assert found["counts"] == {"done": 2}
    taken = [desk.content("waggle/next", f"numbers/{name}") for name in ("ant", "bee")]
    assert sorted(taken) == ["2", "3"]
    assert desk.entries("result.breaks")


def test_what_collides_is_fitted_in_one_after_the_other(desk: Desk) -> None:
    """Each agent that starts at once with another meets it, and was paid for in vain."""
    desk.commit({"line.txt": "x"})
    for name in "abcd":
        desk.task(f"text = open('line.txt').read(); open('line.txt', 'w').write(text + '{name}')")
    found = desk.work(*TEST, "--jobs", "4").result
    assert (found["branch"]["counts"], found["started"]) == ({"done": 4}, 7)
    assert sorted(desk.content("waggle/next", "line.txt")) == sorted("xabcd")


def test_an_agent_goes_on_from_what_failed_and_is_told_why(desk: Desk) -> None:
    fix = (
        "import os; there = os.path.exists('broken.txt'); "
        "os.remove('broken.txt') if there else open('broken.txt', 'w').write('x'); "
        "there and open('told.txt', 'w').write(os.environ['WAGGLE_PROMPT'])"
    )
    desk.task(fix)
    found = desk.work(*TEST).result["branch"]
    assert found["counts"] == {"done": 1}
    assert "Earlier attempts at this task failed" in desk.content("waggle/next", "told.txt")
    assert "broken.txt" not in desk.files()


def test_agents_are_told_the_note_that_gives_them_more_attempts(desk: Desk) -> None:
    told = "'by hand' in os.environ['WAGGLE_PROMPT'].partition('Note: ')[2]"
    task = desk.task(f"import os; open('a.txt' if {told} else 'broken.txt', 'w').write('x')")
    assert desk.work(*TEST, status=FAILED).result["branch"]["counts"] == {"failed": 1}
    desk.json("task", "edit", task, "--note", "do it by hand")
    assert desk.work(*TEST).result["branch"]["counts"] == {"done": 1}


REVIEWER = """
import os
print("all is there" if os.path.exists("notes.txt") else "it lacks notes")
print("take it" if os.path.exists("notes.txt") else "refuse it")
"""


def test_what_a_reviewer_refuses_is_tried_again(desk: Desk) -> None:
    """Tests do not see all: who looks at what passes has a say, and the next attempt is told."""
    desk.task(
        "import os; told = 'refuses it: ' + 'it lacks notes' in os.environ['WAGGLE_PROMPT']; "
        "open('a.txt', 'w').write('x'); told and open('notes.txt', 'w').write('x')"
    )
    reviewer = desk.agent("reviewer", REVIEWER)
    found = desk.work(*TEST, "--reviewer", reviewer).result
    assert (found["started"], found["branch"]["counts"]) == (2, {"done": 1})
    assert {"a.txt", "notes.txt"} <= desk.files()
    votes = [(one["score"], one["reason"]) for one in desk.entries("vote.cast")]
    assert votes == [(0, "it lacks notes"), (100, "all is there")]


def test_a_reviewer_without_a_word_stops_nothing(desk: Desk) -> None:
    desk.task("open('a.txt', 'w').write('x')")
    found = desk.work(*TEST, "--reviewer", desk.agent("reviewer", "print('hm')")).result
    assert found["branch"]["counts"] == {"done": 1}
    assert not desk.entries("vote.cast")


def test_no_race_is_won_by_what_a_reviewer_refuses(desk: Desk) -> None:
    desk.task("import uuid; open('a.txt', 'w').write(str(uuid.uuid4()))")
    refuses = desk.agent("reviewer", "print('no')\nprint('refuse it')")
    found = desk.work(*TEST, "--race", "2", "--reviewer", refuses, status=FAILED).result["branch"]
    assert found["counts"] == {"failed": 1}


def test_a_task_fails_for_good_and_what_depends_on_it_waits(desk: Desk) -> None:
    bad = desk.task("open('broken.txt', 'a').write('x')")
    desk.task("open('later.txt', 'w').write('x')", "--depends", bad)
    desk.task("open('other.txt', 'w').write('x')")
    found = desk.work(*TEST, status=10).result["branch"]
    assert found["counts"] == {"failed": 1, "waiting": 1, "done": 1}
    assert {"other.txt"} <= desk.files()
    assert not {"later.txt", "broken.txt"} & desk.files()
    assert "failed" in desk.waggle("status").out


def test_a_squashed_merge_by_hand_is_known_again(desk: Desk) -> None:
    """Its message names no results, and a later one has changed the line of an earlier one."""
    first = desk.task("open('list.txt', 'w').write('one\\n')")
    desk.task("open('list.txt', 'w').write('two\\n')", "--depends", first)
    desk.work(*TEST)
    desk.git("merge", "--squash", "waggle/next")
    desk.git("commit", "-q", "-m", "by hand")
    found = desk.json("next")
    assert found["results"] == []
    assert found["unfit"] == []
    assert found["counts"] == {"done": 2}
    assert desk.git("rev-parse", "waggle/next") == desk.git("rev-parse", "main")


def test_what_a_person_has_to_see_waits(desk: Desk) -> None:
    desk.commit({".waggle.toml": 'review = ["deploy/**"]\ntests = ["python3 -S tests/check.py"]\n'})
    desk.task("import os; os.mkdir('deploy'); open('deploy/run.sh', 'w').write('x')")
    found = desk.work().result["branch"]
    assert found["counts"] == {"review": 1}
    assert found["tasks"][0]["why"] == "it changes deploy/run.sh"
    assert desk.files() == desk.files("main")


def test_what_has_landed_is_taken_back_with_its_own_tests(desk: Desk) -> None:
    desk.commit({"tests/test_b.py": "def test_b():\n    open('b.txt')\n", "b.txt": "x"})
    task = desk.task(
        "open('tests/test_a.py', 'w').write('def test_a():\\n    open(\"a.txt\")\\n'); "
        "open('a.txt', 'w').write('x')"
    )
    desk.task("open('c.txt', 'w').write('x')")
    desk.work("--test", f"{sys.executable} -m pytest -q", "--land")
    assert "tests/test_a.py" in desk.files("main")
    desk.json("reject", task, "--reason", "not needed")
    assert len(desk.json("land")["taken_back"]) == 1
    assert not {"a.txt", "tests/test_a.py"} & desk.files("main")


def test_a_worker_ends_where_the_target_fails_without_what_is_taken_back(desk: Desk) -> None:
    task = desk.task("open('a.txt', 'w').write('x')")
    desk.work(*TEST, "--land")
    desk.commit({"tests/needs/a.txt": "x"})
    desk.json("reject", task, "--reason", "not needed")
    desk.json("task", "edit", task, "--state", "dropped")
    said = [one["message"] for one in desk.work(*TEST).events if one["event"] == "warning"]
    assert len(said) == 1
    assert "lets it stay" in said[0]


def test_a_result_is_shown_without_what_it_stands_on(desk: Desk) -> None:
    first = desk.task("open('one.txt', 'w').write('x')")
    second = desk.task("open('two.txt', 'w').write('x')", "--depends", first)
    desk.work(*TEST)
    assert "one.txt" not in desk.json("diff", second)["diff"]


def test_a_task_whose_result_is_rejected_is_open_again(desk: Desk) -> None:
    task = desk.task("open('a.txt', 'w').write('x')")
    desk.work(*TEST)
    assert desk.json("task", "list")["tasks"] == []
    desk.json("reject", task, "--reason", "no")
    assert [one["id"] for one in desk.json("task", "list")["tasks"]] == [task]
    assert not desk.json("task", "list", "--conflicts")["tasks"]


def test_what_lands_is_what_was_tested(desk: Desk) -> None:
    """The worker's own lines say who does what, and no folder stays."""
    desk.task("open('a.txt', 'w').write('x')")
    said = desk.waggle("work", "--agent", desk.agent("agent", AGENT), *TEST).out
    for word in ("started", "done"):
        assert f"{word:<8} agent: open('a.txt', 'w')" in said, said
    assert "tested together: they pass" in said
    assert [*desk.worktrees.glob("*/worker-*/*")] == []
    tip = desk.git("rev-parse", "waggle/next")
    assert desk.json("land")["commit"] == tip
    assert desk.git("rev-parse", "main") == tip
    assert (desk.top / "a.txt").read_text() == "x"
    assert desk.json("next")["results"] == []


def test_a_result_is_held_to_the_tests_that_it_began_with(desk: Desk) -> None:
    """The target has moved meanwhile, and has tests for what the result cannot know."""
    desk.task(moving(desk, {"tests/needs/later.txt": "x", "later.txt": "x"}))
    ran = desk.work(*TEST, "--no-box").result
    assert ran["started"] == 1
    assert ran["branch"]["tested"] is True
    assert {"a.txt", "later.txt"} <= desk.files()


def test_a_worker_goes_by_what_the_target_asks_for_now(desk: Desk) -> None:
    first = desk.task(moving(desk, {".waggle.toml": 'review = ["b*"]\n'}))
    desk.task("open('b.txt', 'w').write('x')", "--depends", first)
    ran = desk.work(*TEST, "--no-box")
    assert ran.result["branch"]["counts"] == {"done": 1, "review": 1}
    (said,) = (one["message"] for one in ran.events if one["event"] == "policy")
    assert said == '.waggle.toml has changed: review = ["b*"], was nothing'


def test_a_worker_starts_nobody_whom_the_target_forbids_now(desk: Desk) -> None:
    first = desk.task(moving(desk, {".waggle.toml": 'agents = ["codex"]\n'}))
    desk.task("open('b.txt', 'w').write('x')", "--depends", first)
    ran = desk.work(*TEST, "--no-box")
    assert ran.result["branch"]["counts"] == {"done": 1, "ready": 1}
    assert any("lets only codex work here" in one.get("message", "") for one in ran.events)


def test_two_clones_work_once_they_trust_one_another(desk: Desk) -> None:
    """The second one needs no `init`, says whom it does not trust, and is heard when it rejects."""
    other = desk.clone()
    desk.task("open('a.txt', 'w').write('x')")
    desk.json("sync")
    words = ("work", "--agent", desk.agent("agent", AGENT), *TEST, "--json")
    ran = desk.waggle(*words, cwd=other)
    assert ran.result["started"] == 0
    assert any("members trust" in one["message"] for one in ran.events)
    desk.befriend(other)
    (result,) = desk.waggle(*words, cwd=other).result["branch"]["results"]
    desk.json("sync")
    desk.json("next")
    desk.json("reject", result["result"], "--reason", "no", cwd=other)
    desk.json("sync", cwd=other)
    assert desk.json("land")["results"] == []


def test_a_queue_that_every_clone_takes_in_is_worked_off_once(desk: Desk) -> None:
    """Each imports the same file before it hears of the other; what was edited stays."""
    lines = [f"- open('{name}.txt', 'a').write('x')\n" for name in "abc"]
    desk.commit({"QUEUE.md": f"# Tonight\n\n{''.join(lines)}  - as a, please\n\nThanks.\n"})
    other = desk.clone()
    desk.json("import", "QUEUE.md")
    second = desk.json("import", "QUEUE.md", cwd=other)["added"]
    desk.json("task", "edit", second[2], "--priority", "1", cwd=other)
    desk.befriend(other)
    ran = desk.work(*TEST)
    assert ran.result["started"] == 4, "the second clone's doubles are left alone"
    desk.json("sync", cwd=other)
    assert desk.json("task", "list", cwd=other)["tasks"] == []
    desk.json("import", "QUEUE.md", cwd=other)
    page = (other / "QUEUE.md").read_text()
    assert page.index("a.txt") < page.index("Thanks."), "a line keeps its place"


def test_an_agent_is_stopped_whose_task_is_dropped(desk: Desk) -> None:
    task = desk.task("import signal; open('a.txt', 'w').close(); signal.pause()")
    under_way = desk.start("work", "--agent", desk.agent("agent", AGENT), *TEST)
    under_way.until("started")
    desk.json("task", "remove", task)
    ran = under_way.end()
    assert any("was dropped" in one.get("message", "") for one in ran.events), ran
    assert desk.entries("run.end")[-1]["status"] == "stopped"


def test_a_team_goes_on_once_it_has_taken_something_back(desk: Desk) -> None:
    """The other clone saw it land, and must not take that for a squashed merge."""
    other = desk.clone()
    desk.befriend(other)
    for name in ("a", "b"):
        desk.task(f"open('{name}.txt', 'w').write('x')")
    desk.work(*TEST)
    desk.json("sync", cwd=other)
    first = desk.json("next", cwd=other)["results"][0]["result"]
    desk.json("land")
    desk.json("next", cwd=other)
    desk.json("sync", cwd=other)
    assert desk.json("reject", first, "--reason", "no")["landed"] == [first]
    assert desk.json("land")["taken_back"] == [first]
    assert not desk.entries("result.landed")
    for here in (other, desk.top):
        desk.json("sync", cwd=here)
        found = desk.json("next", cwd=here)
        assert (found["stuck"], found["taken_back"], found["counts"]["done"]) == ("", [], 1)


def test_a_tree_is_tested_by_who_began_first(space: LocalSpace) -> None:
    """Whoever comes later leaves it to them, and hears at once that they are done."""
    tree, tests = "a" * 40, "b" * 32
    for name in ("zoe", "adam"):
        claim = TreeClaim(tree=tree, tests=tests, lease_s=100)
        space.append(Draft(body=claim), Agent(name=name))
    now_ms = space.outside.now_ms()
    assert under_test(space.fresh(), tests, now_ms) == {tree: f"{space.replica}/zoe"}
    check = TreeCheck(tree=tree, tests=tests, exit=1, ran=1, fails=1, failing=(), duration_ms=1)
    space.append(Draft(body=check), Agent(name="zoe"))
    assert under_test(space.fresh(), tests, now_ms) == {}


def test_a_worker_that_lands_ends_with_all_of_it_landed(desk: Desk) -> None:
    desk.task("open('a.txt', 'w').write('x')")
    ran = desk.work(*TEST, "--land").result
    assert len(ran["landed"]) == 1
    assert "a.txt" in desk.files("main")


def test_a_remote_may_have_a_path_that_begins_at_the_work_tree(desk: Desk) -> None:
    other = desk.clone()
    hub = desk.folder / "hub.git"
    desk.git("remote", "set-url", "origin", os.path.relpath(hub, desk.top))
    desk.git("commit", "-q", "--allow-empty", "-m", "meanwhile", cwd=other)
    desk.git("push", "-q", "origin", "main", cwd=other)
    desk.task("open('a.txt', 'w').write('')")
    assert desk.work("--land").result["branch"]["results"] == []
    assert "a.txt" in desk.git("ls-tree", "--name-only", "main", cwd=hub).split()
    assert "meanwhile" in desk.git("log", "--format=%s", "main", cwd=hub)


def test_a_worker_ends_where_nothing_may_land(desk: Desk) -> None:
    """It says so once, and leaves the branch for a person."""
    desk.task("open('a.txt', 'w').write('x')")
    desk.write({"a.txt": "mine"})
    ran = desk.work(*TEST, "--land")
    assert ran.result["landed"] == []
    assert sum("nothing landed" in one.get("message", "") for one in ran.events) == 1
    assert (desk.top / "a.txt").read_text() == "mine"


def test_of_several_agents_the_best_is_chosen(desk: Desk) -> None:
    desk.task("open('a.txt', 'w').write('x')")
    ran = desk.work(*TEST, "--race", "2").result
    assert ran["started"] == 2
    assert ran["branch"]["counts"] == {"done": 1}
    assert len(desk.entries("result.chosen")) == 1


def test_a_race_lands_its_winner(desk: Desk) -> None:
    before = desk.git("rev-parse", "main")
    agent = desk.agent("writer", "open('a.txt', 'w').write('x')")
    ran = desk.race("--agent", agent, *TEST, "--land").result
    assert desk.git("rev-parse", "main") == ran["landed"]
    assert desk.git("rev-parse", "main^") == before
    assert (desk.top / "a.txt").read_text() == "x"
    assert desk.git("status", "--porcelain") == ""


def test_what_was_taken_from_a_race_is_not_done_again(desk: Desk) -> None:
    desk.race("--agent", desk.agent("writer", "open('a.txt', 'w').write('x')"), *TEST)
    desk.json("apply")
    ran = desk.work(*TEST).result
    assert ran["started"] == 0
    assert ran["branch"]["counts"] == {"done": 1}


def test_no_lot_decides_what_a_race_lands(desk: Desk) -> None:
    agents = [desk.agent(name, f"open('a.txt', 'w').write({name!r})") for name in ("ant", "bee")]
    words = [word for agent in agents for word in ("--agent", agent)]
    ran = desk.race(*words, *TEST, "--land", status=10).result
    assert ran["passed"] is True
    assert "differ" in ran["not_landed"]
    assert not (desk.top / "a.txt").exists()


def test_two_results_become_one(desk: Desk) -> None:
    desk.commit({"list.txt": "one\ntwo\nthree\nfour\n"})
    edits = {"ant": ("one", "ONE"), "bee": ("four", "FOUR")}
    words = []
    for name, (old, new) in edits.items():
        text = (
            f"t = open('list.txt').read().replace({old!r}, {new!r}); open('list.txt', 'w').write(t)"
        )
        words += ["--agent", f"{name}={desk.agent(name, text)}"]
    desk.race(*words, *TEST)
    made = desk.json("combine", "ant", "bee")
    assert made["passed"] is True
    desk.json("approve", made["candidate"])
    desk.json("apply")
    assert (desk.top / "list.txt").read_text() == "ONE\ntwo\nthree\nFOUR\n"


def test_a_queue_is_worked_off_by_whom_its_lines_name(desk: Desk) -> None:
    (desk.top / "QUEUE.md").write_text(
        "- [seq:1] [agent:bee] open('a.txt', 'w').write('x')\n"
        "- [seq:2] [depends:1] open('b.txt', 'w').write(open('a.txt').read())\n"
    )
    desk.json("import", "QUEUE.md")
    bee = f"bee={desk.agent('bee', AGENT)}"
    found = desk.work(*TEST, "--agent", bee).result["branch"]
    assert found["counts"] == {"done": 2}
    assert next(one["agent"] for one in found["results"] if "a.txt', 'w" in one["title"]) == "bee"


def test_where_the_budget_is_spent_no_agent_starts(desk: Desk) -> None:
    desk.task("open('a.txt', 'w').write('x')")
    found = desk.work(*TEST, "--budget", "0").result
    assert found["started"] == 0
    assert found["branch"]["counts"] == {"ready": 1}


def test_a_free_agent_joins_and_the_first_result_counts(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The other agent is stopped, and what it did so far stays."""
    monkeypatch.setattr(schedule, "ALONE_MS", 0)
    was_here = str(desk.marks / "first")
    desk.task(
        "import os, signal; "
        f"there = os.path.exists({was_here!r}); open({was_here!r}, 'w').close(); "
        "open('slow.txt', 'w').write('x') if not there else open('fast.txt', 'w').write('x'); "
        "there or signal.pause()"
    )
    ran = desk.work(*TEST, "--jobs", "2")
    assert ran.result["started"] == 2
    assert ran.result["branch"]["counts"] == {"done": 1}
    assert desk.files() - desk.files("main") == {"fast.txt"}
    assert [one["status"] for one in desk.entries("run.end")] == ["done", "stopped"]
    assert desk.entries("checkpoint.save")


def test_a_remark_gives_a_result_that_counts_once_it_is_approved(desk: Desk) -> None:
    """It is tested as the branch's are, on what the old one stood on."""
    first = desk.task("open('one.txt', 'a').write('x')")
    desk.task("assert open('one.txt').read(); open('two.txt', 'a').write('x')", "--depends", first)
    desk.work(*TEST)
    (old,) = [one for one in desk.entries("candidate.publish") if one.get("on")]
    ran = desk.waggle("remark", desk.json("next")["results"][1]["result"], "once more", "--json")
    assert ran.status == 0, ran
    new = ran.result["result"]
    assert (ran.result["worked"], ran.result["files"]) == (True, ["two.txt"])
    made = desk.entries("candidate.publish")[-1]
    assert (made["base"], made["on"], made["passed"]) == (old["base"], old["on"], True)
    assert desk.json("next")["counts"] == {"done": 2}
    assert desk.content("waggle/next", "two.txt") == "x"
    desk.json("approve", new["id"])
    desk.json("next")
    assert desk.content("waggle/next", "two.txt") == "xx"


def test_what_has_landed_gives_way_to_what_was_approved_once_it_is_rejected(desk: Desk) -> None:
    task = desk.task("open('a.txt', 'a').write('x')")
    desk.work(*TEST, "--land")
    old = desk.json("show", task)["candidates"][0]["id"]
    new = desk.waggle("remark", old, "once more", "--json").result["result"]["id"]
    assert desk.json("approve", new)["landed"] == old
    desk.json("reject", old, "--reason", "once is too little")
    assert desk.json("next")["taken_back"] == [old]
    assert "2 commits" in desk.waggle("status").out, "taking it back is no result"
    assert desk.content("waggle/next", "a.txt") == "xx"


def test_a_remark_on_a_workers_result_that_is_stopped_leaves_nothing_to_go_on_with(
    desk: Desk,
) -> None:
    wait = "import os, time\nwhile os.path.exists('a.txt'): time.sleep(1)"
    desk.task(f"exec({wait!r}); open('a.txt', 'w').write('x')")
    desk.work(*TEST)
    under_way = desk.start("remark", "agent", "once more")
    under_way.until("started")
    assert desk.waggle("stop").status == 0
    ran = under_way.end()
    assert (ran.status, "Repeat the command" in ran.result["error"]["next"]) == (130, True), ran
    assert [one["status"] for one in desk.entries("run.end")] == ["done", "stopped"]
    assert desk.refused("race", "--resume")[1]["code"] == "not_found"
    assert desk.json("next")["counts"] == {"done": 1}
