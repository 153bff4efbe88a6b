"""Every form in the templates can be used at the public origin, and keeps a user's text."""

from __future__ import annotations

import re
from pathlib import Path

from waggle.interfaces.web.site import WEB_DIR

TEMPLATES = {path.name: path.read_text() for path in Path(WEB_DIR, "templates").glob("*.html")}


def test_every_form_that_runs_a_command_can_ask_for_the_passphrase() -> None:
    forms = [
        (name, form)
        for name, text in TEMPLATES.items()
        for form in re.findall(r"<form [^>]*/do/.*?</form>", text, re.DOTALL)
    ]
    assert len(forms) > 10
    without = [name for name, form in forms if not re.search(r"passphrase(_field)?\(", form)]
    assert without == ["forms.html"]  # what `submit_button` renders for the local URL


def test_a_form_sends_back_its_text_without_escapes_for_invisible_characters() -> None:
    text = "\n".join(TEMPLATES.values())
    values = re.findall(r'<input name="\w+" value="\{\{(.*?)\}\}', text)
    values += re.findall(r"<textarea[^>]*>\s*\{\{(.*?)\}\}</textarea>", text)
    assert len(values) > 3
    assert [value for value in values if not value.endswith("|verbatim ")] == []
