"""A person follows and steers a goal on its page, and the overview shows how routines stand."""

from __future__ import annotations

import re
import shlex
import subprocess

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.inbox import find_row, open_item, press_sheet_button, unfold_rest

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
GOAL_AGENT = """
import os
prompt = os.environ["WAGGLE_PROMPT"]
if "Is the goal met?" in prompt:
    print("ANSWER: yes\\n\\nFOLLOW-UP: Add a label")
else:
    open("label.txt" if "Add a label" in prompt else "form.txt", "w").write("done")
"""


def assert_goal_state(project: WebProject, question: str, expected: str) -> None:
    """Check that every view of the goal that `question` checks has the same word for its state."""
    row = rf"^{question[:8]} .*\(goal: (\w+)\)"
    views = {
        "status": (r"(?:^goal +|Work on it was )(\w+) in round", project.waggle("status").out),
        "task list": (row, project.waggle("task", "list", "--all").out),
        "task show": (row, project.waggle("task", "show", question).out),
        "overview": (r'(?s)id="goals".*?class="aside">(\w+)<', project.get().text.lower()),
        "page": (r'id="goal">.*?<b.*?>(\w+)<', project.get(f"task/{question}").text.lower()),
    }
    shown = {view: re.findall(*search, re.MULTILINE) for view, search in views.items()}
    assert shown == {view: [expected] for view in views}


def edit_pause_and_continue(web_project: WebProject, page: Page, question: str) -> None:
    """Steer the goal that `question` checks from its open `page`, which at first is out of date."""
    expect(page.locator(".next-step")).to_contain_text("Next: 1 task, then an agent's check")
    web_project.json("task", "edit", question, "--prompt", "Name two red fruits")
    press_sheet_button(page, "Pause")
    expect(page.locator(".notice.failed")).to_contain_text("this goal has changed")
    page.get_by_text("Edit, close or give up").click()
    expect(page.get_by_label("What should be achieved?")).to_have_value("Name two red fruits")
    press_sheet_button(page, "Edit the goal", "Name two fruits")
    expect_action_result(page, "Name two fruits")
    press_sheet_button(page, "Pause")
    expect(page.locator(".next-step h2").first).to_have_text("The goal is paused")
    expect_action_result(page, "Paused the goal “Name two fruits”")
    assert_goal_state(web_project, question, "paused")
    web_project.submit_form("pause", passphrase=PASSPHRASE)
    press_sheet_button(page, "Continue")
    expect_action_result(page, "The goal “Name two fruits” is no longer paused")
    expect(page.locator("#goal")).to_contain_text("Waiting")
    expect(page.locator(".next-step")).to_contain_text("Work is paused")
    press_sheet_button(page, "Resume")


def close_goal(web_project: WebProject, page: Page, question: str) -> None:
    """Close the goal on its open `page`, which at first does not name a task that depends on it."""
    dependent = web_project.json("task", "add", "Announce it", "--depends", question)["task"]["id"]
    page.get_by_text("Edit, close or give up").click()
    press_sheet_button(page, "Close the goal")
    expect(page.locator(".notice.failed")).to_contain_text("has changed since the page showed it")
    page.get_by_text("Edit, close or give up").click()
    expect(page.locator("#other-actions")).to_contain_text("“Announce it” will stop waiting")
    press_sheet_button(page, "Close the goal")
    expect_action_result(page, "Closed the goal")
    web_project.submit_form("pause", passphrase=PASSPHRASE)
    saved = web_project.waggle("task", "edit", dependent, "--priority", "1").out
    assert "The task is ready for an agent. Work is paused" in saved


def test_a_stopped_goal_says_what_is_missing_and_a_routine_when_it_runs(
    web_project: WebProject, page: Page
) -> None:
    web_project.commit({".waggle.toml": SETTINGS})
    planner = "p=echo '- [answer] Which fruit?'"
    web_project.json("plan", "Name two fruits", "--agent", planner, "--rounds", "1", "--yes")
    url = web_project.start_web_ui()
    question = web_project.json("status")["goals"][0]["task"]
    assert_goal_state(web_project, question, "waiting")  # no worker is running
    page.goto(f"{url}task/{question}")
    edit_pause_and_continue(web_project, page, question)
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

    open_item(page, "Name two fruits")
    expect(page.locator(".next-step")).to_contain_text(f"Missing: Name {MARKUP} pears")
    expect(page.locator(".round > *")).to_contain_text(["Which fruit?", "Not met."])
    assert "--" not in page.inner_text("main")
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    assert Axe().run(page).violations_count == 0
    expect(page.locator(".vote")).to_have_count(0)
    page.get_by_role("link", name=re.compile(r"a.s check")).click()
    expect(page.locator(".vote")).to_have_count(1)
    page.get_by_role("link", name="The goal").click()
    press_sheet_button(page, "Another round")
    expect_action_result(page, "up to 2 rounds")
    page.get_by_text("Edit, close or give up").click()
    press_sheet_button(page, "Give up")
    expect(page.locator("#goal")).to_contain_text("Dropped")
    assert web_project.json("status")["goals"] == []
    page.get_by_text("Reopen", exact=True).click()
    press_sheet_button(page, "Reopen the goal")
    expect(page.locator("#goal")).to_contain_text("round 1 of at most 2")
    close_goal(web_project, page, question)


def test_a_goal_is_not_met_while_its_test_fails_and_then_leads_to_the_queue(
    web_project: WebProject, page: Page
) -> None:
    check = "test -f label.txt || { echo the label is missing; exit 1; }\n"
    settings = 'tests = ["true"]\nplaceholder_tests = true\n'
    web_project.commit({".waggle.toml": settings, "check.sh": check})
    terms = ("--rounds", "1", "--goal-test", "sh check.sh", "--yes")
    web_project.json("plan", "Take returns", "--agent", "p=echo '- Add a form'", *terms)
    agent = web_project.write_agent("ann", GOAL_AGENT)
    reviewer = "bob=" + shlex.join(["echo", "VOTE 1: UP\nAPPROVE"])
    work = ("work", "--agent", f"ann={agent}", "--reviewer", reviewer)
    web_project.waggle(*work)
    page.goto(web_project.start_web_ui())
    open_item(page, "Take returns")
    expect(page.locator("#goal-test .pill")).to_have_text("Failed after round 1")
    expect(page.locator("#goal-test > pre")).to_have_text("the label is missing")
    expect(page.locator(".outcome")).to_contain_text("Not met. The answer was yes")
    press_sheet_button(page, "Another round")
    expect_action_result(page, "up to 2 rounds")

    assert web_project.waggle(*work).status == 0
    page.reload()
    expect(page.locator("#goal")).to_have_text("Met · in round 2 · 2 of 2 tasks done")
    expect(page.locator("#goal-test .pill")).to_have_text("Passes")
    expect(page.locator(".next-step h2")).to_have_text(
        "2 changes for this goal have not landed yet"
    )
    assert Axe().run(page).violations_count == 0
    page.get_by_role("link", name="Read and land").click()
    expect(page).to_have_url(re.compile(r"/next$"))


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
