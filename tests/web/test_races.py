"""A race and its transcripts on the page, in a real browser."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from playwright.sync_api import Locator, Page, expect
from tests.race.field import FIX, TEST, Running

if TYPE_CHECKING:
    from tests.web.conftest import Desk

HOSTILE = '<script>alert(1)</script><img src="http://elsewhere.invalid/x" onerror="alert(2)">'
PATIENCE_MS = 60_000


@pytest.fixture(autouse=True)
def patient(page: Page) -> None:
    """Let a loaded machine take its time."""
    page.set_default_timeout(PATIENCE_MS)
    expect.set_options(timeout=PATIENCE_MS)


def say(words: str) -> str:
    return f"print({words!r}, flush=True)\n"


def racing(desk: Desk) -> tuple[Running, str]:
    """Start a race of two agents that say how far they are, and wait; give its task, too."""
    agents = []
    for name in ("ann", "ben"):
        text = say("passing 1/4") + desk.wait("more") + say("passing 3/4") + say(HOSTILE)
        end = desk.wait("end") + f"open('calc.py', 'w').write({FIX!r})\n"
        agents += ["--agent", desk.agent(name, f"open('x.py', 'w').write('y = 1')\n{text}{end}")]
    words = ("--test", TEST, "--checkpoint-every", "0.1", "--jobs", "2")
    race = desk.start("race", "make the test pass", *agents, *words)
    heard = set[str]()
    for event in race.rows():
        if event["event"] == "doing":
            heard.add(event["agent"])
        if heard == {"ann", "ben"}:
            return race, event["task"]
    raise AssertionError(f"the race ended: {race.seen}")


def lane(page: Page, name: str) -> Locator:
    return page.get_by_role("row").filter(has=page.get_by_role("link", name=name, exact=True))


def told(page: Page) -> Locator:
    """What came of the last form; the page reloads when it has ended."""
    expect(page.locator(".told.done")).to_be_visible(timeout=60_000)
    return page.locator(".told.done")


def test_numbers_change_while_a_race_runs_and_nothing_moves(desk: Desk, page: Page) -> None:
    race, task = racing(desk)
    page.goto(f"{desk.open()}race/{task}")
    ann = lane(page, "ann")
    expect(ann.locator(".says")).to_have_text("1")
    expect(ann.locator(".state")).to_have_text("works")
    before, height = ann.bounding_box(), page.locator("body").bounding_box()
    path = ann.locator(".steps").get_attribute("d")
    desk.go("more")
    expect(ann.locator(".says")).to_have_text("3")
    assert ann.locator(".steps").get_attribute("d") != path, "its lane is higher now"
    assert (ann.bounding_box(), page.locator("body").bounding_box()) == (before, height)

    desk.go("end")
    race.end()
    expect(page.locator("[data-number=state]")).to_have_text("has ended")
    expect(ann.locator(".state")).to_have_text("done")
    page.reload()
    expect(page.get_by_role("link", name="See the results")).to_be_visible()
    expect(page.get_by_role("button", name="Stop")).to_have_count(0)
    for width in (1440, 390):
        page.set_viewport_size({"width": width, "height": 800})
        wide = page.locator("html").evaluate("page => page.scrollWidth")
        assert wide <= width, "nothing is cut off"


def test_an_agent_is_stopped_alone_and_then_the_race(desk: Desk, page: Page) -> None:
    race, task = racing(desk)
    page.goto(f"{desk.open()}race/{task}")
    card = page.locator(".working section").filter(has=page.get_by_role("heading", name="ann"))
    card.get_by_role("button", name="Stop").click()
    expect(told(page)).to_contain_text("ann has stopped")
    expect(lane(page, "ann").locator(".state")).to_have_text("stopped")
    expect(lane(page, "ben").locator(".state")).to_have_text("works")
    page.get_by_role("button", name="Stop the race").click()
    race.end()
    expect(told(page)).to_contain_text("what its agents did is kept")
    page.reload()
    expect(page.locator("[data-number=state]")).to_have_text("has stopped")
    expect(lane(page, "ben").locator(".state")).to_have_text("unfinished")
    expect(page.get_by_text(f"waggle race --resume --task {task[:8]}", exact=True)).to_be_visible()
    page.goto(desk.open())
    expect(page.locator("main")).to_contain_text("its race was stopped")
    expect(page.locator("main")).not_to_contain_text("1 running")


def test_a_transcript_is_read_and_searched_and_stays_text(desk: Desk, page: Page) -> None:
    race, task = racing(desk)
    desk.go("more")
    page.goto(f"{desk.open()}race/{task}")
    lane(page, "ann").get_by_role("link").click()
    expect(page.get_by_role("heading", name="ann")).to_be_visible()
    desk.go("end")
    race.end()
    page.reload()
    expect(page.locator(".passages")).to_contain_text(HOSTILE)
    page.get_by_role("searchbox").fill("PASSING")
    page.get_by_role("button", name="Find").click()
    expect(page.locator(".passages li")).to_have_count(2)
    expect(page.locator("mark").first).to_have_text("passing")
    page.get_by_role("searchbox").fill("<script>")
    page.get_by_role("button", name="Find").click()
    expect(page.locator(".passages li")).to_have_count(1)
    page.get_by_role("searchbox").fill("no such word")
    page.get_by_role("button", name="Find").click()
    expect(page.get_by_text("Nothing of it has")).to_be_visible()
    page.get_by_role("link", name="ben →").click()
    expect(page.get_by_role("heading", name="ben")).to_be_visible()
    expect(page.get_by_role("link", name="← ann")).to_be_visible()


def test_changes_so_far_are_those_of_the_last_checkpoint(desk: Desk, page: Page) -> None:
    race, task = racing(desk)
    race.reached("checkpoint", "ben")
    page.goto(f"{desk.open()}race/{task}")
    card = page.locator(".working section").filter(has=page.get_by_role("heading", name="ben"))
    card.get_by_role("link", name="Changes so far").click()
    expect(page.locator(".file")).to_contain_text("x.py")
    expect(page.locator(".file .new").first).to_have_text("y = 1")
    desk.go("more")
    desk.go("end")
    race.end()


def test_what_is_not_there_is_told(desk: Desk) -> None:
    desk.open()
    task = desk.json("task", "add", "x")["task"]["id"]
    assert "no times were kept" in desk.get(f"race/{task}").text
    for path in (f"transcript/{task}/1", f"changes/{task}/1", "race/ffffffff"):
        assert desk.get(path).status == 404, path
