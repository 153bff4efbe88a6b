"""Takes the README's screenshots of the web UI.

    python -m tools.screenshots [DIRECTORY]

The summary shows the queue tutorial, and the candidates are those of `waggle web --demo`, which
takes a few minutes.
"""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import FloatRect, Page, ViewportSize, sync_playwright
from tests.support.docs.console_examples import ShellSession, run_until_command

VIEWPORT: ViewportSize = {"width": 1100, "height": 740}
MARGIN_PX = 10
DEMO_TIMEOUT_MS = 30 * 60 * 1000
PAGE_TIMEOUT_MS = 2 * 60 * 1000


@contextmanager
def serve_web_ui(directory: Path, *options: str) -> Iterator[str]:
    """Run `waggle web` with `options` in `directory`, and yield its link."""
    argv = [sys.executable, "-m", "waggle", "web", "--json", *options]
    with subprocess.Popen(argv, cwd=directory, stdout=subprocess.PIPE, text=True) as server:
        events = map(json.loads, server.stdout or ())
        try:
            yield next(event["message"] for event in events if event["event"] == "page")
        finally:
            server.send_signal(signal.SIGINT)


def capture_summary(page: Page, path: Path) -> None:
    """Save the overview after the tutorial's queue run to `path`."""
    with tempfile.TemporaryDirectory() as directory:
        session = ShellSession(Path(directory, "work"))
        session.directory.mkdir()
        run_until_command(session, "first-queue-run", "waggle status")
        with serve_web_ui(session.cwd) as link:
            page.goto(link)
            page.locator("#live.on").wait_for()
            page.screenshot(path=path)


def capture_candidates(page: Page, path: Path) -> None:
    """Save the finding and the ranking of the demo's race to `path`."""
    with serve_web_ui(Path.cwd(), "--demo") as link:
        page.goto(link)
        page.locator("[data-action]", has_text="Finished").wait_for(timeout=DEMO_TIMEOUT_MS)
        page.get_by_role("link", name="make the tests pass", exact=True).first.click()
        finding = page.get_by_text("disagree:").first.bounding_box()
        last_line = page.get_by_text("How the candidates are ranked").bounding_box()
        if finding is None or last_line is None:
            raise SystemExit(f"{path} was not saved: the page hides the finding or the ranking")
        top = finding["y"] - MARGIN_PX
        height = last_line["y"] + last_line["height"] + 2 * MARGIN_PX - top
        area: FloatRect = {"x": 0, "y": top, "width": VIEWPORT["width"], "height": height}
        page.screenshot(path=path, full_page=True, clip=area)


def main() -> None:
    """Start a browser and take both screenshots."""
    directory = Path(sys.argv[1] if len(sys.argv) > 1 else "docs/images")
    browser_path = shutil.which("chromium") or shutil.which("google-chrome")
    if browser_path is None:
        raise SystemExit("screenshots need chromium: install it with your system's package manager")
    with sync_playwright() as playwright:
        browser_args = ["--no-sandbox", "--disable-background-networking"]
        browser = playwright.chromium.launch(executable_path=browser_path, args=browser_args)
        page = browser.new_page(viewport=VIEWPORT, device_scale_factor=1.5)
        page.set_default_timeout(PAGE_TIMEOUT_MS)
        capture_summary(page, directory / "web-summary.png")
        capture_candidates(page, directory / "web-candidates.png")
        browser.close()


if __name__ == "__main__":
    main()
