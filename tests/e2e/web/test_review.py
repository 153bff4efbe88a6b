"""The overview in a real browser: verdicts, one approval for several, a question, one landing."""

from __future__ import annotations

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.queue.queue_scenario import run_queue
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_the_queue_is_reviewed_answered_and_landed(web_project: WebProject, page: Page) -> None:
    tasks = run_queue(web_project)
    link = web_project.start_web_ui()
    page.goto(f"{link}next")
    expect(page.locator(".land").first).to_contain_text("test_old_bug")
    expect(page.locator("main")).not_to_contain_text("All tests pass")
    page.goto(f"{link}task/{tasks['greet with hi']}")
    expect(page.locator(".verdicts .diff .gone").last).to_contain_text("'hello'")

    page.goto(link)
    greeting = page.locator("#review .change", has_text="greet with hi")
    expect(greeting).to_contain_text("needs review")
    expect(greeting.locator(".diff .new").last).to_contain_text("<i>hi</i>")
    expect(page.locator("#held")).to_contain_text("waiting for greet with hi")
    expect(page.locator("#to-land .change", has_text="export as CSV")).to_contain_text(
        "no code change"
    )
    expect(page.locator(".question")).to_contain_text("<b>EUR</b> or")
    assert Axe().run(page).violations_count == 0

    page.get_by_label("Your reply").fill("EUR")
    page.get_by_role("button", name="Reply").click()
    expect_action_result(page, "Replied to 1 request")
    expect(page.locator(".question")).to_have_count(0)

    form = page.locator("#approve")
    form.get_by_label("Your passphrase").fill(PASSPHRASE)
    form.get_by_role("button", name="Approve selected").click()
    expect(page.locator("main")).to_contain_text("no candidate is selected")
    page.goto(link)
    form.get_by_label("Select all").check()
    form.get_by_label("Your passphrase").fill(PASSPHRASE)
    form.get_by_role("button", name="Approve selected").click()
    expect_action_result(page, "unblocked 1 dependent task")
    expect(page.get_by_role("heading", level=1)).to_contain_text("6 changes are")
    expect(page.locator(".change", has_text="greet with hi")).to_contain_text("by a person")

    page.get_by_role("button", name="Land on main").click()
    expect_action_result(page, "main moved")
    assert "ciao" in web_project.git("show", "main:farewell.py")
    assert "welcome" in web_project.git("show", "main:banner.py")
