"""Valid SSH signatures verify, and altered ones do not."""

from __future__ import annotations

import base64
import shutil
import subprocess
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given
from hypothesis import strategies as st

from waggle.log.sshsig import format_public_key, sign_message, verify_message

KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
PUBLIC = KEY.public_key().public_bytes_raw()
SIGNED = sign_message(KEY, b"message")
BEGIN, END = "-----BEGIN SSH SIGNATURE-----\n", "\n-----END SSH SIGNATURE-----"


def decode_armor(armored: str) -> bytes:
    return base64.b64decode(armored[len(BEGIN) : -len(END)])


def encode_armor(blob: bytes, width: int = 70) -> str:
    text = base64.b64encode(blob).decode()
    return BEGIN + "\n".join(text[i : i + width] for i in range(0, len(text), width)) + END


@given(st.binary(max_size=200))
def test_verification_returns_signing_key(message: bytes) -> None:
    assert verify_message(sign_message(KEY, message), message) == PUBLIC


def test_signing_is_deterministic() -> None:
    assert sign_message(KEY, b"message") == SIGNED


@given(st.integers(0, len(decode_armor(SIGNED)) - 1), st.integers(1, 255))
def test_changing_any_byte_invalidates_signature(offset: int, mask: int) -> None:
    blob = bytearray(decode_armor(SIGNED))
    blob[offset] ^= mask
    with pytest.raises(ValueError, match=r"signature|key"):
        verify_message(encode_armor(bytes(blob)), b"message")


@given(st.integers(0, len(decode_armor(SIGNED)) - 1))
def test_truncated_signature_is_rejected(length: int) -> None:
    with pytest.raises(ValueError, match=r"signature|key"):
        verify_message(encode_armor(decode_armor(SIGNED)[:length]), b"message")


@pytest.mark.parametrize(
    "armored",
    [
        encode_armor(decode_armor(SIGNED), width=76),
        encode_armor(decode_armor(SIGNED) + b"\0"),
        SIGNED.replace("\n", "\r\n"),
        SIGNED.replace(BEGIN, BEGIN + "!"),
        SIGNED.replace("SSH SIGNATURE", "PGP SIGNATURE"),
        SIGNED + "\ntail",
        BEGIN + "é" + END,
        "",
    ],
)
def test_non_canonical_armor_is_rejected(armored: str) -> None:
    with pytest.raises(ValueError, match=r"signature|ASCII"):
        verify_message(armored, b"message")


def test_signature_is_bound_to_message_and_namespace() -> None:
    for message, namespace in ((b"other", "git"), (b"message", "waggle-ruling")):
        with pytest.raises(ValueError, match="signature"):
            verify_message(SIGNED, message, namespace)


@pytest.mark.skipif(shutil.which("ssh-keygen") is None, reason="ssh-keygen is not installed")
def test_signatures_interoperate_with_openssh(tmp_path: Path) -> None:
    from cryptography.hazmat.primitives import serialization

    key = tmp_path / "key"
    raw = KEY.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.OpenSSH,
        serialization.NoEncryption(),
    )
    key.write_bytes(raw)
    key.chmod(0o600)
    message, signers = tmp_path / "message", tmp_path / "signers"
    message.write_bytes(b"message")
    signers.write_text(f"me {format_public_key(PUBLIC)}\n")
    subprocess.run(
        ["ssh-keygen", "-q", "-Y", "sign", "-n", "git", "-f", key, message],
        check=True,
        capture_output=True,
    )
    openssh_signature = (tmp_path / "message.sig").read_text()
    assert openssh_signature.strip() == SIGNED
    assert verify_message(openssh_signature, b"message") == PUBLIC
    subprocess.run(
        ["ssh-keygen", "-Y", "verify", "-n", "git", "-I", "me", "-f", signers, "-s",
         tmp_path / "message.sig"],
        input=b"message", check=True, capture_output=True,
    )  # fmt: skip
