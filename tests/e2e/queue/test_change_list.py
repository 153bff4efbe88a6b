"""What a person reads after a queue run: one row for each change, and the rest in `show`."""

from __future__ import annotations

import shlex

from tests.support.queue.gate_project import APP, CHECK, PROJECT, TEST, Project, project, write_test

__all__ = ["project"]

REVIEWER = """
import sys
open("{marks}/prompt", "w").write(sys.stdin.read())
print("It doubles \033[2Jeverything.")
print("FOLLOW-UP: -f isn't $(safe)")
print("RISK: high\\nCHECK: Old invoices change too.\\nAPPROVE")
"""


def test_both_agents_words_lead_and_stay_text(project: Project) -> None:
    added = "\n    def test_double(self):\n        self.assertEqual(app.double(2), 4)\n"
    files = {
        "app.py": f"{APP}def double(x):\n    return 2 * x\n",
        "tests/test_app.py": PROJECT["tests/test_app.py"] + added,
    }
    task = project.change(files, then="print('Stored quotes stay.\\nRISK: low\\nAPPROVE')")
    reviewer = project.write_agent("critic", REVIEWER.format(marks=project.marks))
    project.run_queue("--reviewer", reviewer)

    prompt = (project.marks / "prompt").read_text()
    for fact in (project.git("rev-parse", "main"), "app.py, tests/test_app.py", TEST, "2 ran"):
        assert fact in prompt
    for command in ("status", "next"):
        headline, row, check, *rest = project.waggle(command).out.splitlines()
        assert headline.startswith("1 change is ready to land, and has been tested")
        assert row.startswith("  high  change app.py tests/test_app.py [1 follow-up]  +5 -0")
        assert check.strip() == "| Check: Old invoices change too."
        assert "test_double" not in "".join(rest)

    shown = project.waggle("show", task).out.partition("high risk, approved by the agent critic")[2]
    assert shown.index("| It doubles everything.") < shown.index("| Stored quotes stay.")
    assert shown.count("test_double") == 1
    assert "added tests to: tests/test_app.py" in shown
    assert "edited test files" not in shown
    (hidden,) = project.json("show", task, "--blind")["candidates"]
    assert (hidden["briefing"]["report"], hidden["briefing"]["review"]) == ("", None)

    assert len(project.entries("task.add")) == 1
    (command,) = (line for line in shown.splitlines() if "waggle task add" in line)
    assert project.waggle(*shlex.split(command)[1:]).status == 0
    assert project.entries("task.add")[1]["title"] == "-f isn't $(safe)"
    assert project.waggle("land").status == 0


def test_every_list_names_the_approval_of_a_person_and_not_that_of_the_reviewer(
    project: Project,
) -> None:
    changed = {
        "app.py": APP.replace("sum(items)", "sum(items) + 1"),
        "tests/test_app.py": write_test(CHECK.replace("3", "4")),
    }
    task = project.change(changed, "--review")
    reviewer = project.write_agent("critic", REVIEWER.format(marks=project.marks))
    project.run_queue("--reviewer", reviewer)
    project.json("approve", task)
    for command in ("status", "next"):
        text = project.waggle(command).out
        assert "[approved by a person" in text
        assert "approved by an agent" not in text
