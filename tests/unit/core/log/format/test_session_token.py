"""Each vector has exactly one session token, and anything else is rejected."""

from __future__ import annotations

from base64 import urlsafe_b64encode

import pytest

from waggle.base.errors import WaggleError
from waggle.core.log.format.session_token import LOGS_MAX, TOKEN_PREFIX, decode_token, encode_token


def encode_row(replica: int, seq: int) -> bytes:
    return replica.to_bytes(16, "big") + seq.to_bytes(6, "big") + b"\xab\xcd\xef\x01"


def make_token(*rows: bytes) -> str:
    return TOKEN_PREFIX + urlsafe_b64encode(b"".join(rows)).decode().rstrip("=")


def test_token_may_name_up_to_log_limit() -> None:
    rows = [encode_row(replica, 1) for replica in range(1, LOGS_MAX + 2)]
    largest = make_token(*rows[:-1])
    assert encode_token(decode_token(largest)) == largest
    with pytest.raises(WaggleError, match="is not a valid session token"):
        decode_token(make_token(*rows))


@pytest.mark.parametrize(
    "text",
    [
        make_token(encode_row(2, 1), encode_row(1, 1)),
        make_token(encode_row(1, 1), encode_row(1, 2)),
        make_token(encode_row(1, 0)),
        make_token(encode_row(1, 1))[:-1],
        make_token(encode_row(1, 1)) + "=",
        make_token(encode_row(1, 1)).removeprefix(TOKEN_PREFIX),
        "w2" + make_token(encode_row(1, 1))[2:],
        "",
    ],
)
def test_non_canonical_tokens_are_rejected(text: str) -> None:
    with pytest.raises(WaggleError, match="is not a valid session token"):
        decode_token(text)
