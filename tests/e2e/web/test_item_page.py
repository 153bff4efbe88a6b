"""An item's page shows what is being decided, and a form is confirmed in plain words."""

from __future__ import annotations

import json
import re
import sys

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.race.workspace import wait_until
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result

from waggle.interfaces.web.diff_view import LINES_MAX

PHONE = {"width": 390, "height": 700}
TEST = ("--test", f"{sys.executable} -B -m unittest discover -s tests -t .")
PRICE_TEST = (
    "import unittest, price\nclass T(unittest.TestCase):\n"
    "    def test_price(self):\n        self.assertEqual(price.CENTS, {cents})\n"
)
SHOP = {
    "price.py": "CENTS = 500\n",
    "tests/__init__.py": "",
    "tests/test_price.py": PRICE_TEST.format(cents=500),
}


def write_editor(project: WebProject, files: dict[str, str], report: str = "Done.") -> str:
    script = f"for path, text in {files!r}.items():\n    open(path, 'w').write(text)\n"
    return project.write_agent("ann", f"{script}print({report!r})")


def open_item(project: WebProject, page: Page, kind: str) -> None:
    (item,) = [item for item in project.json("status")["attention"] if item["kind"] == kind]
    page.set_viewport_size(PHONE)
    page.goto(f"{project.start_web_ui()}item/{item['id']}")


def confirm_open_form(page: Page) -> None:
    form = page.locator(".popup[open] form")
    for field in form.get_by_label("Your passphrase").all():
        field.fill(PASSPHRASE)
    form.get_by_role("button").click()


def press_button(page: Page, label: str) -> None:
    page.locator(".item-actions summary", has_text=label).click()
    confirm_open_form(page)


def assert_readable(page: Page) -> None:
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    assert Axe().run(page).violations_count == 0


def test_a_review_shows_what_is_not_in_the_lines(web_project: WebProject, page: Page) -> None:
    web_project.write({"run.sh": "true\n"})
    (web_project.repo_root / "run.sh").chmod(0o755)
    (web_project.repo_root / "link").symlink_to("notes")
    web_project.commit({**SHOP, "notes": "a\nb\n", "dos": "a\n"})
    web_project.json("task", "add", "Tidy up", "--review")
    script = (
        "import os; os.chmod('run.sh', 0o644); os.remove('link')\n"
        "open('link', 'w').write('notes')\n"
        "open('notes', 'w').write('a\\nb'); open('dos', 'w').write('a\\r\\n'); open('new ', 'w')"
    )
    web_project.waggle("work", "--agent", web_project.write_agent("ann", script), *TEST)
    open_item(web_project, page, "review")
    shown = {
        "run.sh": "no longer executable",
        "link": "changed from symlink to file",
        "notes": "bNo newline at end of file",
        "dos": "a\\r",
        '"new "': "new empty file",
    }
    for name, text in shown.items():
        title = page.locator(".file-name code", has_text=name)
        expect(page.locator(".diff-file", has=title)).to_contain_text(text)
    assert_readable(page)


def test_a_review_shows_its_diff_and_says_what_is_cut(web_project: WebProject, page: Page) -> None:
    web_project.commit(SHOP)
    files = {
        "price.py": f"CENTS = 600  # <b id=injected>{'x' * 200}</b>\n",
        "tests/test_price.py": PRICE_TEST.format(cents=600),
        "catalog.py": "".join(f"ITEM_{n} = 1\n" for n in range(LINES_MAX + 7)),
        "assets.zip": "PK\3\4\0",
    }
    web_project.json("task", "add", "Raise the price", "--review")
    web_project.waggle("work", "--agent", write_editor(web_project, files), *TEST)
    open_item(web_project, page, "review")
    url = page.url

    expect(page.locator(".lines .gone", has_text="CENTS = 500")).to_be_visible()
    expect(page.locator(".lines .new", has_text="<b id=injected>")).to_be_visible()
    expect(page.locator(".file-name", has_text="test_price.py")).to_contain_text("edits a test")
    expect(page.locator(".item .is-cut")).to_contain_text("2 files are cut short or not shown")
    expect(page.locator(".item")).to_contain_text("Not shown: binary file")
    expect(page.locator(".item-actions summary").first).to_be_in_viewport()
    assert_readable(page)
    page.get_by_role("link", name="7 more changed lines").click()
    expect(page.locator(".lines .new", has_text=f"ITEM_{LINES_MAX + 6}")).to_be_visible()

    page.keyboard.press("j")
    page.keyboard.press("a")
    confirm_open_form(page)
    expect_action_result(page, "Approved ann's change for “Raise the price”")
    expect_action_result(page, "1 change is ready to land.")
    expect(page.locator(".notice.done")).not_to_contain_text("waggle")
    assert page.goto(url).status == 404
    expect(page.locator("h1")).to_have_text("This link matches no item")

    web_project.json("land")
    page.goto(f"{web_project.url}task/{web_project.json('choose')['task']}")
    expect(page.locator("#decision button")).to_have_text(["Reject"])
    expect(page.locator("main")).not_to_contain_text(re.compile(r"rank|Winner"))


