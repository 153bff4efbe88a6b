"""Encode and decode the messages of live sync, whose senders are untrusted.

A message is a version byte, a type byte, and the fields as one msgpack array. A receiver skips
unknown versions and types, and trailing fields that a later version added. The size is checked
before decoding and the contents afterwards. A decoded message is well-formed and within the limits,
but not yet trusted: the caller must verify signatures, running hashes and object ids.
"""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX
from waggle.base.utils.ids import is_hex, is_replica_id, validate_space_name
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.format.heartbeat import SignedHeartbeats, SpaceName
from waggle.core.log.format.signed_lines import (
    SEQ_MAX,
    ReplicaId,
    Seq,
    SignedLines,
    check_message_limits,
)

ROOT = "waggle/1"
SPACE_KEY_CHARS = 32
TOPIC_LINES: Final = "said"
TOPIC_SEGMENT: Final = "frame"
TOPIC_HELLO: Final = "hello"
TOPIC_HEARTBEAT: Final = "beat"
PUBLISHED_TOPICS = (TOPIC_LINES, TOPIC_SEGMENT, TOPIC_HELLO, TOPIC_HEARTBEAT)
"""The topics that are published. Each has its own message type."""
TOPIC_REQUEST = "ask"
"""The topic on which a daemon receives requests for log entries."""
TOPIC_PRESENCE = "here"
"""The liveliness token that exists while a daemon is running."""
PROJECT_CHARS = range(16, 65)


class MessageKey(Struct, frozen=True):
    """The key under which a message is sent: `waggle/1/<space key>/<replica>/<topic>`.

    The replica is the claimed identity of the daemon that publishes or is being queried.

    The space key is a digest of the project and the space. Two projects on one network therefore
    never mix, even though both have a space `main`, and neither name appears on the wire. It is not
    a secret: anyone admitted to the network can listen to everything.
    """

    space: str
    """A space key."""
    replica: str
    topic: str

    def to_key_expr(self) -> str:
        """Return the key as a Zenoh key expression."""
        return f"{ROOT}/{self.space}/{self.replica}/{self.topic}"


