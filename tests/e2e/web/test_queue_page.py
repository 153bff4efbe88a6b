"""The page of the merge queue in a real browser: one reading, and every way to say no."""

from __future__ import annotations

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Locator, Page, expect
from tests.support.attention import open_context
from tests.support.race.workspace import wait_until
from tests.support.web.fixtures import PASSPHRASE, WAIT_TIMEOUT_MS, WebProject, expect_action_result
from tests.support.web.inbox import unfold_rest
from tests.support.web.public import find_form, list_forms, start_signed_in
from tests.support.web.sheets import confirm_sheet, open_sheet, submit_sheet

from waggle.base.errors import WaggleError
from waggle.interfaces.commands.output.queue_summary import DAY_MS
from waggle.interfaces.commands.results.approve import Rejected
from waggle.interfaces.web import change_buttons, queue_page
from waggle.interfaces.web.diff_view import PART_LINES

LONG_LINES = PART_LINES + 5
WRITER = f"""\
import os, re
prompt = os.environ["WAGGLE_PROMPT"]
name = re.search(r"write (\\w+)", prompt)[1]
lines = [f"<b>{{name}}</b>", *dict.fromkeys(re.findall(r"add the word (\\w+)", prompt))]
if name == "long":
    lines = [f"line {{number}}" for number in range({LONG_LINES})]
open(f"{{name}}.txt", "w").write("\\n".join(lines) + "\\n")
"""
REVIEWER = """\
import sys
risk = "high" if "b/wasp.txt" in sys.stdin.read() else "low"
print(f"It works.\\nRISK: {risk}\\nAPPROVE")
"""


def add_task(project: WebProject, name: str, *options: str) -> str:
    return project.json("task", "add", f"write {name}", *options)["task"]["id"]


def run_worker(project: WebProject) -> None:
    writer = project.write_agent("writer", WRITER)
    reviewer = project.write_agent("critic", REVIEWER)
    project.waggle("work", "--agent", writer, "--reviewer", reviewer, "--test", "true")


def find_card(page: Page, title: str) -> Locator:
    return page.locator(".change", has=page.get_by_role("link", name=title, exact=True))


def list_files(project: WebProject) -> list[str]:
    names = project.git("ls-tree", "--name-only", "main").split()
    return [name.removesuffix(".txt") for name in names if name.endswith(".txt")]


def reload_after_action(project: WebProject, page: Page) -> None:
    """Reload as the link "Refresh" does, because no script notices the action's end."""
    page.wait_for_url("**action=*")
    assert project.wait_for_action(page.url.partition("action=")[2]).startswith("done")
    page.goto(page.url.partition("?")[0])


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_eight_changes_are_read_and_landed_in_three_page_loads(
    web_project: WebProject, page: Page
) -> None:
    names = ["ant", "bee", "cat", "dog", "eel", "fox", "long", "wasp"]
    for name in names:
        add_task(web_project, name)
    run_worker(web_project)
    link = web_project.start_web_ui()
    loads: list[Page] = []
    page.on("load", lambda loaded: loads.append(loaded))  # noqa: PLW0108 - it sets an attribute
    page.goto(f"{link}next")
    expect(page.locator(".change h2").first).to_have_text("write wasp")
    # Later changes were made on top of earlier ones, and still show only their own file.
    for name in ("ant", "fox", "wasp"):
        expect(find_card(page, f"write {name}").locator(".text")).to_have_text(f"<b>{name}</b>")
    assert Axe().run(page).violations_count == 0

    long = find_card(page, "write long")
    expect(long.locator(".new")).to_have_count(0)
    long.get_by_role("link", name="Show the diff").click()
    long.get_by_role("link", name="more changed lines").click()
    expect(long.locator(".new")).to_have_count(PART_LINES)
    long.get_by_role("link", name="more changed lines").click()
    expect(long.locator(".new")).to_have_count(LONG_LINES)

    bar = page.locator(".landing-bar")
    form = open_sheet(bar, "Land on main")
    expect(form.locator("[data-unread]")).to_contain_text("write wasp")
    form.get_by_role("button", name="Cancel").click()
    page.locator(".change").first.focus()
    for _ in names:
        page.keyboard.press("x")
    expect(bar).to_contain_text("8 of 8 read")
    other_tab = page.context.new_page()
    other_tab.goto(page.url)
    expect(other_tab.locator("#read-count")).to_have_text("8 of 8 read")
    other_tab.close()
    form = open_sheet(bar, "Land on main")
    expect(form.locator("[data-unread]")).to_be_hidden()
    submit_sheet(form)
    expect_action_result(page, "Landed 8 changes")
    assert len(loads) <= 3
    assert list_files(web_project) == names
    page.get_by_role("link", name="Inbox").click()
    unfold_rest(page)
    expect(page.get_by_role("heading", name="Finished")).to_be_visible()


