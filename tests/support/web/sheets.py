"""Presses a button that opens a form above the page, and confirms that form."""

from __future__ import annotations

from playwright.sync_api import Locator
from tests.support.web.fixtures import PASSPHRASE


def open_sheet(within: Locator, label: str) -> Locator:
    """Press the button `label` inside `within`, and return the form that it opens."""
    within.locator(".sheet > summary", has_text=label).click()
    return within.locator(".sheet[open] > form")


def submit_sheet(form: Locator, text: str = "") -> None:
    """Fill in `text` and the passphrase where `form` asks for them, and press its main button."""
    if text:
        form.locator("textarea").fill(text)
    for field in form.get_by_label("Your passphrase").all():
        field.fill(PASSPHRASE)
    form.locator("button.main").click()


def confirm_sheet(within: Locator, label: str, text: str = "") -> None:
    """Press the button `label`, and then the one that confirms it."""
    submit_sheet(open_sheet(within, label), text)