def test_a_failed_task_shows_the_assertion_and_the_last_words(
    web_project: WebProject, page: Page
) -> None:
    web_project.commit(SHOP)
    agent = write_editor(web_project, {"price.py": "CENTS = 0\n"}, "The task names no price.")
    web_project.waggle("race", "Change the price", "--agent", agent, *TEST)
    open_item(web_project, page, "failed")
    expect(page.locator(".box")).to_contain_text(re.compile(r"test_price.*0 != 500", re.DOTALL))
    expect(page.locator("blockquote")).to_have_text("The task names no price.")
    assert_readable(page)
    press_button(page, "Give up")
    expect_action_result(page, "Gave up “Change the price”")


def test_a_candidate_that_fails_its_own_test_has_no_full_count(
    web_project: WebProject, page: Page
) -> None:
    web_project.commit(SHOP)
    files = {"price.py": "CENTS = 500\nTAX = 1\n", "tests/test_new.py": PRICE_TEST.format(cents=1)}
    web_project.waggle("race", "Add a tax", "--agent", write_editor(web_project, files), *TEST)
    page.goto(
        f"{web_project.start_web_ui()}task/{web_project.json('task', 'list')['tasks'][0]['id']}"
    )
    expect(page.locator(".scores .big")).to_have_text("1/2")
    expect(page.locator(".scores .failure")).to_contain_text("test_new")


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_a_deployment_shows_its_command_and_what_is_new(
    web_project: WebProject, page: Page
) -> None:
    run = ["env", "DEPLOY_TOKEN=hunter2hunter2", "true", "production"]
    web_project.write({".git/waggle/effects.toml": f"[deploy]\nrun = {json.dumps(run)}\n"})
    for number in range(6):
        web_project.git("commit", "-q", "--allow-empty", "-m", f"Write note {number}")
    web_project.json("ledger", "init")
    web_project.json("task", "add", "Deploy", "--assignee", "deploy")
    web_project.waggle("work")
    open_item(web_project, page, "effect")
    expect(page.locator(".box pre")).to_contain_text("true production")
    assert "hunter2" not in page.content()
    expect(page.locator(".box .row").first).to_contain_text("Write note 5")
    expect(page.get_by_text("Write note 0")).to_be_hidden()
    page.locator(".older > summary").click()
    expect(page.get_by_text("Write note 0")).to_be_visible()
    expect(page.locator(".item")).to_contain_text("No test run is recorded")
    press_button(page, "Deny")
    expect_action_result(page, "is denied")
    expect(page.locator("h1")).to_have_text("Your inbox is empty")
    page.locator("#denied").get_by_role("link", name="Deploy").click()
    page.get_by_role("link", name="Open the task's page").click()
    page.get_by_role("link", name="Reconsider").click()
    assert Axe().run(page).violations_count == 0
    press_button(page, "Approve after all")
    expect_action_result(page, "“Deploy” (request ")
    expect_action_result(page, "is approved")
    web_project.stop_web_ui()
    web_project.run_in_subprocess("work")

    web_project.commit(SHOP)
    web_project.json("task", "add", "Add a tax")
    web_project.waggle("work", "--agent", write_editor(web_project, {"tax.py": "X = 1\n"}), *TEST)
    web_project.json("land")
    web_project.json("task", "add", "Deploy again", "--assignee", "deploy")
    web_project.waggle("work")
    open_item(web_project, page, "effect")
    expect(page.locator(".box .row")).to_have_count(2)
    expect(page.locator(".box a.row")).to_contain_text("Add a tax")
    expect(page.locator(".item")).to_contain_text("The tests passed on this commit")
    assert_readable(page)


def test_a_race_is_continued_in_the_background(web_project: WebProject, page: Page) -> None:
    script = web_project.mark_script("started") + web_project.wait_script("go")
    agent = web_project.write_agent("ann", f"{script}\nopen('note.txt', 'w').write('x')")
    race = web_project.start("race", "Write a note", "--agent", agent, "--test", "true")
    wait_until(lambda: web_project.count_marks("started") == 1, "the agent has started")
    web_project.json("stop")
    race.finish()
    open_item(web_project, page, "stopped")
    press_button(page, "Continue the race")
    expect(page.locator(".notice.running")).to_be_visible()
    web_project.unblock("go")
    expect_action_result(page, "The race has ended.")
    assert [item["kind"] for item in web_project.json("status")["attention"]] == ["winner"]
