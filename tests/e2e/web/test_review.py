"""The overview in a real browser: verdicts, one approval for several, a question, one landing."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect
from tests.support.queue.queue_scenario import run_queue
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.inbox import find_row, press_row_button
from tests.support.web.sheets import confirm_sheet


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_the_queue_is_reviewed_answered_and_landed(web_project: WebProject, page: Page) -> None:
    tasks = run_queue(web_project)
    link = web_project.start_web_ui()
    page.goto(f"{link}next")
    expect(page.locator(".tests-state")).to_contain_text("test_old_bug")
    expect(page.locator("main")).not_to_contain_text("All tests pass")
    expect(page.locator(".change", has_text="add a banner")).to_have_count(0)
    expect(page.locator(".elsewhere")).to_contain_text("will not land until you have reviewed")
    expect(page.locator(".change", has_text="export as CSV")).to_contain_text("no code change")
    page.goto(f"{link}task/{tasks['greet with hi']}")
    expect(page.locator(".verdicts .diff .gone").last).to_contain_text("'hello'")

    page.goto(link)
    expect(find_row(page, "greet with hi")).to_contain_text("In review · blocks 1 task")
    expect(page.locator("#to-land")).to_contain_text("No new test failures")
    question = find_row(page, "price the order")
    expect(question.locator(".cause")).to_contain_text(re.compile("<b>EUR</b> or .* END"))
    press_row_button(question, "Reply", "EUR")
    expect_action_result(page, "Replied to 1 request")
    expect(question).to_have_count(0)

    form = page.locator("#approve")
    page.get_by_text("Approve several changes").click()
    form.get_by_label("Your passphrase").fill(PASSPHRASE)
    form.get_by_role("button", name="Approve selected").click()
    expect(page.locator("main")).to_contain_text("No candidate is selected")
    page.goto(link)
    for key in "jx":
        page.keyboard.press(key)
    expect(page.locator("#inbox :checked")).to_have_count(1)
    form.get_by_label("Select all").check()
    form.get_by_label("Your passphrase").fill(PASSPHRASE)
    form.get_by_role("button", name="Approve selected").click()
    expect_action_result(page, "unblocked 1 dependent task")

    page.get_by_role("link", name="6 changes for main").click()
    greeting = page.locator(".change", has=page.get_by_role("link", name="greet with hi"))
    expect(greeting).to_contain_text("by a person")
    confirm_sheet(page.locator(".landing-bar"), "Land on main")
    expect_action_result(page, "Landed 6 changes")
    assert "ciao" in web_project.git("show", "main:farewell.py")
    assert "welcome" in web_project.git("show", "main:banner.py")
