"""Watching and steering a queue's running agent, in a real browser."""

from __future__ import annotations

from playwright.sync_api import Page, expect
from tests.support.race.workspace import wait_until
from tests.support.web.fixtures import WebProject, expect_action_result

HOSTILE = '<img src="http://elsewhere.invalid/x" onerror="alert(2)">'


def test_a_run_is_watched_redirected_and_stopped(web_project: WebProject, page: Page) -> None:
    script = (
        "import sys\nif 'use the parser' in sys.stdin.read():\n    print('as you wish')\n"
        "print('line\\n' * 99 + 'waiting', flush=True)\n"
        + web_project.wait_script("more")
        + f"open('x.py', 'w').write('y = 1')\nprint({HOSTILE!r}, flush=True)\n"
        + web_project.wait_script("never")
    )
    url = web_project.start_web_ui()
    task = web_project.json("task", "add", "Polish the lantern")["task"]["id"]
    agent = web_project.write_agent("ann", script)
    page.goto(f"{url}task/{task}")
    worker = web_project.start("work", "--agent", agent, "--test", "true", "--until", "empty")
    wait_until(lambda: "waiting</pre>" in web_project.get(f"task/{task}").text, "the agent prints")
    overview = page.context.new_page()
    overview.goto(url)
    expect(overview.get_by_text("ann, working, ")).to_be_visible()
    output, box = page.get_by_label("Transcript"), page.get_by_label("Message for ann")
    expect(output).to_contain_text("waiting")
    output.evaluate("list => { list.scrollTop = 40 }")
    box.fill("use the parser")
    position = box.bounding_box()

    web_project.unblock("more")
    expect(output).to_contain_text(HOSTILE)
    expect(page.get_by_label("Changes so far")).to_contain_text("+y = 1")
    expect(output.get_by_text("waiting")).to_have_count(1)
    expect(box).to_have_value("use the parser")
    expect(box).to_be_focused()
    assert (output.evaluate("list => list.scrollTop"), box.bounding_box()) == (40, position)

    page.get_by_role("button", name="Send").click()
    expect(output).to_contain_text("as you wish")
    page.get_by_role("button", name="Stop").click()
    expect_action_result(page, "stopped")
    worker.finish()
    expect(overview.get_by_text("no longer running")).to_be_visible()
    page.reload()
    expect(page.get_by_label("This task is stopped")).to_be_visible()
    assert "+y = 1" in web_project.waggle("diff", task).out