def compute_space_key(project: str, space: str) -> str:
    """Return the key of a project's space as 32 hex digits, or raise `invalid` for a bad name.

    `project` is the 16 to 64 lowercase hex digits that all clones of a project share.
    """
    if len(project) not in PROJECT_CHARS or not is_hex(project, len(project)):
        raise WaggleError(
            "invalid", f"{project!r} is not a project id", "Use 16 to 64 lowercase hex digits."
        )
    name = f"waggle live\0{project}\0{validate_space_name(space)}"
    return blake2b(name.encode(), digest_size=SPACE_KEY_CHARS // 2).hexdigest()


def build_wildcard_key(space: str, topic: str) -> str:
    """Return the key expression that matches all daemons' keys for `topic` in one space."""
    return f"{ROOT}/{space}/*/{topic}"


def parse_key(text: str) -> MessageKey | None:
    """Parse a key from an untrusted sender, and return None if it is malformed.

    A publisher can also use an expression with wildcards, which is rejected too.
    """
    parts = text.split("/")
    if len(parts) != 5 or f"{parts[0]}/{parts[1]}" != ROOT:
        return None
    space, replica, topic = parts[2:]
    if not (is_hex(space, SPACE_KEY_CHARS) and is_replica_id(replica)):
        return None
    if topic not in (*PUBLISHED_TOPICS, TOPIC_REQUEST, TOPIC_PRESENCE):
        return None
    return MessageKey(space, replica, topic)


VERSION = 1
MESSAGE_BYTES_MAX = SEGMENT_BYTES_MAX + 1024 * 1024
"""Enough for a full batch of lines or a segment, with overhead. Larger segments go through git."""
RESPONSE_BYTES_MAX = 1024 * 1024
"""The total size of one response. The requester then continues from where it ended."""
OBJECTS_MAX = 2 * SEGMENT_ENTRIES_MAX
"""The number of trees, and of blobs, in one segment message."""
HELLO_LOGS_MAX = 4096
"""The number of logs in one hello. A daemon that has more sends several."""
HELLO_ID_CHARS = 16
"""The length of the id prefix that distinguishes two histories. It proves nothing."""

GitObjects = Annotated[tuple[bytes, ...], Meta(max_length=OBJECTS_MAX)]


class SegmentMessage(Struct, frozen=True, kw_only=True, array_like=True):
    """A committed log segment, verbatim. Writing these objects gives what git would deliver.

    The commits of candidates that the segment has as additional parents are not included.
    """

    space: SpaceName
    replica: ReplicaId
    """The replica whose log it belongs to."""
    commit: bytes
    """The signed commit object. Like the trees and blobs, it has no git object header."""
    trees: GitObjects
    blobs: GitObjects


class LogRequest(Struct, frozen=True, kw_only=True, array_like=True):
    """A request to a daemon for the entries of a log after a sequence number."""

    space: SpaceName
    replica: ReplicaId
    """The replica whose log is requested, which may differ from the daemon that is asked."""
    after: Annotated[int, Meta(ge=0, le=SEQ_MAX)]
    limit: Annotated[int, Meta(ge=1, le=SEGMENT_ENTRIES_MAX)]
    """The maximum number of lines."""


class LogPosition(Struct, frozen=True, array_like=True):
    """How much of one log a daemon has."""

    replica: ReplicaId
    seq: Seq
    id: Annotated[str, Meta(pattern=r"^[0-9a-f]{16}\Z")]
    """The first `HELLO_ID_CHARS` digits of the id at `seq`."""


class Hello(Struct, frozen=True, kw_only=True, array_like=True):
    """A daemon's log heads in a space, which show others what it has and what it lacks.

    The list may be partial. It says nothing about logs that it does not name.
    """

    space: SpaceName
    replica: ReplicaId
    """The sending daemon's replica."""
    held: Annotated[tuple[LogPosition, ...], Meta(max_length=HELLO_LOGS_MAX)]


Message = SignedLines | SegmentMessage | LogRequest | Hello | SignedHeartbeats
_TYPES: dict[int, type[Message]] = {
    1: SignedLines,
    2: SegmentMessage,
    3: LogRequest,
    4: Hello,
    5: SignedHeartbeats,
}
"""The type bytes. They are part of the wire format, so never renumber or reuse them."""
_headers = {kind: bytes((VERSION, code)) for code, kind in _TYPES.items()}
_decoders = {code: msgspec.msgpack.Decoder(prepare_type(kind)) for code, kind in _TYPES.items()}
_encoder = msgspec.msgpack.Encoder()


class WireError(ValueError):
    """The bytes are not a valid message. This is the only error that hostile input can cause."""


def encode_message(message: Message) -> bytes:
    """Encode a message, or raise `limit` if it is too large for any receiver."""
    data = _headers[type(message)] + _encoder.encode(message)
    if len(data) > MESSAGE_BYTES_MAX:
        raise WaggleError(
            "limit",
            f"the message would have {len(data)} bytes; the limit is {MESSAGE_BYTES_MAX}",
            "Nothing is lost: `waggle sync` sends it through git.",
        )
    return data


def decode_message(data: bytes) -> Message | None:
    """Decode a message, or return None if its version or type is unknown.

    Raises only `WireError`, if `data` is malformed or exceeds a limit.
    """
    if not 2 <= len(data) <= MESSAGE_BYTES_MAX:
        raise WireError(
            f"{len(data)} bytes is not a valid message size; the limit is {MESSAGE_BYTES_MAX}"
        )
    decoder = _decoders.get(data[1])
    if data[0] != VERSION or decoder is None:
        return None
    try:
        message = decoder.decode(memoryview(data)[2:])
        if isinstance(message, SignedLines):
            check_message_limits(message)
            validate_space_name(message.head.space)
        else:
            validate_space_name(message.space)
    except WaggleError as error:
        raise WireError(error.message) from error
    except (ValueError, RecursionError) as error:  # msgspec.DecodeError is a ValueError
        raise WireError(str(error)) from error
    return message


def is_segment_message(data: bytes) -> bool:
    """Return whether `data` claims to be a segment, which is slow and handled separately."""
    return data[:2] == _headers[SegmentMessage]


def take_messages_within_size(
    messages: Iterable[bytes], bytes_max: int = RESPONSE_BYTES_MAX
) -> list[bytes]:
    """Return the leading messages whose total size is at most `bytes_max`, for one response."""
    response: list[bytes] = []
    for message in messages:
        bytes_max -= len(message)
        if bytes_max < 0:
            break
        response.append(message)
    return response
