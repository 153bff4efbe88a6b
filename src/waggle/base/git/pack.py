"""Write git packfiles (gitformat-pack(5))."""

from __future__ import annotations

import zlib
from functools import partial
from hashlib import sha1

from waggle.base.git.repo import ObjectType

_TYPE_CODES: dict[ObjectType, int] = {"commit": 1, "tree": 2, "blob": 3, "tag": 4}


def compute_object_id(kind: ObjectType, data: bytes) -> str:
    return sha1(b"%b %d\0%b" % (kind.encode(), len(data), data), usedforsecurity=False).hexdigest()


class Pack:
    """A packfile under construction. Pass its bytes to `git index-pack --stdin`."""

    def __init__(self, compression: int = zlib.Z_BEST_SPEED) -> None:
        self._compress = partial(zlib.compress, level=compression)
        self._entries: dict[str, bytes] = {}
        """The header and compressed content of each object, by id."""

    def add(self, kind: ObjectType, data: bytes) -> str:
        """Add an object and return its id."""
        oid = compute_object_id(kind, data)
        self._entries[oid] = _encode_object_header(_TYPE_CODES[kind], len(data)) + self._compress(
            data
        )
        return oid

    def __bytes__(self) -> bytes:
        count = len(self._entries).to_bytes(4, "big")
        content = b"".join((b"PACK\0\0\0\2", count, *self._entries.values()))
        return content + sha1(content, usedforsecurity=False).digest()


def _encode_object_header(type_code: int, size: int) -> bytes:
    """Encode the header of a pack entry: its type and uncompressed size."""
    header, rest = bytearray([type_code << 4 | size & 15]), size >> 4
    while rest:
        header[-1] |= 128  # another byte follows
        header.append(rest & 127)
        rest >>= 7
    return bytes(header)