@pytest.mark.timeout(900)
def test_a_phone_without_scripts_says_no_in_every_way(
    web_project: WebProject, chromium: Browser
) -> None:
    ant = add_task(web_project, "ant")
    add_task(web_project, "bee", "--depends", ant)
    cat = add_task(web_project, "cat")
    web_project.json("task", "edit", cat, "--note", "add the word soft", "--as", "colleague")
    run_worker(web_project)
    size = {"width": 390, "height": 844}
    with chromium.new_context(viewport=size, is_mobile=True, java_script_enabled=False) as context:
        context.set_default_timeout(WAIT_TIMEOUT_MS)
        page = context.new_page()
        page.goto(f"{web_project.start_web_ui()}next")
        heading = page.get_by_role("heading", level=1)

        form = open_sheet(find_card(page, "write ant"), "Drop")
        expect(form).to_contain_text("write bee depends on it")
        submit_sheet(form)
        reload_after_action(web_project, page)
        expect(heading).to_have_text("1 change for main")
        confirm_sheet(page.locator(".dropped"), "Undo")
        reload_after_action(web_project, page)
        expect(heading).to_have_text("3 changes for main")

        confirm_sheet(find_card(page, "write cat"), "Ask for changes", "add the word black")
        reload_after_action(web_project, page)
        expect(page.locator(".sent-back")).to_contain_text("write cat stays out of main")
        confirm_sheet(page.locator(".lead"), "Pause")
        reload_after_action(web_project, page)
        confirm_sheet(page.locator(".landing-bar"), "Land on main")
        reload_after_action(web_project, page)
        assert list_files(web_project) == ["ant", "bee"]
        confirm_sheet(page.locator("#pause"), "Resume")
        reload_after_action(web_project, page)

        run_worker(web_project)
        page.reload()
        revision = find_card(page, "write cat")
        expect(revision.locator(".requests")).to_contain_text("add the word black")
        expect(revision.locator(".new .text")).to_have_text(["<b>cat</b>", "soft", "black"])
        assert web_project.json("task", "show", cat)["conflicts"] == []

        page.locator("#landed > summary").click()
        landed = page.locator("#landed .strip", has=page.get_by_role("link", name="write bee"))
        confirm_sheet(landed, "Revert", "It stings.")
        reload_after_action(web_project, page)
        revert = find_card(page, "Revert “write bee”")
        expect(revert).to_contain_text("It stings.")
        expect(revert.locator(".gone .text")).to_have_text("<b>bee</b>")
        expect(page.locator(".landing-bar form")).to_contain_text("This reverts write bee")
        confirm_sheet(revert, "Keep it on main")
        reload_after_action(web_project, page)
        expect(heading).to_have_text("1 change for main")


def test_a_button_does_nothing_once_its_change_has_changed(web_project: WebProject) -> None:
    task = add_task(web_project, "ant")
    run_worker(web_project)
    client = start_signed_in(web_project)

    def read_buttons(path: str) -> list[dict[str, str]]:
        forms = list_forms(client.get(path).text)
        return [fields for name, fields in forms if name == "task edit"]

    def submit(command: str, fields: dict[str, str]) -> str:
        return client.submit_form(web_project, command, fields)

    ask, drop = read_buttons("/next")
    assert "the request is empty" in submit("task edit", {**ask, "note": " "})
    assert submit("task edit", {**ask, "note": "add the word red"}).startswith("done")
    run_worker(web_project)
    assert "has changed since the page" in submit("task edit", drop)

    ask, drop = read_buttons(f"/task/{task}")
    web_project.json("land")
    assert "has landed since" in submit("task edit", drop)
    assert "has landed since" in submit("task edit", {**ask, "note": "add the word late"})
    assert web_project.json("task", "show", task)["note"] == "add the word red"
    assert "does not revert it" in web_project.waggle("task", "edit", task, "--state=dropped").out

    revert = {**find_form(client.get("/next").text, "reject"), "reason": "no"}
    assert "no agent will try again" in submit("reject", revert)
    html = client.get("/next").text
    assert submit("land", find_form(html, "land")).startswith("done")
    assert "The revert of" in submit("approve", find_form(html, "approve"))
    assert list_files(web_project) == []


