"""Takes the README's screenshots of the web UI.

    python -m tools.screenshots [DIRECTORY]

The inbox and the queue are those of sample_night.py, and the candidates those of sample_race.py.
The table is that of sample_table.py.
"""

from __future__ import annotations

import json
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import FloatRect, Page, ViewportSize, sync_playwright
from tests.support.docs.console_examples import ShellSession
from tools import sample_night, sample_race, sample_table

VIEWPORT: ViewportSize = {"width": 1100, "height": 740}
PHONE_VIEWPORT: ViewportSize = {"width": 390, "height": 844}
MARGIN_PX = 12
BROWSERS = ("chromium-headless-shell", "chromium", "google-chrome")
PAGE_TIMEOUT_MS = 2 * 60 * 1000


@contextmanager
def serve_web_ui(directory: Path) -> Iterator[str]:
    """Run `waggle web` in `directory`, and yield its link."""
    argv = [sys.executable, "-m", "waggle", "web", "--json"]
    with subprocess.Popen(argv, cwd=directory, stdout=subprocess.PIPE, text=True) as server:
        events = map(json.loads, server.stdout or ())
        try:
            yield next(event["message"] for event in events if event["event"] == "page")
        finally:
            server.send_signal(signal.SIGINT)


def capture_night(desktop: Page, phone: Page, images: Path) -> None:
    """Save the inbox and the merge queue after the sample night to the directory `images`."""
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory, "shop")
        session = ShellSession(Path(directory))
        command = shlex.join([sys.executable, sample_night.__file__, str(project)])
        output = session.run(command)
        if session.status:
            raise SystemExit("\n".join(["the sample night failed:", *output]))
        with serve_web_ui(project) as link:
            for name, page in {"web-summary.png": desktop, "web-phone.png": phone}.items():
                page.goto(link)
                page.locator("#live[data-connected]").wait_for()
                page.screenshot(path=images / name, full_page=True)
            desktop.get_by_role("link", name="Queue", exact=True).click()
            desktop.locator("#live[data-connected]").wait_for()
            desktop.screenshot(path=images / "web-queue.png")


def capture_candidates(page: Page, path: Path) -> None:
    """Save the winner and the ranking of the sample race to `path`."""
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory, "bills")
        sample_race.create_project(project)
        session = ShellSession(project)
        arguments = sample_race.build_race_arguments(sample_race.PROMPT, sample_race.CHANGES)
        output = session.run(f"waggle init && waggle {shlex.join(arguments)}")
        if session.status:
            raise SystemExit(
                "\n".join([f"{path} was not saved, because the race failed:", *output])
            )
        with serve_web_ui(project) as link:
            page.goto(f"{link}tasks")
            page.get_by_role("link", name=sample_race.PROMPT).click()
            page.locator("#live[data-connected]").wait_for()
            ranking = page.locator(".scores").bounding_box()
            if ranking is None:
                raise SystemExit(f"{path} was not saved: the page hides the ranking")
            height = ranking["y"] + ranking["height"] + MARGIN_PX
            area: FloatRect = {"x": 0, "y": 0, "width": VIEWPORT["width"], "height": height}
            page.screenshot(path=path, clip=area)


def capture_table(page: Page, path: Path) -> None:
    """Save the page of the sample table to `path`."""
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory, "helpdesk")
        project.mkdir()
        ShellSession(project).run("git init --quiet && waggle init")
        # In a process of its own, because Playwright's event loop is running in this one.
        argv = [sys.executable, "-m", sample_table.__name__, str(project)]
        subprocess.run(argv, check=True, stdout=subprocess.DEVNULL)
        with serve_web_ui(project) as link:
            page.goto(link)
            page.locator("#tables").get_by_role("link").click()
            page.locator("#live[data-connected]").wait_for(state="attached")
            page.screenshot(path=path)


def main() -> None:
    """Start a browser and take all screenshots."""
    directory = Path(sys.argv[1] if len(sys.argv) > 1 else "docs/images")
    browser_path = next(filter(None, map(shutil.which, BROWSERS)), None)
    if browser_path is None:
        raise SystemExit("screenshots need chromium: install it with your system's package manager")
    with sync_playwright() as playwright:
        browser_args = ["--no-sandbox", "--disable-background-networking"]
        browser = playwright.chromium.launch(executable_path=browser_path, args=browser_args)
        page = browser.new_page(viewport=VIEWPORT, device_scale_factor=1.5)
        page.set_default_timeout(PAGE_TIMEOUT_MS)
        phone = browser.new_page(viewport=PHONE_VIEWPORT, device_scale_factor=2, has_touch=True)
        capture_night(page, phone, directory)
        capture_candidates(page, directory / "web-candidates.png")
        capture_table(page, directory / "web-table.png")
        browser.close()


if __name__ == "__main__":
    main()
