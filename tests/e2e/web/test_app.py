"""The web UI: access control, actions and error handling."""

from __future__ import annotations

import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.race.workspace import TEST
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result
from tests.support.web.inbox import find_row, press_row_button
from tests.support.web.races import run_fixing_race

from waggle.core.log.journal import web_url

PAGES = ("", "next", "tasks", "agents", "facts", "log")


def list_race_pages(task: str) -> tuple[str, ...]:
    """Return the paths of a race's pages."""
    return f"task/{task}", f"race/{task}", f"transcript/{task}/1"


# --- access control ------------------------------------------------------------------------------


def test_only_the_full_url_gives_access_and_responses_have_security_headers(
    web_project: WebProject,
) -> None:
    secret = urlsplit(web_project.start_web_ui()).path
    assert web_project.get().status == 200
    for path in ("/", "/wrong/", secret[:-2] + "/", "/static/page.css"):
        assert web_project.request("GET", path, {}).status == 404
    for host in ("example.com", "127.0.0.1.example.com", "10.0.0.1:80", ""):
        assert web_project.get(Host=host).status == 400
    assert web_project.get(Host="localhost:7777").status == 200  # through `ssh -L`
    for path in (*PAGES, "static/page.js", "nowhere"):
        headers = web_project.get(path).headers
        assert "default-src 'none'" in headers["content-security-policy"]
        assert "unsafe" not in headers["content-security-policy"]
        assert headers["cache-control"] == "no-store"


