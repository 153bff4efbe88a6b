"""Many objects in one file, as git keeps them (gitformat-pack(5)).

Where an object differs from one before it at a few places only, no more than that is written.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Sequence
from functools import partial
from hashlib import sha1

from waggle.git.repo import Kind

Edit = tuple[int, int, bytes]
"""From this byte of the old object to before that one, there are others now."""

CHAIN_MAX = 50
"""So many edited objects lie on one another at most; so git has it, too (pack.depth)."""
_NUMBERS: dict[Kind, int] = {"commit": 1, "tree": 2, "blob": 3, "tag": 4}
_EDITED = 7
"""An object that is told by its difference to another one, which is named by its id."""


def object_id(kind: Kind, data: bytes) -> str:
    return sha1(b"%b %d\0%b" % (kind.encode(), len(data), data), usedforsecurity=False).hexdigest()


class Pack:
    """A pack that grows; its bytes are for `git index-pack --stdin`."""

    def __init__(self, compression: int = zlib.Z_DEFAULT_COMPRESSION) -> None:
        self._compress = partial(zlib.compress, level=compression)
        self._parts: list[bytes] = []
        self._chains: dict[str, int] = {}
        """What is in here: upon how many edited objects each one lies."""

    def add(
        self, kind: Kind, data: bytes, old: tuple[str, int] = ("", 0), edits: Sequence[Edit] = ()
    ) -> str:
        """Add an object and give its id.

        `edits`, in order, make it of an `old` one, which is named by its id and size.
        """
        oid = object_id(kind, data)
        if oid in self._chains:
            return oid
        chain = self._chains.get(old[0], CHAIN_MAX) + 1
        # git rejects a delta without instructions, which is what an empty object's would be.
        if data and edits and chain <= CHAIN_MAX:
            told = b"".join((_varint(old[1]), _varint(len(data)), *_steps(old[1], edits)))
            self._parts += [_head(_EDITED, len(told)), bytes.fromhex(old[0]), self._compress(told)]
        else:
            self._parts += [_head(_NUMBERS[kind], len(data)), self._compress(data)]
            chain = 0
        self._chains[oid] = chain
        return oid

    def __bytes__(self) -> bytes:
        whole = b"".join((b"PACK\0\0\0\2", len(self._chains).to_bytes(4, "big"), *self._parts))
        return whole + sha1(whole, usedforsecurity=False).digest()


def _head(number: int, size: int) -> bytes:
    """The start of an object: what it is, and the size of what follows, unpacked."""
    rest = size >> 4
    return bytes([bool(rest) << 7 | number << 4 | size & 15]) + (_varint(rest) if rest else b"")


def _varint(value: int) -> bytes:
    found = bytearray()
    while value > 127:
        found.append(value & 127 | 128)
        value >>= 7
    return bytes([*found, value])


def _steps(size: int, edits: Sequence[Edit]) -> Iterator[bytes]:
    """Edits as git does: what to copy of the old object, and what to insert."""
    at = 0
    for start, end, data in (*edits, (size, size, b"")):
        for begin in range(at, start, 0xFFFFFF):
            length = min(start - begin, 0xFFFFFF)
            yield b"\xff%b%b" % (begin.to_bytes(4, "little"), length.to_bytes(3, "little"))
        for begin in range(0, len(data), 127):
            part = data[begin : begin + 127]
            yield bytes([len(part)]) + part
        at = end
