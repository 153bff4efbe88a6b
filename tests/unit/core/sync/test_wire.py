"""Messages round-trip through their encoding, and hostile bytes raise only `WireError`."""

from __future__ import annotations

from collections.abc import Callable

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from tests.support.gossip.signed_lines import sign_test_lines

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import SEGMENT_ENTRIES_MAX
from waggle.core.log.format.heartbeat import SignedHeartbeats
from waggle.core.log.format.signed_lines import SEQ_MAX
from waggle.core.sync.wire import (
    HELLO_LOGS_MAX,
    MESSAGE_BYTES_MAX,
    Hello,
    LogPosition,
    LogRequest,
    Message,
    SegmentMessage,
    WireError,
    decode_message,
    encode_message,
    take_messages_within_size,
)

SPACES = st.text("abc-_09", min_size=1, max_size=64).filter(lambda name: name[0] not in "-_")
REPLICAS = st.binary(min_size=16, max_size=16).map(bytes.hex)
SEQS = st.integers(1, SEQ_MAX)
BLOBS = st.lists(st.binary(max_size=100), max_size=5).map(tuple)
POSITIONS = st.builds(LogPosition, REPLICAS, SEQS, st.binary(min_size=8, max_size=8).map(bytes.hex))
MESSAGES: st.SearchStrategy[Message] = st.one_of(
    st.integers(1, 3).map(sign_test_lines),
    st.builds(
        SegmentMessage, space=SPACES, replica=REPLICAS, commit=st.binary(), trees=BLOBS, blobs=BLOBS
    ),
    st.builds(
        LogRequest, space=SPACES, replica=REPLICAS, after=st.integers(0, SEQ_MAX),
        limit=st.integers(1, SEGMENT_ENTRIES_MAX),
    ),
    st.builds(
        Hello, space=SPACES, replica=REPLICAS, held=st.lists(POSITIONS, max_size=5).map(tuple)
    ),
    st.builds(
        SignedHeartbeats, space=SPACES, replica=REPLICAS, body=st.binary(max_size=100),
        key=st.binary(min_size=32, max_size=32), signature=st.binary(min_size=64, max_size=64),
    ),
)  # fmt: skip
REQUEST = LogRequest(space="main", replica="ab" * 16, after=0, limit=1)


def pack_message(code: int, *fields: object) -> bytes:
    return bytes((1, code)) + msgspec.msgpack.encode(fields)


@given(MESSAGES)
def test_message_round_trips(message: Message) -> None:
    assert decode_message(encode_message(message)) == message


@given(st.binary(max_size=300))
@example(b"\x01\x03" + b"\x91" * 100_000)
@example(pack_message(3, "main", "ab" * 16, 0, 1) + b"\x00")
@example(b"\x01\x03\x95" + msgspec.msgpack.encode("main") + b"\x91" * 200_000)
@example(b"\x01\x01\x93\x96\xdb\xff\xff\xff\xff")
@example(b"\x01\x02\xdd\xff\xff\xff\xff")
def test_arbitrary_bytes_decode_or_raise_wire_error(data: bytes) -> None:
    check_decoding(data)


@given(MESSAGES.map(encode_message), st.data())
def test_corrupted_message_decodes_or_raises_wire_error(
    encoded: bytes, draw: st.DataObject
) -> None:
    position = draw.draw(st.integers(2, len(encoded) - 1))
    insert = draw.draw(st.binary(max_size=4))
    check_decoding(encoded[:position] + insert + encoded[position + draw.draw(st.integers(0, 4)) :])
    check_decoding(encoded[:position])


def check_decoding(data: bytes) -> None:
    """Decode `data`, and assert that any resulting message round-trips."""
    try:
        message = decode_message(data)
    except WireError:
        return
    if message is not None:
        assert decode_message(encode_message(message)) == message


