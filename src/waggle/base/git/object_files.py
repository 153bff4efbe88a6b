"""Read small objects without starting git.

Whatever is not found intact raises `NeedsGitError`, so only git declares an object missing. It may
borrow the object from another repository, or fetch it into a partial clone.
"""

from __future__ import annotations

import os
import re
import sys
import zlib
from typing import TYPE_CHECKING, Literal, cast

from waggle.base.git.locate import NeedsGitError
from waggle.base.utils.ids import is_hex

if TYPE_CHECKING:
    import pygit2

ObjectType = Literal["commit", "tree", "blob", "tag"]
OBJECT_TYPES: tuple[ObjectType, ...] = ("commit", "tree", "blob", "tag")
"""In the order of libgit2's type codes, which start at 1."""
OID_CHARS = 40
LOOSE_START_BYTES = 1024
"""Enough of a loose object's file for its header, which follows the tables of the compression."""
SMALL_OBJECT_BYTES_MAX = 256 * 1024
"""Inflating and verifying a larger object takes longer than starting git."""
SMALL_BATCH_OBJECTS_MAX = 32
"""One git process is faster for more objects than this."""
_COMMIT_START_PATTERN = rb"tree [0-9a-f]{40}\n(?:parent [0-9a-f]{40}\n)*author "
_HEADER_BYTES = 64
"""An upper bound for the header of a loose object (`blob 123` and a NUL)."""


class ObjectFiles:
    """The objects of a repository, for the reads of one call in one thread.

    Threads cannot share libgit2's handle, and an old one would still see packs that are gone.
    """

    def __init__(self, common_dir: str) -> None:
        self._directory = f"{common_dir}/objects"
        self._packs: pygit2.Odb | None = None

    def read(self, oid: str) -> tuple[ObjectType, bytes]:
        """Return the type and the verified content of a small object."""
        if not is_hex(oid, OID_CHARS):
            raise NeedsGitError
        kind, data = self._read_loose(oid) or self._read_packed(oid)
        is_malformed_commit = kind == "commit" and not re.match(_COMMIT_START_PATTERN, data)
        if is_malformed_commit or kind not in OBJECT_TYPES:
            raise NeedsGitError
        return kind, data

    def read_all(self, oids: list[str]) -> list[tuple[ObjectType, bytes]]:
        """Return a few small objects in order."""
        if len(oids) > SMALL_BATCH_OBJECTS_MAX:
            raise NeedsGitError
        return [self.read(oid) for oid in oids]

    def _read_loose(self, oid: str) -> tuple[ObjectType, bytes] | None:
        try:
            with open(f"{self._directory}/{oid[:2]}/{oid[2:]}", "rb") as file:
                start = file.read(LOOSE_START_BYTES)
                if parse_loose_size(start) > SMALL_OBJECT_BYTES_MAX:
                    raise NeedsGitError
                loose = inflate_loose_object(oid, start + file.read())
        except FileNotFoundError:
            return None
        except OSError as error:
            raise NeedsGitError from error
        if loose is None:
            raise NeedsGitError
        return loose

    def _read_packed(self, oid: str) -> tuple[ObjectType, bytes]:
        # Importing libgit2 costs as much as 25 git processes. In a repository that this one borrows
        # from, it could meet a truncated loose object, on which it loops forever.
        if "pygit2" not in sys.modules or os.path.exists(f"{self._directory}/info/alternates"):
            raise NeedsGitError
        import pygit2

        try:
            if self._packs is None:
                self._packs = pygit2.Odb(self._directory)
            name = pygit2.Oid(hex=oid)
            if self._packs.read_header(name)[1] > SMALL_OBJECT_BYTES_MAX:
                raise NeedsGitError
            type_code, data = self._packs.read(name)
        except (KeyError, OSError, ValueError, pygit2.GitError) as error:
            raise NeedsGitError from error
        return OBJECT_TYPES[type_code - 1], data


def parse_loose_size(deflated: bytes) -> int:
    """Return the size in a loose object's header, or 0 if the header is corrupt."""
    try:
        header = zlib.decompressobj().decompress(deflated, _HEADER_BYTES)
    except zlib.error:
        return 0  # reading the whole object detects the corruption
    size = header.partition(b"\0")[0].partition(b" ")[2]
    return int(size) if size.isdigit() else 0


def inflate_loose_object(oid: str, deflated: bytes) -> tuple[ObjectType, bytes] | None:
    """Return the type and content in a loose object's file, or None if it is not `oid`, intact."""
    from hashlib import sha1  # imported lazily: it loads OpenSSL

    try:
        inflated = zlib.decompress(deflated)
    except zlib.error:  # truncated by a power failure
        return None
    if sha1(inflated, usedforsecurity=False).hexdigest() != oid:
        return None
    header, _, data = inflated.partition(b"\0")
    return cast("ObjectType", header.partition(b" ")[0].decode()), data
