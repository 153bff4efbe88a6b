"""A disagreement reads the same in every interface, and each side can be chosen from it."""

from __future__ import annotations

import re
import sys

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.inbox import find_row, open_item

TEST = ("--test", f"{sys.executable} -m unittest discover -s tests -t .")
TEST_FILE = (
    "import unittest, calc\nclass T(unittest.TestCase):\n"
    "    def test_{name}(self):\n        self.assertEqual(calc.half({n}), {value}, '<i>odd</i>')\n"
)


def write_agents(project: WebProject) -> list[str]:
    """Commit a project, and return the options for two agents that round in opposite directions."""
    existing = TEST_FILE.format(name="zero", n=0, value=0)
    project.commit(
        {
            "calc.py": "def half(n):\n    return n\n",
            "tests/__init__.py": "",
            "tests/test_0.py": existing,
        }
    )
    options = []
    for name, expression, value in (("down", "n // 2", 1), ("up", "(n + 1) // 2", 2)):
        files = {
            "calc.py": f"def half(n):\n    return {expression}\n",
            f"tests/test_{name}.py": TEST_FILE.format(name=name, n=3, value=value),
        }
        script = f"for path, text in {files!r}.items():\n    open(path, 'w').write(text)\n"
        options += ["--agent", project.write_agent(name, script)]
    return options


def test_a_race_prints_a_working_command_for_each_side(web_project: WebProject) -> None:
    summary = web_project.waggle("race", "halve", *write_agents(web_project), *TEST).out
    choice = web_project.json("choose")
    assert choice["finding"]["kind"] == "disagree"
    assert "(disputed" in web_project.waggle("status").out
    status = web_project.waggle("status", "--verbose").out
    for text in (summary, status, web_project.waggle("choose").out):
        assert text.count(choice["finding"]["line"]) == 1
        assert all(part in text for part in ("1 != 2", "2 != 1", "agreement: "))
    assert web_project.json("show", "--blind")["finding"]["line"] == ""

    runner_up = choice["places"][1]["candidate"]["author"]
    (command,) = re.findall(rf"take \w+ by {runner_up}, run `waggle (.*)`", summary)
    assert web_project.json(*command.split())["author"] == runner_up
    assert "disputed" not in web_project.waggle("status").out


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_a_disagreement_in_the_queue_is_decided_on_the_page(
    web_project: WebProject, page: Page
) -> None:
    web_project.json("task", "add", "halve")
    summary = web_project.waggle("work", "--race", "2", *write_agents(web_project), *TEST).out
    (task,) = web_project.json("status")["work"]["for_you"]
    status = web_project.waggle("status", "--verbose").out
    for text in (summary.partition("agent runs")[2], status):
        assert text.count(task["finding"]["line"]) == 1
        assert len(re.findall(r"take \w+ by \S+ run `waggle approve", text)) == 2

    page.goto(web_project.start_web_ui())
    expect(find_row(page, "halve")).to_contain_text(task["finding"]["line"])
    expect(page.locator("#several")).to_have_count(0)
    open_item(page, "halve")
    expect(page.locator(".pill.done")).to_have_count(0)
    left, right = page.locator(".assertions pre").all()
    expect(left).to_contain_text("<i>odd</i>")
    assert left.evaluate("item => item.offsetLeft") < right.evaluate("item => item.offsetLeft")
    expect(page.get_by_role("checkbox")).to_have_count(0)
    assert Axe().run(page).violations_count == 0

    page.goto(f"{web_project.url}task/{task['task']}")
    expect(page.locator(".headline h2")).to_have_text("No winner yet: this needs your decision")
    expect(page.locator(".headline .answers summary")).to_have_count(2)
    expect(page.locator(".scores .pill")).to_have_text(["fails another's test"] * 2)
    parts = page.locator(".headline, .scores, .assertions, .verdicts, .changes")
    order = parts.evaluate_all("parts => parts.map(part => part.classList[1] ?? part.className)")
    assert order == ["headline", "scores", "assertions", "verdicts", "changes"]

    page.goto(web_project.url)
    page.keyboard.press("j")
    runner_up = page.locator("#inbox .popup", has_text=task["finding"]["candidates"][1][:8])
    runner_up.locator("summary").click()
    runner_up.get_by_label("Your passphrase").fill(PASSPHRASE)
    runner_up.get_by_role("button").click()
    expect_action_result(page, "Approved")
    assert web_project.json("choose")["winner"]["id"] == task["finding"]["candidates"][1]
    expect(page.locator("#to-land")).to_contain_text("1 change for main")
    # The decision ends the dispute, but the approved change still fails the other's test.
    for path in ("next", f"race/{task['task']}", f"task/{task['task']}"):
        page.goto(web_project.url + path)
        expect(page.locator(".pill.warn").filter(has_text="another's test").first).to_be_visible()
        expect(page.locator(".pill.done:not(#stage), .headline.good")).to_have_count(0)
    expect(page.locator(".headline h2")).to_contain_text("Winner: ")