@pytest.mark.parametrize("data", [b"\x02\x01\x90", b"\x01\x06\x90", b"\x01\x00\xff", b"\xff\xff"])
def test_unknown_version_or_type_is_skipped(data: bytes) -> None:
    assert decode_message(data) is None


def test_fields_that_a_later_version_added_are_skipped() -> None:
    assert decode_message(pack_message(3, "main", "ab" * 16, 0, 1, {"new": [1]})) == REQUEST


BAD: dict[str, bytes] = {
    "nothing": b"",
    "no type": b"\x01",
    "too large": b"\x01\x03" + bytes(MESSAGE_BYTES_MAX),
    "a space that is a path": pack_message(3, "../x", "ab" * 16, 0, 1),
    "a space too long": pack_message(3, "a" * 65, "ab" * 16, 0, 1),
    "a space that is not UTF-8": pack_message(3, "main", "ab" * 16, 0, 1).replace(
        b"main", b"m\xffin"
    ),
    "a replica in capitals": pack_message(3, "main", "AB" * 16, 0, 1),
    "a replica with a newline": pack_message(3, "main", "ab" * 16 + "\n", 0, 1),
    "a negative seq": pack_message(3, "main", "ab" * 16, -1, 1),
    "a seq too large": pack_message(3, "main", "ab" * 16, SEQ_MAX + 1, 1),
    "no limit": pack_message(3, "main", "ab" * 16, 0, SEGMENT_ENTRIES_MAX + 1),
    "a float for a seq": pack_message(3, "main", "ab" * 16, 0.5, 1),
    "too much held": pack_message(
        4, "main", "ab" * 16, [["ab" * 16, 1, "a" * 16]] * (HELLO_LOGS_MAX + 1)
    ),
    "text for bytes": pack_message(2, "main", "ab" * 16, "commit", [], []),
    "a run without lines": pack_message(1, sign_test_lines().head, 4, []),
    "a run with another number of lines": pack_message(
        1, sign_test_lines().head, 2, sign_test_lines().lines
    ),
    "a run that starts at 0": pack_message(1, sign_test_lines().head, 0, sign_test_lines().lines),
    "more after its end": encode_message(REQUEST) + b"\x00",
}


@pytest.mark.parametrize("name", BAD)
def test_message_beyond_a_limit_is_rejected(name: str) -> None:
    with pytest.raises(WireError):
        decode_message(BAD[name])


def test_largest_message_round_trips_and_a_larger_one_is_rejected() -> None:
    def make_segment(size: int) -> SegmentMessage:
        return SegmentMessage(space="m", replica="ab" * 16, commit=bytes(size), trees=(), blobs=())

    largest_size = MESSAGE_BYTES_MAX - len(encode_message(make_segment(2**17))) + 2**17
    assert decode_message(encode_message(make_segment(largest_size))) == make_segment(largest_size)
    with pytest.raises(WaggleError, match="the limit is"):
        encode_message(make_segment(largest_size + 1))


@pytest.mark.parametrize(
    ("sizes", "fitting"), [([], 0), ([5, 5], 2), ([5, 6], 1), ([11], 0), ([6, 5, 1], 1)]
)
def test_response_is_the_leading_messages_that_fit(sizes: list[int], fitting: int) -> None:
    messages = [bytes(size) for size in sizes]
    assert take_messages_within_size(iter(messages), 10) == messages[:fitting]


def test_every_type_has_its_own_code() -> None:
    get_code: Callable[[Message], int] = lambda message: encode_message(message)[1]  # noqa: E731
    segment = SegmentMessage(space="m", replica="ab" * 16, commit=b"", trees=(), blobs=())
    hello = Hello(space="m", replica="ab" * 16, held=())
    heartbeats = SignedHeartbeats(
        space="m", replica="ab" * 16, body=b"", key=bytes(32), signature=bytes(64)
    )
    assert [
        get_code(message) for message in (sign_test_lines(), segment, REQUEST, hello, heartbeats)
    ] == [1, 2, 3, 4, 5]
