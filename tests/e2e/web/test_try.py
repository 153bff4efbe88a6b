"""Trying candidates in a real browser, from the command line and from the web UI."""

from __future__ import annotations

import signal

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect
from tests.support.web.application import publish_candidates, wait_for_url
from tests.support.web.fixtures import WebProject, expect_action_result

CHANGES = {"zebulon": {"name.txt": "red"}, "quentin": {"name.txt": "blue"}}


def test_candidates_have_their_own_pages_cookies_and_services(
    web_project: WebProject, chromium: Browser
) -> None:
    publish_candidates(web_project, CHANGES)
    command = web_project.start("try", *CHANGES)
    red, blue = (wait_for_url(command, agent) for agent in CHANGES)
    with chromium.new_context() as browser:
        tab = browser.new_page()
        for url, text in (
            (red, "red, visit 1, cookie None"),
            (blue, "blue, visit 1, cookie None"),
            (red, "red, visit 2, cookie seen=red"),
        ):
            tab.goto(url)
            assert tab.inner_text("body") == text
        command.process.send_signal(signal.SIGINT)
        outcome = command.finish()
    assert (outcome.status, outcome.err) == (0, "")


def test_the_try_button_shows_links_without_names_until_it_is_stopped(
    web_project: WebProject, page: Page, chromium: Browser
) -> None:
    task = publish_candidates(web_project, CHANGES)
    page.goto(f"{web_project.start_web_ui()}task/{task}?names=no")
    page.get_by_role("button", name="Try A and B").click()
    links = page.locator(".trial a")
    expect(links).to_have_count(2)
    expect(page.locator(".trial b")).to_have_text(["A", "B"])
    expect(page.locator(".trial")).to_contain_text("outside the sandbox")
    assert not any(agent in page.content() for agent in CHANGES)
    assert Axe().run(page).violations_count == 0
    with chromium.new_context() as browser:
        tab = browser.new_page()
        tab.goto(links.first.inner_text())
        expect(tab.locator("body")).to_contain_text("visit 1")

    page.get_by_role("button", name="Stop").click()
    expect_action_result(page, "Stopped the applications")
    assert not any(agent in page.content() for agent in CHANGES)
    assert list(web_project.worktrees.iterdir()) == []

    page.get_by_role("button", name="Try A and B").click()
    expect(links).to_have_count(2)
    assert web_project.stop_web_ui() == 0
    assert list(web_project.worktrees.iterdir()) == []


def test_there_is_no_try_button_without_a_table(web_project: WebProject) -> None:
    task = publish_candidates(web_project, CHANGES, settings="")
    web_project.start_web_ui()
    response = web_project.get(f"task/{task}")
    assert response.status == 200
    assert "/do/try" not in response.text
