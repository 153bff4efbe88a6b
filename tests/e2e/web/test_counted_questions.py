"""Questions with a lead, a check or a schema, and chains of `decide`, in the web UI."""

from __future__ import annotations

import subprocess
import sys

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import WebProject
from tests.support.web.inbox import unfold_rest

from waggle.core.state.claims import FENCE_NAME
from waggle.core.votes.question_records import COUNTER_NAME

CHECK = "grep -qv 41 # <b id=injected>"
CHAIN = """
import asyncio, waggle

def agree(prompt, sample):
    is_close_call = "sum 1" in prompt and "sum 2" not in prompt and sample in (1, 3)
    return "8" if is_close_call else "7"

def differ(prompt, sample):
    return str(sample)

async def main():
    async with waggle.open(".") as space:
        after = []
        for n in range(3):
            after = [await space.decide(f"sum {n}", agents=agree, after=after)]
        try:
            await space.decide("contested", agents=differ, after=after, attempts=2)
        except waggle.OpenQuestionError:
            pass

asyncio.run(main())
"""


def test_the_released_fields_of_the_form_decide_the_question(
    web_project: WebProject, page: Page
) -> None:
    web_project.write({"schema.json": '{"type": "integer"}'})
    url = web_project.start_web_ui()
    fields = {"title": "Which number?", "answer": "true", "check": CHECK, "lead": "2"}
    notice = web_project.submit_form("task add", **fields, schema="schema.json")
    assert "The schema is invalid" in notice  # the file is not read
    notice = web_project.submit_form("task add", **fields, schema='{"type": "integer"}')
    assert notice.startswith("done")
    (task,) = web_project.json("task", "list")["tasks"]
    assert (task["lead"], task["attempts"], task["check"]) == (2, 8, CHECK)

    replies = ("ANSWER: 42\n\nI counted.", "ANSWER: 41", "ANSWER: many", "ANSWER: 42\n\nI looked.")
    arguments = []
    for name, reply in zip(("ann", "ben", "cem", "dora"), replies, strict=True):
        wait = web_project.wait_script("first round") if name == "ann" else ""
        script = f"{wait}print({reply!r})\n"
        arguments += ["--agent", web_project.write_agent(name, script)]
    race = web_project.start("race", "--task", task["id"], *arguments)
    race.ensure_event("started", "ann")
    page.goto(f"{url}race/{task['id']}")
    expect(page.locator(".lanes tbody tr")).to_have_count(2)
    web_project.unblock("first round")
    assert race.finish().status == 0
    expect(page.locator(".lanes tbody .state")).to_have_text(["done"] * 4)

    page.goto(f"{url}task/{task['id']}")
    cells = page.locator(".count tbody").locator("th, td")
    expect(cells).to_have_text(["42", "2", "passed", "chosen", "41", "1", "failed", "failed check"])
    expect(page.locator(".headline h2")).to_have_text("Answer: 42")
    bars = page.locator(".count rect")
    first, second = bars.evaluate_all("bars => bars.map(bar => bar.getBBox().width)")
    assert first == pytest.approx(2 * second, abs=1)
    assert second > 50
    expect(page.locator(".terms")).to_contain_text(CHECK)
    page.get_by_text("1 more answer reaches the same final answer").click()
    expect(page.locator(".reply").get_by_text("I counted.")).to_be_visible()
    expect(page.locator(".reply").get_by_text("I looked.")).to_be_visible()
    malformed = page.locator(".reply", has_text="malformed")
    expect(malformed).to_contain_text('is not of type "integer"')
    expect(malformed.locator("form")).to_have_count(0)
    assert Axe().run(page).violations_count == 0


def test_a_chain_is_one_row_whose_page_shows_the_margins(
    web_project: WebProject, page: Page
) -> None:
    subprocess.run(
        [sys.executable, "-c", CHAIN], cwd=web_project.repo_root, env=web_project.env, check=True
    )
    device = web_project.json("init", "--name", "laptop")["replica"][:8]
    web_project.start_web_ui()
    assert f"{device} [laptop]" in web_project.get("agents").text
    for path, note in (("", "none can get there"), ("tasks", "No answer has been chosen")):
        text = web_project.get(path).text
        assert text.count("3 steps decided") == 1
        assert note in text
        assert "sum 1" not in text
    for path in ("agents", "log"):
        response = web_project.get(path)
        assert response.status == 200
        assert COUNTER_NAME not in response.text
        assert FENCE_NAME not in response.text

    page.set_viewport_size({"width": 390, "height": 800})
    page.goto(web_project.url)
    unfold_rest(page)
    page.get_by_role("link", name="3 steps decided").click()
    expect(page.locator(".headline h2")).to_have_text("3 of 4 steps decided, 1 close call")
    expect(page.locator("#steps .margin")).to_have_text(["2 to 0", "4 to 2", "2 to 0", "1 to 1"])
    expect(page.locator("#steps .chosen")).to_have_text(["7", "7", "7", "not decided"])
    expect(page.locator(".margins .close")).to_have_count(1)
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    assert Axe().run(page).violations_count == 0
    page.locator("#close-calls").get_by_role("link", name="sum 1").click()
    page.get_by_role("link", name="this chain").click()
    page.goto(f"{page.url}?to=2")
    expect(page.locator("#steps .margin")).to_have_text(["2 to 0", "4 to 2"])
    page.get_by_role("link", name="Later steps").click()
    expect(page.locator("#steps .margin")).to_have_count(4)


def test_a_check_that_cannot_start_is_explained(web_project: WebProject) -> None:
    task = web_project.json("task", "add", "?", "--answer", "--check", "sh gone.sh")["task"]["id"]
    agent = web_project.write_agent("ann", "print('ANSWER: 42')")
    web_project.waggle("race", "--task", task, "--agent", agent)
    web_project.start_web_ui()
    notice = web_project.get(f"task/{task}").text.partition('class="notice unchecked"')[2]
    assert "No such file" in notice.partition("</div>")[0]


def test_an_explained_record_is_shown_before_its_reasoning(
    web_project: WebProject, page: Page
) -> None:
    url = web_project.start_web_ui()
    schema = '{"properties": {"team": {}, "due": {}, "why": {}}}'
    fields = {"title": "Who?", "answer": "true", "explain": "true", "schema": schema}
    assert web_project.submit_form("task add", **fields, vote_on="team\r\n due").startswith("done")
    (task,) = web_project.json("task", "list")["tasks"]
    assert (task["explain"], task["vote_on"]) == (True, ["due", "team"])

    note = web_project.json("task", "take", task["id"])["note"]
    assert "a short explanation" in note
    assert "count in the vote: due, team" in note
    record = '{"team": "ops", "due": 3}'
    web_project.json("publish", task["id"], "--text", f"A disk is full.\n\nANSWER: {record}")
    page.goto(f"{url}task/{task['id']}")
    expect(page.locator(".terms")).to_contain_text("due, team")
    expect(page.locator(".reply pre")).to_have_text([record, "A disk is full."])
