"""A person asks a question in the web UI, reads the answers, votes and chooses one."""

from __future__ import annotations

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.inbox import find_row, open_item, press_row_button, unfold_rest

MARKUP = "<b id=injected>bold</b>"


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_from_asking_to_voting_and_choosing(web_project: WebProject, page: Page) -> None:
    url = web_project.start_web_ui()
    page.goto(f"{url}tasks")
    page.locator("summary", has_text="Add a task").click()
    page.get_by_label("What should be done?").fill("Which database?")
    page.get_by_text("Options").click()
    page.get_by_label("Result").select_option("An answer")
    page.get_by_label("Attempts to compare").fill("3")
    page.get_by_role("button", name="Add task").click()
    expect(page.locator(".notice.done")).to_be_visible()
    (task,) = web_project.json("task", "list")["tasks"]
    assert (task["answer"], task["attempts"]) == (True, 3)

    for author, text in (("anke", "SQLite"), ("boris", "SQLite"), ("cyril", f"Redis {MARKUP}")):
        web_project.json("publish", task["id"], "--text", text, "--as", author)
    page.goto(url)
    unfold_rest(page)
    page.locator("#answers").get_by_role("link").click()
    expect(page.locator(".reply .pill")).to_have_text(["leading", "dissenting"])
    page.get_by_role("link", name="Hide names").click()
    expect(page.get_by_role("link", name="Show names")).to_be_visible()
    redis = page.locator(".reply", has_text="Redis")
    for card in (redis, page.locator(".reply", has_text="SQLite")):
        candidate = card.locator("h2 code").inner_text()
        card.get_by_label("Reason for your vote").fill(f"too small {MARKUP}")
        card.get_by_role("button", name="Vote against").click()
        expect_action_result(page, f"score of 0 out of 100 for candidate {candidate}")
    assert not any(word in page.content() for word in ("anke", "cyril", "leading", "too small"))

    page.goto(url)
    expect(page.locator("#inbox")).to_contain_text("every answer was voted down")
    unfold_rest(page)
    page.locator("#answers").get_by_role("link").click()
    expect(redis).to_contain_text(f"too small {MARKUP}")
    redis.get_by_text("Choose …").click()
    redis.locator("details[open]").get_by_label("Your passphrase").fill(PASSPHRASE)
    redis.get_by_role("button", name="Choose", exact=True).click()
    expect_action_result(page, "Approved cyril's answer")
    expect(page.locator(".reply .pill")).to_have_text(["chosen", "dissenting"])
    expect(page.locator(".reply").first).to_contain_text(f"Redis {MARKUP}")
    expect(page.locator("#injected")).to_have_count(0)
    assert not any(word in page.inner_text("main").lower() for word in ("apply", "tests"))
    assert Axe().run(page).violations_count == 0

    page.goto(url)
    expect(page.locator("h1")).to_have_text("Your inbox is empty")
    expect(page.locator("#answers")).to_contain_text(f"Redis {MARKUP}")


def test_the_approval_of_an_effect_shows_its_whole_answer(
    web_project: WebProject, page: Page
) -> None:
    (web_project.repo_root / ".git/waggle/effects.toml").write_text('[mail]\nrun = ["true"]\n')
    question = web_project.json("task", "add", "Draft it", "--answer")["task"]["id"]
    web_project.json("task", "add", "Send it", "--depends", question, "--assignee", "mail")
    text = f"{MARKUP}\u202e\n" + "Come at seven.\n" * 60 + "x" * 300
    web_project.json("publish", question, "--text", text)
    web_project.json("task", "done", question)
    assert web_project.waggle("work").status == 0
    page.set_viewport_size({"width": 390, "height": 800})
    page.goto(web_project.start_web_ui())
    expect(page.locator("#inbox form")).to_have_count(0)  # the row does not show the text
    open_item(page, "Send it")
    shown = page.locator(".covered pre")
    assert shown.text_content() == text.replace("\u202e", r"\u202e") + "\n"
    assert shown.evaluate("e => e.scrollHeight <= e.clientHeight && e.scrollWidth <= e.clientWidth")
    page.locator("summary[data-key=a]").click()
    page.locator(".popup[open]").get_by_label("Your passphrase").fill(PASSPHRASE)
    page.locator(".popup[open]").get_by_role("button").click()
    expect_action_result(page, "is approved")


def test_the_approval_of_an_effect_shows_what_it_would_lose(
    web_project: WebProject, page: Page
) -> None:
    offer = '[mail]\nrun = ["true"]\napprove = false\n'
    (web_project.repo_root / ".git/waggle/effects.toml").write_text(offer)
    question = web_project.json("task", "add", "Write a quiz", "--answer")["task"]["id"]
    web_project.json("task", "add", "Send it", "--depends", question, "--assignee", "mail")
    quiz = f"{MARKUP}\nANSWER: Paris\n\nWho makes honey?\nANSWER: bees"
    web_project.json("publish", question, "--text", quiz)
    web_project.json("task", "done", question)
    assert web_project.waggle("work").status == 0
    page.goto(web_project.start_web_ui())
    open_item(page, "Send it")
    expect(page.locator(".covered pre")).to_have_text([quiz, "bees"])
    expect(page.locator("main")).to_contain_text("several ANSWER: lines")


def test_an_answer_to_a_coding_task_is_accepted_from_the_inbox(
    web_project: WebProject, page: Page
) -> None:
    web_project.waggle("race", "Fix it", f"--agent=ann=echo 'ANSWER: {MARKUP}'", "--test=true")
    page.goto(web_project.start_web_ui())
    expect(page.locator("#inbox .entry-line")).to_contain_text(f"changing any files: {MARKUP}")
    expect(page.locator(".question")).to_have_text(MARKUP)
    expect(page.locator("summary", has_text="Insist on a change")).to_have_count(1)
    assert Axe().run(page).violations_count == 0
    press_row_button(find_row(page, "Fix it"), "Accept the answer")
    expect_action_result(page, "Fix it")
    expect(page.locator(".question")).to_have_count(0)
