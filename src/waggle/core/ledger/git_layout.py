"""What a git ledger keeps where: the files in its commits, and this device's copies of it."""

from __future__ import annotations

from hashlib import blake2b

from msgspec import Struct

from waggle.base.git.private_refs import format_private_ref, list_private_refs
from waggle.base.utils.parsing import decode_json
from waggle.core.log.space import LocalSpace

METADATA_FILE = b"ledger.json"
LOCAL_CACHE_KEY = "here"
"""Stands for the remote in the name of the copy of a ledger that is in this repository."""


class LedgerMetadata(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The contents of a ledger's `ledger.json`."""

    at: str
    """Where the ledger was created. A mirror has a different address and must not be written to."""
    closed: str = ""
    """The address of the successor ledger."""


def read_metadata(space: LocalSpace, tip: str) -> LedgerMetadata:
    """Return the metadata in the ledger's commit `tip`."""
    return decode_json(space.objects.read_file(tip, METADATA_FILE.decode()), LedgerMetadata)


def hash_key_to_path(key: str) -> tuple[bytes, bytes]:
    """Return the directory and file name of `key`. Sharding keeps each write small."""
    name = blake2b(key.encode(), digest_size=16).hexdigest().encode()
    return name[:2], name[2:]


def list_used_ledgers(space: LocalSpace) -> list[str]:
    """Return where each ledger on a remote was created of which this device has a copy."""
    return [read_metadata(space, tip).at for tip in list_copy_tips(space)]


def list_copy_tips(space: LocalSpace) -> list[str]:
    """Return the newest commit of each copy that this device has of a ledger on a remote."""
    prefix = format_private_ref("ledger", space.name, "")
    tips = []
    for name, tip in list_private_refs(space.objects.refs, "ledger", space.name).items():
        cache_key = name.removeprefix(prefix)
        # A longer name is an unverified tip, or a ledger for another purpose.
        if "," not in cache_key and cache_key != LOCAL_CACHE_KEY:
            tips.append(tip)
    return tips