def test_cross_origin_forms_are_rejected_and_a_resubmitted_form_runs_once(
    web_project: WebProject,
) -> None:
    web_project.start_web_ui()
    host = urlsplit(web_project.url).netloc
    fields = {"title": "from elsewhere", "key": web_project.find_form_key("tasks")}
    for headers in (
        {"Origin": "null"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": f"https://{host}"},
        {"Sec_Fetch_Site": "cross-site"},
        {"Sec_Fetch_Site": "same-site"},
    ):
        assert web_project.post("task add", fields, **headers).status == 403
    assert web_project.json("task", "list")["tasks"] == []
    assert {web_project.post("task add", fields).status for _ in range(3)} == {303}
    web_project.wait_for_action(fields["key"])
    assert [item["title"] for item in web_project.json("task", "list")["tasks"]] == [
        "from elsewhere"
    ]


def test_decisions_work_with_a_key_that_has_no_passphrase(web_project: WebProject) -> None:
    task = run_fixing_race(web_project)
    web_project.start_web_ui()
    assert 'name="passphrase"' in web_project.get(f"task/{task}").text
    key = Path(web_project.env["WAGGLE_OPERATOR_KEY"])
    subprocess.run(["ssh-keygen", "-q", "-p", "-P", PASSPHRASE, "-N", "", "-f", key], check=True)
    unprotected = key.read_bytes()
    assert 'name="passphrase"' not in web_project.get(f"task/{task}").text
    result = web_project.json("choose", task)["winner"]["id"]
    web_project.submit_form("approve", result=result, passphrase=PASSPHRASE)
    assert web_project.json("choose", task)["status"] == "decided"
    assert key.read_bytes() == unprotected
    error = web_project.submit_form("task remove", task="abcdef12")
    assert "<code>waggle " in error
    assert "space." not in error


def test_decisions_require_the_passphrase(web_project: WebProject) -> None:
    task = run_fixing_race(web_project)
    result = web_project.json("choose", task)["winner"]["id"]
    before = web_project.json("log", "--limit", "0")["entries"]
    web_project.start_web_ui()
    actions: list[tuple[str, dict[str, str]]] = [
        ("approve", {"result": result}),
        ("reject", {"results": result, "reason": "no"}),
        ("pause", {}),
        ("resume", {}),
        ("members trust", {"replica": "00" * 32, "reason": "no"}),
    ]
    for name, fields in actions:
        # Each wrong passphrase increases the delay, so try only one.
        for passphrase in ("", "wrong") if name == "approve" else ("",):
            status = web_project.submit_form(name, **fields, passphrase=passphrase)
            assert "nothing was written" in status.lower(), (name, passphrase)
    assert web_project.json("log", "--limit", "0")["entries"] == before


# --- actions -------------------------------------------------------------------------------------


def test_candidate_is_applied_and_undone(web_project: WebProject, page: Page) -> None:
    run_fixing_race(web_project)
    before = {path: path.read_bytes() for path in web_project.repo_root.glob("*.py")}
    page.goto(web_project.start_web_ui())
    press_row_button(find_row(page, "Winner"), "Apply")
    expect_action_result(page, "calc.py")
    assert {path: path.read_bytes() for path in web_project.repo_root.glob("*.py")} != before
    web_project.json("apply", "--undo")
    assert {path: path.read_bytes() for path in web_project.repo_root.glob("*.py")} == before


def test_fact_conflict_is_resolved_by_keyboard(web_project: WebProject, page: Page) -> None:
    web_project.add_conflicting_facts("ferry", "cars", ant="20", bee="12")
    page.goto(web_project.start_web_ui())
    expect(page.get_by_role("heading", level=1)).to_have_text("1 thing needs you")
    page.keyboard.press("1")  # nothing is selected yet, so a stray key does nothing
    page.keyboard.press("j")
    page.keyboard.press(page.locator(".choice", has_text="12").get_attribute("data-key"))
    expect(page.get_by_role("button", name="Keep this value")).to_be_focused()
    page.keyboard.press("Enter")
    expect_action_result(page, "12")
    expect(page.get_by_role("heading", level=1)).to_have_text("Your inbox is empty")
    register = web_project.json("fact", "get", "ferry", "cars")["registers"][0]
    assert (register["value"], register["conflict"]) == ("12", False)


def test_unseen_value_stays_in_conflict(web_project: WebProject, page: Page) -> None:
    web_project.add_conflicting_facts("ferry", "cars", ant="20", bee="12")
    page.goto(web_project.start_web_ui())
    web_project.add_conflicting_facts("ferry", "cars", cat="16")
    expect(page.get_by_text("New activity")).to_be_visible()
    press_row_button(find_row(page, "ferry"), "12")
    expect(page.locator("main")).to_contain_text("has changed since the page showed it")
    assert web_project.json("fact", "get", "ferry", "cars")["registers"][0]["conflict"] is True


# --- untrusted text ------------------------------------------------------------------------------

HOSTILE = (
    "<script>alert(1)</script>\"'><img src=http://example.com onerror=alert(2)>\u202e{{ 7*7 }}"
)


def test_untrusted_text_is_escaped(web_project: WebProject, page: Page) -> None:
    web_project.json("task", "add", HOSTILE, "--prompt", HOSTILE)
    web_project.add_conflicting_facts(HOSTILE, "what", ant="1", bee=HOSTILE)
    web_project.start_web_ui()
    for path in PAGES:
        page.goto(web_project.url + path)
        assert "49" not in page.locator("main").inner_text().replace("7*7", "").split()
    page.goto(web_project.url)
    expect(page.locator("main")).to_contain_text("<script>alert(1)</script>")
    expect(page.locator("main")).to_contain_text(r"\u202e")


# --- accessibility and live updates --------------------------------------------------------------


@pytest.mark.timeout(900)  # it takes minutes on a loaded machine
def test_pages_are_accessible_and_their_forms_are_disabled_after_the_server_stops(
    web_project: WebProject, page: Page
) -> None:
    task = run_fixing_race(web_project)
    web_project.add_conflicting_facts("ferry", "cars", ant="20", bee="12")
    web_project.start_web_ui()
    for path in (*PAGES, *list_race_pages(task)):
        page.set_viewport_size({"width": 1280, "height": 800})
        page.goto(web_project.url + path)
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme="dark" if scheme == "dark" else "light")
            # Only the rules about colors can depend on the scheme.
            options = (
                {"runOnly": ["color-contrast", "link-in-text-block"]} if scheme == "dark" else {}
            )
            violations = (
                Axe()
                .run(page, options={"resultTypes": ["violations"], **options})
                .response["violations"]
            )
            found = [(item["id"], item["nodes"][0]["html"]) for item in violations]
            assert found == [], (path, scheme)
        page.set_viewport_size({"width": 390, "height": 800})  # nothing overflows on a phone
        assert page.evaluate("document.documentElement.scrollWidth") <= 390, path

    page.goto(web_project.url)
    expect(page.locator("#live[data-connected]")).to_be_visible()
    assert web_project.stop_web_ui() == 0
    expect(page.locator("#live")).to_contain_text("server stopped")
    expect(page.get_by_role("button", name="Apply", include_hidden=True)).to_be_disabled()


def test_race_prints_link_to_running_web_ui(web_project: WebProject) -> None:
    web_project.start_web_ui()
    ran = web_project.race("--agent", web_project.write_fixer(), "--test", TEST)
    links = [item["message"] for item in ran.events if item["event"] == "page"]
    assert links == [f"{web_project.url}race/{ran.result['task']}"]
    web_project.stop_web_ui()
    with web_project.space() as space:
        assert web_url.get_running_web_url(space.store_dir) is None
