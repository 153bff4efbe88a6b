"""The operator's page: who gets in, what it does, and what happens when things go wrong."""

from __future__ import annotations

from urllib.parse import urlsplit

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.race.field import TEST
from tests.web.conftest import WORD, Desk

from waggle.store import page_link

PAGES = ("", "next", "tasks", "agents", "facts", "log")


def raced(desk: Desk) -> str:
    """Race an agent that repairs the bug; give the task."""
    ran = desk.race("--agent", f"ant={desk.fixer('ant')}", "--test", TEST)
    task: str = ran.result["task"]
    return task


def of_race(task: str) -> tuple[str, ...]:
    """Pages of a race and its results."""
    return f"task/{task}", f"race/{task}", f"transcript/{task}/1"


# --- who gets in ---------------------------------------------------------------------------------


def test_only_the_whole_link_opens_the_page(desk: Desk) -> None:
    secret = urlsplit(desk.open()).path
    assert desk.get().status == 200
    for path in ("/", "/wrong/", secret[:-2] + "/", "/static/page.css"):
        assert desk.request("GET", path, {}).status == 404
    for host in ("example.com", "127.0.0.1.example.com", "10.0.0.1:80", ""):
        assert desk.get(Host=host).status == 400
    assert desk.get(Host="localhost:7777").status == 200  # through `ssh -L`


