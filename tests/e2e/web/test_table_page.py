"""A person settles the doubtful rows of a table: by keys, without scripts, and on a phone."""

from __future__ import annotations

import math
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, Route, expect
from tests.support.ports import reserve_port
from tests.support.web.fixtures import PASSPHRASE, WAIT_TIMEOUT_MS, WebProject, expect_action_result
from tests.support.web.public import run_caddy, start_public_web_ui
from tests.support.web.tables import decide_table, list_tickets, map_approved_values

from waggle.agents.tables.spot_checks import CHECKS_MIN, bound_wrong_rows, list_rows_to_check
from waggle.interfaces.web.table_page import ROWS_PER_PAGE

MARKUP = "<b id=injected>bold</b>"
PHONE_WIDTH_PX = 390


def enter_passphrase(page: Page, passphrase: str) -> None:
    page.get_by_label("Your passphrase").fill(passphrase)
    page.keyboard.press("Enter")


def test_rapid_keys_settle_rows_in_order_and_can_be_corrected(
    web_project: WebProject, page: Page
) -> None:
    count = ROWS_PER_PAGE + 3
    texts = list_tickets(count)
    table = decide_table(web_project, texts)
    page.goto(web_project.start_web_ui())
    expect(page.locator("#tables")).to_contain_text(f"{count} open")
    expect(page.locator("h1")).to_have_text("A table needs you")
    page.locator("#tables").get_by_role("link").click()
    expect(page.locator("#rows > li")).to_have_count(ROWS_PER_PAGE)
    expect(page.locator("#scores")).to_contain_text("does not show whether it was right")
    expect(page.locator("#row-1")).to_have_attribute("aria-current", "true")

    page.keyboard.press("a")
    enter_passphrase(page, "wrong")
    expect(page.get_by_role("alert")).to_contain_text("Wrong passphrase")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#row-1 .note")).to_have_text("Saved: billing")

    held: list[Route] = []

    def hold_request(route: Route) -> None:
        held.append(route)

    page.route("**/do/approve", hold_request, times=1)
    page.keyboard.type("23jak2")  # skips row 4, and corrects row 5 before it is saved
    expect(page.locator("#progress")).to_have_text("Saving 3… · 1 saved")
    expect(page.locator("#row-2 .pill")).to_have_text("open")
    place = page.locator("#row-6").bounding_box()
    held[0].continue_()
    expect(page.locator("#progress")).to_have_text("4 saved")
    expect(page.locator("h1")).to_have_text(f"{count - 4} rows are open.")
    assert page.locator("#row-6").bounding_box() == place

    # Rows that leave the list behind the page's back must not make it skip any of the next ones.
    elsewhere = range(20, 25)
    for number in elsewhere:
        candidate = table.rows[number - 1].answers[0].candidate
        web_project.submit_form("approve", of=candidate, passphrase=PASSPHRASE)
    page.keyboard.type("j" * (ROWS_PER_PAGE - 6))
    expect(page.locator("#rows h3")).to_have_text([f"Row {n + 1}" for n in range(count)])
    page.keyboard.type("jjja2")  # the last key has no row left
    expect(page.locator("#progress")).to_have_text("5 saved")
    approved = map_approved_values(decide_table(web_project, texts))
    by_keys = {1: "billing", 2: "sales", 3: "support", 5: "sales", count: "billing"}
    assert approved == by_keys | dict.fromkeys(elsewhere, "billing")

    page.get_by_role("link", name="Approved").click()
    expect(page.locator(".choice[aria-pressed=true] b")).to_have_text(
        [*map(str, approved.values())]
    )


