"""Reads the forms of a page, to submit them as a browser does."""

from __future__ import annotations

from html.parser import HTMLParser
from urllib.parse import unquote


class PageForm:
    """A form's command, its fixed fields, and the names of those that a person fills in."""

    def __init__(self, command: str) -> None:
        self.command = command
        self.fields: list[tuple[str, str]] = []
        self.blanks: list[str] = []


class _FormParser(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.forms: list[PageForm] = []

    def handle_starttag(self, tag, attrs):
        attributes = dict(attrs)
        if tag == "form":
            self.forms.append(PageForm(unquote(attributes.get("action", "")).partition("/do/")[2]))
        elif tag == "input" and attributes.get("type") == "hidden":
            self.forms[-1].fields.append((attributes["name"], attributes["value"]))
        elif tag in {"input", "textarea"} and "required" in attributes:
            self.forms[-1].blanks.append(attributes["name"])


def list_item_forms(page: str) -> list[PageForm]:
    """Return the forms of `page` that run the action of an item."""
    parser = _FormParser()
    parser.feed(page)
    return [form for form in parser.forms if "item" in dict(form.fields)]
