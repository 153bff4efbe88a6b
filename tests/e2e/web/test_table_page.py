"""A person settles the doubtful rows of a table: by keys, without scripts, and on a phone."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, Route, expect
from tests.support.ports import reserve_port
from tests.support.web.fixtures import PASSPHRASE, WAIT_TIMEOUT_MS, WebProject, expect_action_result
from tests.support.web.public import list_forms, run_caddy, start_public_web_ui, start_signed_in
from tests.support.web.tables import decide_table, list_tickets, map_approved_values
from tests.support.workbooks.readers import read_parts
from tests.support.workbooks.samples import build_rows

from waggle.agents.tables.spot_checks import CHECKS_MIN, bound_wrong_rows, list_rows_to_check
from waggle.interfaces.web.table_page import ROWS_PER_PAGE

MARKUP = "<b id=injected>bold</b>"
PHONE_WIDTH_PX = 390
REQUEST = {
    "type": "object",
    "properties": {
        "wants": {"enum": ["part", "refund"]},
        "count": {"type": "integer"},
        "note": {"type": "string"},
    },
    "required": ["wants", "count", "note"],
}
INVOICE = {
    "type": "object",
    "properties": {
        "vendor": {"type": "string"},
        "due": {"type": ["string", "null"], "format": "date"},
        "amount": {"type": "number"},
    },
    "required": ["vendor", "due", "amount"],
}
IS_LEAVING_QUESTIONED = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))"


def enter_passphrase(page: Page, passphrase: str) -> None:
    page.locator("#unlock [autocomplete=current-password]").fill(passphrase)
    page.keyboard.press("Enter")


def press_keys(page: Page, keys: str) -> None:
    """Press each of `keys` as soon as the row takes an answer."""
    for key in keys:
        expect(page.locator("#cards > :visible [aria-disabled=true]")).to_have_count(0)
        page.keyboard.press(key)


def expect_row(page: Page, number: int) -> None:
    expect(page.locator("#cards > :visible")).to_have_id(f"row-{number}")
    page.wait_for_load_state()  # the row is there before the page's styles and its script are


def expect_accessible(page: Page) -> None:
    results = Axe().run(page)
    assert results.violations_count == 0, results.generate_report()


def download_file(page: Page) -> Path:
    with page.expect_download() as download:
        page.locator("#download form").get_by_role("button", name="Download").click()
    return download.value.path()


def read_download_warning(page: Page) -> str:
    page.locator("#download summary").click()
    page.locator("#download form").get_by_role("button", name="Download").click()
    return page.locator("#download [role=alert]:not(:empty)").inner_text()


def write_tickets(directory: Path) -> Path:
    path = directory / "tickets.csv"
    path.write_text("customer,text\nOkafor,ticket 1\nLindqvist,ticket 2\nHartwell,ticket 1\n")
    return path


def test_rapid_keys_settle_rows_in_order_and_can_be_corrected(
    web_project: WebProject, page: Page
) -> None:
    count = ROWS_PER_PAGE + 3
    texts = list_tickets(count)
    table = decide_table(web_project, texts)
    page.goto(web_project.start_web_ui())
    expect(page.locator("#tables")).to_contain_text(f"{count} open")
    page.locator("#tables").get_by_role("link").click()
    expect_row(page, 1)

    press_keys(page, "a")
    enter_passphrase(page, "wrong")
    expect(page.get_by_role("alert")).to_contain_text("Wrong passphrase")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#last")).to_have_text("Row 1: billing")

    held: list[Route] = []

    def hold_request(route: Route) -> None:
        if held:
            route.continue_()
        else:
            held.append(route)

    # With `times=1`, the next request would start just as Playwright stops intercepting requests.
    page.route("**/do/approve", hold_request)
    press_keys(page, "23jau")  # skips row 4
    page.keyboard.press("3")  # row 5 takes no correction before it is saved
    expect(page.locator("#last")).to_contain_text("came before the row was ready")
    expect_row(page, 5)
    expect(page.locator("#link-2 .row-answer")).to_have_text("saving…")
    held[0].continue_()
    press_keys(page, "2")
    expect(page.locator("#last")).to_have_text("Row 5: sales")
    expect(page.locator("#progress")).to_have_text(f"{count - 4} rows left 4 of {count} reviewed")

    # Rows that leave the list behind the page's back must not make it skip any of the next ones.
    elsewhere = (20, ROWS_PER_PAGE + 1)
    for number in elsewhere:
        candidate = table.rows[number - 1].answers[0].candidate
        web_project.submit_form("approve", of=candidate, passphrase=PASSPHRASE)
    page.locator(f"#link-{ROWS_PER_PAGE} a").click()
    expect(page.locator("#rows .row-number")).to_have_text([str(n + 1) for n in range(count)])
    page.get_by_role("link", name="Skip").click()
    page.keyboard.press("j")
    page.get_by_role("button", name="support").dblclick()  # it must not answer the next row too
    expect_row(page, count)
    press_keys(page, "a2")  # the last key has no row left
    page.get_by_role("link", name="Your answers").click()
    by_keys = {1: "billing", 2: "sales", 3: "support", 5: "sales", count - 1: "support"}
    expected = by_keys | dict.fromkeys((*elsewhere, count), "billing")
    expect(page.locator("#rows .row-answer")).to_have_text([expected[n] for n in sorted(expected)])
    assert map_approved_values(decide_table(web_project, texts)) == expected


def test_typed_answers_untrusted_text_and_errors_at_their_rows(
    web_project: WebProject, page: Page
) -> None:
    secret = "ghp_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"
    texts = [f"ticket 1 {MARKUP}\u202e", "ticket 2", "ticket 3", f"ticket 4 {secret}"]
    table = decide_table(web_project, texts, None)
    page.emulate_media(color_scheme="dark")
    page.goto(f"{web_project.start_web_ui()}table/{table.name}")
    expect(page.locator("#text-1")).to_have_text(rf"ticket 1 {MARKUP}\u202e")
    page.keyboard.type(f"ta jk 2 {MARKUP}\n")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#last")).to_have_text(f"Row 1: a jk 2 {MARKUP}")
    expect(page.locator("#injected")).to_have_count(0)

    elsewhere = {"table": table.name, "result": table.rows[1].task, "text": "legal"}
    assert "row 2" in web_project.submit_form("approve", passphrase=PASSPHRASE, **elsewhere)
    press_keys(page, "a")
    expect(page.locator("#last")).to_have_text("Row 2: not saved")
    expect(page.locator("#row-2 .pill")).to_have_text("approved")

    lost: list[Route] = []

    def lose_first_reply(route: Route) -> None:
        if lost:
            route.continue_()
            return
        lost.append(route)
        route.fetch()
        route.abort()

    page.route("**/do/approve", lose_first_reply)
    press_keys(page, "a")
    expect(page.locator("#unsaved")).to_have_text("2 not saved: show")
    page.get_by_role("link", name="1 row could not be asked").click()
    expect(page.locator("#row-4")).to_contain_text("secret")
    assert secret not in page.content()
    page.locator("#unsaved").click()
    expect(page.get_by_role("alert")).to_contain_text("It now has the answer “legal”")
    expect(page.locator("#unsaved")).to_have_text("1 not saved: show")
    press_keys(page, "1")
    expect(page.locator("#last")).to_have_text("Row 2: billing")
    page.locator("#unsaved").click()
    expect(page.get_by_role("alert")).to_contain_text("The server did not confirm this")
    expect_accessible(page)
    press_keys(page, "a")
    expect(page.locator("#last")).to_have_text("Row 3: billing")
    approved = map_approved_values(decide_table(web_project, texts, None))
    assert approved == {1: f"a jk 2 {MARKUP}", 2: "billing", 3: "billing"}
    assert web_project.get("table/table-000000000000").status == 404

    expect(page.locator("#live")).to_be_hidden()
    web_project.stop_web_ui()
    expect(page.locator("#live")).to_be_in_viewport()


def open_invoices(
    project: WebProject, page: Page, directory: Path
) -> Callable[[], dict[int, object]]:
    """Show three invoices whose dates differ, and return what reads the approved answers."""

    def ant(_prompt: str) -> str:
        return "ANSWER: " + json.dumps({"vendor": "Acme", "due": "2027-02-01", "amount": 10})

    def bee(_prompt: str) -> str:
        return "ANSWER: " + json.dumps({"vendor": "Acme", "due": "2027-02-02", "amount": 20})

    path = directory / "invoices.csv"
    lines = [f'"Invoice {number}\ntotal EUR 20\ndue in February"' for number in range(3)]
    path.write_text("\n".join(["text", *lines]))
    decide = partial(decide_table, project, path, INVOICE, agents=(ant, bee))
    table = decide()
    page.set_viewport_size({"width": 1366, "height": 680})
    page.goto(f"{project.start_web_ui()}table/{table.name}")
    press_keys(page, "2")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#last")).to_have_text("Row 1: Acme · 2027-02-02 · 20")
    return lambda: map_approved_values(decide())


def test_a_correction_starts_from_the_saved_answer(
    web_project: WebProject, page: Page, tmp_path: Path
) -> None:
    read_approved = open_invoices(web_project, page, tmp_path)
    row = page.locator("#row-1")
    page.keyboard.type("ut")
    expect(row.get_by_label("due")).to_be_focused()
    expect(row.locator(".choice").nth(1)).to_have_attribute("aria-pressed", "true")
    expect(page.locator("#text-1")).to_be_in_viewport(ratio=1)
    row.get_by_label("due").fill("2027-03-04")
    page.keyboard.press("Enter")
    expect(page.locator("#last")).to_have_text("Row 1: Acme · 2027-03-04 · 20")
    page.keyboard.press("u")
    expect(row.locator(".answer-grid")).to_contain_text("2027-03-04")

    press_keys(page, "j")
    expect(page.locator("#row-2 .choice").first).to_be_enabled()
    # No timer can run between these two.
    page.evaluate("""() => [1, 2].forEach(() => document.body.dispatchEvent(
        new KeyboardEvent("keydown", { key: "1", bubbles: true })))""")
    expect(page.locator("#last")).to_have_text("Row 2: Acme · 2027-02-01 · 10")
    expect_row(page, 3)
    page.go_back()
    expect(page.locator("#row-2 .choice").first).to_have_attribute("aria-pressed", "true")
    approved = read_approved()
    assert approved.keys() == {1, 2}
    assert approved[1] == {"vendor": "Acme", "due": "2027-03-04", "amount": 20}


def test_a_refused_answer_keeps_its_field_and_is_not_forgotten(
    web_project: WebProject, page: Page, tmp_path: Path
) -> None:
    read_approved = open_invoices(web_project, page, tmp_path)
    amount = page.locator("#row-2").get_by_label("amount")
    page.keyboard.press("t")
    amount.fill("")
    page.locator("#row-2").get_by_label("vendor").press("Enter")
    expect(page.locator("#row-2 [role=alert]")).to_contain_text("Fill in amount.")
    expect(amount).to_be_focused()
    page.get_by_role("button", name="Discard the changes").click()
    expect(page.get_by_text("not saved").filter(visible=True)).to_have_count(0)
    assert not page.evaluate(IS_LEAVING_QUESTIONED)
    amount.fill("12,50")
    page.keyboard.press("Enter")
    reason = page.locator("#row-2 .answer-field:has([aria-invalid=true]) + [role=alert]")
    expect(reason).to_contain_text("amount cannot be “12,50”. Write a number such as 2661.14")
    expect(amount).to_be_focused()
    expect_accessible(page)

    assert page.evaluate(IS_LEAVING_QUESTIONED)
    assert "will lack your answer to row 2" in read_download_warning(page)
    assert download_file(page).read_text()

    amount.select_text()
    page.keyboard.type("1.250\n")
    expect(page.locator("#last")).to_have_text("Row 2: Acme · 2027-02-01 · 1.25")
    expect_row(page, 3)
    assert not page.evaluate(IS_LEAVING_QUESTIONED)
    assert read_approved().keys() == {1, 2}
    page.set_viewport_size({"width": PHONE_WIDTH_PX, "height": 664})
    expect(page.locator("#row-3 .choice").first).to_be_in_viewport(ratio=1)
    expect(page.locator("#row-3 .takes + tr")).to_contain_text("due (differs)")


def test_a_correction_that_is_only_typed_is_kept_and_warned_about(
    web_project: WebProject, page: Page, tmp_path: Path
) -> None:
    read_approved = open_invoices(web_project, page, tmp_path)
    due = page.locator("#row-2").get_by_label("due")
    page.keyboard.press("t")
    due.fill("0027-01-03")
    page.keyboard.press("Enter")
    expect(due).to_have_js_property("validationMessage", "Write the year with four digits.")
    expect(page.locator("#unsaved")).to_have_text("1 not saved: show")
    assert page.evaluate(IS_LEAVING_QUESTIONED)

    page.get_by_role("link", name="Your answers").click()
    expect_row(page, 1)
    assert "will lack your answer to row 2" in read_download_warning(page)
    page.locator("#download").get_by_role("button", name="Cancel").click()
    page.get_by_role("link", name="To review").click()
    expect_row(page, 2)
    expect(due).to_have_value("0027-01-03")

    page.get_by_role("button", name="Discard the changes").click()
    expect(due).to_have_value("2027-02-01")
    assert not page.evaluate(IS_LEAVING_QUESTIONED)
    assert read_approved().keys() == {1}


def test_answers_with_votes_are_in_view_among_many_and_keep_their_digits(
    web_project: WebProject, page: Page
) -> None:
    teams = [*(f"team {number}" for number in range(1, 9)), "sales", "legal", "other", "billing"]
    prompt = "Which team? Text: {{text}}"
    table = decide_table(web_project, list_tickets(4), {"enum": teams}, prompt=prompt)
    page.set_viewport_size({"width": 1366, "height": 680})
    page.goto(f"{web_project.start_web_ui()}table/{table.name}")
    expect(page.locator("#row-1 h3")).to_have_text("Which team?")
    expect(page.locator("#row-1 .leading-key")).to_contain_text("billing, whose model was asked")
    expect(page.locator("#row-1 .leading")).to_have_count(0)
    expect(page.locator("#row-1 .choice")).to_have_count(len(teams))
    expect(page.locator("#row-1 .key-note")).to_be_in_viewport(ratio=1)
    expect(page.get_by_role("button", name="billing")).to_be_in_viewport(ratio=1)
    expect(page.get_by_role("button", name="sales")).to_be_in_viewport(ratio=1)
    press_keys(page, "2")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#last")).to_have_text("Row 1: team 2")
    page.keyboard.press("0")
    expect(page.locator("#last")).to_contain_text("The key 0 does nothing")
    page.keyboard.type("tle\n")
    expect(page.locator("#last")).to_have_text("Row 2: legal")

    page.route("**/do/approve", lambda route: route.abort())
    press_keys(page, "a")
    expect(page.locator("#row-4")).to_contain_text("takes no new answer")
    page.keyboard.press("a")
    expect(page.locator("#last")).to_have_text("Row 4: That answer was not taken.")
    page.unroute("**/do/approve")
    page.locator("#unsaved").click()
    press_keys(page, "a")
    expect_row(page, 4)
    press_keys(page, "a")
    expect(page.locator("#last")).to_have_text("Row 4: billing")


def test_random_checks_follow_the_open_rows_and_bound_the_wrong_ones(
    web_project: WebProject, page: Page
) -> None:
    decided = CHECKS_MIN + 4
    table = decide_table(web_project, ["ticket 1", *(f"ticket {n} easy" for n in range(decided))])
    order = [row.number for row in list_rows_to_check(table.rows)]
    page.goto(f"{web_project.start_web_ui()}table/{table.name}")
    press_keys(page, "a")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#end h2")).to_have_text("No row needs you")
    expect(page.locator("#progress")).to_contain_text(f"{CHECKS_MIN} spot checks left")
    page.locator("#scores summary").click()
    expect_accessible(page)
    page.get_by_role("link", name="Read the most doubtful decided rows").click()
    expect_row(page, 2)
    page.go_back()
    expect(page.locator("#end h2")).to_be_visible()
    page.go_back()
    expect_row(page, 1)  # it has left its list
    page.go_forward()
    expect(page.locator("#end h2")).to_be_visible()

    page.keyboard.press("s")
    expect(page.locator("#list-random")).to_have_attribute("aria-current", "page")
    expect_row(page, order[0])
    page.set_viewport_size({"width": PHONE_WIDTH_PX, "height": 844})
    press_keys(page, "2aja")  # the page still has the passphrase
    expect(page.locator("#last")).to_have_text(f"Row {order[3]}: billing")
    expect(page.locator("#progress")).to_contain_text(f"2 of {CHECKS_MIN} checked")
    page.locator("#skipped").get_by_role("link", name=f"Row {order[2]}").click()
    press_keys(page, "a" * (CHECKS_MIN - 3))
    percent = math.ceil(100 * (bound_wrong_rows(decided, CHECKS_MIN, 1) - 1) / (decided + 1))
    checks = page.locator("#checks")
    expect(checks).to_contain_text("You checked 20 random rows and corrected 1.")
    expect(checks).to_contain_text(f"at most {percent} %")
    expect(checks).to_be_in_viewport(ratio=1)
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE_WIDTH_PX
    expect_accessible(page)


@pytest.mark.filterwarnings("ignore:waggle reads the sheet")
def test_a_download_is_what_the_next_run_writes(
    web_project: WebProject, page: Page, tmp_path: Path
) -> None:
    path = tmp_path / "tickets.xlsx"
    rows = [["customer", "text"], ["Okafor", "ticket 1"], ["Lindqvist", "ticket 2 easy"]]
    path.write_bytes(build_rows([*rows, ["Hartwell", "ticket 1"]]))
    out = tmp_path / "labelled.xlsx"
    table = decide_table(web_project, path, out=out, explain=True)
    written = out.read_bytes()
    page.goto(f"{web_project.start_web_ui()}table/{table.name}")
    expect(page.locator("h1")).to_have_text("tickets.xlsx")
    expect(page.locator("#row-1")).to_contain_text(re.compile("Okafor.*1 other row", re.DOTALL))
    expect(page.get_by_role("button", name="billing")).to_contain_text("It is about money.")
    page.keyboard.type("/lindqv\n")
    expect_row(page, 2)
    press_keys(page, "3")
    enter_passphrase(page, PASSPHRASE)
    expect(page.locator("#last")).to_have_text("Row 3: support")  # as its sheet numbers it

    page.locator("#download summary").click()
    expect_accessible(page)
    downloaded = download_file(page).read_bytes()
    assert out.read_bytes() == written
    decide_table(web_project, path, out=out, explain=True)
    assert read_parts(downloaded) == read_parts(out.read_bytes()) != read_parts(written)

    path.write_bytes(build_rows([*rows, ["Another customer", "ticket 1"]]))
    page.locator("#download summary").click()
    page.locator("#download form").get_by_role("button", name="Download").click()
    expect(page.get_by_role("alert")).to_contain_text("the rows of tickets.xlsx have changed")
    assert "Okafor" not in web_project.get(f"table/{table.name}").text


def test_a_cookie_alone_gets_no_other_columns(web_project: WebProject, tmp_path: Path) -> None:
    path = write_tickets(tmp_path)
    page = f"/table/{decide_table(web_project, path).name}"
    client = start_signed_in(web_project)
    assert "Okafor" not in client.get(f"{page}?rows=all").text
    assert "<article" not in client.get(f"{page}?find=okafor").text
    signed = {"passphrase": PASSPHRASE}
    url = f"{page}/download"
    assert client.get(url).status == 405
    assert client.post(url, {}).status == 403
    assert client.post(url, signed, Origin="https://other.example").status == 403
    assert client.post(url, {**signed, "file": str(path)}).status == 400
    assert "Okafor,ticket 1,billing,open" in client.post(url, signed).text
    path.unlink()
    assert client.post(url, signed).status == 400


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
    notice = page.locator("#replaced")
    expect(notice).to_be_hidden()

    later = decide_table(web_project, texts, prompt="Who? {{text}}", out=out)
    expect(notice).to_be_in_viewport()
    expect(notice).to_contain_text("another table has since written its output, labels.csv")
    assert Axe().run(page).violations_count == 0
    page.get_by_role("link", name="Open the later table").click()
    expect(page.locator("#row-1 h3")).to_have_text("Who?")
    expect(notice).to_be_hidden()
    assert f'<a href="{later.name}?input=' in web_project.get(f"table/{table.name}").text

    decide_table(web_project, texts, out=out)
    expect(notice.get_by_role("link")).to_have_attribute("href", re.compile(table.name))
    expect(notice).to_be_visible()
    assert f" · {later.name}" in web_project.get().text  # the inbox tells the tables apart


def test_rows_are_plain_forms_without_scripts(
    web_project: WebProject, chromium: Browser, tmp_path: Path
) -> None:
    def ant(_prompt: str) -> str:
        return "ANSWER: " + json.dumps({"wants": "part", "count": 1, "note": "007"})

    def bee(_prompt: str) -> str:
        return "ANSWER: " + json.dumps({"wants": "refund", "count": 1, "note": "cracked"})

    path = write_tickets(tmp_path)
    options = {"agents": (ant, bee), "vote_on": ["wants", "count"], "out": tmp_path / "out.csv"}
    table = decide_table(web_project, path, REQUEST, **options)
    with chromium.new_context(java_script_enabled=False) as context:
        page = context.new_page()
        page.goto(f"{web_project.start_web_ui()}table/{table.name}")
        row = page.locator("#row-1")
        expect(row.locator("mark")).to_have_text(["part", "refund"])
        row.get_by_label("Your passphrase").first.fill(PASSPHRASE)
        page.keyboard.press("Enter")  # it must not choose an answer
        row.get_by_role("button", name="Take this").first.click()
        expect_action_result(page, "row 1")
        expect_row(page, 2)

        page.get_by_role("link", name="Back").click()
        row.get_by_text("Correct the answer").click()
        fields = list_forms(page.content())[1][1]
        refusal = web_project.post("approve", {**fields, "answer.0": '"part"', "answer.1": "many"})
        assert (refusal.status, "count" in refusal.text) == (400, True)
        row.get_by_label("count").fill("3")
        row.get_by_label("Your passphrase").last.fill(PASSPHRASE)
        row.get_by_role("button", name="Save the answer").click()
        expect(page.locator("#last")).to_have_text("Row 1: part · 3 · 007")
        page.get_by_role("link", name="Skip").click()
        expect(page.locator("#end h2")).to_have_text("1 row left to review")
        page.locator("#download summary").click()
        downloaded = download_file(page).read_bytes()
    approved = map_approved_values(decide_table(web_project, path, REQUEST, **options))
    assert approved == {number: {"wants": "part", "count": 3, "note": "007"} for number in (1, 3)}
    assert downloaded == options["out"].read_bytes()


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
        expect_row(phone, 1)
        assert phone.evaluate("document.documentElement.scrollWidth") <= PHONE_WIDTH_PX
        phone.get_by_role("button", name="billing").tap()
        enter_passphrase(phone, "wrong")
        expect(phone.get_by_role("alert")).to_contain_text("wrong passphrase")
        enter_passphrase(phone, PASSPHRASE)
        expect(phone.locator("#last")).to_have_text("Row 1: billing")
        phone.get_by_role("link", name="Back").tap()
        expect_row(phone, 1)  # a tap can return before its click, and each row has these buttons
        phone.get_by_role("button", name="sales").tap()
        expect(phone.locator("#last")).to_have_text("Row 1: sales")
        phone.get_by_role("link", name="All rows").tap()
        expect(phone.locator("#list-all")).to_have_attribute("aria-current", "page")
        phone.locator("#link-2 a").tap()
        expect_row(phone, 2)
        phone.get_by_role("button", name="support").tap()
        expect(phone.locator("#last")).to_have_text("Row 2: support")
        assert phone.evaluate("localStorage.length + sessionStorage.length") == 0
        phone.locator(".menu summary").tap()
        phone.get_by_role("button", name="Sign out").tap()
        expect(phone.locator("#table-page")).to_have_count(0)
    assert map_approved_values(decide_table(web_project, texts)) == {1: "sales", 2: "support"}


def test_a_row_that_is_found_by_its_id_asks_for_the_passphrase_once(
    web_project: WebProject,
) -> None:
    (row,) = decide_table(web_project, list_tickets(1)).rows
    web_project.start_web_ui()
    # A form supplies its passphrase once, and takes a second request for a wrong one.
    status = web_project.submit_form("approve", of=row.answers[1].candidate, passphrase=PASSPHRASE)
    assert status.startswith("done")
