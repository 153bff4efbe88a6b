"""Which files a test command read, and what follows from that. Pure."""

from __future__ import annotations

from msgspec import Struct


class FileReads(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The files of its checkout that one run of one command read."""

    tracked: frozenset[str] = frozenset()
    """The source and test files of the commit that it read."""
    prebuilt: frozenset[str] = frozenset()
    """The build output that it read, and that neither it nor an earlier command wrote."""
