"""Takes the README's screenshots of the web UI from `waggle web --demo`.

    python -m tools.screenshots [DIRECTORY]

It waits for the demo to finish, which takes a few minutes.
"""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from playwright.sync_api import Page, ViewportSize, sync_playwright

VIEWPORT: ViewportSize = {"width": 1280, "height": 800}
DEMO_TIMEOUT_MS = 30 * 60 * 1000
PAGE_TIMEOUT_MS = 2 * 60 * 1000


def take_screenshots(link: str, directory: Path) -> None:
    """Take screenshots of the overview and of the race's candidates."""
    browser_path = shutil.which("chromium") or shutil.which("google-chrome")
    if browser_path is None:
        raise SystemExit("screenshots need chromium: install it with your system's package manager")
    with sync_playwright() as playwright:
        browser_args = ["--no-sandbox", "--disable-background-networking"]
        browser = playwright.chromium.launch(executable_path=browser_path, args=browser_args)
        page = browser.new_page(viewport=VIEWPORT, device_scale_factor=1.5)
        page.set_default_timeout(PAGE_TIMEOUT_MS)
        page.goto(link)
        page.locator("[data-action]", has_text="Finished").wait_for(timeout=DEMO_TIMEOUT_MS)
        _save_screenshot(page, link, directory / "web-summary.png")
        page.get_by_role("link", name="make the tests pass", exact=True).first.click()
        _save_screenshot(page, page.url, directory / "web-candidates.png")
        browser.close()


def _save_screenshot(page: Page, link: str, path: Path) -> None:
    page.goto(link)
    page.locator("#live.on").wait_for()
    page.screenshot(path=path)


def main() -> None:
    """Start the web UI, take the screenshots and stop it."""
    directory = Path(sys.argv[1] if len(sys.argv) > 1 else "docs/images")
    argv = [sys.executable, "-m", "waggle", "web", "--demo", "--json"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as server:
        events = map(json.loads, server.stdout or ())
        link = next(event["message"] for event in events if event["event"] == "page")
        try:
            take_screenshots(link, directory)
        finally:
            server.send_signal(signal.SIGINT)


if __name__ == "__main__":
    main()
