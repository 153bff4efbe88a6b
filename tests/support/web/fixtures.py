"""Fixtures for the web UI: `waggle web` as a process, and a real browser."""

from __future__ import annotations

import asyncio
import http.client
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from urllib.parse import quote, urlencode, urlsplit

import pytest
from playwright.sync_api import Browser, Dialog, Page, Request, expect, sync_playwright
from tests.support.race.workspace import (
    WAIT_TIMEOUT_S,
    CommandOutcome,
    InProcessWorkspace,
    RunningCommand,
    wait_until,
)

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.facts import FactAssert

PASSPHRASE = "honey comb"  # noqa: S105 - only for tests
"""The operator's passphrase."""
WAIT_TIMEOUT_MS = 2 * WAIT_TIMEOUT_S * 1000
"""How long the browser waits for any condition. Only a failing test waits this long."""


class HttpResponse:
    """A response from the server."""

    def __init__(self, status: int, headers: Mapping[str, str], text: str) -> None:
        self.status = status
        self.headers = headers
        self.text = text


class WebProject(InProcessWorkspace):
    """A project with a web UI and an operator key that has a passphrase."""

    url = ""
    server: RunningCommand

    def __init__(
        self, directory: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
    ) -> None:
        super().__init__(directory, monkeypatch, capfd)
        self.env["WAGGLE_OPERATOR_KEY"] = str(directory / "operator.key")
        self.json("init")
        key = self.env["WAGGLE_OPERATOR_KEY"]
        subprocess.run(  # with one round of key derivation, which is slow on purpose
            ["ssh-keygen", "-q", "-p", "-a", "1", "-P", "", "-N", PASSPHRASE, "-f", key], check=True
        )

    def waggle(
        self,
        *args: str,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        stdin: str = "",
    ) -> CommandOutcome:
        """Run `waggle` in-process, although Playwright's paused event loop counts as running."""
        paused_loop = asyncio._get_running_loop()  # noqa: SLF001 - as Playwright does
        asyncio._set_running_loop(None)  # noqa: SLF001
        try:
            return super().waggle(*args, cwd=cwd, env=env, stdin=stdin)
        finally:
            asyncio._set_running_loop(paused_loop)  # noqa: SLF001

    def start_web_ui(self) -> str:
        """Start the web UI and return its URL."""
        self.server = self.start("web")
        self.url = next(
            event["message"] for event in self.server.iter_events() if event["event"] == "page"
        )
        return self.url

    def stop_web_ui(self) -> int:
        """Stop the web UI as Ctrl-C does, and return its exit status."""
        self.server.process.send_signal(signal.SIGINT)
        return self.server.process.wait()

    def get(self, path: str = "", **headers: str) -> HttpResponse:
        """Request a page."""
        return self.request("GET", urlsplit(self.url).path + path, headers)

    def post(self, name: str, fields: Mapping[str, str], **headers: str) -> HttpResponse:
        """Post a form with the headers that a browser would send, unless overridden."""
        url_parts = urlsplit(self.url)
        all_headers = {
            "Origin": f"http://{url_parts.netloc}",
            "Content-Type": "application/x-www-form-urlencoded",
            **headers,
        }
        return self.request(
            "POST", f"{url_parts.path}do/{quote(name)}", all_headers, urlencode(fields)
        )

    def submit_form(self, name: str, **fields: str) -> str:
        """Post a form, wait for its action to finish, and return the status that the page shows."""
        fields = {"key": os.urandom(12).hex(), **fields}
        assert self.post(name, fields).status == 303
        return self.wait_for_action(fields["key"])

    def wait_for_action(self, key: str) -> str:
        """Wait for the action of the form with `key` to finish, and return its status as HTML."""

        def read_status() -> str:
            notices = self.get(f"log?action={key}").text.partition('class="notice ')[2]
            return notices.partition("</section>")[0]

        wait_until(lambda: not read_status().startswith("running"), "the action has finished")
        return read_status()

    def add_conflicting_facts(self, entity: str, attribute: str, **values: str) -> None:
        """Record a different value for each agent, none of which supersedes another."""
        with self.space() as space:
            drafts = [
                Draft(body=FactAssert(entity=entity, attribute=attribute, value=value))
                for value in values.values()
            ]
            for agent_name, draft in zip(values, drafts, strict=True):
                space.append(draft, Agent(name=agent_name))

    def request(
        self, method: str, path: str, headers: Mapping[str, str], body: str | None = None
    ) -> HttpResponse:
        """Send an arbitrary request to the server."""
        url_parts = urlsplit(self.url)
        connection = http.client.HTTPConnection(
            url_parts.hostname or "", url_parts.port, timeout=WAIT_TIMEOUT_S
        )
        try:
            # Underscores in keyword names stand for hyphens, as in `Sec_Fetch_Site`.
            http_headers = {name.replace("_", "-"): text for name, text in headers.items()}
            connection.request(method, path, body, http_headers)
            response = connection.getresponse()
            text = response.read().decode()
            return HttpResponse(response.status, dict(response.getheaders()), text)
        finally:
            connection.close()

    def find_form_key(self, path: str = "") -> str:
        """Return the idempotency key of a form on a page."""
        match = re.search(r'name="key" value="(\w+)"', self.get(path).text)
        return match[1] if match else os.urandom(12).hex()


def expect_action_result(page: Page, text: str) -> None:
    """Wait until the page shows `text` as the result of a form that succeeded.

    A slow action is first shown as running, and the page reloads when it ends. Call this before the
    next click, or that reload may discard the click.
    """
    expect(page.locator(".notice.done")).to_contain_text(text)


@pytest.fixture
def web_project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[WebProject]:
    created = WebProject(tmp_path, monkeypatch, capfd)
    yield created
    created.close()


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    """Yield the browser, or skip with a clear reason if none is installed.

    The scope is one module, because Playwright keeps an event loop running in this thread, which
    would break other modules' tests.
    """
    # The headless shell has the same engine, but does not build a browser window for each page.
    programs = map(shutil.which, ("chromium-headless-shell", "chromium", "google-chrome"))
    program = next(filter(None, programs), None)
    if program is None:
        pytest.skip("the browser tests need chromium, which is not installed")
    # Chromium's own sandbox does not work as root, and only matters for untrusted pages.
    root = ["--no-sandbox"] if hasattr(os, "geteuid") and os.geteuid() == 0 else []
    quiet = ["--disable-background-networking", "--disable-sync", "--no-first-run"]
    expect.set_options(timeout=WAIT_TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=program, args=[*root, *quiet], timeout=WAIT_TIMEOUT_MS
        )
        yield browser
        browser.close()


@pytest.fixture
def page(chromium: Browser) -> Iterator[Page]:
    """Yield a new page, and assert that it made no external request and had no error."""
    context = chromium.new_context()
    context.set_default_timeout(WAIT_TIMEOUT_MS)
    new_page = context.new_page()
    problems: list[str] = []

    def on_request(request: Request) -> None:
        if not request.url.startswith("http://127.0.0.1"):
            problems.append(request.url)

    def on_dialog(dialog: Dialog) -> None:
        problems.append(dialog.message)
        dialog.dismiss()

    new_page.on("request", on_request)
    new_page.on("pageerror", lambda error: problems.append(str(error)))
    new_page.on("dialog", on_dialog)
    yield new_page
    context.close()
    assert problems == []
