"""Valid SSH signatures verify, and altered ones do not."""

from __future__ import annotations

import base64

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.logstore.signatures import KEY, PUBLIC, SIGNED

from waggle.core.log.format.sshsig import sign_message, verify_and_get_public_key

BEGIN, END = "-----BEGIN SSH SIGNATURE-----\n", "\n-----END SSH SIGNATURE-----"


def decode_armor(armored: str) -> bytes:
    return base64.b64decode(armored[len(BEGIN) : -len(END)])


def encode_armor(blob: bytes, width: int = 70) -> str:
    text = base64.b64encode(blob).decode()
    return BEGIN + "\n".join(text[i : i + width] for i in range(0, len(text), width)) + END


@given(st.binary(max_size=200))
def test_verification_returns_signing_key(message: bytes) -> None:
    assert verify_and_get_public_key(sign_message(KEY, message), message) == PUBLIC


def test_signing_is_deterministic() -> None:
    assert sign_message(KEY, b"message") == SIGNED


@given(st.integers(0, len(decode_armor(SIGNED)) - 1), st.integers(1, 255))
def test_changing_any_byte_invalidates_signature(offset: int, mask: int) -> None:
    blob = bytearray(decode_armor(SIGNED))
    blob[offset] ^= mask
    with pytest.raises(ValueError, match=r"signature|key"):
        verify_and_get_public_key(encode_armor(bytes(blob)), b"message")


@given(st.integers(0, len(decode_armor(SIGNED)) - 1))
def test_truncated_signature_is_rejected(length: int) -> None:
    with pytest.raises(ValueError, match=r"signature|key"):
        verify_and_get_public_key(encode_armor(decode_armor(SIGNED)[:length]), b"message")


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
        verify_and_get_public_key(armored, b"message")


def test_signature_is_bound_to_message_and_namespace() -> None:
    for message, namespace in ((b"other", "git"), (b"message", "waggle-ruling")):
        with pytest.raises(ValueError, match="signature"):
            verify_and_get_public_key(SIGNED, message, namespace)
