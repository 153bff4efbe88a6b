"""Write git packfiles (gitformat-pack(5)).

An object that differs only slightly from an earlier one is stored as a delta.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Sequence
from functools import partial
from hashlib import sha1

from waggle.git.repo import ObjectType

Edit = tuple[int, int, bytes]
"""`(start, end, data)`: replace the bytes `start:end` of the base object with `data`."""

DELTA_DEPTH_MAX = 50
"""The maximum length of a delta chain, the same as git's default (pack.depth)."""
_TYPE_CODES: dict[ObjectType, int] = {"commit": 1, "tree": 2, "blob": 3, "tag": 4}
_REF_DELTA = 7
"""The type code of a delta whose base object is identified by its id."""


def compute_object_id(kind: ObjectType, data: bytes) -> str:
    return sha1(b"%b %d\0%b" % (kind.encode(), len(data), data), usedforsecurity=False).hexdigest()


class Pack:
    """A packfile under construction. Pass its bytes to `git index-pack --stdin`."""

    def __init__(self, compression: int = zlib.Z_DEFAULT_COMPRESSION) -> None:
        self._compress = partial(zlib.compress, level=compression)
        self._parts: list[bytes] = []
        self._delta_depths: dict[str, int] = {}
        """The delta depth of each object in the pack."""

    def add(
        self,
        kind: ObjectType,
        data: bytes,
        base: tuple[str, int] = ("", 0),
        edits: Sequence[Edit] = (),
    ) -> str:
        """Add an object and return its id.

        `base` is the id and size of an earlier object, and `edits` are the ordered changes that
        turn it into this one.
        """
        oid = compute_object_id(kind, data)
        if oid in self._delta_depths:
            return oid
        depth = self._delta_depths.get(base[0], DELTA_DEPTH_MAX) + 1
        # git rejects a delta without instructions, which is what an empty object's would be.
        if data and edits and depth <= DELTA_DEPTH_MAX:
            delta = b"".join(
                (
                    _encode_varint(base[1]),
                    _encode_varint(len(data)),
                    *_encode_delta_instructions(base[1], edits),
                )
            )
            self._parts += [
                _encode_object_header(_REF_DELTA, len(delta)),
                bytes.fromhex(base[0]),
                self._compress(delta),
            ]
        else:
            self._parts += [
                _encode_object_header(_TYPE_CODES[kind], len(data)),
                self._compress(data),
            ]
            depth = 0
        self._delta_depths[oid] = depth
        return oid

    def __bytes__(self) -> bytes:
        content = b"".join(
            (b"PACK\0\0\0\2", len(self._delta_depths).to_bytes(4, "big"), *self._parts)
        )
        return content + sha1(content, usedforsecurity=False).digest()


def _encode_object_header(type_code: int, size: int) -> bytes:
    """Encode the header of a pack entry: its type and uncompressed size."""
    rest = size >> 4
    return bytes([bool(rest) << 7 | type_code << 4 | size & 15]) + (
        _encode_varint(rest) if rest else b""
    )


def _encode_varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 127:
        encoded.append(value & 127 | 128)
        value >>= 7
    return bytes([*encoded, value])


def _encode_delta_instructions(base_size: int, edits: Sequence[Edit]) -> Iterator[bytes]:
    """Yield git's copy and insert instructions for `edits`."""
    position = 0
    for start, end, data in (*edits, (base_size, base_size, b"")):
        for begin in range(position, start, 0xFFFFFF):
            length = min(start - begin, 0xFFFFFF)
            yield b"\xff%b%b" % (begin.to_bytes(4, "little"), length.to_bytes(3, "little"))
        for begin in range(0, len(data), 127):
            part = data[begin : begin + 127]
            yield bytes([len(part)]) + part
        position = end
