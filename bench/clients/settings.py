"""The variables, settings files and dummy keys that point each client at the scripted model."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from bench.clients.protocols import NAME

KEY = "dummy"
ENVIRONMENT: Mapping[str, str] = {
    "AIDER_ANALYTICS_DISABLE": "1",
    "AIDER_MODEL": f"openai/{NAME}",
    "ANTHROPIC_API_KEY": KEY,
    "ANTHROPIC_BASE_URL": "{model}",
    "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1",
    "COPILOT_AUTO_UPDATE": "false",
    "COPILOT_MODEL": NAME,
    "COPILOT_OFFLINE": "true",
    "COPILOT_PROVIDER_API_KEY": KEY,
    "COPILOT_PROVIDER_BASE_URL": "{model}/v1",
    "DISABLE_AUTOUPDATER": "1",
    "GEMINI_API_KEY": KEY,
    "GOOGLE_GEMINI_BASE_URL": "{model}",
    "LITELLM_LOCAL_MODEL_COST_MAP": "True",
    "MSWEA_COST_TRACKING": "ignore_errors",
    "MSWEA_MODEL_NAME": f"openai/{NAME}",
    "OPENAI_API_BASE": "{model}/v1",
    "OPENAI_API_KEY": KEY,
    "OPENAI_BASE_URL": "{model}/v1",
    "OPENAI_MODEL": NAME,
    "OPENCODE_DISABLE_AUTOUPDATE": "1",
    "OPENCODE_DISABLE_LSP_DOWNLOAD": "1",
    "OPENCODE_DISABLE_MODELS_FETCH": "1",
}
"""Points clients at the model and disables their other requests, since there is no network."""

_CODEX = f"""\
model = "{NAME}"
model_provider = "scripted"

[model_providers.scripted]
name = "scripted"
base_url = "{{model}}/v1"
env_key = "OPENAI_API_KEY"
wire_api = "responses"
"""
_OPENCODE = {
    "$schema": "https://opencode.ai/config.json",
    "model": f"scripted/{NAME}",
    "provider": {
        "scripted": {
            "npm": "@ai-sdk/openai-compatible",
            "options": {"baseURL": "{model}/v1", "apiKey": KEY},
            "models": {
                NAME: {
                    "cost": {"input": 3, "output": 15},
                    "limit": {"context": 200000, "output": 8000},
                }
            },
        }
    },
}


def _build_gemini_settings(auth_type: str) -> str:
    return json.dumps(
        {
            "security": {"auth": {"selectedType": auth_type}},
            "privacy": {"usageStatisticsEnabled": False},
            "general": {"disableAutoUpdate": True},
        }
    )


SETTINGS: Mapping[str, str] = {
    ".codex/config.toml": _CODEX,
    ".config/opencode/opencode.json": json.dumps(_OPENCODE),
    ".gemini/settings.json": _build_gemini_settings("gemini-api-key"),
    ".gitconfig": "[user]\n\tname = Bee\n\temail = bee@example.invalid\n",
    ".qwen/settings.json": _build_gemini_settings("openai"),
}


def configure_clients(home: Path, model: str) -> dict[str, str]:
    """Write the settings into `home` and return the variables. `model` is a scenario's URL."""
    for relative_path, text in SETTINGS.items():
        path = home / relative_path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text.replace("{model}", model), encoding="utf-8")
    variables = {name: value.replace("{model}", model) for name, value in ENVIRONMENT.items()}
    if model.endswith("/limit"):  # only subscribers have a usage limit
        del variables["ANTHROPIC_API_KEY"]
        variables["CLAUDE_CODE_OAUTH_TOKEN"] = KEY
    # The model poses as the user's proxy too. It opens no tunnels, so what a client sends to its
    # vendor's real hosts, which the allow-list permits, stays on this machine.
    proxy = {"https_proxy": "/".join(model.split("/")[:3]), "no_proxy": "127.0.0.1"}
    return {**variables, **proxy, "HOME": str(home)}
