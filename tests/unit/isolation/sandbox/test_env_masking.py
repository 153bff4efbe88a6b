"""What stays of a `.env` file, and what its placeholders look like."""

from __future__ import annotations

import json
import re

import pytest

from waggle.base.secretscan.scanner import scan_text
from waggle.isolation.sandbox.env_masking import mask_env_text


@pytest.mark.parametrize(
    "line",
    [
        "PORT=3000", "RATE=0.25", "MAX_UPLOAD=104857600", "TOKEN_TTL=15m", "MAX_TOKENS=4096",
        "export DEBUG=True", "USE_AUTH=false", "API_KEY=", "EMPTY=''", 'APP_NAME="My Shop"',
        "CURRENCY = EUR", "AWS_REGION=us-east-1", "TZ=Europe/Berlin", "JWT_ALGORITHM=HS256",
        "DJANGO_SETTINGS_MODULE=config.settings.development", "HOSTS=localhost,127.0.0.1",
        "AUTH_URL=http://localhost:3000/api/auth?next=/home/page", "DB=redis://[::1]:6379/0",
        "DB=sqlite:///./db.sqlite3", "DB=file:./dev.db", "API=${BASE}/api/v1", "KEY=${OTHER_KEY}",
        "H=localhost\r\nDB=postgres://shop:${PW}@${H}:${PORT}/shop_test", "\ufeffA=1\r\nB=2\r\n",
        "SINCE=2024-01-01", "UNTIL=2024-01-01T07:30:00Z", "RUN_AT=07:30",
        'CORS=["http://localhost:3000", "http://127.0.0.1"]',
    ],
)  # fmt: skip
def test_harmless_value_stays(line: str) -> None:
    masked = mask_env_text(line)
    assert (masked.text, masked.masked_names) == (line, ())


@pytest.mark.parametrize(
    ("name", "value", "shape"),
    [
        ("DB_PASSWORD", "secret", r"[a-z]{6}"),
        ("dbPass", "secret", r"[a-z]{6}"),
        ("ADMIN_PIN", "1234", r"\d{4}"),
        ("CARD", "4242424242424242", r"\d{16}"),
        ("STRIPE", "q7Hx2LmP", r"\w{8}"),
        ("WORDS", "correct horse battery staple", r"\w{28}"),
        ("SIGNING", "0a1b2c3d" * 4, r"[0-9a-f]{32}"),
        ("STRIPE", "sk_live_51HxYzAbCdEfGhIjKlMn", r"sk_live_\w{20}"),
        ("APP_KEY", "base64:q83vEjRWeJCrze8SNFZ4kA==", r"base64:\w{22}=="),
        ("TENANT", "123e4567-e89b-12d3-a456-426614174000", r"\w{8}-\w{4}-4\w{3}-\w{4}-\w{12}"),
        ("SESSION", "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.dozjgNry", r"eyJ\w{17}\.\w{15}\.\w{8}"),
        ("MAIL", "ann@acme.org", r"\w{3}@example\.com"),
        ("SERVER", "203.0.113.77", r"192\.0\.2\.1"),
        ("DB", "postgres://ann:pw@db.acme.org:5432/main?sslmode=require",
         r"postgres://(?!ann)\w{3}:\w\w@\w+\.invalid:5432/(?!main)\w{4}\?sslmode=require"),
        ("DB", "mongodb://u:p@one.acme.org:1,two.acme.org:2/db", r"mongodb://.+@\w+\.invalid:2/.+"),
        ("DB", "postgres://shop:p@ss/w#d@localhost:5432/shop?application_name=a%20b&password=xyz",
         r"postgres://shop:\w{8}@localhost:5432/shop\?application_name=a%20b&password=(?!xyz)\w{3}"),
        ("PEM", '"-----BEGIN EC PRIVATE KEY-----\nMIIEvQIBADANBgkq\n-----END EC PRIVATE KEY-----"',
         r'"-----BEGIN EC PRIVATE KEY-----\n\w{16}\n-----END EC PRIVATE KEY-----"'),
    ],
)  # fmt: skip
def test_other_value_becomes_a_placeholder_of_its_shape(name: str, value: str, shape: str) -> None:
    masked = mask_env_text(f"{name}={value}\n")
    assert masked.masked_names == (name,)
    assert re.fullmatch(f"{name}={shape}\n", masked.text)
    assert not scan_text(masked.text, location=".env.example")


@pytest.mark.parametrize("quote", ["", '"'])
@pytest.mark.parametrize(
    "prefix", ["", "sk_live_", "sk-proj-", "ghp_", "AKIA", "AIza", "AC", "hf_", "xoxb-", "glpat-"]
)
@pytest.mark.parametrize("characters", ["q7Hx", "9f3a", "9F3A", "Q7HX", "quix", "q7h!"])
def test_scanner_accepts_placeholders(quote: str, prefix: str, characters: str) -> None:
    for length in range(1, 50):
        value = prefix + (characters * 13)[:length]
        for line in (value, f"postgres://ann:{value}@localhost/db", f"redis://:{value}@acme.org"):
            text = mask_env_text(f"API_SECRET={quote}{line}{quote}").text
            assert not scan_text(text, location=".env.example"), text


def test_placeholder_does_not_hide_a_secret_beside_it() -> None:
    masked = mask_env_text("DB=postgres://ann:q7Hx2LmPq7Hx2LmP@localhost/db").text
    findings = scan_text(f"{masked}\n{masked}?token=ghp_{'q7Hx' * 9}", location="a")
    assert [finding.line for finding in findings] == [2]


def test_comments_and_other_lines_are_emptied() -> None:
    text = "# OLD=key\nA=1 # was key\nuse flake\nMIIEvQIBADANBgkq\nZm9vYmE=\nB=2\n"
    assert mask_env_text(text).text == "\nA=1\n\n\n\nB=2\n"


def test_json_keeps_its_structure() -> None:
    document = {"port": 80, "user": {"password": "secret"}, "apiKey": "granted"}
    masked = json.loads(mask_env_text(json.dumps(document), ["apiKey"]).text)
    assert masked == {"port": 80, "user": {"password": "placeh"}, "apiKey": "granted"}
