"""Which ignored files count as `.env` files and as keys."""

import pytest

from waggle.isolation.sandbox.secret_files import classify_name, holds_key

NAMES = {
    "env": ".env api/.env.local prod.env .envrc .dev.vars .env~ .flaskenv .envs/.local/.django",
    "key": "config/master.key id_ed25519 release.jks AuthKey.p8 client_secret_1.json",
    None: "id_rsa.pub .environment next-env.d.ts app.env.js go/go.env notes.txt",
}


@pytest.mark.parametrize("kind", NAMES)
def test_names(kind: str | None) -> None:
    assert {classify_name(path) for path in NAMES[kind].split()} == {kind}


@pytest.mark.parametrize(
    ("name", "start", "is_key"),
    [
        ("deploy", b"-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl", True),
        ("firebase.json", b'{"private_key": "-----BEGIN PRIVATE KEY-----\\nMIIE"}', True),
        ("both.pem", b"-----BEGIN CERTIFICATE-----\n-----BEGIN RSA PRIVATE KEY-----\n", True),
        ("unknown.pem", b"MIIE", True),
        ("ca.pem", b"-----BEGIN CERTIFICATE-----\nMIIE", False),
        ("server", b"\x7fELF\0-----BEGIN PRIVATE KEY-----\n", False),
    ],
)
def test_content(name: str, start: bytes, *, is_key: bool) -> None:
    assert holds_key(name, start) is is_key
