"""Forge tokens are recognized by their names and by their values."""

from __future__ import annotations

from waggle.isolation.sandbox.forge_tokens import remove_tokens

TOKEN = "f0rge" + "9z8y7x6w5v"


def test_token_is_removed_under_any_name() -> None:
    environ = {
        "GH_TOKEN": TOKEN,
        "GITEA_TOKEN": "x",
        "COPILOT_GITHUB_TOKEN": TOKEN,
        "GIT_CONFIG_KEY_0": f"url.https://{TOKEN}@example.com/.insteadof",
        "SHELL": "/bin/xsh",
    }
    assert remove_tokens(environ, environ) == {
        "GIT_CONFIG_KEY_0": "url.https://withheld@example.com/.insteadof",
        "SHELL": "/bin/xsh",
    }


def test_copilot_keeps_a_token_of_its_own() -> None:
    environ = {"GH_TOKEN": TOKEN, "COPILOT_GITHUB_TOKEN": "an0ther-value"}
    assert remove_tokens(environ, environ) == {"COPILOT_GITHUB_TOKEN": "an0ther-value"}
