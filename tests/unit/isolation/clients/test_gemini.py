"""When `doctor` says that Google serves no personal accounts."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from waggle.agents.client_config.discovery import discover_client_config
from waggle.isolation.clients.gemini import GEMINI


@pytest.mark.parametrize(
    ("method", "environ", "is_limited"),
    [
        ("", {}, True),
        ("oauth-personal", {"GEMINI_API_KEY": "key"}, True),
        ("", {"GEMINI_API_KEY": "key", "GOOGLE_GENAI_USE_GCA": "true"}, True),
        ("", {"GEMINI_API_KEY": "key"}, False),
        ("vertex-ai", {}, False),
    ],
)
def test_limit_applies_unless_another_method_is_chosen(
    method: str, environ: dict[str, str], tmp_path: Path, *, is_limited: bool
) -> None:
    settings = {"security": {"auth": {"selectedType": method}}}
    (tmp_path / ".gemini").mkdir()
    (tmp_path / ".gemini/settings.json").write_text(json.dumps(settings))
    config = discover_client_config("gemini", (), str(tmp_path), environ, None)
    assert (GEMINI.find_login_limit(config) is not None) == is_limited