def test_no_other_page_can_send_a_form(desk: Desk) -> None:
    desk.open()
    host = urlsplit(desk.link).netloc
    fields = {"title": "from elsewhere", "key": "k1"}
    for headers in (
        {"Origin": "null"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": f"https://{host}"},
        {"Sec_Fetch_Site": "cross-site"},
        {"Sec_Fetch_Site": "same-site"},
    ):
        assert desk.post("task add", fields, **headers).status == 403
    assert desk.json("task", "list")["tasks"] == []
    assert desk.post("task add", fields).status == 303
    assert [one["title"] for one in desk.json("task", "list")["tasks"]] == ["from elsewhere"]


def test_each_answer_forbids_what_the_page_does_not_need(desk: Desk) -> None:
    desk.open()
    for path in (*PAGES, "static/page.js", "nowhere"):
        headers = desk.get(path).headers
        assert "default-src 'none'" in headers["content-security-policy"]
        assert "unsafe" not in headers["content-security-policy"]
        assert headers["cache-control"] == "no-store"


def test_a_ruling_needs_the_passphrase(desk: Desk) -> None:
    task = raced(desk)
    result = desk.json("choose", task)["winner"]["id"]
    before = desk.json("log", "--limit", "0")["entries"]
    desk.open()
    acts: list[tuple[str, dict[str, str]]] = [
        ("approve", {"result": result}),
        ("reject", {"results": result, "reason": "no"}),
        ("pause", {}),
        ("resume", {}),
        ("members trust", {"replica": "00" * 32, "reason": "no"}),
    ]
    for name, fields in acts:
        # Whoever guesses waits longer each time.
        for word in ("", "wrong") if name == "approve" else ("",):
            told = desk.do(name, **fields, passphrase=word)
            assert "nothing was written" in told.lower(), (name, word)
    assert desk.json("log", "--limit", "0")["entries"] == before


# --- what it does --------------------------------------------------------------------------------


def test_a_result_is_taken_and_given_back(desk: Desk, page: Page) -> None:
    raced(desk)
    before = {path: path.read_bytes() for path in desk.top.glob("*.py")}
    page.goto(desk.open())
    page.get_by_role("button", name="Put it into my files").click()
    expect(page.locator(".told")).to_contain_text("calc.py")
    assert {path: path.read_bytes() for path in desk.top.glob("*.py")} != before
    desk.json("apply", "--undo")
    assert {path: path.read_bytes() for path in desk.top.glob("*.py")} == before


def test_a_night_is_judged_on_the_page(desk: Desk, page: Page) -> None:
    before = desk.git("rev-parse", "main")
    for name in ("ant", "bee", "cat"):
        desk.json("task", "add", f"write {name}.txt")
    writer = desk.agent("writer", "import os; open(os.environ['WAGGLE_PROMPT'].split()[1], 'w')")
    assert desk.waggle("work", "--agent", writer, "--test", "true").status == 0
    page.goto(desk.open())
    expect(page.get_by_role("heading", level=1)).to_have_text("3 commits are ready to land.")
    page.get_by_role("link", name="Look through them").click()
    row = page.locator(".row", has_text="bee.txt")
    row.hover()
    row.get_by_text("Take back …").click()
    row.get_by_label("Why").fill("no bees, please")
    row.get_by_label("Your passphrase").fill(WORD)
    row.get_by_role("button", name="Take back").click()
    expect(page.get_by_role("heading", level=1)).to_have_text(
        "2 results would land on main", timeout=60_000
    )
    page.get_by_role("button", name="Land on main").click()
    heading = page.get_by_role("heading", level=1)
    expect(heading).to_have_text("main has all that counts", timeout=60_000)  # it is tested first
    assert desk.git("diff", "--name-only", before, "main").split() == ["ant.txt", "cat.txt"]
    page.get_by_role("link", name="Morning").click()
    expect(page.get_by_role("heading", name="Is done")).to_be_visible()


def test_one_of_two_facts_is_chosen_by_key(desk: Desk, page: Page) -> None:
    desk.disagree("ferry", "cars", ant="20", bee="12")
    page.goto(desk.open())
    expect(page.get_by_role("heading", level=1)).to_have_text("1 thing waits for you.")
    page.keyboard.press("1")  # nothing is current yet: a stray key decides nothing
    page.keyboard.press("j")
    page.get_by_role("button", name="12").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Nothing waits for you.")
    known = desk.json("fact", "get", "ferry", "cars")["registers"][0]
    assert (known["value"], known["conflict"]) == ("12", False)


def test_what_is_sent_twice_is_done_once(desk: Desk) -> None:
    desk.open()
    fields = {"title": "once", "key": desk.key("tasks")}
    assert {desk.post("task add", fields).status for _ in range(3)} == {303}
    assert len(desk.json("task", "list")["tasks"]) == 1


def test_what_was_not_seen_stays_in_conflict(desk: Desk, page: Page) -> None:
    desk.disagree("ferry", "cars", ant="20", bee="12")
    page.goto(desk.open())
    desk.disagree("ferry", "cars", cat="16")
    expect(page.get_by_text("Something new")).to_be_visible()
    page.get_by_role("button", name="12").click()
    expect(page.locator(".told")).to_be_visible()
    assert desk.json("fact", "get", "ferry", "cars")["registers"][0]["conflict"] is True


# --- what others wrote ---------------------------------------------------------------------------

HOSTILE = (
    "<script>alert(1)</script>\"'><img src=http://example.com onerror=alert(2)>\u202e{{ 7*7 }}"
)


def test_words_of_others_stay_words(desk: Desk, page: Page) -> None:
    desk.json("task", "add", HOSTILE, "--prompt", HOSTILE)
    desk.disagree(HOSTILE, "what", ant="1", bee=HOSTILE)
    desk.open()
    for path in PAGES:
        page.goto(desk.link + path)
        assert "49" not in page.locator("main").inner_text().replace("7*7", "").split()
    page.goto(desk.link)
    expect(page.locator("main")).to_contain_text("<script>alert(1)</script>")
    expect(page.locator("main")).to_contain_text(r"\u202e")


# --- reading it ----------------------------------------------------------------------------------


def test_everybody_can_read_it(desk: Desk, page: Page) -> None:
    task = raced(desk)
    desk.disagree("ferry", "cars", ant="20", bee="12")
    desk.open()
    for path in (*PAGES, *of_race(task)):
        page.set_viewport_size({"width": 1280, "height": 800})
        page.goto(desk.link + path)
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme="dark" if scheme == "dark" else "light")
            found = Axe().run(page).response["violations"]
            serious = [one for one in found if one["impact"] in {"serious", "critical"}]
            assert [(one["id"], one["nodes"][0]["html"]) for one in serious] == [], (path, scheme)
        page.set_viewport_size({"width": 390, "height": 800})  # a phone cuts nothing off
        assert page.evaluate("document.documentElement.scrollWidth") <= 390, path


def test_a_page_whose_server_has_ended_sends_nothing(desk: Desk, page: Page) -> None:
    raced(desk)
    page.goto(desk.open())
    expect(page.locator("#live")).to_have_text("live")
    assert desk.end() == 0
    expect(page.locator("#live")).to_contain_text("ended", timeout=60_000)
    expect(page.get_by_role("button", name="Put it into my files")).to_be_disabled()


def test_a_race_names_the_page_that_runs(desk: Desk) -> None:
    desk.open()
    ran = desk.race("--agent", desk.fixer(), "--test", TEST)
    links = [one["message"] for one in ran.events if one["event"] == "page"]
    assert links == [f"{desk.link}race/{ran.result['task']}"]
    desk.end()
    with desk.space() as space:
        assert page_link.running(space.store_dir) is None
