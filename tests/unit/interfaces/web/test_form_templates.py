"""Every form in the templates can be used at the public origin."""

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
