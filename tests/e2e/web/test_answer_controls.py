"""A person answers a program's questions with the controls that their schemas imply."""

from __future__ import annotations

import subprocess
import sys

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.inbox import find_row, open_item, press_sheet_button

PROGRAM = """
import asyncio, dataclasses, typing, msgspec, waggle

@dataclasses.dataclass
class Order:
    item: str
    count: typing.Annotated[int, msgspec.Meta(ge=1)]
    urgent: bool
    note: str | None = None

async def main():
    async with waggle.open(".") as space:
        reply = '{"item": "<b>teapot</b>", "count": 2, "urgent": false}'
        order = await space.decide("Read it", type=Order, agents=lambda prompt: reply)
        size = typing.Literal["1", "true"]
        types = {"Send?": bool, "Size?": size, "Fix?": Order, "Ids?": list[int]}
        for title, kind in types.items():
            try:
                step = await space.decide(title, type=kind, after=order, person=True, wait=0)
                print(repr(step.value))
            except waggle.OpenQuestionError:
                pass

asyncio.run(main())
"""


def test_each_control_gives_the_program_the_value_that_was_picked_or_typed(
    web_project: WebProject, page: Page
) -> None:
    def run_program() -> list[str]:
        command = [sys.executable, "-c", PROGRAM]
        cwd, env = web_project.repo_root, web_project.env
        return subprocess.check_output(command, cwd=cwd, env=env, text=True).splitlines()

    def submit_answer() -> None:
        form = page.locator(".answer-form:visible")
        form.get_by_label("Your passphrase").fill(PASSPHRASE)
        with page.expect_navigation():
            form.get_by_role("button").click()

    assert run_program() == []
    page.set_viewport_size({"width": 390, "height": 800})
    page.goto(web_project.start_web_ui())
    open_item(page, "Send?")
    expect(page.locator(".item-head")).to_contain_text("Only you can answer")
    expect(page.locator(".premises dd")).to_have_text(["<b>teapot</b>", "2", "No"])
    expect(page.locator(".options summary")).to_have_text(["Yes", "No"])
    expect(page.locator("summary.main")).to_have_count(0)
    assert Axe().run(page).violations_count == 0
    press_sheet_button(page, "No")
    expect_action_result(page, "You answered No to “Send?”.")

    open_item(page, "Size?")
    page.get_by_role("link", name="Open the task's page").click()
    press_sheet_button(page, "true")
    expect_action_result(page, "You answered true to “Size?”.")

    page.goto(web_project.url)
    open_item(page, "Fix?")
    item = 'a\n"cup" </textarea>\u202e'
    page.get_by_label("item", exact=True).fill(item)
    page.get_by_label("count").fill("0")
    expect(page.get_by_label("urgent")).to_have_value("")
    page.get_by_label("urgent").select_option("Yes")
    submit_answer()
    expect(page.locator(".notice.failed")).to_contain_text("not approved")
    expect(page.locator(".answer-form textarea:visible").first).to_have_value(item)
    assert Axe().run(page).violations_count == 0
    page.locator("[type=number]:visible").fill("3")
    submit_answer()
    expect_action_result(page, "You answered")

    row = find_row(page, "Ids?")
    row.locator(".more-actions > summary").click()
    row.locator("textarea").fill("[1, 2")
    submit_answer()
    expect(page.locator(".notice.failed")).to_contain_text("not approved")
    expect(row.locator("textarea")).to_have_value("[1, 2")
    row.locator("textarea").fill("[1, 2]")
    submit_answer()
    expect_action_result(page, "You answered")
    order = f"Order(item={item!r}, count=3, urgent=True, note=None)"
    assert run_program() == ["False", "'true'", order, "[1, 2]"]
