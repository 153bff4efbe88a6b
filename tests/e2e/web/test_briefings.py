"""The web UI leads with the riskiest change, and shows what agents wrote only as text."""

from __future__ import annotations

import re
from html import escape

import pytest
from axe_playwright_python.sync_playwright import Axe
from msgspec.structs import replace
from playwright.sync_api import Page, expect
from tests.conftest import ANN
from tests.support.queue.queue_scenario import TEST
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.sheets import confirm_sheet

from waggle.agents.records.runs import RunPhase
from waggle.agents.reviews.reviewer import ReviewerVote, record_review
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.votes.candidates import Candidate
from waggle.workqueue.scheduling import status_cache

OLD_TESTS = "import unittest\nclass T(unittest.TestCase):\n" + "".join(
    f"    def test_{n}(self): pass\n" for n in range(250)
)
AUTHOR = """
import os
name = os.environ["WAGGLE_PROMPT"].split()[2]
open(f"{name}.py", "w").write("RATE = 2\\n")
open(f"tests/test_{name}.py", "w").write(
    f"import unittest, {name}\\nclass T(unittest.TestCase):\\n"
    f"    def test_is_doubled(self): self.assertEqual({name}.RATE, 2)\\n"
)
print(f"The {name} is doubled.\\n\\nI left the rounding alone.")
"""
REVIEWER = """
import sys
if "a/tax.py" in sys.stdin.read():
    print("It works.\\nRISK: high\\nCHECK: Old invoices change too.\\nAPPROVE")
else:
    print("It works.\\nRISK: low\\nAPPROVE")
"""
MARKUP = {
    name: f"<img src=x onerror=alert(1)> **{name}** {{{{ 7*7 }}}}"
    for name in ("report", "reason", "check", "author follow-up", "reviewer follow-up")
}


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_the_riskiest_change_is_rejected_and_the_rest_lands(
    web_project: WebProject, page: Page
) -> None:
    names = ("fee", "tax", "tip")
    modules = {f"{name}.py": "RATE = 1\n" for name in names}
    web_project.commit({**modules, "tests/__init__.py": "", "tests/test_old.py": OLD_TESTS})
    for name in names:
        web_project.json("task", "add", f"Double the {name}")
    author = web_project.write_agent("author", AUTHOR)
    critic = web_project.write_agent("critic", REVIEWER)
    web_project.waggle("work", "--agent", author, "--reviewer", critic, "--test", TEST)
    link = web_project.start_web_ui()
    main, first = page.locator("main"), page.locator(".change").first
    page.goto(link)
    expect(page.locator("#to-land")).to_contain_text("on them together · 1 with high risk")
    page.get_by_role("link", name="3 changes for main").click()
    expect(first).to_contain_text(
        re.compile(r"Double the tax\s+high risk.*check: Old inv", re.DOTALL)
    )
    assert_failing_branch_is_not_ready(web_project)

    candidate = first.get_attribute("data-read")
    first.get_by_role("link", name="Double the tax").click()
    expect(page.locator(".briefing")).to_contain_text("I left the rounding alone.")
    assert main.inner_text().count("T.test_is_doubled") == 1
    ran = re.findall(r"(\d+)/\d+ passed", web_project.waggle("show", candidate).out)[0]
    expect(page.locator(".scores .big")).to_have_text(f"{ran}/{ran}")
    expect(page.locator(".scores")).to_contain_text("too many tests to draw")
    assert Axe().run(page).violations_count == 0
    decision = page.locator("#decision")
    decision.get_by_label("Your passphrase").fill(PASSPHRASE)
    decision.get_by_role("button", name="Reject").click()
    expect(decision.get_by_label("Reason")).to_be_focused()
    decision.get_by_label("Reason").fill("Old invoices must not change.")
    decision.get_by_role("button", name="Reject").click()
    expect_action_result(page, "Rejected")

    page.get_by_role("link", name="Queue", exact=True).click()
    expect(page.locator(".change")).to_have_count(2)
    confirm_sheet(page.locator(".landing-bar"), "Land on main")
    expect_action_result(page, "Landed 2 changes")
    assert [name for name in names if "2" in web_project.git("show", f"main:{name}.py")] == [
        "fee",
        "tip",
    ]


def assert_failing_branch_is_not_ready(project: WebProject) -> None:
    """Load the overview with the status that a worker caches while it bisects."""
    with project.space() as space:
        status = status_cache.load_status(space.store_dir)
        assert status is not None
        status_cache.save_status(space.store_dir, replace(status, tested=False, tests_fail=True))
        html = project.get().text
        status_cache.save_status(space.store_dir, status)
    assert "Tests fail on the merge queue" in html
    assert "Ready to land" not in html


@pytest.fixture
def task(web_project: WebProject) -> str:
    """Return a task whose candidate has markup in everything that agents wrote about it."""
    task_id: str = web_project.json("task", "add", "Name the bee")["task"]["id"]
    candidate = Candidate(
        task=task_id,
        text="Maya",
        result="0" * 40,
        size=4,
        report=MARKUP["report"],
        follow_ups=(MARKUP["author follow-up"],),
    )
    vote = ReviewerVote(
        rejects=False,
        by=Agent(name="critic"),
        risk="high",
        reason=MARKUP["reason"],
        check=MARKUP["check"],
        follow_ups=(MARKUP["reviewer follow-up"],),
    )
    with web_project.space() as space:
        record_review(space, space.append(Draft(body=candidate), ANN).id, vote)
    web_project.start_web_ui()
    return task_id


def test_what_agents_wrote_stays_text_and_is_hidden_in_blind_mode(
    web_project: WebProject, task: str, page: Page
) -> None:
    page.goto(f"{web_project.url}task/{task}")
    shown = page.locator("main").inner_text()
    assert {name: shown.count(text) for name, text in MARKUP.items()} == dict.fromkeys(MARKUP, 1)
    assert escape(MARKUP["check"]) in web_project.get().text
    blind = web_project.get(f"task/{task}?names=no").text
    assert [text for text in ("Maya", "onerror", "high risk", "critic") if text in blind] == [
        "Maya"
    ]


def test_a_follow_up_becomes_one_task_however_often_it_is_clicked(
    web_project: WebProject, task: str, page: Page
) -> None:
    tabs = (page, page.context.new_page())
    for tab in tabs:
        tab.goto(f"{web_project.url}task/{task}")
    assert len(web_project.json("task", "list")["tasks"]) == 1
    for tab in tabs:
        tab.get_by_role("button", name="Add as a task").first.click()
        expect(tab.get_by_role("link", name="Added as task")).to_have_count(1)
    titles = [row["title"] for row in web_project.json("task", "list")["tasks"]]
    assert sorted(titles) == [MARKUP["author follow-up"], "Name the bee"]


def test_a_change_that_waits_for_judging_is_not_ready(web_project: WebProject) -> None:
    task = web_project.json("task", "add", "Name the bee")["task"]["id"]
    with web_project.space() as space:
        space.append(Draft(body=RunPhase(task=task, slot=1, phase="tests", waits=True)), ANN)
    web_project.start_web_ui()
    assert "In progress <span>1</span>" in web_project.get("tasks").text
    assert ">unjudged<" in web_project.get().text