def test_typed_answers_untrusted_text_and_errors_at_their_rows(
    web_project: WebProject, page: Page
) -> None:
    secret = "ghp_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"
    texts = [f"ticket 1 {MARKUP}\u202e", "ticket 2", "ticket 3 easy", f"ticket 4 {secret}"]
    table = decide_table(web_project, texts, None)
    url = f"{web_project.start_web_ui()}table/{table.name}"
    page.emulate_media(color_scheme="dark")
    page.goto(url)
    expect(page.locator("#text-1")).to_have_text(rf"ticket 1 {MARKUP}\u202e")
    page.keyboard.type(f"ta jk 2 {MARKUP}\n")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#row-1 .note")).to_have_text(f"Saved: a jk 2 {MARKUP}")
    expect(page.locator("#injected")).to_have_count(0)

    elsewhere = {"table": table.name, "result": table.rows[1].task, "text": "legal"}
    assert "Approved" in web_project.submit_form("approve", passphrase=PASSPHRASE, **elsewhere)
    page.keyboard.press("a")
    expect(page.locator("#row-2 .note")).to_contain_text("It was decided elsewhere")

    def lose_reply(route: Route) -> None:
        route.fetch()
        route.abort()

    page.route("**/do/approve", lose_reply, times=1)
    page.keyboard.press("a")
    expect(page.locator("#row-3 .note")).to_contain_text("The server did not confirm this")
    expect(page.locator("#unsaved")).to_have_text("2 not saved: show")
    assert Axe().run(page).violations_count == 0
    page.keyboard.type("ka")
    expect(page.locator("#row-3 .note")).to_have_text("Saved: billing")
    approved = map_approved_values(decide_table(web_project, texts, None))
    assert approved == {1: f"a jk 2 {MARKUP}", 2: "legal", 3: "billing"}

    page.get_by_role("link", name="Could not be asked (1)").click()
    expect(page.locator("#row-4")).to_contain_text("secret")
    assert secret not in page.content()
    assert web_project.get("table/table-000000000000").status == 404


def test_random_checks_follow_the_open_rows_and_bound_the_wrong_ones(
    web_project: WebProject, page: Page
) -> None:
    decided = ROWS_PER_PAGE + 9
    table = decide_table(web_project, ["ticket 1", *(f"ticket {n} easy" for n in range(decided))])
    order = [row.number for row in list_rows_to_check(table.rows)]
    page.goto(f"{web_project.start_web_ui()}table/{table.name}")
    offer = page.get_by_role("link", name="Check rows at random")
    expect(page.locator("#row-1")).to_have_attribute("aria-current", "true")
    expect(offer).to_be_hidden()
    page.keyboard.press("a")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#progress")).to_have_text("1 saved")
    page.keyboard.type("j" * 8)
    expect(offer).to_be_in_viewport()
    assert Axe().run(page).violations_count == 0

    offer.click()
    page.set_viewport_size({"width": PHONE_WIDTH_PX, "height": 844})
    expect(page.locator(f"#row-{order[0]}")).to_have_attribute("aria-current", "true")
    expect(page.locator("#order-rule")).to_contain_text("a skipped row stops the count")
    page.keyboard.press("2")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#progress")).to_have_text("1 saved")
    page.keyboard.type("ajaaaaa")
    expect(page.locator("#progress")).to_have_text("7 saved")
    expect(page.locator("[data-number^=table-counts]")).to_contain_text("8 approved")
    checks = page.locator("#checks")
    expect(checks).to_contain_text("You checked 2 random rows and corrected 1.")
    page.keyboard.type("kkkkkkajjjjj" + "a" * (CHECKS_MIN - 8))
    percent = math.ceil(100 * (bound_wrong_rows(decided, CHECKS_MIN, 1) - 1) / (decided + 1))
    expect(checks).to_have_text(
        "You checked 20 random rows and corrected 1. About 2 % of the 50 rows are still wrong. "
        f"With 95 % confidence it is at most {percent} %, if you noticed every error."
    )
    expect(checks).to_be_in_viewport(ratio=1)
    # The rest was loaded while checked rows were leaving the list.
    expect(page.locator("#rows h3")).to_have_text([f"Row {number}" for number in order])
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE_WIDTH_PX
    assert Axe().run(page).violations_count == 0


