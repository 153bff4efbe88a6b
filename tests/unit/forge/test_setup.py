"""`forge init` changes only the values that differ, and keeps the rest of the file."""

from __future__ import annotations

import pytest

from waggle.base.errors import UsageError
from waggle.forge.setup import require_valid_settings, write_forge_table
from waggle.workqueue.settings.forge_settings import ForgeSettings
from waggle.workqueue.settings.policy import parse_policy

SETTINGS = ForgeSettings(kind="github", url="https://github.com", repository="acme/shop")


@pytest.mark.parametrize(
    "text",
    ["", "# note", "signoff = true # why\r\n", "network = []\n\n[budget] # money\nnight = 2\n"],
)
def test_table_is_appended(text: str) -> None:
    written = write_forge_table(text.encode(), SETTINGS)
    assert written.startswith(text.encode())
    assert parse_policy(written).forge == SETTINGS
    assert write_forge_table(written, SETTINGS) == written


def test_existing_table_keeps_its_comments_and_place() -> None:
    text = (
        "[forge]\nkind = 'github' # ours\nurl = 'https://github.com'\nrepository = 'acme/shop'\n"
        'label = "old" # pick one\n\n[budget]\nnight = 2\n'
    )
    assert write_forge_table(text.encode(), SETTINGS).decode() == text.replace("old", "waggle")


@pytest.mark.parametrize(
    ("values", "option"),
    [
        ({"label": "ok", "url": "ftp://example.com"}, "--url"),
        ({"kind": "github", "repository": "group/subgroup/shop"}, "--repository"),
    ],
)
def test_invalid_value_names_its_option(values: dict[str, str], option: str) -> None:
    with pytest.raises(UsageError, match=f"the value of {option} "):
        require_valid_settings(values)