def test_a_reverted_task_can_be_dropped_and_a_failing_revert_is_named(
    web_project: WebProject,
) -> None:
    writer = web_project.write_agent("writer", WRITER)
    work = ("work", "--agent", writer, "--test", "test -e ant.txt || test ! -e bee.txt")
    ant = add_task(web_project, "ant")
    web_project.waggle(*work, "--land")
    add_task(web_project, "bee")
    web_project.waggle(*work, "--land")
    client = start_signed_in(web_project)
    forms = [fields for name, fields in list_forms(client.get("/next").text) if name == "reject"]
    (revert,) = (fields for fields in forms if fields["change"].startswith(ant))
    del revert["also_drop"]
    assert "will revert" in client.submit_form(web_project, "reject", {**revert, "reason": "no"})
    drop = find_form(client.get("/next").text, "task edit")
    assert "Dropped" in client.submit_form(web_project, "task edit", drop)
    web_project.waggle(*work)
    html = client.get("/next").text
    assert "The tests fail after the revert" in html
    (item,) = web_project.json("status")["attention"]
    assert "The tests fail after the revert" in item["cause"]
    assert "test -e ant.txt" in item["cause"]
    assert "no longer dropped" in client.submit_form(
        web_project, "approve", find_form(html, "approve")
    )
    assert web_project.json("task", "show", ant)["task"]["stage"] == "landed"


def test_a_change_that_no_note_holds_back_is_rejected(web_project: WebProject, page: Page) -> None:
    task = add_task(web_project, "ant")
    run_worker(web_project)
    link = web_project.start_web_ui()
    web_project.write({"ant.txt": "by hand"})
    by_hand = web_project.json("publish", task)["candidate"]["id"]
    web_project.submit_form("approve", of=by_hand, passphrase=PASSPHRASE)
    page.goto(f"{link}next")
    card = find_card(page, "write ant")
    expect(card).not_to_contain_text("Ask for changes")
    binding = card.locator("[name=change]").first.input_value()
    assert "would not keep" in web_project.submit_form(
        "task edit", task=task, change=binding, note="add the word red"
    )
    confirm_sheet(card, "Reject", "It is too short.")
    expect_action_result(page, "Rejected")
    assert by_hand not in [change["result"] for change in web_project.json("next")["results"]]


def test_undo_and_revert_are_offered_for_a_day(
    web_project: WebProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    ant, _ = add_task(web_project, "ant"), add_task(web_project, "bee")
    run_worker(web_project)
    web_project.json("task", "edit", ant, "--state=dropped")
    web_project.json("land")
    with web_project.space() as space:
        context, now_ms = open_context(space), space.runtime.now_ms()
        for later_ms, titles in ((DAY_MS // 2, ["write ant", "write bee"]), (DAY_MS + 1, [])):
            monkeypatch.setattr(space.runtime, "now_ms", lambda at_ms=now_ms + later_ms: at_ms)
            dropped = queue_page.list_dropped_changes(context, reverting=())
            landed = queue_page.list_landed_changes(context).values()
            assert [buttons.title for buttons in (*dropped, *landed)] == titles


def test_a_revert_says_that_it_is_recorded_if_its_task_cannot_be_dropped(
    web_project: WebProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_arguments: object) -> None:
        raise WaggleError("environment", "the disk is full", "Free some space.")

    fields = {"change": [add_task(web_project, "ant")], "also_drop": ["on"]}
    rejection = Rejected(results=["c"], instead={}, rejected=[], landed=["c"])
    monkeypatch.setattr(change_buttons, "execute_for_person", fail)
    with web_project.space() as space, pytest.raises(WaggleError, match=r"was recorded.*is full"):
        change_buttons.finish_change_request(open_context(space), "reject", rejection, fields)


def test_a_pause_holds_the_reviewer_and_offers_to_stop_running_agents(
    web_project: WebProject, page: Page
) -> None:
    waiting = WRITER + web_project.mark_script("started") + web_project.wait_script("go")
    ant, bee = add_task(web_project, "ant"), add_task(web_project, "bee")
    agents = ["--agent", web_project.write_agent("writer", waiting)]
    agents += ["--reviewer", web_project.write_agent("critic", REVIEWER)]
    worker = web_project.start("work", *agents, "--test", "true", "--jobs", "2")
    link = web_project.start_web_ui()
    wait_until(lambda: web_project.count_marks("started") == 2, "both agents are running")
    page.goto(f"{link}next")
    confirm_sheet(page.locator(".lead"), "Pause")
    expect_action_result(page, "Work is paused")
    confirm_sheet(page.locator(".still-running", has_text="write bee"), "Stop")
    expect_action_result(page, "stopped")
    expect(page.locator("main")).not_to_contain_text("waggle remark")
    web_project.unblock("go")
    wait_until(lambda: web_project.json("task", "show", ant)["verdict"], "the change is tested")
    assert web_project.json("task", "show", ant)["verdict"]["is_review_owed"]

    page.reload()
    confirm_sheet(page.locator("#pause"), "Resume")
    expect_action_result(page, "Work resumed")
    expect(page.locator("main")).not_to_contain_text("overrides")
    worker.finish()
    (change,) = web_project.json("next")["results"]
    assert (change["task"], change["briefing"]["review"]["risk"]) == (ant, "low")
    assert web_project.json("task", "show", bee)["task"]["stage"] == "stopped"
