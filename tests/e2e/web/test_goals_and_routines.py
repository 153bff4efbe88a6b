"""The overview shows how goals and routines stand."""

from __future__ import annotations

import re
import shlex
import subprocess

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import PASSPHRASE, WebProject
from tests.support.web.inbox import find_row, unfold_rest

MARKUP = "<b id=injected>bold</b>"
SETTINGS = """tests = ["true"]
[schedules.brief]
cron = "0 7 * * *"
tasks = "[answer] Write the brief"
[schedules.broken]
cron = "0 7 * * *"
timezone = "<i>Mars</i>"
tasks = "- Never"
"""


def assert_goal_state(project: WebProject, question: str, expected: str) -> None:
    """Check that every view of the goal that `question` checks has the same word for its state."""
    row = rf"^{question[:8]} .*\(goal: (\w+)\)"
    views = {
        "status": (r"(?:^goal +|Work on it was )(\w+) in round", project.waggle("status").out),
        "task list": (row, project.waggle("task", "list", "--all").out),
        "task show": (row, project.waggle("task", "show", question).out),
        "overview": (r'(?s)id="goals".*?class="aside">(\w+)<', project.get().text.lower()),
        "page": (r"<h2>Goal: (\w+)<", project.get(f"task/{question}").text),
    }
    shown = {view: re.findall(*search, re.MULTILINE) for view, search in views.items()}
    assert shown == {view: [expected] for view in views}


def test_a_stopped_goal_says_what_is_missing_and_a_routine_when_it_runs(
    web_project: WebProject, page: Page
) -> None:
    web_project.commit({".waggle.toml": SETTINGS})
    planner = "p=echo '- [answer] Which fruit?'"
    web_project.json("plan", "Name two fruits", "--agent", planner, "--rounds", "1", "--yes")
    url = web_project.start_web_ui()
    question = web_project.json("status")["goals"][0]["task"]
    assert_goal_state(web_project, question, "waiting")  # no worker is running
    web_project.json("stop", question)
    assert_goal_state(web_project, question, "paused")
    web_project.json("remark", question, "Continue")
    answer = shlex.quote(f"ANSWER: no\nFOLLOW-UP: Name {MARKUP} pears")
    assert web_project.waggle("work", "--agent", f"a=echo {answer}").status == 10
    assert_goal_state(web_project, question, "stopped")
    assert web_project.json("task", "show", question)["task"]["stage"] == "answered"
    page.set_viewport_size({"width": 390, "height": 800})
    page.goto(url)
    expect(page.get_by_role("heading", level=1)).to_contain_text("2 things need you")
    goal = find_row(page, "Name two fruits")
    expect(goal).to_contain_text("reached its limit of 1 round")
    expect(goal).to_contain_text("the answer was no")
    expect(goal).to_contain_text(f"Name {MARKUP} pears")
    unfold_rest(page)
    expect(page.locator("#routines")).to_contain_text("07:00 UTC")
    expect(page.locator("#routines")).to_contain_text(
        "timezone = '<i>Mars</i>' is not a known zone"
    )
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    assert Axe().run(page).violations_count == 0

    page.locator("#goals").get_by_role("link").click()
    expect(page.locator(".headline h2").first).to_have_text("Goal: stopped")
    expect(page.locator("#goal")).to_contain_text(f"Missing: Name {MARKUP} pears")
    expect(page.locator(".rounds li")).to_contain_text(["Which fruit?", "Is the goal met?"])
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    assert Axe().run(page).violations_count == 0


def test_a_routines_reply_in_place_of_a_change_is_shown_as_plain_text(
    web_project: WebProject, page: Page
) -> None:
    chore = '[schedules.chore]\ncron = "0 0 29 2 *"\ntasks = "- Fix any new warnings"\n'
    web_project.commit({".waggle.toml": f'tests = ["true"]\nplaceholder_tests = true\n{chore}'})
    key = web_project.env["WAGGLE_OPERATOR_KEY"]
    subprocess.run(["ssh-keygen", "-q", "-p", "-P", PASSPHRASE, "-N", "", "-f", key], check=True)
    web_project.json("import", "--routine", "chore")
    reply = f"None. {MARKUP} `waggle land`"
    answer = shlex.quote(f"ANSWER: {reply}")
    assert web_project.waggle("work", "--agent", f"a=echo {answer}").status == 0
    assert web_project.json("status")["routines"][0]["last_reply"] == reply
    page.goto(web_project.start_web_ui())
    expect(page.locator("#routines q")).to_have_text(reply)
