"""Uses the rows of the inbox in a browser."""

from __future__ import annotations

from playwright.sync_api import Locator, Page
from tests.support.web.fixtures import PASSPHRASE
from tests.support.web.sheets import confirm_sheet


def find_row(page: Page, text: str) -> Locator:
    """Return the row of the inbox that contains `text`."""
    return page.locator("#inbox > li", has_text=text)


def open_item(page: Page, text: str) -> None:
    """Go from the inbox to the page of the item whose row contains `text`."""
    find_row(page, text).locator(".entry-title").click()


def press_row_button(row: Locator, label: str, text: str = "") -> None:
    """Unfold `row`, open the form of the button `label`, fill in any `text`, and confirm."""
    row.locator(".more-actions > summary").click()
    row.locator(".popup > summary", has_text=label).click()
    form = row.locator(".popup[open] form")
    if text:
        form.locator("textarea").fill(text)
    for field in form.get_by_label("Your passphrase").all():
        field.fill(PASSPHRASE)
    form.get_by_role("button").click()


def press_sheet_button(page: Page, label: str, text: str = "") -> None:
    """Confirm the page's only button `label` with any `text`, and wait for the next page."""
    with page.expect_navigation():
        confirm_sheet(page.locator("main"), label, text)


def unfold_rest(page: Page) -> None:
    """Show what the inbox folds away. An empty inbox shows it already."""
    if page.locator("#rest").get_attribute("open") is None:
        page.locator("#rest > summary").click()
