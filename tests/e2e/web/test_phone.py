"""From a notification to a sent email, through real Caddy and Chromium at the size of a phone."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect
from tests.support.docs.console_examples import EXAMPLES
from tests.support.mail_server import PASSWORD, USER, MailServer, mail_server
from tests.support.ports import reserve_port
from tests.support.race.workspace import wait_until
from tests.support.web.fixtures import PASSPHRASE, WAIT_TIMEOUT_MS, WebProject, expect_action_result
from tests.support.web.public import run_caddy, start_public_web_ui

__all__ = ["mail_server"]

WIDTH_PX = 390
EMAIL = f"Dear all,\nthe picnic is on Friday. Directions: https://example.org/{'x' * 80}\nGoodbye."
_NOTIFY = """\
import json, os, sys
variables = {{name: os.environ[f"WAGGLE_NOTIFY_{{name}}"] for name in ("URL", "MESSAGE")}}
with open({path!r}, "a") as file:
    print(json.dumps({{**json.load(sys.stdin), **variables}}), file=file)
"""


@pytest.fixture
def phone(chromium: Browser) -> Iterator[Page]:
    context = chromium.new_context(
        viewport={"width": WIDTH_PX, "height": 844},
        is_mobile=True,
        has_touch=True,
        ignore_https_errors=True,  # Caddy's own authority is not installed anywhere
    )
    context.set_default_timeout(WAIT_TIMEOUT_MS)
    page = context.new_page()
    errors: list[str] = []
    page.on("pageerror", lambda error: errors.append(str(error)))
    yield page
    context.close()
    assert errors == []


def add_email_tasks(project: WebProject, mail: MailServer) -> None:
    """Offer the effect `mail`, and add tasks that draft an email and send it."""
    home = project.directory / "mail-home"
    settings = home / ".config/waggle/mail.ini"
    settings.parent.mkdir(parents=True)
    settings.write_text(
        f"[mail]\nhost = 127.0.0.1\nport = {mail.port}\nuser = {USER}\npassword = {PASSWORD}\n"
        f"from = {USER}\nto = {USER}\n"
    )
    variables = (f"HOME={home}", f"SSL_CERT_FILE={mail.certificate}")
    run = ["env", *variables, sys.executable, str(EXAMPLES / "send_mail.py"), "Picnic"]
    project.write({".git/waggle/effects.toml": f"[mail]\nrun = {json.dumps(run)}\n"})
    project.json("ledger", "init")
    draft = project.json("task", "add", "Draft the invitation", "--answer")["task"]["id"]
    project.json("task", "add", "Send the invitation", "--depends", draft, "--assignee", "mail")


def wait_for_effect_notification(path: Path) -> dict[str, str]:
    def list_notifications() -> list[dict[str, str]]:
        complete_lines = path.read_text().split("\n")[:-1]
        return [item for item in map(json.loads, complete_lines) if item["event"] == "effect"]

    wait_until(lambda: bool(list_notifications()), "the effect has been notified")
    (notification,) = list_notifications()
    return notification


def test_email_is_approved_from_a_notification_and_sent_once(
    web_project: WebProject, mail_server: MailServer, phone: Page, tmp_path: Path
) -> None:
    add_email_tasks(web_project, mail_server)
    notifications = tmp_path / "notifications"
    notifications.touch()
    notify = web_project.write_agent("notify", _NOTIFY.format(path=str(notifications)))
    writer = web_project.write_agent("writer", f"print({EMAIL!r})")
    port = reserve_port()
    with run_caddy(tmp_path / "caddy", port) as origin:
        link = start_public_web_ui(web_project, port, origin)
        worker = web_project.start(
            "work", "--until", "stopped", "--agent", writer, "--test", "true", "--notify", notify
        )
        phone.goto(link)
        phone.get_by_role("button", name="Sign in").tap()
        expect(phone).to_have_url(f"{origin}/")
        assert web_project.stop_web_ui() == 0
        start_public_web_ui(web_project, port, origin)

        notification = wait_for_effect_notification(notifications)
        assert notification["URL"] == notification["url"]
        assert notification["URL"].startswith(f"{origin}/item/")
        assert "Send the invitation" in notification["MESSAGE"]
        assert "Goodbye" not in json.dumps(notification)
        # The link is followed from another site, for which a strict cookie would not be sent.
        phone.goto(f"data:text/html,<a href='{notification['URL']}'>Open</a>")
        phone.get_by_role("link", name="Open").click()
        expect(phone.locator(".covered pre")).to_have_text(EMAIL)

        phone.locator(".item-bar summary", has_text="Approve").tap()
        assert phone.evaluate("document.documentElement.scrollWidth") <= WIDTH_PX
        phone.locator("details[open]").get_by_label("Your passphrase").fill("wrong")
        phone.get_by_role("button", name="Approve", exact=True).tap()
        expect(phone.get_by_role("alert")).to_contain_text("wrong passphrase")
        assert not mail_server.received
        phone.get_by_label("Your passphrase").fill(PASSPHRASE)
        phone.get_by_role("button", name="Try again").tap()
        expect_action_result(phone, "is approved")

        def count_done_tasks() -> int:
            return len(web_project.json("task", "list", "--state", "done")["tasks"])

        wait_until(lambda: count_done_tasks() == 2, "the email has been sent")
        worker.process.terminate()
        worker.finish()
        phone.locator(".menu summary").tap()
        phone.get_by_role("button", name="Sign out").tap()
        expect(phone.get_by_role("heading")).to_have_text("Your sign-in was revoked")
    ((recipients, message),) = mail_server.received
    assert (recipients, message.get_content().strip()) == ([USER], EMAIL)
