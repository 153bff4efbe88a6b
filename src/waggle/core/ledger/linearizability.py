"""A pure linearizability checker for observed histories of ledger operations.

Every write creates the next version, and every response includes its version. The order is
therefore known, and checking is a sort instead of a search (Gibbons and Korach, "Testing shared
memories", 1997): versions never decrease in real time, and exactly one write creates each version.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from typing import Literal

from msgspec import Struct

FaultKind = Literal["two writes", "unwritten", "went back"]


class KeyAccess(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One operation on a key, as observed by its caller."""

    by: str
    start: int
    """Milliseconds, or any other counter that all callers share."""
    end: int | None = None
    """None if there was no conclusive response. Such a write may take effect later, or never."""
    does: Literal["read", "write"] = "read"
    key: str = ""
    version: int = 0
    """The version that was read, or that the write creates. 0 means that the key is absent."""
    value: str = ""
    """The content of the version, to distinguish two writes that may create the same version."""
    said: str = ""
    """Why there was no response."""


class Fault(Struct, frozen=True, kw_only=True):
    """A violation of linearizability."""

    kind: FaultKind
    key: str
    version: int
    late: int = 0
    """For a stale access, how long a newer version had already existed."""


def find_violations(history: Iterable[KeyAccess]) -> list[Fault]:
    """Return the violations in `history`, or an empty list if it is linearizable."""
    accesses_by_key: dict[str, list[KeyAccess]] = defaultdict(list)
    for access in history:
        accesses_by_key[access.key].append(access)
    return [
        fault for accesses in accesses_by_key.values() for fault in _find_key_violations(accesses)
    ]


_AccessesByVersion = dict[int, list[KeyAccess]]


def _group_by_version(
    accesses: Iterable[KeyAccess],
) -> tuple[_AccessesByVersion, _AccessesByVersion, _AccessesByVersion]:
    """Return the answered reads, the answered writes and the unanswered writes."""
    reads: _AccessesByVersion = defaultdict(list)
    completed_writes: _AccessesByVersion = defaultdict(list)
    pending_writes: _AccessesByVersion = defaultdict(list)
    for access in accesses:
        if access.does == "write" and access.end is None:
            pending_writes[access.version].append(access)
        elif access.does == "write":
            completed_writes[access.version].append(access)
        elif access.end is not None:
            reads[access.version].append(access)
    return reads, completed_writes, pending_writes


def _find_key_violations(accesses: Sequence[KeyAccess]) -> Iterator[Fault]:
    """Yield the violations in one key's history, from its newest version to its oldest."""
    reads, completed_writes, pending_writes = _group_by_version(accesses)
    key = accesses[0].key
    earliest_response = inf
    for version in range(max((*reads, *completed_writes), default=0), -1, -1):
        version_reads = reads[version]
        version_writes = completed_writes[version] or _find_creating_write(
            pending_writes[version], version_reads
        )
        if version and not version_writes:
            yield Fault(kind="unwritten", key=key, version=version)
        values = {access.value for access in (*version_reads, *version_writes)}
        if len(version_writes) > 1 or (version and len(values) > 1):
            yield Fault(kind="two writes", key=key, version=version)
        # A version is read after its write and before the next write.
        for group in (version_reads, version_writes):
            for access in group:
                if access.start > earliest_response:
                    staleness = access.start - int(earliest_response)
                    yield Fault(kind="went back", key=key, version=version, late=staleness)
            earliest_response = min(
                [earliest_response, *(access.end for access in group if access.end is not None)]
            )


def _find_creating_write(
    writes: Sequence[KeyAccess], reads: Sequence[KeyAccess]
) -> list[KeyAccess]:
    """Return, as a list, the earliest unanswered write that could have created a version."""
    matching = [write for write in writes if not reads or write.value == reads[0].value]
    if not matching:
        return []
    return [min(matching, key=lambda write: write.start)]
