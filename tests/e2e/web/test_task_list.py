"""The list of tasks and the form that adds one, in a browser."""

from __future__ import annotations

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.web.fixtures import WebProject, expect_action_result

MARKUP = "<b id=injected>bold</b>"
EFFECTS = """\
[mail]
run = ["send-the-mail"]
[pay]
run = ["true", "{amount}"]
amount = "[0-9]+"
"""


def add_task(project: WebProject, *arguments: str) -> str:
    task: str = project.json("task", "add", *arguments)["task"]["id"]
    return task


def search(page: Page, query: str) -> None:
    page.get_by_label("Search tasks").fill(query)
    page.get_by_role("button", name="Search").click()


def test_a_goal_is_one_row_and_a_dropped_task_can_be_reopened(
    web_project: WebProject, page: Page
) -> None:
    first = add_task(web_project, f"Choose {MARKUP}")
    add_task(web_project, "Print it", "--depends", first)
    planner = "p=echo '- Refund the card'"
    web_project.json("plan", "Take returns", "--agent", planner, "--rounds", "2", "--yes")
    # A task with a candidate has another page than one without.
    dropped = [add_task(web_project, title) for title in ("Sell gift cards", "Rent a hall")]
    web_project.write({"hall.txt": "rented"})
    web_project.json("publish", dropped[1])
    for task in dropped:
        web_project.json("task", "edit", task, "--state", "dropped")
    url = web_project.start_web_ui()
    page.set_viewport_size({"width": 320, "height": 700})
    page.goto(f"{url}tasks")
    titles = page.locator(".task-title:visible")
    expect(titles).to_have_text([f"Choose {MARKUP}", "Print it", "Take returns"])
    expect(page.locator("li", has_text="Print it")).to_contain_text(f"After “Choose {MARKUP}”")
    expect(page.locator("li", has_text="Take returns")).to_contain_text("0 of 1 task done")
    page.locator("#finished > summary").click()
    expect(page.locator("#finished .task-title")).to_have_text(["Rent a hall", "Sell gift cards"])
    assert page.evaluate("document.documentElement.scrollWidth") <= 320
    assert Axe().run(page).violations_count == 0
    search(page, "card")
    expect(titles).to_have_text(["Refund the card", "Sell gift cards"])

    for _ in dropped:
        page.goto(f"{url}tasks?find=dropped")
        titles.first.click()
        page.get_by_role("button", name="Reopen").click()
        expect(page.locator(".notice.done")).to_be_visible()
    page.goto(f"{url}tasks?find=dropped")
    expect(page.locator(".no-tasks")).to_contain_text("No task matches")
    page.locator(".menu > summary").click()
    page.get_by_role("link", name="Agents").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Agents")


def test_a_refusal_names_no_option_and_keeps_what_was_typed(
    web_project: WebProject, page: Page
) -> None:
    web_project.commit({".waggle.toml": 'agents = ["claude"]\n', "notes.txt": "a file"})
    web_project.write({".git/waggle/effects.toml": EFFECTS})
    draft, gone = add_task(web_project, "Draft it"), add_task(web_project, "Sign it")
    page.goto(f"{web_project.start_web_ui()}tasks")
    page.locator("summary", has_text="Add a task").click()
    page.get_by_text("Options").click()
    form = page.locator(".sheet form")
    title, details = form.get_by_label("What should be done?"), form.get_by_label("Details")
    expect(form.get_by_label("Done by").locator("option")).to_have_text(
        ["Any agent", "claude", "mail"]
    )
    assert "send-the-mail" not in page.content()

    def read_fields() -> list[list[str]]:
        return form.evaluate("form => [...new FormData(form)].filter(([name]) => name != 'key')")

    def expect_refusal(reason: str) -> None:
        typed = read_fields()
        form.get_by_role("button", name="Add task").click()
        expect(form.get_by_role("alert")).to_contain_text(reason)
        assert "--" not in form.inner_text()
        assert read_fields() == typed

    details.fill("\na\n</textarea>")
    form.get_by_label("Wait for my approval").check()
    for text, reason in ((" ", "is blank"), ("x" * 1025, "is longer than")):
        title.fill(text)
        expect_refusal(reason)
    title.fill('Send "it"')
    form.get_by_label("Result").select_option("An answer")
    form.get_by_label("Done by").select_option("mail")
    form.get_by_label("Starts after").select_option("Draft it")
    form.get_by_label("Attempts to compare").fill("2")
    expect_refusal("gives no answer")
    form.get_by_label("Result").select_option("A change")
    expect_refusal("only “mail” may do this task")
    assert Axe().run(page).violations_count == 0

    form.get_by_label("Attempts to compare").fill("1")
    form.get_by_label("Starts after").select_option("Sign it")
    web_project.json("task", "edit", gone, "--state", "dropped")
    form.get_by_role("button", name="Add task").click()
    expect(form.get_by_role("alert")).to_contain_text("“Sign it”, which was dropped")
    form.get_by_label("Starts after").select_option("Draft it")
    details.fill("@notes.txt")
    form.get_by_role("button", name="Add task").click()
    expect_action_result(page, "was added")
    _, added = web_project.json("task", "list")["tasks"]
    assert (added["assignee"], added["depends"], added["review"]) == ("mail", [draft], True)
    assert web_project.json("task", "show", added["id"])["prompt"] == 'Send "it"\n\n@notes.txt'
