"""The Log page is short, and its links reach every entry."""

from __future__ import annotations

import re
from html import unescape

from playwright.sync_api import Page, expect
from tests.conftest import ANN
from tests.support.web.fixtures import WebProject

from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskAdd

TITLES = [f"{'odd & ' if n % 2 else ''}chore {n} {'long ' * 30}".strip() for n in range(101)]


def collect_titles(project: WebProject, path: str) -> list[str]:
    """Follow the Older links from `path`, and return the titles on all those pages."""
    titles = []
    while True:
        html = project.get(path).text
        titles += map(unescape, re.findall(r'fields">([^<]*chore[^<]*)', html))
        older = re.search(r'href="([^"]+)">Older<', html)
        if older is None:
            return titles
        path = f"log{unescape(older[1])}"


def test_every_entry_is_on_exactly_one_short_page(web_project: WebProject, page: Page) -> None:
    with web_project.space() as space:
        for title in TITLES:
            space.append(Draft(body=TaskAdd(title=title)), ANN)
    url = web_project.start_web_ui()
    newest_first = [title[:160] for title in reversed(TITLES)]
    assert collect_titles(web_project, "log") == newest_first
    assert collect_titles(web_project, "log?find=ODD+%26") == newest_first[1::2]
    assert collect_titles(web_project, "log?skip=nonsense") == newest_first
    assert "No entries" in web_project.get(f"log?skip={10**30}").text

    page.set_viewport_size({"width": 390, "height": 800})
    page.goto(f"{url}log")
    assert page.evaluate("document.documentElement.scrollHeight") < 2500
    page.get_by_role("link", name="Older").click()
    page.get_by_role("link", name="Newer").click()
    page.get_by_text("chore 100").first.click()
    expect(page.locator(".log [open] pre")).to_contain_text(TITLES[100])
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
