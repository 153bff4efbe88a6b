"""The overview shows how goals and routines stand."""

from __future__ import annotations

import shlex

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import WebProject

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


def test_a_stopped_goal_says_what_is_missing_and_a_routine_when_it_runs(
    web_project: WebProject, page: Page
) -> None:
    web_project.commit({".waggle.toml": SETTINGS})
    planner = "p=echo '- [answer] Which fruit?'"
    web_project.json("plan", "Name two fruits", "--agent", planner, "--rounds", "1", "--yes")
    answer = shlex.quote(f"ANSWER: no\nFOLLOW-UP: Name {MARKUP} pears")
    assert web_project.waggle("work", "--agent", f"a=echo {answer}").status == 10
    page.set_viewport_size({"width": 390, "height": 800})
    page.goto(web_project.start_web_ui())
    expect(page.get_by_role("heading", level=1)).to_contain_text("2 problems need attention")
    expect(page.locator("#goals")).to_contain_text("no round is left; the answer is no")
    expect(page.locator("#goals")).to_contain_text(f"Missing: Name {MARKUP} pears")
    expect(page.locator("#routines")).to_contain_text("07:00 UTC")
    expect(page.locator("#routines")).to_contain_text(
        "timezone = '<i>Mars</i>' is not a known zone"
    )
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    assert Axe().run(page).violations_count == 0

    page.locator("#goals").get_by_role("link").click()
    expect(page.locator(".headline h2").first).to_have_text("The goal has stopped")
    expect(page.locator("#goal")).to_contain_text(f"Missing: Name {MARKUP} pears")
    expect(page.locator(".rounds li")).to_contain_text(["Which fruit?", "Is the goal met?"])
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    assert Axe().run(page).violations_count == 0
