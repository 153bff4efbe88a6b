"""The race and transcript pages, in a real browser."""

from __future__ import annotations

from playwright.sync_api import Locator, Page, expect
from tests.support.race.workspace import FIX, TEST, RunningCommand, wait_until
from tests.support.web.fixtures import WebProject, expect_action_result

HOSTILE = '<script>alert(1)</script><img src="http://elsewhere.invalid/x" onerror="alert(2)">'


def make_print_statement(text: str) -> str:
    return f"print({text!r}, flush=True)\n"


def start_waiting_race(project: WebProject) -> tuple[RunningCommand, str]:
    """Start a race of two agents that report progress and wait. Return it and its task."""
    agents = []
    for name in ("ann", "ben"):
        text = (
            make_print_statement("passing 1/4")
            + project.wait_script("more")
            + make_print_statement("passing 3/4")
            + make_print_statement(HOSTILE)
        )
        end = project.wait_script("end") + f"open('calc.py', 'w').write({FIX!r})\n"
        agents += [
            "--agent",
            project.write_agent(name, f"open('x.py', 'w').write('y = 1')\n{text}{end}"),
        ]
    options = ("--test", TEST, "--checkpoint-every", "0.1", "--jobs", "2")
    race = project.start("race", "make the test pass", *agents, *options)
    reporting = set[str]()
    for event in race.iter_events():
        if event["event"] == "doing":
            reporting.add(event["agent"])
        if reporting == {"ann", "ben"}:
            return race, event["task"]
    raise AssertionError(f"the race ended: {race.seen}")


def find_lane(page: Page, name: str) -> Locator:
    return page.get_by_role("row").filter(has=page.get_by_role("link", name=name, exact=True))


def test_live_values_update_without_layout_shift(web_project: WebProject, page: Page) -> None:
    race, task = start_waiting_race(web_project)
    page.goto(f"{web_project.start_web_ui()}race/{task}")
    ann = find_lane(page, "ann")
    expect(ann.locator(".reported")).to_have_text("1")
    expect(ann.locator(".state")).to_have_text("working")
    before, height = ann.bounding_box(), page.locator("body").bounding_box()
    path = ann.locator(".steps").get_attribute("d")
    web_project.unblock("more")
    expect(ann.locator(".reported")).to_have_text("3")
    assert ann.locator(".steps").get_attribute("d") != path, "its lane is higher now"
    assert (ann.bounding_box(), page.locator("body").bounding_box()) == (before, height)

    web_project.unblock("end")
    race.finish()
    expect(page.locator("[data-number=race-state]")).to_have_text("finished")
    expect(ann.locator(".state")).to_have_text("done")
    page.reload()
    expect(page.get_by_role("link", name="View candidates")).to_be_visible()
    expect(page.get_by_role("button", name="Stop")).to_have_count(0)
    for width in (1440, 390):
        page.set_viewport_size({"width": width, "height": 800})
        wide = page.locator("html").evaluate("page => page.scrollWidth")
        assert wide <= width, "nothing is cut off"


def test_one_agent_and_then_the_race_are_stopped(web_project: WebProject, page: Page) -> None:
    race, task = start_waiting_race(web_project)
    page.goto(f"{web_project.start_web_ui()}race/{task}")
    card = page.locator(".working section").filter(has=page.get_by_role("heading", name="ann"))
    card.get_by_role("button", name="Stop").click()
    expect_action_result(page, "Stopped ann")
    expect(find_lane(page, "ann").locator(".state")).to_have_text("stopped")
    expect(find_lane(page, "ben").locator(".state")).to_have_text("working")
    page.get_by_role("button", name="Stop the race").click()
    race.finish()
    expect_action_result(page, "work so far was saved")
    page.reload()
    expect(page.locator("[data-number=race-state]")).to_have_text("stopped")
    expect(find_lane(page, "ben").locator(".state")).to_have_text("unfinished")
    expect(page.locator(".headline h2")).to_contain_text("stopped before it finished")
    expect(page.get_by_text("Continue the race or give it up")).to_be_visible()
    page.goto(web_project.start_web_ui())
    expect(page.locator("main")).to_contain_text("was interrupted before it finished")
    expect(page.locator("main")).not_to_contain_text("under way")


def test_transcript_is_searchable_and_escaped(web_project: WebProject, page: Page) -> None:
    race, task = start_waiting_race(web_project)
    web_project.unblock("more")
    page.goto(f"{web_project.start_web_ui()}race/{task}")
    find_lane(page, "ann").get_by_role("link").click()
    expect(page.get_by_role("heading", name="ann")).to_be_visible()
    web_project.unblock("end")
    race.finish()
    page.reload()
    expect(page.locator(".passages")).to_contain_text(HOSTILE)
    page.get_by_role("searchbox").fill("PASSING")
    page.get_by_role("button", name="Search").click()
    expect(page.locator(".passages li")).to_have_count(2)
    expect(page.locator("mark").first).to_have_text("passing")
    page.get_by_role("searchbox").fill("<script>")
    page.get_by_role("button", name="Search").click()
    expect(page.locator(".passages li")).to_have_count(1)
    page.get_by_role("searchbox").fill("no such word")
    page.get_by_role("button", name="Search").click()
    expect(page.get_by_text("No matches for")).to_be_visible()
    page.get_by_role("link", name="ben →").click()
    expect(page.get_by_role("heading", name="ben")).to_be_visible()
    expect(page.get_by_role("link", name="← ann")).to_be_visible()


def test_changes_so_far_are_those_of_the_last_checkpoint(
    web_project: WebProject, page: Page
) -> None:
    race, task = start_waiting_race(web_project)
    race.ensure_event("checkpoint", "ben")
    page.goto(f"{web_project.start_web_ui()}race/{task}")
    card = page.locator(".working section").filter(has=page.get_by_role("heading", name="ben"))
    card.get_by_role("link", name="Changes so far").click()
    expect(page.locator(".file")).to_contain_text("x.py")

    def shows_added_line() -> bool:
        page.reload()  # the first checkpoint may have caught the file while it was still empty
        return page.locator(".file .new").count() > 0

    wait_until(shows_added_line, "a checkpoint has the new line")
    expect(page.locator(".file .new").first).to_contain_text("y = 1")
    assert "+y = 1" in web_project.waggle("diff", task, "ben").out
    assert (
        f"another agent's work, run `waggle diff {task[:8]} ann`"
        in web_project.waggle("diff", task).out
    )
    web_project.unblock("more")
    web_project.unblock("end")
    race.finish()


def test_missing_race_data_is_reported(web_project: WebProject) -> None:
    web_project.start_web_ui()
    task = web_project.json("task", "add", "x")["task"]["id"]
    assert "no timeline for this race" in web_project.get(f"race/{task}").text
    for path in (f"transcript/{task}/1", f"changes/{task}/1", "race/ffffffff"):
        assert web_project.get(path).status == 404, path
