"""Settings and variables lose their credentials, and keep the addresses of their registries."""

from __future__ import annotations

import os
import tomllib
from pathlib import Path

import pytest

from waggle.isolation.catalog.tools import Syntax
from waggle.isolation.sandbox.policy import deny_all_keys
from waggle.isolation.sandbox.redaction import redact_settings, redact_value
from waggle.isolation.sandbox.scrubbing import scrub_secrets
from waggle.isolation.sandbox.variables import filter_variables

MARK = "m4rked-value"
URL = "https://corp.example/r/"
LOGIN_URL = f"https://me:{MARK}@corp.example/r/"
SETTINGS: dict[str, tuple[Syntax, str, str]] = {
    "npm": (
        "lines",
        f"@auth0:registry={URL}\r\n//corp.example:8/r/:_authToken={MARK}\r\nalways-auth=true\r\n",
        f"@auth0:registry={URL}\r\nalways-auth=true\r\n",
    ),
    "npm scope that sounds secret": (
        "lines",
        f"@secret-token:registry={URL}\n_auth = {MARK}\n; _password={MARK}\n_authToken={MARK}",
        f"@secret-token:registry={URL}\n",
    ),
    "yarn 1": (
        "lines",
        f'registry "{URL}"\n"//corp.example/:_authToken" "{MARK}"\n',
        f'registry "{URL}"\n',
    ),
    "yarn": (
        "lines",
        f"npmScopes:\n  token:\n    npmRegistryServer: {URL}\n    npmAuthToken: >-\n      {MARK}\n",
        f"npmScopes:\n  token:\n    npmRegistryServer: {URL}\n",
    ),
    "yarn on one line": (
        "lines",
        f'npmScopes: {{corp: {{npmAuthToken: {MARK}, npmRegistryServer: "{URL}"}}}}\n',
        f'npmScopes: {{corp: {{npmAuthToken: "", npmRegistryServer: "{URL}"}}}}\n',
    ),
    "pip": (
        "lines",
        f"[global]\nindex-url = {LOGIN_URL}\nextra-index-url =\n  https://{MARK}@corp.example/r/\n",
        f"[global]\nindex-url = {URL}\nextra-index-url =\n  {URL}\n",
    ),
    "cargo": (
        "lines",
        f'[registries.corp]\ntoken = """\n{MARK}\n"""\nindex = "ssh://git@corp.example/i"\n',
        '[registries.corp]\nindex = "ssh://git@corp.example/i"\n',
    ),
    "bun": (
        "lines",
        f'[install.scopes]\n"@token" = {{ token = "{MARK}", url = "{URL}" }}\n',
        f'[install.scopes]\n"@token" = {{ token = "", url = "{URL}" }}\n',
    ),
    "bun scope that sounds secret": (
        "lines",
        f'[install.scopes]\nturnkey = "{LOGIN_URL}"\n',
        f'[install.scopes]\nturnkey = "{URL}"\n',
    ),
    "bundler": (
        "lines",
        f'BUNDLE_CORP__EXAMPLE: "me:{MARK}"\nBUNDLE_MIRROR__ALL: "{URL}"\n',
        f'BUNDLE_MIRROR__ALL: "{URL}"\n',
    ),
    "composer": (
        "lines",
        f'{{"url": "{URL}", "a": {{\n"username": "me",\n"password": "{MARK}"\n}}}}\n',
        f'{{"url": "{URL}", "a": {{\n"username": "me",\n"password": ""\n}}}}\n',
    ),
    "composer tokens by host": (
        "lines",
        f'{{"config": {{"github-oauth": {{\n"github.com": "{MARK}"\n}}}}, "url": "{URL}"}}\n',
        f'{{"config": {{"github-oauth": {{}}}}, "url": "{URL}"}}\n',
    ),
    "go": ("lines", f"GOPROXY={LOGIN_URL},direct\n", f"GOPROXY={URL},direct\n"),
    "conda": (
        "lines",
        f"channels:\n  - https://corp.example/t/{MARK}/r/\n",
        f"channels:\n  - {URL}\n",
    ),
    "gradle": (
        "properties",
        f"repo={URL}\nnexusPassword:a\\\n  {MARK}\ngpr.key={MARK}\n",
        f"repo={URL}\nnexusPassword=withheld\ngpr.key=withheld\n",
    ),
    "maven": (
        "xml",
        f"<url>{URL}</url><password>\n{MARK}\n</password><value>Bearer {MARK}</value>",
        f"<url>{URL}</url><password>withheld</password><value>withheld</value>",
    ),
    "nuget": (
        "xml",
        f'<add key="corp" value="{URL}"/><add key="ClearTextPassword" value="{MARK}"/>',
        f'<add key="corp" value="{URL}"/><add key="ClearTextPassword" value="withheld"/>',
    ),
}


@pytest.mark.parametrize("tool", SETTINGS)
def test_only_the_credentials_are_removed(tool: str) -> None:
    syntax, text, expected = SETTINGS[tool]
    redacted = redact_settings(text, syntax)
    assert redacted.text == expected
    assert MARK in redacted.secrets
    if tool in {"cargo", "bun"}:
        tomllib.loads(expected)


def test_a_file_of_credentials_is_withheld_whole() -> None:
    redacted = redact_settings(f"machine corp.example login me password {MARK}\n", "credentials")
    assert redacted.text is None
    assert MARK in redacted.secrets
    assert "corp.example" not in redacted.secrets


def test_a_shell_profile_stays_valid_or_is_withheld() -> None:
    script = f"if true; then\n  export A_TOKEN='{MARK}'\nfi\nexport STAGE=test\n"
    assert redact_settings(script, "shell").text == "if true; then\n:\nfi\nexport STAGE=test\n"
    assert redact_settings(f'export A_KEY="one\n{MARK}"\n', "shell").text is None


def test_variables_keep_their_registry_and_only_the_network_gets_the_proxy_password() -> None:
    harmless = {"TOKENIZERS_PARALLELISM": "false", "GIT_SSL_CAINFO": "/ca", "MAX_TOKENS": "4096"}
    urls = dict.fromkeys(("PIP_INDEX_URL", "npm_config_registry", "https_proxy"), LOGIN_URL)
    secrets = dict.fromkeys(("NPM_TOKEN", "COMPOSER_AUTH", "BUNDLE_CORP__EXAMPLE", "GIT_DIR"), MARK)
    environ = {**harmless, **urls, **secrets, "DATABASE_URL": LOGIN_URL}
    for_tests = {**harmless, **dict.fromkeys(urls, URL)}
    assert filter_variables(environ, deny_all_keys, network=False) == for_tests
    for_agents = {**for_tests, "https_proxy": LOGIN_URL}
    assert filter_variables(environ, deny_all_keys, network=True) == for_agents


def test_scrubbing_spares_ordinary_words_and_linked_files(tmp_path: Path) -> None:
    run, cached = tmp_path / "run", tmp_path / "cached"
    run.mkdir()
    cached.write_text(MARK)
    os.link(cached, run / "hard")
    (run / "soft").symlink_to(cached)
    (run / "lock").write_bytes(b"\0password https://me:password@corp.example")
    scrub_secrets([str(run)], [MARK, *redact_value("https://me:password@corp.example")[1]])
    assert cached.read_text() == MARK
    assert (run / "hard").read_text() == "x" * len(MARK)
    assert (run / "lock").read_bytes() == b"\0password https://xxxxxxxxxxx@corp.example"
