"""The inbox after a night's work: its length, its count, its keys and its workers."""

from __future__ import annotations

import re

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.queue.queue_scenario import run_queue
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.inbox import find_row, unfold_rest
from tests.support.web.tables import decide_table, list_tickets

SCREEN_PX = 760
ROUTINE = '[schedules.brief]\ncron = "0 0 29 2 *"\ntasks = "[answer] Write the brief"\n'


def assert_is_accessible(page: Page) -> None:
    for width in (1280, 390):
        page.set_viewport_size({"width": width, "height": SCREEN_PX})
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            violations = Axe().run(page).response["violations"]
            assert [(item["id"], item["nodes"][0]["html"]) for item in violations] == []
        assert page.evaluate("document.documentElement.scrollWidth") <= width


def test_eight_items_fit_on_two_screens_of_a_phone(web_project: WebProject, page: Page) -> None:
    run_queue(web_project)  # two reviews, a question, and changes to land
    settings = (web_project.repo_root / ".waggle.toml").read_text()
    web_project.commit({".waggle.toml": settings + ROUTINE})
    question = web_project.json("task", "add", "Which day?", "--answer")["task"]["id"]
    web_project.waggle("race", "--task", question, "--agent", "ant=echo Thursday")
    planner = "p=echo '- [answer] Which?'"
    web_project.json("plan", "Name a fruit", "--agent", planner, "--rounds", "1", "--yes")
    decide_table(web_project, list_tickets(3))
    for name in ("deploy", "mail"):
        web_project.json("ask", name, "--key", f"{name}-1")
    for entity in ("ferry", "bridge", "a very long name " * 10):
        web_project.add_conflicting_facts(entity.strip(), "cars", ant="20", bee="12")
    page.set_viewport_size({"width": 390, "height": SCREEN_PX})
    page.goto(web_project.start_web_ui())

    expect(page.locator("#inbox > li")).to_have_count(8)
    expect(page.locator("h1")).to_have_text("8 things need you")
    expect(page.get_by_role("link", name="Inbox")).to_have_text("Inbox 8")
    expect(page).to_have_title(re.compile(r"^\(8\) Inbox"))
    assert page.evaluate("document.documentElement.scrollHeight") <= 2 * SCREEN_PX
    expect(page.locator("main").get_by_role("button")).to_have_count(0)

    position = page.locator("#inbox").bounding_box()
    web_project.add_conflicting_facts("tunnel", "cars", ant="20", bee="12")
    expect(page.locator("header").get_by_role("link", name="New activity")).to_be_visible()
    expect(page.locator("h1")).to_have_text("9 things need you")
    expect(page.get_by_role("link", name="Update the list")).to_be_visible()
    expect(page).to_have_title(re.compile(r"^\(9\) Inbox"))
    assert page.locator("#inbox").bounding_box() == position

    page.keyboard.press("j")
    page.get_by_text("Approve several changes").click()
    unfold_rest(page)
    for part in ("#answers", "#goals", "#routines", "#tables", "#finished"):
        expect(page.locator(part)).to_be_visible()
    assert_is_accessible(page)


def test_keys_decide_only_the_current_row(web_project: WebProject, page: Page) -> None:
    for name in ("deploy", "mail"):
        web_project.json("ask", name, "--key", f"{name}-1")
    page.goto(web_project.start_web_ui())
    first, second = page.locator("#inbox .entry-title").all_inner_texts()
    page.keyboard.press("a")  # no row is current yet
    expect(page.locator("details[open]")).to_have_count(0)
    for key in ("j", "a", "Escape", "j", "r"):
        page.keyboard.press(key)
    field = find_row(page, second).locator(".popup[open]").get_by_label("Your passphrase")
    expect(field).to_be_focused()
    page.keyboard.type(f"{PASSPHRASE}\n")
    expect_action_result(page, "is denied")
    expect(page.locator("#inbox .entry-title")).to_have_text([first])
    page.wait_for_load_state()
    for key in "jd":
        page.keyboard.press(key)
    expect(page).to_have_url(re.compile("/item/"))


def test_approving_several_does_not_undo_a_rejection(web_project: WebProject, page: Page) -> None:
    script = "import os; open(os.environ['WAGGLE_PROMPT'].split()[1], 'w')"
    for name in ("ant.txt", "bee.txt"):
        web_project.json("task", "add", f"write {name}", "--review")
    writer = web_project.write_agent("writer", script)
    web_project.waggle("work", "--agent", writer, "--test", "true")
    page.goto(web_project.start_web_ui())
    kept, rejected = web_project.json("status")["attention"]
    reject = {"results": rejected["subject"], "reason": "no", "passphrase": PASSPHRASE}
    assert web_project.submit_form("reject", **reject).startswith("done")

    page.get_by_text("Approve several changes").click()
    page.get_by_label("Select all").check()
    page.locator("#approve").get_by_label("Your passphrase").fill(PASSPHRASE)
    page.get_by_role("button", name="Approve selected").click()
    expect(page.locator(".notice.failed")).to_contain_text("has changed since the page showed it")
    assert [item["id"] for item in web_project.json("status")["attention"]] == [kept["id"]]


def test_the_header_is_green_only_while_a_worker_is_alive(
    web_project: WebProject, page: Page
) -> None:
    url = web_project.start_web_ui()
    page.goto(url)
    expect(page.locator("#live[data-connected]:not(.on)")).to_have_text("no worker here")
    agent = web_project.write_agent("ann", web_project.wait_script("go"))
    worker = web_project.start("work", "--agent", agent, "--test", "true", "--until", "stopped")
    expect(page.locator("#live.on")).to_have_text("1 worker alive")
    page.goto(f"{url}agents")
    expect(page.locator("#workers .pill")).to_have_text(["alive"])

    worker.process.kill()
    worker.process.wait()
    web_project.json("task", "add", "Polish the lantern")
    expect(page.locator("#live.lost")).to_have_text("worker ended")
    page.reload()
    expect(page.locator("#workers .pill")).to_have_text(["lost"])
    expect(page.locator("#devices")).not_to_contain_text(re.compile("worker-|waggle-"))