@pytest.mark.filterwarnings("ignore:waggle saved a copy")
def test_an_open_page_says_that_a_later_table_has_replaced_its_output(
    web_project: WebProject, page: Page, tmp_path: Path
) -> None:
    texts = list_tickets(12)
    out = tmp_path / "labels.csv"
    table = decide_table(web_project, texts, out=out)
    decide_table(web_project, texts, prompt="Elsewhere? {{text}}", out=tmp_path / "other.csv")
    url = f"{web_project.start_web_ui()}table/{table.name}"
    page.goto(url)
    expect(page.locator("#live")).to_have_attribute("data-connected", "")
    page.keyboard.type("j" * 8)
    notice = page.locator("#replaced")
    expect(notice).to_be_hidden()

    later = decide_table(web_project, texts, prompt="Who? {{text}}", out=out)
    expect(notice).to_be_in_viewport()
    expect(notice).to_contain_text("another table has since written its output, labels.csv")
    expect(notice).to_contain_text(f"--labels-from {table.name}")
    expect(page.locator("#to-output")).to_be_hidden()
    assert Axe().run(page).violations_count == 0
    page.get_by_role("link", name="Open the later table").click()
    expect(page.locator("blockquote")).to_have_text(later.question)
    expect(notice).to_be_hidden()
    assert f'<a href="{later.name}"' in web_project.get(f"table/{table.name}").text

    decide_table(web_project, texts, out=out)
    expect(notice).to_contain_text(f"--labels-from {later.name}")
    expect(notice).to_be_visible()


def test_rows_are_plain_forms_without_scripts(web_project: WebProject, chromium: Browser) -> None:
    texts = list_tickets(2)
    table = decide_table(web_project, texts)
    with chromium.new_context(java_script_enabled=False) as context:
        page = context.new_page()
        page.goto(f"{web_project.start_web_ui()}table/{table.name}")
        for number, answer in ((1, "sales"), (2, "support")):
            row = page.locator(f"#row-{number}")
            row.get_by_label("Your passphrase").fill(PASSPHRASE)
            page.keyboard.press("Enter")  # it must not choose an answer
            row.get_by_role("button", name=answer).click()
            expect_action_result(page, f"ticket {number}")
        expect(page.locator("h1")).to_have_text("No row is open.")
    assert map_approved_values(decide_table(web_project, texts)) == {1: "sales", 2: "support"}


def test_a_phone_is_asked_for_the_passphrase_once(
    web_project: WebProject, chromium: Browser, tmp_path: Path
) -> None:
    texts = [f"ticket 1 {'x' * 200}", "ticket 2"]
    decide_table(web_project, texts)
    port = reserve_port()
    with (
        run_caddy(tmp_path / "caddy", port) as origin,
        chromium.new_context(
            viewport={"width": PHONE_WIDTH_PX, "height": 844},
            is_mobile=True,
            has_touch=True,
            ignore_https_errors=True,  # Caddy's own authority is not installed anywhere
        ) as context,
    ):
        context.set_default_timeout(WAIT_TIMEOUT_MS)
        phone = context.new_page()
        phone.goto(start_public_web_ui(web_project, port, origin))
        phone.get_by_role("button", name="Sign in").tap()
        phone.locator("#tables").get_by_role("link").tap()
        expect(phone.locator("#row-1")).to_have_attribute("aria-current", "true")
        assert phone.evaluate("document.documentElement.scrollWidth") <= PHONE_WIDTH_PX
        phone.locator("#row-1").get_by_role("button", name="sales").tap()
        enter_passphrase(phone, "wrong")
        expect(phone.get_by_role("alert")).to_contain_text("wrong passphrase")
        enter_passphrase(phone, PASSPHRASE)
        expect(phone.locator("#progress")).to_have_text("1 saved")
        phone.locator("#row-2").get_by_role("button", name="support").tap()
        expect(phone.locator("#progress")).to_have_text("2 saved")
        assert phone.evaluate("localStorage.length + sessionStorage.length") == 0
    assert map_approved_values(decide_table(web_project, texts)) == {1: "sales", 2: "support"}


def test_a_row_that_is_found_by_its_id_asks_for_the_passphrase_once(
    web_project: WebProject,
) -> None:
    (row,) = decide_table(web_project, list_tickets(1)).rows
    web_project.start_web_ui()
    # A form supplies its passphrase once, and takes a second request for a wrong one.
    status = web_project.submit_form("approve", of=row.answers[1].candidate, passphrase=PASSPHRASE)
    assert status.startswith("done")
