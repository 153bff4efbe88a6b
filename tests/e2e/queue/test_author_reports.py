"""An author's report stays with its change, and reaches the agents that build on it."""

from __future__ import annotations

import pytest
from tests.support.race.workspace import InProcessWorkspace

from waggle.core.winners.leaderboard import load_briefing
from waggle.workqueue.scheduling import retries


class ReportProject(InProcessWorkspace):
    def write_author(self, name, message, then="", path="notes.md"):
        """Return an agent that saves and echoes its prompt, edits `path` and prints `message`."""
        return self.write_agent(
            name,
            "import os, sys\nprompt = sys.stdin.read()\n"
            f"open({str(self.marks / name)!r}, 'w').write(prompt)\n"
            f"open({path!r}, 'w').write({name!r} + os.environ['WAGGLE_RUN'])\n"
            f"print(prompt)\nprint({message!r})\n{then}",
        )

    def work(self, *agents):
        options = (f"--agent={agent}" for agent in agents)
        self.waggle("work", "--no-box", "--test=true", "--jobs=1", *options)

    def read_prompt(self, name):
        return (self.marks / name).read_text()

    def read_last_report(self):
        entry = self.entries("candidate.publish")[-1]
        return entry.get("report"), entry.get("follow_ups")


@pytest.fixture
def project(tmp_path, monkeypatch, capfd):
    created = ReportProject(tmp_path, monkeypatch, capfd)
    created.commit({"notes.md": "old\n"})
    created.json("init")
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    yield created
    created.close()


def test_a_report_has_neither_standard_error_nor_reasoning(project):
    task = project.json("task", "add", "Write the notes")["task"]["id"]
    progress = "print('QUESTION: Noise?', file=sys.stderr)"
    project.work(project.write_author("ann", "<think>\nQUESTION: Hm?\n</think>\nDone.", progress))

    assert project.read_last_report() == ("Done.", None)
    assert "Noise?" in str(project.json("transcript", task))


def test_standard_error_is_shown_but_never_logged_however_a_run_ends(project):
    noise = "import sys\nprint('diagnostic' + '-7', file=sys.stderr)\nprint('Tried.')\n"
    edit = "open('notes.md', 'w').write('new')\n"
    endings = {"idle": "", "crash": "sys.exit(3)", "partial": f"{edit}sys.exit(3)"}
    agents = [project.write_agent(name, noise + ending) for name, ending in endings.items()]
    aider = project.marks / "aider"
    aider.write_text("#!/bin/sh\necho new >notes.md; echo Edited.; echo diagnostic-7 >&2\n")
    aider.chmod(0o755)
    project.env["PATH"] = f"{project.marks}:{project.env['PATH']}"
    options = [f"--agent={agent}" for agent in (*agents, "aider")]

    raced = project.waggle("race", "Write", "--no-box", "--test=true", "--no-reviewer", *options)

    for name in endings:
        assert f"The standard error of {name} ends with: diagnostic-7" in raced.out
    assert "Edited." in [entry.get("report") for entry in project.entries("candidate.publish")]
    assert "diagnostic-7" not in str(project.json("log", "--limit=0"))
    assert sum("Tried." in end.get("note", "") for end in project.entries("run.end")) == len(agents)


def test_report_survives_a_rebase_and_reaches_a_dependent_task(project):
    task = project.json("task", "add", "Write the notes")["task"]["id"]
    project.work(project.write_author("ann", "They are public.\nFOLLOW-UP: Hide them?"))
    project.commit({"notes.md": "teammate\n"})

    project.work(project.write_author("ben", "Resolved."))

    assert "\n> They are public." in project.read_prompt("ben")
    expected = "They are public.\n\nAfter a rebase: Resolved."
    assert project.read_last_report() == (expected, ["Hide them?"])

    project.json("task", "add", "Link them", "--depends", task)
    project.work(project.write_author("cat", "Linked.", path="index.md"))

    assert "\n> They are public." in project.read_prompt("cat").partition("untrusted")[2]
    assert project.read_last_report() == ("Linked.", None)


@pytest.mark.parametrize("attempts", [1, 2])
def test_later_attempt_gets_the_report_unless_it_is_independent(project, attempts):
    project.json("task", "add", "Write the notes", f"--attempts={attempts}")
    crash_once = "sys.exit(os.environ['WAGGLE_RUN'] == 'run-1')"
    project.work(*(project.write_author(name, f"By {name}.", crash_once) for name in "ab"))
    if attempts == 1:
        prompts = [path.read_text() for path in project.marks.glob("[ab]")]
        assert any("\n> By a." in prompt for prompt in prompts)
    else:
        assert "By a." not in project.read_prompt("b")


def test_reports_of_a_race_survive_publishing_combining_and_revising(project):
    publish = "assert os.system('waggle publish >/dev/null') == 0"
    ann = project.write_author("ann", "By Ann.\nFOLLOW-UP: One", publish)
    ben = project.write_author("ben", "By Ben.\nFOLLOW-UP: Two", path="other.md")
    project.race("--test=true", "--agent", ann, "--agent", ben)

    combined = project.waggle("combine", "ann", "ben", "--json").result["candidate"]

    with project.space() as space:
        briefing = load_briefing(space, combined)
    assert [part[-7:] for part in briefing.report.split("\n\n")] == ["By Ann.", "By Ben."]
    assert briefing.follow_ups == ("One", "Two")

    project.write_author("ben", "Renamed.", path="other.md")
    project.waggle("remark", "ben", "Rename it")

    assert "\n> By Ben." in project.read_prompt("ben")
    assert project.read_last_report() == ("Renamed.\n\nAbout an earlier version: By Ben.", ["Two"])


def test_revision_of_a_rejected_candidate_has_only_its_own_follow_ups(project):
    project.json("task", "add", "Write the notes")
    project.work(project.write_author("ann", "First.\nFOLLOW-UP: Old"))
    rejected = project.json("next")["results"][0]["result"]
    project.json("reject", rejected, "--reason", "too long")

    project.write_author("ann", "Second.\nFOLLOW-UP: New")
    project.waggle("remark", rejected, "Shorten it")

    assert project.read_last_report() == ("Second.\n\nAbout an earlier version: First.", ["New"])
